"""The alarms of a node: the conditions that an operator must act on, and since when each has held."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from cluster.cluster_time import SKEW_TOLERANCE_MS
from cluster.membership.outage import groups_lack_text
from cluster.replication.checksums import Divergence
from cluster.replication.envelope import Health
from cluster.timeouts import FAILOVER_MS_MAX
from cluster.types import METADATA_GROUP
from node.core import NodeCore
from node.management.alarms.clients import early_eviction_text
from node.management.alarms.disk_advice import DiskAdvice
from node.management.health import ClusterHealth
from node.management.interfaces import AlarmStatus

LEADERLESS_MS_MAX = FAILOVER_MS_MAX + 1_000
"""A group without a leader for this long is an alarm, not an election."""
SKEW_DURATION_MS_MAX = 5_000
"""A skew that lasts this long is a wrong clock, not a stalled node."""

QUEUES_NAMED_MAX = 3
"""In an alarm."""
LOSS_ALARM_MS = 24 * 3600 * 1000
"""The alarm about lost messages stays on for this time."""
FAULT_ALARM_MS = 3600 * 1000
"""The alarm about an internal error stays on for this time."""


class LocalAlarm(NamedTuple):
    """An alarm about this node's machine. `text` returns the description, or None while it is inactive."""

    name: str
    text: Callable[[], str | None]


