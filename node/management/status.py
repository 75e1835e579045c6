"""What a node tells about itself: the `StatusSource` of the admin server, read from the core.

A shell of the composition root; every number is taken when it is asked for, from this node's replica.
"""

import os
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict
from typing import Any, NamedTuple

import node
from cluster.clock import CLOSE_MS
from cluster.replication.checksums import Divergence
from cluster.replication.group import Group
from cluster.replication.histogram import LATENCIES_MS, Histogram
from cluster.types import METADATA_GROUP, owner_of
from node.auth.failed_logins import is_loopback
from node.broker.metadata.records import QueueRecord
from node.config.settings import Config
from node.core import NodeCore
from node.management.api.responses.sorting import sorted_cooperatively
from node.management.health import ClusterHealth
from node.management.ports import (
    AlarmStatus,
    MemberStatus,
    Metric,
    NodeStatus,
    QueueStatus,
    ReplicaStatus,
    ShardStatus,
)
from node.session.ports import NOT_LOOPBACK
from node.session.token_scopes import Identity
from node.system.cooperative import map_cooperatively

LEADERLESS_MS_MAX = 5_000
"""A group without a leader for this long is an alarm, not an election."""
CLOCK_MS_MAX = 5_000
"""A clock that differs for this long is wrong, not a node that stood still."""

QUEUES_NAMED_MAX = 3
"""In an alarm."""
LOST_MS = 24 * 3600 * 1000
"""The alarm about lost messages stays on for this time."""


class LocalAlarm(NamedTuple):
    """An alarm about this node's machine. `text` says what is wrong, or returns None."""

    name: str
    text: Callable[[], str | None]


