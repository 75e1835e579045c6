"""The memory of simulated nodes, and the check that none exceeds its limit.

A process uses what its survey counts. All that follows from this number is the product's: the alarm, the room, and the
reports to the peers. The limits are a few megabytes, so a node's state at the start stands for its program.
"""

from collections import Counter
from typing import TYPE_CHECKING

from cluster.replication.envelope import Health
from node.core import NodeCore
from node.management.memory_holders import MemoryStatus, begin_survey, summarize
from node.management.view.node import NodeView
from node.runtime.resource_alarms import POLL_MS
from node.sizes import Holder, Sizes
from node.system.memory import Reusable, Usage
from node.system.memory_alarm import MemoryAlarm
from tests.node.parts import set_shortage
from tests.sim.checks.history import Violation
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.run import Run

AMPLE_BYTES = 1 << 40


class Gauge:
    """Of one process. `shortage`: the first words of its alarm, or None."""

    def __init__(self, core: NodeCore) -> None:
        self.core, self._view = core, NodeView(core)
        self._used_bytes = 0
        self._alarm = MemoryAlarm(
            AMPLE_BYTES,
            usage=lambda: Usage(self._used_bytes, 0, 0),
            reclaim=Reusable,
            process_limit=lambda _: 0,
            clock=float,
        )
        self.shortage: str | None = None

    def survey(self) -> Sizes:
        return begin_survey(self._view, self.core).finish()

    def measure(self, *, program_bytes: int, empty: Counter[Holder]) -> MemoryStatus:
        """`empty` is a part of `program_bytes`."""
        sizes = self.survey()
        sizes.by_holder -= empty
        used_bytes = program_bytes + sizes.by_holder.total()
        return summarize(self._view, sizes, used_bytes=used_bytes, program_bytes=program_bytes, freed_bytes=0)

    def report(self, *, used_bytes: int, limit_bytes: int) -> None:
        """As `ResourceAlarms` does after each measurement."""
        alarm = self._alarm
        self._used_bytes, alarm.limit_bytes = used_bytes, limit_bytes
        alarm.promised_bytes = sum(self._view.reservations().values())
        alarm.spare_bytes = self._view.spare_bytes()
        self.shortage = alarm.poll()
        self.core.memory_reports.report(alarm.free_bytes, alarm.reserve_bytes, alarm.input_bytes)
        set_shortage(self.core, Health.LOW_ON_MEMORY, is_low=self.shortage is not None)


class Gauges:
    """Of all nodes. Each is measured as often as in the product, and when it starts.

    Attributes:
        statuses: the last measurement of each node.
        peak_percent: of the limit, on any node.
    """

    def __init__(self, run: Run) -> None:
        self._run = run
        self._by_node: dict[int, Gauge] = {}
        self._empty: Counter[Holder] = Counter()
        self._limit_bytes, self._program_bytes = AMPLE_BYTES, 0
        self._is_polling = False
        self.statuses: dict[int, MemoryStatus] = {}
        self.peak_percent = 0

    def tare(self) -> None:
        """What the nodes have now counts as their program."""
        self._empty = Counter()
        for sim in self._running():
            self._empty |= self._gauge_of(sim).survey().by_holder

    def set_limit(self, limit_bytes: int, program_share: float) -> None:
        self._run.world.note("-", "memory limit", limit_bytes, program_share)
        self._limit_bytes, self._program_bytes = limit_bytes, int(limit_bytes * program_share)
        if not self._is_polling:
            self._is_polling = True
            self._poll_all()

    def lift_limit(self) -> None:
        """Surveys are costly, so there are none from now on."""
        self.set_limit(AMPLE_BYTES, 0)

    @property
    def growth_bytes(self) -> int:
        """Since `tare`, on the fullest node."""
        return max([each.used_bytes - each.program_bytes for each in self.statuses.values()], default=0)

    def alarms(self) -> dict[int, str]:
        """The text of each node that has the alarm."""
        gauges = [(sim.id, self._gauge_of(sim)) for sim in self._running()]
        return {
            node: self.statuses[node].alarm(gauge.shortage).text.full
            for node, gauge in gauges
            if gauge.shortage is not None
        }

    def notice(self, sim: SimNode) -> None:
        """Call this when something has happened to a node, since it may have started."""
        if self._is_polling and (
            sim.id not in self._by_node or self._by_node[sim.id].core is not sim.process
        ):
            self._gauge_of(sim)
            self._run.world.after(0, lambda: self._poll(sim))

    def _poll_all(self) -> None:
        for sim in self._running():
            self._poll(sim)
        self._run.world.after(POLL_MS, self._poll_all)

    def _poll(self, sim: SimNode) -> None:
        if sim.process is None or sim.paused:
            return
        gauge, used_bytes = self._gauge_of(sim), 0
        if self._limit_bytes != AMPLE_BYTES:
            status = self.statuses[sim.id] = gauge.measure(
                program_bytes=self._program_bytes, empty=self._empty
            )
            used_bytes = status.used_bytes
            self._check(sim, status)
        had_alarm = gauge.shortage is not None
        gauge.report(used_bytes=used_bytes, limit_bytes=self._limit_bytes)
        if gauge.shortage is not None:
            self._run.changes["memory alarms"] += not had_alarm
            self._run.world.wake(sim)

    def _check(self, sim: SimNode, status: MemoryStatus) -> None:
        percent = 100 * status.used_bytes // self._limit_bytes
        holders = ", ".join([f"{each.holder} {each.bytes >> 10} KiB" for each in status.holders[:4]])
        self._run.world.note(f"n{sim.id}", "memory", f"{percent} %", holders)
        self.peak_percent = max(self.peak_percent, percent)
        if status.used_bytes > self._limit_bytes:
            raise Violation(
                "out of memory", f"n{sim.id} uses {percent} % of {self._limit_bytes >> 10} KiB: {holders}"
            )

    def _running(self) -> list[SimNode]:
        return [sim for sim in self._run.world.nodes.values() if sim.process is not None]

    def _gauge_of(self, sim: SimNode) -> Gauge:
        core = self._run.cluster.cores[sim.id]
        if sim.id not in self._by_node or self._by_node[sim.id].core is not core:
            self._by_node[sim.id] = Gauge(core)
        return self._by_node[sim.id]
