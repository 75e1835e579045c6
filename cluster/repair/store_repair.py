"""Repairs the damage in a running node's store that is not that of an entry (entry_repair.py), as decision.py says.

All else that is stored of a replica is also in memory, so the node writes it again, and needs no peer for that.

Damage that no write removes needs a rebuild. The node first reports `Health.DAMAGED`, and so leaves its leaderships to
others: a leader reads its whole replica for a peer that recovers, and would meet its own damage just when the group
cannot do without it. Damaged nodes then take turns, under the resync lock.
"""

from collections.abc import Callable, Mapping

from cluster.interfaces import LogStore
from cluster.membership.peer import Peer
from cluster.repair.decision import Copy, Extent, Situation, Step, decide
from cluster.repair.resync import ResyncLock
from cluster.replication.envelope import Health
from cluster.replication.group import Group


class StoreRepair:
    """`on_rewrite` gets each group whose checkpoint is about to be written again."""

    def __init__(
        self, groups: Mapping[int, Group], peers: Mapping[int, Peer], store: LogStore, lock: ResyncLock
    ) -> None:
        self._groups = groups
        self._peers = peers
        self._store = store
        self._lock = lock
        self.on_rewrite: Callable[[int], None] = lambda _gid: None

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
        """Ask for the resync lock if this node `may_rebuild`, and return whether it may."""
        if not self.may_rebuild(scrubbed):
            return False
        self._lock.reason = self._lock.reason or reason
        return True

    def may_rebuild(self, scrubbed: Mapping[int, Copy]) -> bool:
        """Whether all groups can do without this store.

        `scrubbed` has the outcome of each peer's scrub, if that has begun after this node has found its damage.
        """
        for group in self._groups.values():
            situation = Situation(
                extent=Extent.STORE,
                peers=self._copies(group, scrubbed),
                is_running=True,
                has_vote=not group.raft.recovering,
            )
            if decide(situation) is not Step.REBUILD_STORE:
                return False
        return True

    def _copies(self, group: Group, scrubbed: Mapping[int, Copy]) -> tuple[Copy, ...]:
        others = [node for node in group.configuration.voters if node != group.node]
        return tuple([self._copy_at(node, group, scrubbed.get(node, Copy.UNKNOWN)) for node in others])

    def _copy_at(self, node: int, group: Group, scrubbed: Copy) -> Copy:
        peer = self._peers.get(node)
        if peer is None or not peer.can_vote:
            return Copy.ABSENT
        if scrubbed is Copy.DAMAGED and (group.leader in (0, node) or not peer.reports(Health.DAMAGED)):
            return Copy.UNKNOWN  # it may be the one that has to read its replica
        return scrubbed
