"""Repairs the damage in a running node's store that is not that of an entry (entry_repair.py), as decision.py says.

All else that is stored of a replica is also in memory, so the node writes it again, and needs no peer for that.

Damage that no write removes needs a rebuild. The node first reports `Health.DAMAGED`, and so leaves its leaderships to
others: a leader reads its whole replica for a peer that recovers, and would meet its own damage just when the group
cannot do without it. Damaged nodes then take turns, under the resync lock.

While the damaged store is in quarantine, the replicas that recover take no more than the disk has room for.
"""

from collections.abc import Callable, Iterable, Mapping

from cluster.interfaces import LogStore
from cluster.membership.peer import Peer
from cluster.repair.decision import Copy, Extent, Situation, Step, decide
from cluster.repair.resync import ResyncLock
from cluster.replication.envelope import Health
from cluster.replication.group import Group
from cluster.roster import Roster
from cluster.types import METADATA_GROUP


class StoreRepair:
    """Args: unrecovered: `ReplicaSet.leaders_of_unrecovered`.

    Attributes:
        on_rewrite: gets each group whose checkpoint is about to be written again.
        has_room: whether the disk would take a second store. The shell measures that.
    """

    def __init__(
        self,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        store: LogStore,
        lock: ResyncLock,
        *,
        unrecovered: Callable[[], Mapping[int, int]],
    ) -> None:
        self._leaders_of_unrecovered = unrecovered
        self._groups = groups
        self._peers = peers
        self._store = store
        self._lock = lock
        self.on_rewrite: Callable[[int], None] = lambda _gid: None
        self.has_room: Callable[[], bool] = lambda: not store.is_full

    @property
    def awaits_room(self) -> bool:
        """Whether some replica is not copied, because the disk has no room for it beside a quarantined store."""
        return any(group.throttle.awaits_room for group in self._groups.values())

    def tick(self) -> None:
        """Deal with the checkpoints that somebody has found damaged (`Compactor.note_damage`)."""
        for gid, group in self._groups.items():
            if group.compactor.is_damaged and not group.compactor.is_rewrite_due:
                situation = Situation(
                    extent=Extent.REPLICA,
                    peers=self._copies(group, {}),
                    is_running=True,
                    is_in_memory=group.applied > 0 and not self._store.is_full,
                )
                if decide(situation) is Step.REWRITE:
                    group.compactor.request_rewrite()
                    self.on_rewrite(gid)

    def request_rebuild(self, reason: str, scrubbed: Mapping[int, Copy]) -> bool:
        """Ask for the resync lock if the step for this store is a rebuild, and return whether it is."""
        if self.step_for_store(scrubbed) is not Step.REBUILD_STORE:
            return False
        self._lock.reason = self._lock.reason or reason
        return True

    def step_for_store(self, scrubbed: Mapping[int, Copy]) -> Step:
        """The least of the steps that the groups allow: `REBUILD_STORE` only if all can do without this store.

        `scrubbed` has the outcome of each peer's scrub, if that has begun after this node has found its damage.
        """
        has_room = self.has_room()
        situations = [
            Situation(
                extent=Extent.STORE,
                peers=self._copies(group, scrubbed),
                is_running=True,
                has_vote=not group.raft.recovering,
                has_room=has_room,
            )
            for group in self._groups.values()
        ]
        return _least_step(situations)

    def review_quarantine(
        self, roster: Roster, scrubbed: Mapping[int, Copy], *, has_room: bool, may_be_last_copy: bool
    ) -> Step:
        """Let the recovering replicas copy, or have them wait. The caller carries out `DISCARD`, and asks again.

        `has_room`: the rest of the copy fits. The metadata never waits, since logins and the roster need it.
        """
        leaders = self._leaders_of_unrecovered()
        situations = [
            Situation(
                extent=Extent.STORE,
                peers=self._copies_under(leader, roster.placements[gid].voters, scrubbed),
                is_set_aside=True,
                has_room=has_room,
                # Until the metadata has recovered, the roster may lack some shards and members.
                may_be_last_copy=may_be_last_copy or METADATA_GROUP in leaders,
            )
            for gid, leader in leaders.items()
        ]
        step = _least_step(situations)
        for gid, group in self._groups.items():
            is_copied = group.raft.recovering and gid != METADATA_GROUP
            group.throttle.awaits_room = is_copied and step is not Step.REBUILD_STORE
        return step

    def _copies_under(
        self, leader: int, voters: tuple[int, ...], scrubbed: Mapping[int, Copy]
    ) -> tuple[Copy, ...]:
        """The configuration of an empty replica is outdated. Only a leader is sure to have all that is committed."""
        others = sorted({*voters, leader} - {0, self._groups[METADATA_GROUP].node})
        if scrubbed.get(leader) is not Copy.INTACT:
            return (Copy.UNKNOWN,) * len(others)
        return tuple(
            [scrubbed.get(node, Copy.UNKNOWN) if self._can_vote(node) else Copy.ABSENT for node in others]
        )

    def _can_vote(self, node: int) -> bool:
        return node in self._peers and self._peers[node].can_vote

    def _copies(self, group: Group, scrubbed: Mapping[int, Copy]) -> tuple[Copy, ...]:
        others = [node for node in group.configuration.voters if node != group.node]
        return tuple([self._copy_at(node, group, scrubbed.get(node, Copy.UNKNOWN)) for node in others])

    def _copy_at(self, node: int, group: Group, scrubbed: Copy) -> Copy:
        if not self._can_vote(node):
            return Copy.ABSENT
        peer = self._peers[node]
        if scrubbed is Copy.DAMAGED and (group.leader in (0, node) or not peer.reports(Health.DAMAGED)):
            return Copy.UNKNOWN  # it may be the one that has to read its replica
        return scrubbed


def _least_step(situations: Iterable[Situation]) -> Step:
    return min(map(decide, situations), key=lambda step: step.value, default=Step.REBUILD_STORE)
