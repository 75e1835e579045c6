"""The fault budget: which stores may be lost now, so that a correct cluster still keeps all that it has confirmed."""

from typing import TYPE_CHECKING

from cluster.roster import State
from cluster.types import METADATA_GROUP

if TYPE_CHECKING:
    from tests.sim.run import Run

VOTERS_MIN = 3
"""A group with fewer voters does not survive the loss of one."""


class FaultBudget:
    """One store at a time, and only while every group has enough voters, and will keep them.

    Attributes:
        dead: the machines that are gone for good, unless a blank one has taken their place.
        is_frozen: somebody has asked for fewer than `VOTERS_MIN` replicas, which may take effect at any time.
    """

    def __init__(self, run: Run) -> None:
        self._run = run
        self.dead: set[int] = set()
        self.is_frozen = False

    def ill(self) -> list[int]:
        """The members that lack data, or are dead. One that joins has none yet that anybody counts on."""
        machines = self._run.world.machines
        return [
            node
            for node, member in self._run.model.roster.members.items()
            if node in machines
            if (node in self.dead and node not in self._run.world.nodes)
            or machines[node].disk.has_damage
            or (self.is_missed(node) and (member.state is not State.JOINING or machines[node].disk.forgotten))
        ]

    def lost(self) -> list[int]:
        """Those of `ill` that a fault has struck. The others have only given up a replica, or are copying one."""
        world = self._run.world
        return [
            node
            for node in self.ill()
            if node not in world.nodes or (disk := world.nodes[node].disk).has_damage or disk.forgotten
        ]

    def is_missed(self, node: int) -> bool:
        """Whether a node lacks data of the metadata, or of a shard in which some replica may take it for a voter."""
        disk = self._run.world.machines[node].disk
        return any(
            disk.lacks(gid) and (gid == METADATA_GROUP or node in self._voters(gid))
            for gid in self._run.model.groups
        )

    def _voters(self, gid: int) -> set[int]:
        """Also those of a change that is not yet known everywhere, or not yet committed."""
        group, world = self._run.model.groups[gid], self._run.world
        known = min(
            world.machines[node].disk.durable[gid].hard_state.commit for node in group.configuration.voters
        )
        first = max(i for i, (index, _) in enumerate(group.configurations) if index <= known)
        voters = {node for _, each in group.configurations[first:] for node in (*each.voters, *each.outgoing)}
        return voters | {
            node
            for node, sim in world.machines.items()
            if any(gid in lost for lost in sim.disk.forgotten) and node in group.configuration.learners
        }

    def can_lose(self, node: int) -> bool:
        return set(self.ill()) <= {node} and self.is_redundant()

    def is_redundant(self) -> bool:
        """Whether each group has enough voters, now and by each roster that some leader may yet go by."""
        model, cluster = self._run.model, self._run.cluster
        oldest = min(cluster.rosters[node].revision for node in cluster.world.nodes)
        rosters = [roster for revision, roster in model.rosters.items() if revision >= oldest]
        voters = [placement.voters for roster in rosters for placement in roster.placements]
        for group in model.groups.values():
            # A replica goes by the last change that it has applied.
            for _, configuration in (
                group.configurations[-2:] if self._is_changing() else group.configurations[-1:]
            ):
                voters += [configuration.voters, configuration.outgoing or configuration.voters]
        return min(map(len, voters)) >= VOTERS_MIN and not self.is_frozen

    def _is_changing(self) -> bool:
        """Whether a disk has yet to learn that the last change of a configuration is committed."""
        model, world = self._run.model, self._run.world
        return any(
            world.machines[node].disk.durable[gid].hard_state.commit < group.configurations[-1][0]
            for gid, group in model.groups.items()
            for node in group.configuration.voters
        )
