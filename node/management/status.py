"""The `StatusSource` of a running node. Every value is read on demand, from this node's replicas and gateways."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import asdict, replace
from itertools import chain
from typing import Any, Protocol

import node
from cluster.membership.moves import Move
from cluster.replication.checksums import Divergence
from cluster.replication.histogram import Histogram
from cluster.roster import State, node_name_of
from cluster.types import Query, transient_owner_of
from node.auth.client_address import is_loopback
from node.broker.metadata.last_backup import last_backup_ms
from node.broker.metadata.records import QueueRecord
from node.config.settings import Config
from node.management.alarms.context import AlarmContext, ConditionStartTimes
from node.management.alarms.peers import collect_sibling_warnings
from node.management.alarms.replicas import describe_divergence
from node.management.alarms.table import LocalAlarm, poll_alarms
from node.management.interfaces import (
    AlarmStatus,
    CopyProgress,
    HistogramMetric,
    Metric,
    MoveStatus,
    NodeStatus,
    QueueStatus,
    WarningStatus,
)
from node.management.memory_holders import MemoryHolders, MemoryUse
from node.management.metrics.core import SpanCounts, processor_metrics
from node.management.processes import fold_moves
from node.management.protocol_stats import PROTOCOL_STATS
from node.management.queries import Queries, read_row
from node.management.queue_order import first_queues
from node.management.scrubs import Scrub, ScrubStatus, fold_scrubs
from node.management.standbys import StandbyStatus, share_instants
from node.management.stats.cluster import ClusterStats
from node.management.stats.queue_reader import read_queues
from node.management.stats.replicas import QueueStats
from node.management.view.node import NodeView
from node.session.access.token_scopes import Identity
from node.session.interfaces import NOT_LOOPBACK
from node.system.cooperative import map_cooperatively


class CopiedBytes(Query, about="copied"):
    """What the node has received for the moves in flight; no row while there is none."""


class Members:
    """Describes the moves of the cluster's members for operators, with the progress of their copies.

    Args: log_bytes: of a group.
    """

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


class LogSizes(Query, about="sizes"):
    """The id and the bytes of each of these shards that the process has a replica of."""

    shards: list[int]


class OtherProcesses(Protocol):
    """Of this node; see node/runtime/processes/siblings.py."""

    pid: int

    def clients(self) -> tuple[int, int]: ...

    def unready_reason(self) -> str | None: ...


class CoreStatus:
    """Implements `node.management.interfaces.StatusSource`."""

    def __init__(
        self,
        config: Config,
        view: NodeView,
        login: Callable[[str, str, str], Awaitable[Identity | str]],
        stats: ClusterStats,
        *,
        siblings: OtherProcesses,
        local_alarms: Sequence[LocalAlarm],
        log_bytes: Callable[[int], int],
        flushes_ms: Histogram,
        warnings: Callable[[], list[WarningStatus]] = list,
        reclaimable_bytes: Callable[[], int] = int,
        turn_count: Callable[[], int] = int,
        scrub: Callable[[], ScrubStatus] = ScrubStatus,
        cluster_id: str = "",
        holders: MemoryHolders | None = None,
    ) -> None:
        """Args:
        login: authenticates a user; slow.
        log_bytes: of a group.
        flushes_ms: latency of syncing the WAL.
        """
        self._config = config
        self._view, self._cluster = view, view.cluster
        self._login = login
        self._stats = stats
        self._siblings = siblings
        self._log_bytes = log_bytes
        self._reclaimable_bytes = reclaimable_bytes
        self._turn_count = turn_count
        self._scrub_status = scrub
        self._warnings = warnings
        self._memory_holders = holders or MemoryHolders(view)
        self._flushes_ms = flushes_ms
        self.spans = SpanCounts()
        self._started_s = time.monotonic()
        self._members = Members(view, log_bytes, stats.queries)
        self._local_alarms = local_alarms
        self._onsets = ConditionStartTimes(view.now_ms)
        self._standbys = StandbyStatus(config, view, cluster_id)
        self.serving = False
        self.are_ports_closed = False  # they follow the readiness, a moment later
        stats.queries.serve(
            LogSizes, lambda query: [(gid, log_bytes(gid)) for gid in query.shards if gid in view.shards]
        )

    async def update_copied(self) -> None:
        await self._members.update_copied()

    async def full_status(self) -> NodeStatus:
        relayed = self._cluster.groups.keys() - self._cluster.replicas.keys()
        warnings = asyncio.create_task(collect_sibling_warnings(self._stats.queries))
        memory, of_siblings, sizes, scrubs, _, _ = await asyncio.gather(
            self._memory_holders.rows(),
            self._stats.queries.ask_siblings(MemoryUse()),
            self._stats.queries.ask_siblings(LogSizes(list(relayed))),
            self._stats.queries.ask_siblings(Scrub()),
            self.update_copied(),
            share_instants(self._stats),
        )
        sibling_warnings = await warnings
        status, log_bytes = self.status(), dict(chain.from_iterable(sizes.values()))
        shards = [
            replace(each, log_bytes=log_bytes.get(each.group, each.log_bytes)) for each in status.shards
        ]
        for alarm in status.alarms:
            sibling_warnings.pop(alarm.name, None)
        scrub = fold_scrubs(
            [self._scrub_status(), *[read_row(ScrubStatus, rows[0]) for rows in scrubs.values() if rows]]
        )
        return replace(
            status,
            alarms=[*status.alarms, *sibling_warnings.values()],
            shards=shards,
            scrub=scrub.row(status.node),
            memory=[*memory, *chain.from_iterable(of_siblings.values())],
        )

    def status(self) -> NodeStatus:
        view, (connections, channels) = self._view, self._siblings.clients()
        uids_in = view.metadata.topology.uids_in
        return NodeStatus(
            node=node_name_of(self._config.name),
            pid=self._siblings.pid,
            cluster=self._config.cluster_name,
            version=node.__version__,
            is_ready=self.unready_reason() is None,
            members=view.cluster.members(),
            shards=[
                view.cluster.shard_status(gid, queues=len(uids_in(gid)), log_bytes=self._log_bytes)
                for gid in view.cluster.groups
            ],
            alarms=self.alarms(),
            queue_count=view.metadata.topology.queue_count,
            connections=view.clients.connection_count + connections,
            channels=view.clients.channel_count + channels,
            uptime_s=int(time.monotonic() - self._started_s),
            failures_tolerated=view.health.failures_tolerated(),
            replicas=view.cluster.roster.replicas,
            moves=self._members.moves(),
            last_backup_ms=last_backup_ms(view.metadata),
            warnings=self._warnings(),
            standby=self._standbys.describe(),
            upgrade=view.cluster.upgrade(),
        )

    def alarms(self) -> list[AlarmStatus]:
        return poll_alarms(self._alarm_context(self._members.moves()), self._local_alarms)

    def format_divergence(self, divergence: Divergence) -> str:
        return describe_divergence(self._alarm_context(()), divergence).text.full

    def _alarm_context(self, moves: Sequence[MoveStatus]) -> AlarmContext:
        view = self._view
        return AlarmContext(view, view.health, self._standbys, self._onsets, moves, view.now_ms())

    def attention(self) -> dict[str, Any]:
        """This node's alarms, partitions and lagging replicas, for its row in `/api/nodes`."""
        behind, partitions = self._cluster.lagging_replicas(), self._view.health.partitions()
        alarms = [asdict(alarm) for alarm in self.alarms()]
        row: dict[str, Any] = {"alarms": alarms, "behind": behind, "partitions": partitions}
        if self._cluster.own_state() is State.JOINING:
            row["copied"] = self._members.copied()._asdict() | {"of": len(self._cluster.replicas)}
        is_leaving = self._cluster.own_state() is State.LEAVING
        return row | {"being_drained": is_leaving or self._view.health.is_in_maintenance}

    async def queues(
        self, start: int, count: int, vhosts: Collection[str] | None
    ) -> tuple[list[QueueStatus], int]:
        metadata = self._view.metadata
        first, others = await first_queues(
            metadata, metadata.vhosts.names() if vhosts is None else vhosts, start + count
        )
        records = first[start:]
        reader = await read_queues(self._stats, records)
        rows = await map_cooperatively(
            lambda record: self._queue(record, reader.queue_stats(record)), records
        )
        return rows, len(first) + others

    def _queue(self, record: QueueRecord, queue_stats: QueueStats | None) -> QueueStatus:
        member = transient_owner_of(record.group)
        owner = node_name_of(self._view.names[member]) if member else None
        counts = (None, None, None, None, None) if queue_stats is None else queue_stats[:5]
        return QueueStatus(record.vhost, record.name, record.group, owner, *counts)

    def unready_reason(self) -> str | None:
        reason = self.own_unready_reason() or self._siblings.unready_reason()
        return reason or ("starting" if self.are_ports_closed else None)

    def own_unready_reason(self) -> str | None:
        """Of this process alone."""
        if self._cluster.own_state() is State.LEAVING:
            return "is leaving the cluster"
        if self._view.health.is_in_maintenance:
            return "is in maintenance, until it is restarted or `rabbitmq-upgrade revive` is run"
        if self._cluster.own_state() is State.JOINING:
            copied, groups = self._members.copied(), len(self._cluster.replicas)
            return f"is joining the cluster: {copied.groups} of {groups} groups and {copied.bytes >> 20} MiB are copied"
        if self._cluster.is_recovering():
            # A rolling restart must not go on to the next node while this one does not count for a quorum.
            return "is recovering lost data from its peers"
        if not self.serving:
            return "starting"
        if self._view.metadata.standbys.retirement is not None:
            return "is retired"  # the probe is public, and a successor may have the name of its user
        return self._view.health.refused_reason() or self._view.health.unready_reason()

    def unstoppable_reason(self) -> str | None:
        return self._view.health.unstoppable_reason()

    def metrics(self) -> list[Metric | HistogramMetric]:
        text = "Unused space that `warren disks shrink` would give back to the file system."
        view, spans = self._view, self.spans
        return [
            *processor_metrics(self._turn_count()),
            *view.metrics.of_parts(),
            *[metric for protocol in PROTOCOL_STATS for metric in protocol.metrics(view)],
            *view.metrics.latencies(self._flushes_ms),
            Metric.counter(
                "spans_exported", "Spans that the OpenTelemetry collector has taken.", spans.exported
            ),
            Metric.counter(
                "spans_dropped", "Spans that it has refused, or not taken in time.", spans.dropped
            ),
            view.metrics.of_firehose(),
            self._memory_holders.metric(),
            Metric.gauge("store_reclaimable_bytes", text, self._reclaimable_bytes()),
            *self._scrub_status().metrics(),
        ]

    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        identity = await self._login(user, password, address)
        if isinstance(identity, str):
            return identity
        is_remote = identity.user in self._config.loopback_users and not is_loopback(address)
        return NOT_LOOPBACK if is_remote else identity