class CoreStatus:
    """Implements `node.management.ports.StatusSource`."""

    def __init__(
        self,
        config: Config,
        core: NodeCore,
        login: Callable[[str, str, str], Awaitable[Identity | str]],
        *,
        local_alarms: Sequence[LocalAlarm],
        log_bytes: Callable[[int], int],
        refusals: Callable[[], Mapping[int, str]],
        flushes_ms: Histogram,
    ) -> None:
        """Remember whom to ask.

        Args:
            login: says whose password it is, or why it is refused. It is slow.
            log_bytes: of a group.
            refusals: why there will be no link to a peer, by peer, as it goes on after the peer's name.
            flushes_ms: how long the disk takes to make a record durable.
        """
        self._config = config
        self._core = core
        self._login = login
        self._local_alarms = local_alarms
        self._log_bytes = log_bytes
        self._refusals = refusals
        self._flushes_ms = flushes_ms
        self._started_s = time.monotonic()
        self._names = {index: peer.name for index, peer in enumerate(config.members, start=1)}
        self._health = ClusterHealth(core.host, self._names)
        self._leaderless: dict[int, int] = {}
        self._local_since_ms: dict[str, int] = {}
        self._healing_since_ms = 0
        self._full_since_ms = 0
        self._lead_since_ms = 0
        self._held: dict[
            tuple[int, int], dict[int, int]
        ] = {}  # damaged entries: how many messages of which queues
        self.serving = False

    def status(self) -> NodeStatus:
        """Everything but the queues."""
        core = self._core
        return NodeStatus(
            node=self._config.name,
            pid=os.getpid(),
            cluster=self._config.cluster_name,
            version=node.__version__,
            is_ready=self.unready_reason() is None,
            members=list(self._members()),
            shards=[
                self._shard(group, len(core.metadata.topology.uids_in(gid)))
                for gid, group in core.host.groups.items()
            ],
            alarms=self.alarms(),
            queue_count=core.metadata.topology.queue_count,
            connections=core.frontend.connection_count,
            channels=core.frontend.channel_count,
            uptime_s=int(time.monotonic() - self._started_s),
            failures_tolerated=core.host.availability.failures_tolerated(),
        )

    def _members(self) -> Iterator[MemberStatus]:
        for index, peer in enumerate(self._config.members, start=1):
            is_up = index == self._core.node_id or index in self._core.host.failure_detector.contacts
            yield MemberStatus(index, peer.name, str(peer.address), is_up)

    def _shard(self, group: Group, queues: int) -> ShardStatus:
        raft = group.raft
        leader = self._names.get(raft.leader)
        return ShardStatus(
            group=group.id,
            leader=leader,
            term=raft.term,
            commit=raft.commit,
            applied=group.applied,
            queues=queues,
            log_bytes=self._log_bytes(group.id),
            replicas=self._replicas(group),
        )

    def _replicas(self, group: Group) -> list[ReplicaStatus]:
        configuration = group.raft.configuration
        return [
            self._replica(group, member) for member in sorted(configuration.voters + configuration.learners)
        ]

    def _replica(self, group: Group, member: int) -> ReplicaStatus:
        raft = group.raft
        name = self._names.get(member, str(member))
        if member == raft.leader:
            return ReplicaStatus(name, "leader", 0)
        lag = None
        if raft.is_leader:
            lag = max(0, raft.last_index - raft.progress[member].match_index)
        elif member == self._core.node_id:
            lag = max(0, raft.commit - group.applied)
        return ReplicaStatus(name, "voter" if member in raft.configuration.voters else "learner", lag)

    def alarms(self) -> list[AlarmStatus]:
        """What an operator should look at. To be asked now and then: an alarm begins when it is seen first."""
        return [*self._alarms(), *self._time_alarms()]

    def attention(self) -> dict[str, Any]:
        """What the other nodes tell people of this one: its alarms, its broken links, and replicas that are behind."""
        # How far a node is that does not answer, nobody knows.
        up = [self._names[node] for node in self._core.host.failure_detector.contacts]
        behind = [
            {"group": gid, "node": replica.node, "lag": replica.lag}
            for gid, group in self._core.host.groups.items()
            if group.raft.is_leader
            for replica in self._replicas(group)
            if replica.lag and replica.node in up
        ]
        alarms = [asdict(alarm) for alarm in self.alarms()]
        return {"alarms": alarms, "behind": behind, "partitions": self._health.partitions()}

    def _time_alarms(self) -> Iterator[AlarmStatus]:
        host = self._core.host
        clock = host.clock
        if clock.ahead_ms and clock.now_ms - clock.ahead_since_ms > CLOCK_MS_MAX:
            side = "ahead of" if clock.ahead_ms > 0 else "behind"
            text = (
                f"the clock of this node is {abs(clock.ahead_ms) // 1000} s {side} the other nodes' clocks, by which "
                "the cluster goes: set it right, then restart this node"
            )
            yield AlarmStatus("clock", text, clock.ahead_since_ms)
        leads = {gid: host.log_time(gid) - clock.ts for gid, group in host.groups.items() if group.leads}
        ahead = [str(gid) for gid, lead_ms in leads.items() if lead_ms > CLOSE_MS]
        self._lead_since_ms = (self._lead_since_ms or clock.now_ms) if ahead else 0
        if ahead and clock.now_ms - self._lead_since_ms > CLOCK_MS_MAX:
            text = (
                f"the time in groups {', '.join(ahead)} is up to {max(leads.values()) // 1000} s ahead, because clocks "
                "were wrong: until they have caught up, delays and times to live last a ninth longer there"
            )
            yield AlarmStatus("time", text, self._lead_since_ms)

    def _alarms(self) -> Iterator[AlarmStatus]:
        now = self._core.host.now_ms
        yield from self._health.alarms()
        yield from self._leaderless_alarms(now)
        yield from self._healing(now)
        for found in self._core.host.consistency_check.divergences:
            yield AlarmStatus("replicas_differ", self.format_divergence(found), found.since_ms)
        yield from self._damaged()
        for name, ask in self._local_alarms:
            if text := ask():
                yield AlarmStatus(name, text, self._local_since_ms.setdefault(name, now))
            else:
                self._local_since_ms.pop(name, None)
        if "memory" not in self._local_since_ms:
            yield from self._unfinished_messages(now)

    def _unfinished_messages(self, now_ms: int) -> Iterator[AlarmStatus]:
        frontend = self._core.frontend
        waiting = frontend.waiting_count
        self._full_since_ms = (self._full_since_ms or now_ms) if waiting else 0
        if waiting:
            text = (
                f"unfinished messages take {frontend.partial_bytes >> 20} MiB, about all that memory_bytes_max leaves "
                f"for them: {waiting} connections wait until others have finished theirs"
            )
            yield AlarmStatus("memory", text, self._full_since_ms)

    def _healing(self, now_ms: int) -> Iterator[AlarmStatus]:
        groups, peers = self._core.host.groups, self._core.host.peers
        recovering = sum(group.raft.recovering for group in groups.values())
        if not recovering:
            self._healing_since_ms = 0
            return
        self._healing_since_ms = self._healing_since_ms or now_ms
        away = [self._names[node] for node, peer in peers.items() if not peer.up]
        text = f"{recovering} of {len(groups)} groups get back from the other nodes what this node's disk has lost"
        if away:
            text += f"; start {', '.join(away)}: without this node a majority must be up"
        yield AlarmStatus("healing", text, self._healing_since_ms)

    def _damaged(self) -> Iterator[AlarmStatus]:
        """One for all messages that no node gives back and that clients wait for, and one for those that are lost."""
        mending, now_ms = self._core.host.repair, self._core.host.now_ms
        overdue = {(one.group, one.index): one for one in mending.overdue()}
        lost = {entry: at_ms for entry, at_ms in mending.lost.items() if now_ms - at_ms < LOST_MS}
        # Counted while the queues still have them.
        known = self._held
        self._held = {
            entry: known[entry] if entry in known else self._holding(*entry) for entry in (*overdue, *lost)
        }
        if overdue:
            away = [
                self._names[node] for node in sorted({node for one in overdue.values() for node in one.away})
            ]
            remedy = (
                f"start {', '.join(away)}, which may have whole copies"
                if away
                else "no node has a whole copy"
            )
            messages = self._messages_in(overdue)
            text = f"messages are damaged on this node's disk, and consumers wait: {messages}; {remedy}"
            yield AlarmStatus("damaged_messages", text, min(one.since_ms for one in overdue.values()))
        if lost:
            text = f"no node has a whole copy of messages, and they were given up: {self._messages_in(lost)}"
            yield AlarmStatus("lost_messages", text, min(lost.values()))

    def _holding(self, group: int, index: int) -> dict[int, int]:
        machine = self._core.queues.get(group)
        return machine.holding([index]) if machine is not None else {}

    def _messages_in(self, entries: Iterable[tuple[int, int]]) -> str:
        """Name the queues with messages in these log entries, and how many each has."""
        counts = Counter[int]()
        for entry in entries:
            counts.update(self._held[entry])
        told = []
        for uid, count in counts.items():
            record = self._core.metadata.topology.queue_by_uid(uid)
            name = f"'{record.name}' of vhost '{record.vhost}'" if record is not None else str(uid)
            told.append(f"{count} of queue {name}")
        others = len(told) - QUEUES_NAMED_MAX
        named = ", ".join(told[:QUEUES_NAMED_MAX]) + (f" and of {others} more queues" if others > 0 else "")
        return named or f"{len({group for group, _ in entries})} groups cannot go on"

    def format_divergence(self, found: Divergence) -> str:
        """Say for people which replicas differ, and what comes of it."""
        sides = [" and ".join([self._names[node] for node in side]) for side in found.sides]
        text = f"the replicas of group {found.group} differ{self._things(found)} as of entry {found.index}"
        if found.wrong:
            wrong = " and ".join([self._names[node] for node in found.wrong])
            return f"{text}: {wrong} against the majority ({sides[0]}); {wrong} begins anew from the others"
        return f"{text}: {' against '.join(sides)}; there is no majority that shows which is right"

    def _things(self, found: Divergence) -> str:
        """Name the queues that differ, as far as this node knows them."""
        records = [self._core.metadata.topology.queue_by_uid(uid) for uid in found.entities]
        names = [f"'{record.name}' of vhost '{record.vhost}'" for record in records if record is not None]
        named = names[:QUEUES_NAMED_MAX]
        others = len(found.entities) - len(named)
        if not named:
            return ""
        return f" in queue {', '.join(named)}" + (f" and {others} more" if others else "")

    def _leaderless_alarms(self, now: int) -> Iterator[AlarmStatus]:
        """One for all groups that lack the same voters."""
        peers, contacts = self._core.host.peers, self._core.host.failure_detector.contacts
        lacking: dict[str, list[int]] = {}
        for gid, group in self._core.host.groups.items():
            if group.raft.leader:
                self._leaderless.pop(gid, None)
            elif now - self._leaderless.setdefault(gid, now) > LEADERLESS_MS_MAX:
                voters = group.raft.configuration.voters
                down = [self._names[voter] for voter in voters if voter in peers and voter not in contacts]
                lacking.setdefault(", ".join(down) or "none", []).append(gid)
        for down_names, gids in lacking.items():
            which = f"groups {', '.join(map(str, gids))} have" if len(gids) > 1 else f"group {gids[0]} has"
            text = f"{which} no leader; voters that cannot be reached: {down_names}"
            yield AlarmStatus("no_leader", text, min([self._leaderless[gid] for gid in gids]))

    async def queues(self, start: int, count: int) -> list[QueueStatus]:
        """At most `count` queues from the `start`-th in the order of vhost and name."""
        all_queues = list(self._core.metadata.topology.queues())
        wanted = slice(start, start + count)
        records = await sorted_cooperatively(all_queues, lambda record: (record.vhost, record.name), wanted)
        return await map_cooperatively(self._queue, records)

    def _queue(self, record: QueueRecord) -> QueueStatus:
        machine = self._core.queues.get(record.group)
        ready, unacked, consumers = machine.counts(record.uid) if machine is not None else (0, 0, 0)
        owner = self._names.get(owner_of(record.group))
        delayed, letters = machine.waiting(record.uid) if machine is not None else (0, 0)
        return QueueStatus(
            record.vhost, record.name, record.group, owner, ready, unacked, consumers, delayed, letters
        )

    def unready_reason(self) -> str | None:
        """None if the node serves clients."""
        if not self.serving:
            return "starting"
        if any(group.raft.recovering for group in self._core.host.groups.values()):
            # A rolling restart must not go on to the next node while this one cannot stand in for it.
            return "gets back from the other nodes what its disk has lost"
        host, refusals = self._core.host, self._refusals()
        if refusals and not host.failure_detector.has_majority(host.options.nodes):
            return "; ".join([f"node {self._names[node]} {why}" for node, why in refusals.items()])
        return self._health.unready_reason()

    def unstoppable_reason(self) -> str | None:
        """None if the others keep a majority without this node, or if it gives them none."""
        return self._health.unstoppable_reason()

    def metrics(self) -> list[Metric]:
        """Counters and gauges of the node's parts."""
        groups = self._core.host.groups
        applied = [({"group": str(gid)}, float(group.applied)) for gid, group in groups.items()]
        installs = float(sum(group.installs for group in groups.values()))
        led = sum(1 for gid, group in groups.items() if gid != METADATA_GROUP and group.leads)
        return [
            Metric("entries_applied", "Log entries applied, by group.", "counter", applied),
            Metric(
                "memory_blocks",
                "Pieces of memory that the node's objects take; what rises for hours is a leak.",
                "gauge",
                [({}, float(sys.getallocatedblocks()))],
            ),
            Metric(
                "unfinished_message_bytes",
                "Length of the messages that clients have begun to send and not finished.",
                "gauge",
                [({}, float(self._core.frontend.partial_bytes))],
            ),
            Metric(
                "unread_bytes",
                "What clients were sent and have not read, but for those with 64 KiB or less.",
                "gauge",
                [({}, float(self._core.frontend.unread_bytes))],
            ),
            Metric(
                "connections_waiting",
                "Connections that are not read until others have finished their messages.",
                "gauge",
                [({}, float(self._core.frontend.waiting_count))],
            ),
            Metric("shards_led", "Shards that this node leads.", "gauge", [({}, float(led))]),
            Metric(
                "snapshots_installed", "States taken over from other members.", "counter", [({}, installs)]
            ),
            *self._latencies(),
        ]

    def _latencies(self) -> list[Metric]:
        groups = [group for gid, group in self._core.host.groups.items() if gid != METADATA_GROUP]
        answers, commits = Histogram(LATENCIES_MS), Histogram(LATENCIES_MS)
        for group in groups:
            answers.join(group.latencies.answers.spread)
            commits.join(group.latencies.commits.spread)
        return [
            Metric(
                "confirm_seconds",
                "From a message that a client of this node publishes until its queues have it and it is confirmed.",
                "histogram", [], answers,
            ),
            Metric(
                "commit_seconds",
                "From an entry in the log of a shard that this node leads until a majority has it on disk.",
                "histogram", [], commits,
            ),
            Metric(
                "flush_seconds", "How long the disk takes to make a record durable.",
                "histogram", [], self._flushes_ms,
            ),
        ]  # fmt: skip

    async def identify(self, user: str, password: str, address: str) -> Identity | str:
        """Who it is, or why the login is refused."""
        answer = await self._login(user, password, address)
        if isinstance(answer, str):
            return answer
        is_from_afar = answer.user in self._config.loopback_users and not is_loopback(address)
        return NOT_LOOPBACK if is_from_afar else answer
