"""Checks of what the replicas hold: copies that differ, corrupt messages, and a wrong time."""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import partial

from cluster.cluster_time import SKEW_TOLERANCE_MS
from cluster.replication.checksums import Divergence
from cluster.replication.envelope import Health
from cluster.types import METADATA_GROUP
from node.broker.metadata.records import QueueRecord
from node.management.alarms.context import AlarmContext
from node.management.finding import Finding, Text, join_with_commas, mention

SKEW_DURATION_MS_MAX = 5_000
"""A skew that lasts this long is a wrong clock, not a stalled node."""
QUEUES_NAMED_MAX = 3
"""In an alarm."""
LOSS_ALARM_MS = 24 * 3600 * 1000
"""The alarm about lost messages stays on for this time."""


def check_divergences(context: AlarmContext) -> list[Finding]:
    return [describe_divergence(context, each) for each in context.view.cluster.divergences()]


def describe_divergence(context: AlarmContext, divergence: Divergence) -> Finding:
    sides, outage = [context.list_nodes(side, " and ") for side in divergence.sides], context.health.outage()
    problem = f"the replicas of group {divergence.group} differ" + _diverged_queues(context, divergence)
    problem += f" as of entry {divergence.index}: "
    if wrong := context.list_nodes(divergence.wrong, " and "):
        problem += f"{wrong} against the majority ({sides[0]});"
        condition = f" when all nodes are up: {outage.remedy()}" if outage.down else ""
        return Finding(problem, f"{wrong} resyncs from the others{condition}", divergence.since_ms)
    problem += f"{' against '.join(sides)}; there is no majority that shows which is right:"
    remedy = "take a backup, and restore it into a new cluster"
    if set(outage.down).intersection(context.view.cluster.groups[divergence.group].configuration.voters):
        remedy = outage.remedy()
    elif divergence.entities and divergence.group != METADATA_GROUP:
        remedy = "consume what you need, then delete these queues and declare them again"
    return Finding(problem, remedy, divergence.since_ms)


def _diverged_queues(context: AlarmContext, divergence: Divergence) -> Text:
    """Name the queues that differ, as far as this node knows them."""
    records = map(context.view.metadata.topology.queue_by_uid, divergence.entities)
    known = [record for record in records if record is not None][:QUEUES_NAMED_MAX]
    named = [_mention_queue(record, "" if index else "queue ") for index, record in enumerate(known)]
    others = len(divergence.entities) - len(named)
    return " in " + join_with_commas(named) + (f" and {others} more" if others else "") if named else Text()


def check_overdue_repairs(context: AlarmContext) -> Iterator[Finding]:
    repairs = list(context.view.cluster.overdue_repairs())
    if lost := [one for one in repairs if one.is_beyond_repair]:
        more = f" and {len(lost) - 1} more are" if len(lost) > 1 else " is"
        yield Finding(
            f"entry {lost[0].index} of group {lost[0].group}{more} corrupt on this node's disk, "
            "and no other node has given a copy, so nothing after that is applied:",
            "restore a backup, or go on without it: `warren recover` names the queues, and asks before it acts",
            min(one.since_ms for one in lost),
        )
    elif overdue := repairs:
        messages = _affected_queues(context, dict.fromkeys([(one.group, one.index) for one in overdue]))
        problem = "messages are corrupt on this node's disk, and consumers are blocked: " + messages + ";"
        remedy = _intact_copy_remedy(context, sorted({node for one in overdue for node in one.away}))
        if all(one.awaits_rebuild for one in overdue):
            remedy = (
                "this node rebuilds its replica once the others have a majority and the state without it: "
                "start any nodes that are down; if that does not help, see Disaster recovery in the manual"
            )
        elif any(one.awaits_room for one in overdue):
            remedy = "its disk has no room for a rebuild: add space, or replace the node"
        yield Finding(problem, remedy, min(one.since_ms for one in overdue))


