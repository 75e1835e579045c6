"""The `StatusSource` of a running node. Every value is read on demand, from this node's replicas and gateways."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import asdict, replace
from itertools import chain
from typing import Any, Protocol

import node
from cluster.replication.checksums import Divergence
from cluster.replication.group import Group, Handle
from cluster.replication.histogram import Histogram
from cluster.roster import State, node_name_of
from cluster.types import METADATA_GROUP, Query, transient_owner_of
from node.auth.client_address import is_loopback
from node.broker.metadata.last_backup import last_backup_ms
from node.broker.metadata.records import QueueRecord
from node.broker.version import Capability
from node.config.settings import Config
from node.core import NodeCore
from node.management.alarms.context import AlarmContext, ConditionStartTimes
from node.management.alarms.replicas import describe_divergence
from node.management.alarms.table import LocalAlarm, poll_alarms
from node.management.health import ClusterHealth
from node.management.interfaces import (
    AlarmStatus,
    HistogramMetric,
    Metric,
    MoveStatus,
    NodeStatus,
    QueueStatus,
    ReplicaStatus,
    ShardStatus,
    WarningStatus,
)
from node.management.members import Members
from node.management.memory_holders import MemoryHolders, MemoryUse
from node.management.metrics.core import CoreMetrics
from node.management.processes import fold_replicas
from node.management.queries import read_row
from node.management.queue_order import first_queues
from node.management.scrubs import Scrub, ScrubStatus, fold_scrubs
from node.management.standbys import StandbyStatus, share_instants
from node.management.stats.cluster import ClusterStats
from node.management.stats.queue_reader import read_queues
from node.management.stats.replicas import QueueStats
from node.session.access.token_scopes import Identity
from node.session.interfaces import NOT_LOOPBACK
from node.system.cooperative import map_cooperatively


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
        core: NodeCore,
        login: Callable[[str, str, str], Awaitable[Identity | str]],
        stats: ClusterStats,
        *,
        siblings: OtherProcesses,
        local_alarms: Sequence[LocalAlarm],
        log_bytes: Callable[[int], int],
        refusals: Callable[[], Mapping[int, str]],
        flushes_ms: Histogram,
        warnings: Callable[[], list[WarningStatus]] = list,
        reclaimable_bytes: Callable[[], int] = int,
        scrub: Callable[[], ScrubStatus] = ScrubStatus,
        cluster_id: str = "",
        holders: MemoryHolders | None = None,
    ) -> None:
        """Args:
        login: authenticates a user; slow.
        log_bytes: of a group.
        refusals: why a peer's link is rejected, by peer, phrased to follow the peer's name.
        flushes_ms: latency of syncing the WAL.
        """
        self._config = config
        self._core = core
        self._login = login
        self._stats = stats
        self._siblings = siblings
        self._log_bytes = log_bytes
        self._reclaimable_bytes = reclaimable_bytes
        self._scrub_status = scrub
        self._link_refusals = refusals
        self._warnings = warnings
        self._memory_holders = holders or MemoryHolders(core)
        self._metrics = CoreMetrics(core, flushes_ms)
        self.spans = self._metrics.spans
        self._started_s = time.monotonic()
        self._member_names = core.names
        self._members = Members(
            core.host.directory,
            core.host.membership,
            core.host.health.detector,
            core.host.receivers,
            log_bytes=log_bytes,
            queries=stats.queries,
        )
        self._health = ClusterHealth(
            core.host.health, core.host.membership, core.host.handles, self._member_names, refusals
        )
        self._local_alarms = local_alarms
        self._onsets = ConditionStartTimes(core.host.clock)
        self._standbys = StandbyStatus(config, core, cluster_id)
        self.serving = False
        stats.queries.serve(
            LogSizes, lambda query: [(gid, log_bytes(gid)) for gid in query.shards if gid in core.shards]
        )

    async def update_copied(self) -> None:
        await self._members.update_copied()

    async def full_status(self) -> NodeStatus:
        relayed = self._core.host.handles.keys() - self._core.host.groups.keys()
        memory, of_siblings, sizes, scrubs, _, _ = await asyncio.gather(
            self._memory_holders.rows(),
            self._stats.queries.ask_siblings(MemoryUse()),
            self._stats.queries.ask_siblings(LogSizes(list(relayed))),
            self._stats.queries.ask_siblings(Scrub()),
            self.update_copied(),
            share_instants(self._stats.queries, self._core),
        )
        status, log_bytes = self.status(), dict(chain.from_iterable(sizes.values()))
        shards = [
            replace(each, log_bytes=log_bytes.get(each.group, each.log_bytes)) for each in status.shards
        ]
        scrub = fold_scrubs(
            [self._scrub_status(), *[read_row(ScrubStatus, rows[0]) for rows in scrubs.values() if rows]]
        )
        return replace(
            status,
            shards=shards,
            scrub=scrub.row(status.node),
            memory=[*memory, *chain.from_iterable(of_siblings.values())],
        )

    def status(self) -> NodeStatus:
        core, (connections, channels) = self._core, self._siblings.clients()
        return NodeStatus(
            node=node_name_of(self._config.name),
            pid=self._siblings.pid,
            cluster=self._config.cluster_name,
            version=node.__version__,
            is_ready=self.unready_reason() is None,
            members=self._members.statuses(),
            shards=[
                self._shard_status(group, len(core.metadata.topology.uids_in(gid)))
                for gid, group in core.host.handles.items()
            ],
            alarms=self.alarms(),
            queue_count=core.metadata.topology.queue_count,
            connections=core.frontend.connection_count + connections,
            channels=core.frontend.channel_count + channels,
            uptime_s=int(time.monotonic() - self._started_s),
            failures_tolerated=core.host.health.availability.failures_tolerated(),
            replicas=core.host.roster.replicas,
            moves=self._members.moves(),
            last_backup_ms=last_backup_ms(core.metadata),
            warnings=self._warnings(),
            standby=self._standbys.describe(),
        )

    def _shard_status(self, handle: Handle, queues: int) -> ShardStatus:
        return ShardStatus(
            group=handle.id,
            leader=node_name_of(self._member_names[handle.leader])
            if handle.leader in self._member_names
            else None,
            term=handle.term,
            commit=handle.raft.commit if isinstance(handle, Group) else handle.applied,
            applied=handle.applied,
            queues=queues,
            log_bytes=self._log_bytes(handle.id) if handle.id in self._core.host.groups else 0,
            replicas=fold_replicas(self._replicas(handle)),
        )

    def _replicas(self, handle: Handle) -> list[ReplicaStatus]:
        configuration = handle.configuration
        return [
            self._replica_status(handle, member)
            for member in sorted(configuration.voters + configuration.learners)
        ]

    def _replica_status(self, handle: Handle, member: int) -> ReplicaStatus:
        name = self._member_names[member]
        is_up = member == self._core.node_id or member in self._core.host.health.detector.contacts
        if member == handle.leader:
            return ReplicaStatus(name, "leader", 0, is_up)
        lag, own = None, self._core.host.groups.get(handle.id)
        if isinstance(handle, Group) and handle.raft.is_leader:
            lag = max(0, handle.raft.last_index - handle.raft.progress[member].match_index)
        elif member == self._core.node_id and own is not None:
            lag = max(0, max(own.raft.commit, handle.applied) - own.applied)
        is_voter = member in handle.configuration.voters
        return ReplicaStatus(name, "voter" if is_voter else "learner", lag, is_up)

    def alarms(self) -> list[AlarmStatus]:
        return poll_alarms(self._alarm_context(self._members.moves()), self._local_alarms)

    def format_divergence(self, divergence: Divergence) -> str:
        return describe_divergence(self._alarm_context(()), divergence).text.full

    def _alarm_context(self, moves: Sequence[MoveStatus]) -> AlarmContext:
        core = self._core
        return AlarmContext(core, self._health, self._standbys, self._onsets, moves, core.host.clock.now_ms)

    def attention(self) -> dict[str, Any]:
        """This node's alarms, partitions and lagging replicas, for its row in `/api/nodes`."""
        # The lag of an unreachable node is unknown.
        up = [self._member_names[node] for node in self._core.host.health.detector.contacts]
        behind = [
            {"group": gid, "node": node_name_of(replica.node), "lag": replica.lag}
            for gid, group in self._core.host.groups.items()
            if group.raft.is_leader
            for replica in self._replicas(group)
            if replica.lag and replica.node in up
        ]
        alarms = [asdict(alarm) for alarm in self.alarms()]
        row: dict[str, Any] = {"alarms": alarms, "behind": behind, "partitions": self._health.partitions()}
        if self._state() is State.JOINING:
            row["copied"] = self._members.copied()._asdict() | {"of": len(self._core.host.groups)}
        return row | {"being_drained": self._state() is State.LEAVING}

    def _state(self) -> State:
        member = self._core.host.membership.member
        return member.state if member is not None else State.LEAVING

    async def queues(
        self, start: int, count: int, vhosts: Collection[str] | None
    ) -> tuple[list[QueueStatus], int]:
        metadata = self._core.metadata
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
        owner = (
            node_name_of(self._member_names[transient_owner_of(record.group)])
            if transient_owner_of(record.group)
            else None
        )
        counts = (None, None, None, None, None) if queue_stats is None else queue_stats[:5]
        return QueueStatus(record.vhost, record.name, record.group, owner, *counts)

    def unready_reason(self) -> str | None:
        """It does not wait for processes that can join only after an upgrade, because the upgrade would wait for it."""
        host, needed = self._core.host, Capability.PROCESSES
        is_upgrading = host.groups[METADATA_GROUP].machine.version < needed and any(
            not peer.up or peer.version < needed for peer in host.peers.values()
        )
        return self.own_unready_reason() or (None if is_upgrading else self._siblings.unready_reason())

    def own_unready_reason(self) -> str | None:
        """Of this process alone."""
        if self._state() is State.LEAVING:
            return "is leaving the cluster"
        if self._state() is State.JOINING:
            copied, groups = self._members.copied(), len(self._core.host.groups)
            return f"is joining the cluster: {copied.groups} of {groups} groups and {copied.bytes >> 20} MiB are copied"
        if self._core.host.replicas.is_recovering:
            # A rolling restart must not go on to the next node while this one does not count for a quorum.
            return "is recovering lost data from its peers"
        if not self.serving:
            return "starting"
        if (retirement := self._core.metadata.standbys.retirement) is not None:
            return retirement.text
        host, refusals = self._core.host, self._link_refusals()
        if refusals and not host.health.availability.has_majority:
            return "; ".join([f"node {self._member_names[node]} {why}" for node, why in refusals.items()])
        return self._health.unready_reason()

    def unstoppable_reason(self) -> str | None:
        return self._health.unstoppable_reason()

    def metrics(self) -> list[Metric | HistogramMetric]:
        text = "Unused space that `warren disks shrink` would give back to the file system."
        reclaimable = Metric.gauge("store_reclaimable_bytes", text, self._reclaimable_bytes())
        return [
            *self._metrics.collect(),
            self._memory_holders.metric(),
            reclaimable,
            *self._scrub_status().metrics(),
        ]

    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        identity = await self._login(user, password, address)
        if isinstance(identity, str):
            return identity
        is_remote = identity.user in self._config.loopback_users and not is_loopback(address)
        return NOT_LOOPBACK if is_remote else identity
