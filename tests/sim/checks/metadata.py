"""The rule of the metadata: once a node has answered a change, no node has a lease on an older state."""

from typing import TYPE_CHECKING, Any

from cluster.membership.failure_detector import CONTACT_TIMEOUT_DIVISOR
from cluster.membership.metadata_lease import promise_duration_ms
from cluster.replication import version
from cluster.types import METADATA_GROUP
from node.broker.effects import Reply
from node.core import NodeCore
from tests.node.parts import replica_at
from tests.sim.checks.history import Violation
from tests.sim.world import SimNode

if TYPE_CHECKING:
    from tests.sim.cluster import SimCluster


class MetadataChecks:
    """Attributes: answered: the newest entry whose change a session has been told of; answers: how many there were."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self.answered = self.answers = 0
        self._unbound_until_ms = 0
        self._awaited: dict[tuple[int, int], int] = {}  # the entry of each change, by node and request

    @property
    def are_leases_binding(self) -> bool:
        """See `on_clock_step`."""
        return self._cluster.world.now_ms >= self._unbound_until_ms

    def watch(self, core: NodeCore) -> None:
        """Call this for each new process."""
        machine, apply, node = core.metadata, core.metadata.apply_in_steps, core.node_id
        self._awaited = {key: index for key, index in self._awaited.items() if key[0] != node}

        def watched(*arguments: Any) -> Any:
            effects = yield from apply(*arguments)
            if machine.version >= version.RELEASE_1_0:
                self._awaited |= {(node, request): index for request, index in machine.dependencies.items()}
            return effects

        machine.apply_in_steps = watched  # type: ignore[method-assign]

    def on_reply(self, core: NodeCore, reply: Reply) -> None:
        index = self._awaited.pop((core.node_id, reply.request_id), 0)
        self.answers += index > 0
        if index > self.answered:
            self.answered = index
            for sim in self._cluster.world.nodes.values():
                self.check(sim)

    def check(self, sim: SimNode) -> None:
        """A node that stands still is judged by the clock that it would read now."""
        if sim.process is None or not self.are_leases_binding:
            return
        core, cluster = self._cluster.cores[sim.id], self._cluster
        applied = replica_at(core, METADATA_GROUP).applied
        if applied >= self.answered or not core.lease.is_valid or cluster.roster.has_removed(sim.id):
            return
        if cluster.world.now_ms + sim.clock_ms < core.lease.ends_ms:
            raise Violation(
                "stale metadata",
                f"n{sim.id} has its lease at entry {applied}, and {self.answered} is answered",
            )

    def on_clock_step(self) -> None:
        """The clock of a process has stepped forward, which `ProcessClock` rules out and a lease relies on.

        So the promises that this process has made end early for it. The rule holds again when they have run out.
        """
        lease_ms = self._cluster.limits.silent_ms_max // CONTACT_TIMEOUT_DIVISOR
        self._unbound_until_ms = self._cluster.world.now_ms + promise_duration_ms(lease_ms)

    def forget(self) -> None:
        """A recovery may give the indexes of answered changes to other entries."""
        self.answered = 0
        self._awaited.clear()
