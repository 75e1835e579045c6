"""The table of a node's control loops, and the calls of their hooks."""

from collections.abc import Iterable, Mapping
from typing import Literal

from cluster.cluster_time import TICK_MS
from cluster.interfaces import LogStore
from cluster.multiraft.host import Host
from cluster.multiraft.idle_mode import IdleMode
from cluster.replication.spill import SpillFile
from node.broker.queues.machine import QueueMachine
from node.control.auditor import Auditor
from node.control.drain import ClientDrain
from node.control.eviction.loop import BacklogEviction
from node.control.exclusive_backlogs import ExclusiveBacklogs
from node.control.flows import QueueFlows
from node.control.hollower import Hollower
from node.control.leader_tasks import LeaderTaskRunner
from node.control.memory_reports import MemoryReports
from node.control.name_eviction import NameEviction
from node.control.publisher_holds import PublisherHolds
from node.control.queue_moves.loop import QueueMoves
from node.control.queue_placement import QueuePlacement
from node.control.quotas import StorageQuotas
from node.control.reconciler import Reconciler
from node.control.retiring import RetirementController
from node.control.usage_reports import DiskGauges, UsageReports
from node.session.control_loop import ControlLoop, Service
from node.session.frontend import Frontend

PASS_TICKS = 1_000 // TICK_MS

Event = Literal["start_pass", "on_metadata", "on_metadata_turn", "on_contacts", "on_prefetch"]


class ControlLoops:
    """Attributes:
    changed_groups: those that have had a turn since the last `tick`.
    in_turns: the loops that have `on_turn`. The core visits them itself, which saves each turn a call.
    """

    def __init__(
        self,
        host: Host,
        frontend: Frontend,
        store: LogStore,
        disk: DiskGauges,
        memory_reports: MemoryReports,
        *,
        spill_file: SpillFile,
        shards: Mapping[int, QueueMachine],
        queues: Mapping[int, QueueMachine],
        moves_queues: bool,
    ) -> None:
        context, metadata = frontend.context, frontend.context.node.metadata
        self._host, self._frontend, self._queues = host, frontend, queues
        self.changed_groups: dict[int, object] = {}
        self.auditor = Auditor(context, host.membership, shards)
        self.hollower = Hollower(host, store, metadata, disk.free_bytes)
        self.placement = QueuePlacement(host.handles, host.membership, metadata)
        self.usage_reports = UsageReports(host, shards, disk)
        self.reconciler = Reconciler(host.directory, metadata, queues, self.auditor, context.memory)
        self.leader_tasks = LeaderTaskRunner(host, queues, self.reconciler, context, self.changed_groups)
        self.publisher_holds = PublisherHolds(host, queues, context)
        own = host.transients.own
        self.exclusive_backlogs = ExclusiveBacklogs(
            own, queues[own.id], spill_file, context.memory, host.clock
        )
        memory_reports.cache_limits.append(self.exclusive_backlogs.follow_room)
        self.name_eviction = NameEviction(context, shards, self.auditor)
        self.eviction = BacklogEviction(
            host,
            frontend,
            self.usage_reports,
            self.auditor,
            self.exclusive_backlogs,
            shards=shards,
            queues=queues,
        )
        self.retiring = RetirementController(frontend, host.handles)
        self._quotas = StorageQuotas(host, context, queues)
        self.moves = QueueMoves(
            host, frontend, shards, memory_reports, self._quotas.note_cutover, is_enabled=moves_queues
        )

    def start(self, services: Iterable[Service]) -> None:
        """Make the table. The services come only now, because they build on the other loops."""
        host, frontend, queues = self._host, self._frontend, self._queues
        self._table: tuple[ControlLoop, ...] = (
            ClientDrain(host, frontend),
            self.hollower,
            QueueFlows(host, frontend, queues, changed=self.changed_groups),
            self.leader_tasks,
            self.publisher_holds,
            self.exclusive_backlogs,
            self._quotas,
            _Passes(self, host.idle_mode),
            self.placement,
            self.usage_reports,
            self.reconciler,
            self.auditor,
            self.retiring,
            frontend.context.publish_tracer,
            *services,
            self.eviction,
            self.name_eviction,
            self.moves,
        )
        self._by_hook = {
            hook: [loop for loop in self._table if getattr(type(loop), hook) is not default]
            for hook, default in vars(ControlLoop).items()
            if callable(default)
        }
        self.in_turns = self._by_hook["on_turn"]

    def tick(self) -> None:
        ticks, is_busy, has_failed = self._host.clock.ticks, False, False
        for loop in self._by_hook["tick"]:
            try:
                if ticks % loop.period_ticks == 0:
                    is_busy |= loop.tick()
            except Exception as error:  # noqa: BLE001 - the boundary
                self.contain(loop, error)
                has_failed = True
        if not has_failed:  # or that loop would never learn of these changes
            self.changed_groups.clear()
        if is_busy:
            self._host.idle_mode.note_activity()

    def notify(self, hook: Event) -> None:
        for loop in self._by_hook[hook]:
            try:
                getattr(loop, hook)()
            except Exception as error:  # noqa: BLE001 - the boundary
                self.contain(loop, error)

    def contain(self, loop: ControlLoop, error: Exception) -> None:
        if loop.is_critical:
            raise error
        self._frontend.context.faults.contain(None, error)


class _Passes(ControlLoop):
    """Starts the passes of all loops. Those after it in the table go on with theirs in the same tick."""

    period_ticks = PASS_TICKS

    def __init__(self, loops: ControlLoops, idle_mode: IdleMode) -> None:
        self._loops, self._idle_mode = loops, idle_mode

    def tick(self) -> bool:
        if not self._idle_mode.skips_group_passes:
            self._loops.notify("start_pass")
        return False
