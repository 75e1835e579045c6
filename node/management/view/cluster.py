"""What a node knows of the members and the groups of its cluster."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from cluster.membership.moves import Move, Moves
from cluster.multiraft.host import Host
from cluster.recovery.participant import loss_of
from cluster.recovery.plan import worst_losses
from cluster.recovery.survey import Loss
from cluster.replication.checksums import Divergence
from cluster.replication.group import Group, Handle
from cluster.roster import Member, Roster, State, node_name_of
from node.management.interfaces import MemberStatus, ReplicaStatus, ShardStatus, UpgradeStatus
from node.management.processes import fold_members, fold_replicas
from node.management.view.live import GroupState
from node.management.view.upgrade import describe_upgrade


class ClusterView:
    """`groups` has the metadata and all shards, and `replicas` those that this node stores or is copying."""

    def __init__(self, host: Host) -> None:
        self._host, self._membership, self._detector = host, host.membership, host.health.detector
        self.groups: Final[Mapping[int, GroupState]] = host.handles
        self.replicas: Final[Mapping[int, GroupState]] = host.groups
        self.roster_after_drain: Final = host.membership.drain
        self.overdue_repairs: Final = host.repair.overdue

    @property
    def roster(self) -> Roster:
        return self._host.roster

    def upgrade(self) -> UpgradeStatus:
        return describe_upgrade(self._host)

    def own_state(self) -> State:
        member = self._membership.member
        return member.state if member is not None else State.LEAVING

    def members(self) -> list[MemberStatus]:
        placements, handles = self.roster.placements, self._host.handles.values()
        votes = Counter([node for handle in handles for node in handle.configuration.voters])
        votes_wanted = Counter([node for placement in placements for node in placement.voters])
        leads = Counter(map(self.leader_of, self.groups))
        leads_wanted = Counter([placement.leader for placement in placements])
        moves = Moves(self._membership, self._detector, self._host.handles)
        return fold_members(
            MemberStatus(
                node,
                member.name,
                member.profile.address,
                is_up=self._is_up(node),
                state=member.state.value,
                host=member.profile.host,
                zone=member.profile.zone,
                votes=votes[node],
                votes_wanted=votes_wanted[node],
                leads=leads[node],
                leads_wanted=leads_wanted[node],
                note=moves.silence(member, self._host.clock.now_ms) or self._profile_refusal_of(member),
            )
            for node, member in self.roster.members.items()
        )

    def _profile_refusal_of(self, member: Member) -> str:
        return self._membership.profile_refusal if member.id == self._membership.node else ""

    def _is_up(self, member: int) -> bool:
        return member == self._host.node or member in self._detector.contacts

    def moves(self) -> list[Move]:
        return Moves(self._membership, self._detector, self._host.handles).in_flight()

    def leader_of(self, group: int) -> int:
        """0: this node knows none. A voter that is still being copied knows it only through its replica."""
        replica = self.replicas.get(group)
        return self.groups[group].leader or (replica.leader if replica is not None else 0)

    def shard_status(self, group: int, *, queues: int, log_bytes: Callable[[int], int]) -> ShardStatus:
        handle, names = self._host.handles[group], self._membership.names
        leader = self.leader_of(group)
        return ShardStatus(
            group=handle.id,
            leader=node_name_of(names[leader]) if leader in names else None,
            term=handle.term,
            commit=handle.raft.commit if isinstance(handle, Group) else handle.applied,
            applied=handle.applied,
            queues=queues,
            log_bytes=log_bytes(group) if group in self.replicas else 0,
            replicas=fold_replicas(self._replicas_of(handle)),
        )

    def lagging_replicas(self) -> list[dict[str, object]]:
        """In the groups that this node leads. The lag of an unreachable node is unknown."""
        return [
            {"group": gid, "node": node_name_of(replica.node), "lag": replica.lag}
            for gid, group in self._host.groups.items()
            if group.raft.is_leader
            for replica in self._replicas_of(group)
            if replica.lag and replica.is_up
        ]

    def _replicas_of(self, handle: Handle) -> list[ReplicaStatus]:
        members = sorted(handle.configuration.voters + handle.configuration.learners)
        return [self._replica_status(handle, member) for member in members]

    def _replica_status(self, handle: Handle, member: int) -> ReplicaStatus:
        name, is_up = self._membership.names[member], self._is_up(member)
        if member == self.leader_of(handle.id):
            return ReplicaStatus(name, "leader", 0, is_up)
        lag, own = None, self._host.groups.get(handle.id)
        if isinstance(handle, Group) and handle.raft.is_leader:
            lag = max(0, handle.raft.last_index - handle.raft.progress[member].match_index)
        elif member == self._host.node and own is not None:
            lag = max(0, max(own.raft.commit, handle.applied) - own.applied)
        is_voter = member in handle.configuration.voters
        return ReplicaStatus(name, "voter" if is_voter else "learner", lag, is_up)

    def is_recovering(self) -> bool:
        """Whether this node has lost data. A copy for a planned move does not count."""
        return self._host.replicas.is_recovering

    def awaits_room(self) -> bool:
        """Whether this node copies no further, because a quarantined store takes the room."""
        return self._host.store_repair.awaits_room

    def incomplete_replica_count(self) -> int:
        return sum(group.raft.recovering for group in self._host.groups.values())

    def received_snapshot_bytes(self) -> int:
        return self._host.receivers.received_bytes

    def divergences(self) -> Iterator[Divergence]:
        return self._host.consistency_check.divergences

    def lost_entries(self) -> Mapping[tuple[int, int], int]:
        """When each was given up, by group and index."""
        return self._host.repair.lost

    def recovery_losses(self) -> dict[int, Loss]:
        return worst_losses((gid, loss_of(group, self.roster)) for gid, group in self._host.groups.items())
