"""The part that lets time pass among faults. In the mode `liveness` one fault then stays, and a quorum must serve."""

from typing import TYPE_CHECKING

from cluster.roster import State
from tests.node.parts import health_of, host_of
from tests.sim.checks.history import Violation
from tests.sim.clients.actors import BURST_MAX, Probe, Publisher
from tests.sim.cluster import SimClient
from tests.sim.faults.injector import BadTopology
from tests.sim.part import Part

if TYPE_CHECKING:
    from tests.sim.run import Run

CHANGE_MS_PER_EVENT = 1.5
"""A run that changes its members goes by time, because a larger cluster has more events in which nothing happens."""


class Play(Part):
    """It lasts for `events`, or for `ms`. So does the quiet time before the faults, in which queues get a past."""

    def __init__(
        self, run: Run, events: int = 0, *, ms: int = 0, quiet_events: int = 0, quiet_ms: int = 0
    ) -> None:
        super().__init__(run)
        if not run.has_fixed_members:
            events, ms = 0, ms + int(events * CHANGE_MS_PER_EVENT)
        self._events, self._ms, self._quiet = events, ms, (quiet_events, quiet_ms)

    def begin(self) -> None:
        self._pass(*self._quiet)

    def play(self) -> None:
        run = self.run
        if run.mode != "liveness":
            self._pass(self._events, self._ms)
            return
        self._pass(self._events // 2, self._ms // 2)
        with run.step_of_its_own():
            topology = BadTopology(run)
        self._pass(self._events // 2, self._ms // 2)
        run.calm_down()  # other messages wait before the probes': with small bounds, longer than any limit
        for part in reversed(run.parts):
            part.demand_service(topology)
        run.changes["lasting faults"] += 1

    def _pass(self, events: int, ms: int) -> None:
        self.run.world.run(steps=events)
        if ms:
            self.run.wait(ms)

    def demand_service(self, topology: BadTopology) -> None:
        """In a bad topology that stays, every node of the healthy quorum serves its clients in time."""
        run = self.run
        wanted = [(node, route) for node in topology.served for route in run.routes]
        # A run that goes by time has more clients, or slower ones: all probes go at once.
        for batch in [[each] for each in wanted] if self._events else [wanted]:
            probes = [Probe(run, node, route, sends_one=not self._events) for node, route in batch]
            run.actors += probes
            deadline_ms = run.world.now_ms + run.service_ms_max
            for probe in probes:
                run.until(
                    lambda probe=probe: probe.confirms > 0 or not run.stays(probe.node),  # type: ignore[misc]
                    f"({topology.kind} n{topology.node}) n{probe.node} confirms for {probe.routes[0][2]}",
                    deadline_ms - run.world.now_ms,
                )
                probe.stop()
        for node in topology.closed:
            self._demand_closing(topology, node)
        for node in topology.blocked:
            self._demand_blocking(topology, node)

    def _has_shards(self, node: int) -> bool:
        roster = self.run.model.roster
        return node in roster.ids(State.ACTIVE) and any(node in each.voters for each in roster.placements[1:])

    def _demand_closing(self, topology: BadTopology, node: int) -> None:
        """A node that is cut off lets no client wait. Its grace period is longer if its peers were last seen slow."""
        run = self.run
        if node not in run.world.nodes:
            return
        client = SimClient(run.cluster, node)
        extra_grace_ms = host_of(run.cluster.cores[node]).health.overload.extra_grace_ms
        run.until(
            lambda: not client.is_open,
            f"({topology.kind} n{node}) its client is sent away",
            2 * (run.limits.silent_ms_max + extra_grace_ms) + 1_000,
        )

    def _demand_blocking(self, topology: BadTopology, node: int) -> None:
        """While a shard is placed on a node that is low on disk, a publisher gets in only what is read at once."""
        run = self.run
        was_needed = self._has_shards(topology.node) and run.stays(node)
        run.wait(300)
        probe = Publisher(run, f"probe{node}", run.routes[:1], (node,))
        run.actors.append(probe)
        run.wait(1_000)
        probe.stop()
        # It may have resynced meanwhile. The cluster does not wait for a node that joins, leaves or is evacuated.
        is_needed = was_needed and self._has_shards(topology.node)
        is_low = is_needed and health_of(run.cluster.cores[topology.node]).shortage
        if is_low and probe.confirms > BURST_MAX * probe.connections:
            raise Violation(
                "not blocked", f"n{node} confirmed {probe.confirms} while n{topology.node} was low"
            )
