"""Describes the members of the cluster and their moves for operators, as this node sees them."""

import asyncio
from collections import Counter
from collections.abc import Callable

from cluster.membership.failure_detector import FailureDetector
from cluster.membership.manager import MembershipManager
from cluster.membership.moves import Move, Moves
from cluster.multiraft.directory import GroupDirectory
from cluster.repair.snapshot_receivers import SnapshotReceivers
from cluster.roster import Member
from cluster.types import Query
from node.management.interfaces import CopyProgress, MemberStatus, MoveStatus
from node.management.processes import fold_members, fold_moves
from node.management.queries import Queries


class CopiedBytes(Query, about="copied"):
    """What the node has received for the moves in flight; no row while there is none."""


class Members:
    """Args: log_bytes: of a group."""

    def __init__(
        self,
        directory: GroupDirectory,
        membership: MembershipManager,
        detector: FailureDetector,
        receivers: SnapshotReceivers,
        *,
        log_bytes: Callable[[int], int],
        queries: Queries,
    ) -> None:
        self._directory = directory
        self._membership = membership
        self._detector = detector
        self._receivers = receivers
        self._log_bytes = log_bytes
        self._queries = queries
        self._cluster_copied_bytes = 0  # as of `update_copied`
        queries.serve(CopiedBytes, lambda _: [self._own_copied_bytes()])
        # Snapshot bytes received, and replicas, when there was last no move.
        self._baseline_before_moves = (0, set(self._directory.groups))

    def statuses(self) -> list[MemberStatus]:
        placements, handles = self._membership.roster.placements, self._directory.handles.values()
        votes = Counter([node for handle in handles for node in handle.configuration.voters])
        votes_wanted = Counter([node for placement in placements for node in placement.voters])
        leads = Counter([handle.leader for handle in handles])
        leads_wanted = Counter([placement.leader for placement in placements])
        moves = Moves(self._membership, self._detector, self._directory.handles)
        return fold_members(
            MemberStatus(
                node,
                member.name,
                member.profile.address,
                is_up=node == self._membership.node or node in self._detector.contacts,
                state=member.state.value,
                host=member.profile.host,
                zone=member.profile.zone,
                votes=votes[node],
                votes_wanted=votes_wanted[node],
                leads=leads[node],
                leads_wanted=leads_wanted[node],
                note=moves.silence(member, self._directory.clock.now_ms) or self._profile_refusal_of(member),
            )
            for node, member in self._membership.roster.members.items()
        )

    def _profile_refusal_of(self, member: Member) -> str:
        return self._membership.profile_refusal if member.id == self._membership.node else ""

    def moves(self) -> list[MoveStatus]:
        moves = Moves(self._membership, self._detector, self._directory.handles).in_flight()
        if not moves:
            self._baseline_before_moves = (self._receivers.received_bytes, set(self._directory.groups))
        return fold_moves([self._move_status(move) for move in moves])

    def _move_status(self, move: Move) -> MoveStatus:
        name = self._membership.names[move.node] if move.node else None
        done, groups, copied_bytes = move.groups_done, len(self._directory.handles), None
        if done is None and move.node == self._membership.node:
            (done, copied_bytes), groups = self.copied(), len(self._directory.groups)
        elif done is not None:
            copied_bytes = self._cluster_copied_bytes or None
        return MoveStatus(move.kind.value, name, done, groups, move.waits_for, copied_bytes)

    async def update_copied(self) -> None:
        """While the cluster is at rest, this asks nobody."""
        nodes = [self._membership.node, *self._detector.contacts] if self.moves() else []
        responses = await asyncio.gather(*[self._queries.ask(node, CopiedBytes()) for node in nodes])
        self._cluster_copied_bytes = sum([rows[0] for rows in responses if rows])

    def _own_copied_bytes(self) -> int | None:
        """At least so many bytes has this node received for the moves in flight. None: there is no move."""
        if not self.moves():
            return None
        received_bytes, groups = self._baseline_before_moves
        in_logs = sum(map(self._log_bytes, self._directory.groups.keys() - groups))
        return max(in_logs, self._receivers.received_bytes - received_bytes)

    def copied(self) -> CopyProgress:
        groups = self._directory.groups
        caught_up = sum([not group.raft.recovering for group in groups.values()])
        # Each is a lower bound: the logs lack what is consumed already, and the counter misses what came as a log or
        # before a restart.
        size_bytes = max(sum(map(self._log_bytes, groups)), self._receivers.received_bytes)
        return CopyProgress(caught_up, size_bytes)
