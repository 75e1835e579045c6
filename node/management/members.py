"""Describes the moves of the cluster's members for operators, with the progress of their copies."""

import asyncio
from collections.abc import Callable

from cluster.membership.moves import Move
from cluster.types import Query
from node.management.interfaces import CopyProgress, MoveStatus
from node.management.processes import fold_moves
from node.management.queries import Queries
from node.management.view.node import NodeView


class CopiedBytes(Query, about="copied"):
    """What the node has received for the moves in flight; no row while there is none."""


class Members:
    """Args: log_bytes: of a group."""

    def __init__(self, view: NodeView, log_bytes: Callable[[int], int], queries: Queries) -> None:
        self._view, self._cluster = view, view.cluster
        self._log_bytes = log_bytes
        self._queries = queries
        self._cluster_copied_bytes = 0  # as of `update_copied`
        queries.serve(CopiedBytes, lambda _: [self._own_copied_bytes()])
        # Snapshot bytes received, and replicas, when there was last no move.
        self._baseline_before_moves = (0, set(self._cluster.replicas))

    def moves(self) -> list[MoveStatus]:
        moves = self._cluster.moves()
        if not moves:
            self._baseline_before_moves = (
                self._cluster.received_snapshot_bytes(),
                set(self._cluster.replicas),
            )
        return fold_moves([self._move_status(move) for move in moves])

    def _move_status(self, move: Move) -> MoveStatus:
        name = self._view.names[move.node] if move.node else None
        done, groups, copied_bytes = move.groups_done, len(self._cluster.groups), None
        if done is None and move.node == self._view.node_id:
            (done, copied_bytes), groups = self.copied(), len(self._cluster.replicas)
        elif done is not None:
            copied_bytes = self._cluster_copied_bytes or None
        return MoveStatus(move.kind.value, name, done, groups, move.waits_for, copied_bytes)

    async def update_copied(self) -> None:
        """While the cluster is at rest, this asks nobody."""
        nodes = [self._view.node_id, *self._view.health.contacts()] if self.moves() else []
        responses = await asyncio.gather(*[self._queries.ask(node, CopiedBytes()) for node in nodes])
        self._cluster_copied_bytes = sum([rows[0] for rows in responses if rows])

    def _own_copied_bytes(self) -> int | None:
        """At least so many bytes has this node received for the moves in flight. None: there is no move."""
        if not self.moves():
            return None
        received_bytes, groups = self._baseline_before_moves
        in_logs = sum(map(self._log_bytes, self._cluster.replicas.keys() - groups))
        return max(in_logs, self._cluster.received_snapshot_bytes() - received_bytes)

    def copied(self) -> CopyProgress:
        groups = self._cluster.replicas
        caught_up = len(groups) - self._cluster.incomplete_replica_count()
        # Each is a lower bound: the logs lack what is consumed already, and the counter misses what came as a log or
        # before a restart.
        size_bytes = max(sum(map(self._log_bytes, groups)), self._cluster.received_snapshot_bytes())
        return CopyProgress(caught_up, size_bytes)