class Alarms:
    """Evaluates the conditions on demand. Poll `active`, once in each round of the `ConditionStartTimes`."""

    def __init__(
        self,
        core: NodeCore,
        names: Mapping[int, str],
        health: ClusterHealth,
        local_alarms: Sequence[LocalAlarm],
    ) -> None:
        self._core = core
        self._node_names = names
        self._health = health
        self._local_alarms = local_alarms
        self._disk_advice = DiskAdvice(core)
        self._start_times = health.onsets
        # By corrupt entry: counts by uid.
        self._corrupt_message_counts: dict[tuple[int, int], dict[int, int]] = {}

    def active(self) -> list[AlarmStatus]:
        return [*self._state_alarms(), *self._time_alarms()]

    def _time_alarms(self) -> Iterator[AlarmStatus]:
        host = self._core.host
        clock = host.clock
        if self._health.stalls.was_recently_stalled(host.node):
            return  # the clocks that it reads are old by then
        if (
            abs(clock.ahead_ms) > SKEW_TOLERANCE_MS
            and clock.now_ms - clock.ahead_since_ms > SKEW_DURATION_MS_MAX
        ):
            side = "ahead of" if clock.ahead_ms > 0 else "behind"
            text = (
                f"the clock of this node is {abs(clock.ahead_ms) // 1000} s {side} the other nodes' clocks, "
                "which the cluster follows: correct it, then restart this node"
            )
            yield AlarmStatus("clock", text, clock.ahead_since_ms)
        leads = {
            gid: host.directory.log_time(gid) - clock.ts for gid, group in host.groups.items() if group.leads
        }
        ahead = [str(gid) for gid, lead_ms in leads.items() if lead_ms > SKEW_TOLERANCE_MS]
        if ahead and clock.now_ms - self._start_times.note("time") > SKEW_DURATION_MS_MAX:
            text = (
                f"the time in groups {', '.join(ahead)} is up to {max(leads.values()) // 1000} s ahead, because clocks "
                "were wrong: until they have caught up, delays and TTLs last 2 % longer there"
            )
            yield self._start_times.alarm("time", text)

    def _state_alarms(self) -> Iterator[AlarmStatus]:
        now = self._core.host.clock.now_ms
        yield from self._health.alarms()
        if self._health.is_established:
            if not self._health.stalls.explains_isolation:
                yield from self._leaderless_alarms(now)
            yield from self._recovery_alarms(now)
        for divergence in self._core.host.consistency_check.divergences:
            yield AlarmStatus("replicas_differ", self.format_divergence(divergence), divergence.since_ms)
        yield from self._corruption_alarms()
        yield from self._internal_error_alarms(now)
        if evictions := early_eviction_text(self._core):
            yield self._start_times.alarm("dedup_window", evictions)
        local = {name: text for name, check in self._local_alarms if (text := check())}
        for name, text in local.items():
            yield self._start_times.alarm(name, text + (self._disk_advice.text() if name == "disk" else ""))
        if "memory" not in local:
            yield from self._partial_message_alarms()

    def _internal_error_alarms(self, now_ms: int) -> Iterator[AlarmStatus]:
        faults = self._core.frontend.context.faults
        if faults.last is not None and now_ms - faults.last[0] < FAULT_ALARM_MS:
            text = (
                f"this node has met a bug or damage ({faults.last[1]}), and has ended only the connection, link, "
                f"request or task concerned; internal errors since its start: {sum(faults.counts.values())}. Report "
                "it with the traceback from the log; this alarm ends an hour after the last one, or with a restart"
            )
            yield self._start_times.alarm("internal_error", text)

    def _partial_message_alarms(self) -> Iterator[AlarmStatus]:
        frontend = self._core.frontend
        if waiting := frontend.waiting_count:
            budget = frontend.context.input_budget.budget
            vhost, user, _ = budget.holders[budget.largest()] if budget.holders else ("", "", 0)
            closing = f", close the connections of user {user!r}, who holds most in vhost {vhost!r}" * bool(
                user
            )
            text = (
                f"partially received messages take {frontend.partial_bytes >> 20} MiB, about all that "
                f"memory_bytes_max leaves for them: {waiting} connections wait for others to complete theirs; "
                f"wait for them{closing}, or raise that setting"
            )
            yield AlarmStatus("memory", text, self._start_times.note("unfinished messages"))

    def _recovery_alarms(self, now_ms: int) -> Iterator[AlarmStatus]:
        groups = self._core.host.groups
        recovering = sum(group.raft.recovering for group in groups.values())
        if not self._core.host.replicas.is_recovering:  # a copy for a planned move is no alarm
            return
        text = f"{recovering} of {len(groups)} groups are recovering lost data from the peers"
        outage = self._health.outage()
        # After a start, it takes a moment to reach the peers that run.
        if outage.stopped and now_ms - self._start_times.note("healing") > LEADERLESS_MS_MAX:
            text += f"; {outage.explain(list(outage.stopped))}"
        else:
            text += ": wait, and keep the other nodes running"
        yield self._start_times.alarm("healing", text)

    def _corruption_alarms(self) -> Iterator[AlarmStatus]:
        """One alarm for corrupt messages whose repair is overdue, and one for those that are lost."""
        repair, now_ms = self._core.host.repair, self._core.host.clock.now_ms
        overdue = {(one.group, one.index): one for one in repair.overdue()}
        lost = {entry: at_ms for entry, at_ms in repair.lost.items() if now_ms - at_ms < LOSS_ALARM_MS}
        # Counted while the queues still have them.
        previous = self._corrupt_message_counts
        self._corrupt_message_counts = {
            entry: previous[entry] if entry in previous else self._count_messages(*entry)
            for entry in (*overdue, *lost)
        }
        if overdue:
            remedy = self._intact_copy_advice(sorted({node for one in overdue.values() for node in one.away}))
            messages = self._describe_affected_queues(overdue)
            text = (
                f"messages are corrupt on this node's disk, and consumers are blocked: {messages}; {remedy}"
            )
            yield AlarmStatus("damaged_messages", text, min(one.since_ms for one in overdue.values()))
        if lost:
            text = (
                f"messages were dropped because no node has an intact copy: {self._describe_affected_queues(lost)}; "
                "publish them again if you can, and check the disks; this alarm ends after a day"
            )
            yield AlarmStatus("lost_messages", text, min(lost.values()))

    def _intact_copy_advice(self, unheard: Sequence[int]) -> str:
        """How to get at the copies of the nodes that have not said whether they have one."""
        if not unheard:
            return "no node has an intact copy, so they are dropped in a few seconds"
        outage, detector = self._health.outage(), self._core.host.health.detector
        names = ", ".join([self._node_names[node] for node in unheard])
        if all(detector.reports_health(node, Health.RECOVERING) for node in unheard):
            # Their snapshots wait for these very messages.
            return (
                f"only the former data of {names} may have intact copies: put it back "
                "(docs/operations/recovery.md), or give the messages up by deleting their queues"
            )
        remedy = outage.remedy() if set(unheard).intersection(outage.down) else "repair the network"
        return f"intact copies may be on {names}: {remedy}"

    def _count_messages(self, group: int, index: int) -> dict[int, int]:
        machine = self._core.queues.get(group)
        return machine.holding([index]) if machine is not None else {}

    def _describe_affected_queues(self, entries: Iterable[tuple[int, int]]) -> str:
        """Name the queues with messages in these log entries, and how many each has."""
        counts = Counter[int]()
        for entry in entries:
            counts.update(self._corrupt_message_counts[entry])
        parts = []
        for uid, count in counts.items():
            record = self._core.metadata.topology.queue_by_uid(uid)
            name = f"{record.name!r} of vhost {record.vhost!r}" if record is not None else str(uid)
            parts.append(f"{count} of queue {name}")
        others = len(parts) - QUEUES_NAMED_MAX
        named = ", ".join(parts[:QUEUES_NAMED_MAX]) + (f" and of {others} more queues" if others > 0 else "")
        return named or f"{len({group for group, _ in entries})} groups are stalled"

    def format_divergence(self, divergence: Divergence) -> str:
        """Describe which replicas have diverged, and the consequence."""
        sides = [" and ".join([self._node_names[node] for node in side]) for side in divergence.sides]
        queues, outage = self._diverged_queues(divergence), self._health.outage()
        text = f"the replicas of group {divergence.group} differ{queues} as of entry {divergence.index}"
        if divergence.wrong:
            wrong = " and ".join([self._node_names[node] for node in divergence.wrong])
            text += f": {wrong} against the majority ({sides[0]}); {wrong} resyncs from the others"
            return f"{text} when all nodes are up: {outage.remedy()}" if outage.down else text
        text += f": {' against '.join(sides)}; there is no majority that shows which is right"
        if set(outage.down).intersection(self._core.host.handles[divergence.group].configuration.voters):
            return f"{text}: {outage.remedy()}"
        if divergence.entities and divergence.group != METADATA_GROUP:
            return f"{text}: consume what you need, then delete these queues and declare them again"
        return f"{text}: take a backup, and restore it into a new cluster"

    def _diverged_queues(self, divergence: Divergence) -> str:
        """Name the queues that differ, as far as this node knows them."""
        records = [self._core.metadata.topology.queue_by_uid(uid) for uid in divergence.entities]
        names = [f"{record.name!r} of vhost {record.vhost!r}" for record in records if record is not None]
        named = names[:QUEUES_NAMED_MAX]
        others = len(divergence.entities) - len(named)
        if not named:
            return ""
        return f" in queue {', '.join(named)}" + (f" and {others} more" if others else "")

    def _leaderless_alarms(self, now: int) -> Iterator[AlarmStatus]:
        """One for all groups that lack the same voters."""
        peers, contacts = self._core.host.peers, self._core.host.health.detector.contacts
        by_absent: dict[str, list[int]] = {}
        for gid, group in self._core.host.handles.items():
            if not group.leader and now - self._start_times.note("no leader", gid) > LEADERLESS_MS_MAX:
                voters = group.configuration.voters
                down = [
                    self._node_names[voter] for voter in voters if voter in peers and voter not in contacts
                ]
                by_absent.setdefault(", ".join(down) or "none", []).append(gid)
        for absent, gids in by_absent.items():
            outage = self._health.outage()
            is_stopped = any(gid in outage.stopped for gid in gids)
            advice = outage.remedy() if is_stopped else "a majority runs: check its network and its disks"
            text = f"{groups_lack_text(gids, 'leader')}; voters that cannot be reached: {absent}; {advice}"
            since_ms = min([self._start_times.note("no leader", gid) for gid in gids])
            is_outage = any(node in outage.down for gid in gids for node in outage.stopped.get(gid, ()))
            yield AlarmStatus("no_leader", text, since_ms, self._health.down() if is_outage else ())