def _intact_copy_remedy(context: AlarmContext, unheard: Sequence[int]) -> str:
    """How to get at the copies of the nodes that have not said whether they have one."""
    if not unheard:
        return "no node has an intact copy, so they are dropped in a few seconds"
    outage, names = context.health.outage(), context.list_nodes(unheard)
    if all(context.health.has_reported(node, Health.RECOVERING) for node in unheard):
        # Their snapshots wait for these very messages.
        return (
            f"only the former data of {names} may have intact copies: put it back "
            "(see Disaster recovery in the manual), or give the messages up by deleting their queues"
        )
    remedy = outage.remedy() if set(unheard).intersection(outage.down) else "repair the network"
    return f"intact copies may be on {names}: {remedy}"


def check_losses(context: AlarmContext) -> Iterator[Finding]:
    losses = context.view.cluster.lost_entries().items()
    if lost := {entry: at_ms for entry, at_ms in losses if context.now_ms - at_ms < LOSS_ALARM_MS}:
        problem = "messages were dropped because no node has an intact copy: " + _affected_queues(
            context, lost
        )
        remedy = "publish them again if you can, and check the disks; this alarm ends after a day"
        yield Finding(problem + ";", remedy, min(lost.values()))


def _affected_queues(context: AlarmContext, entries: Collection[tuple[int, int]]) -> Text:
    """Name the queues with messages in these log entries, and how many each had when the entry was first noted."""
    counts = Counter[int]()
    for entry in entries:
        counts.update(context.onsets.keep(("corrupt", entry), partial(_count_messages, context, *entry)))
    if not counts:
        return Text(f"{len({group for group, _ in entries})} groups are stalled")
    named = []
    for uid, count in list(counts.items())[:QUEUES_NAMED_MAX]:
        record = context.view.metadata.topology.queue_by_uid(uid)
        named.append(
            f"{count} of " + (f"queue {uid}" if record is None else _mention_queue(record, "queue "))
        )
    others = len(counts) - len(named)
    return join_with_commas(named) + (f" and of {others} more queues" if others else "")


def _count_messages(context: AlarmContext, group: int, index: int) -> dict[int, int]:
    machine = context.view.queues.get(group)
    return machine.holding([index]) if machine is not None else {}


def _mention_queue(record: QueueRecord, noun: str) -> Text:
    phrase = f"{noun}{record.name!r} of vhost {record.vhost!r}"
    return mention("queue", phrase, vhost=record.vhost, name=record.name)


def check_clock(context: AlarmContext) -> Iterator[Finding]:
    ahead_ms, since_ms = context.health.clock_skew()
    is_lasting = context.now_ms - since_ms > SKEW_DURATION_MS_MAX
    if abs(ahead_ms) > SKEW_TOLERANCE_MS and is_lasting and _has_fresh_clocks(context):
        skew = f"{abs(ahead_ms) // 1000} s {'ahead of' if ahead_ms > 0 else 'behind'}"
        problem = f"the clock of this node is {skew} the other nodes' clocks, which the cluster follows:"
        yield Finding(problem, "correct it, then restart this node", since_ms)


def check_log_times(context: AlarmContext) -> Iterator[Finding]:
    view, replicas = context.view, context.view.cluster.replicas
    led = [gid for gid, group in replicas.items() if group.leads] if _has_fresh_clocks(context) else []
    leads = {gid: view.log_time(gid) - view.wall_ms() for gid in led}
    ahead = ", ".join([str(gid) for gid, lead_ms in leads.items() if lead_ms > SKEW_TOLERANCE_MS])
    if ahead and context.now_ms - context.onsets.note("time") > SKEW_DURATION_MS_MAX:
        yield Finding(
            f"the time in groups {ahead} is up to {max(leads.values()) // 1000} s ahead, because clocks were wrong:",
            "until they have caught up, delays and TTLs last 2 % longer there",
        )


def _has_fresh_clocks(context: AlarmContext) -> bool:
    """After a stall, the clocks that a node reads are old."""
    return not context.health.was_recently_stalled(context.view.node_id)
