"""Checks of what clients suffer although the cluster serves them: waits for room, bugs, and forgotten ids."""

from collections.abc import Iterator

from cluster.replication.envelope import Health
from node.broker.queue_arguments import DEDUP_IDS_MAX
from node.broker.queues.evictions import NAMED_CLIENTS_MAX
from node.broker.queues.mqtt.state import MqttState
from node.control.eviction.kinds import WaitingDeadLetters
from node.management.alarms.context import AlarmContext
from node.management.finding import Finding, Text, join_with_commas, mention
from node.management.waiting_letters import Cause, explain, read_waiting

FAULT_ALARM_MS, EVICTION_ALARM_MS = 3600 * 1000, 600_000
"""The alarms about an internal error and about evicted ids stay on for these times."""
WAITING_ALARM_MS = 10_000
"""Dead letters that have waited for less raise no alarm: a target is often declared a moment late."""


def check_peer_shortage(resource: Health, context: AlarmContext) -> Iterator[Finding]:
    health, join_names = context.health, context.health.join_names
    if nodes := [node for node, shortage in health.peer_shortages().items() if shortage & resource]:
        name, remedy = "memory", "follow the alarm there, which names what holds it, or add memory there"
        if resource is Health.LOW_ON_DISK:
            name, remedy = "disk space", "consume or purge messages, or add disk space there; "
            remedy += "the alarm there names the streams and retained messages that take space"
        blocking = health.blocking_shortages()
        if needed := [node for node in nodes if resource in blocking.get(node, Health(0))]:
            yield Finding(f"publishers are blocked because {name} is low on {join_names(needed)}:", remedy)
        else:
            problem = f"{name} is low on {join_names(nodes)}, and the shards do without it:"
            yield Finding(problem, f"add {name} there")


def check_partial_messages(context: AlarmContext) -> Iterator[Finding]:
    clients = context.view.clients
    if waiting := clients.waiting_count:
        (vhost, user), remedy = context.view.largest_sender(), Text("wait for them")
        if user:
            holder = f"user {user!r}, who holds most in vhost {vhost!r}"
            remedy += ", close the connections of " + mention("user", holder, vhost=vhost, name=user)
        yield Finding(
            f"partially received messages take {clients.partial_bytes >> 20} MiB, about all that "
            f"memory_bytes_max leaves for them: {waiting} connections wait for others to complete theirs;",
            remedy + ", or raise that setting",
            context.onsets.note("unfinished messages"),
        )


def check_paused_jobs(context: AlarmContext) -> Iterator[Finding]:
    """Name one queue for each kind of job that waits for memory, in the groups that this node leads."""
    topology = context.view.metadata.topology
    for (work, remedy), uids in context.view.paused_jobs().items():
        queue = Text("a deleted queue")
        if record := topology.queue_by_uid(min(uids)):
            where = f"queue {record.name!r} of vhost {record.vhost!r}"
            queue = mention("queue", where, vhost=record.vhost, name=record.name)
        others = f" and {len(uids) - 1} more" * (len(uids) > 1)
        yield Finding(
            f"{work} " + queue + f"{others} is paused, because a node lacks the memory for it:",
            f"{remedy}, or give the nodes more memory",
        )


def check_waiting_letters(context: AlarmContext) -> Iterator[Finding]:
    """Name one queue of this node's replicas: one that holds up its publishers, or that has most letters waiting."""
    view, ranked = context.view, []
    for group, machine in view.queues.items():
        if machine.with_waiting_letters:
            held, old_ms = machine.holding_publishers, view.log_time(group) - WAITING_ALARM_MS
            ranked += [
                (uid in held, count, uid, group)
                for uid, (_, count, oldest_ms) in machine.with_waiting_letters.items()
                if oldest_ms <= old_ms or uid in held
            ]
    if not ranked:
        return
    is_held, count, uid, group = max(ranked)
    live = view.metadata.topology.queue_by_uid(uid)
    record, stats = (
        live or view.metadata.tombstones.get(uid),
        read_waiting(view.metadata, view.queues[group], uid),
    )
    if record is None or stats is None:
        return
    problem, remedy = explain(record, Cause(*stats.causes[0]))
    where = f"{'queue' if live else 'the deleted queue'} {record.name!r} of vhost {record.vhost!r}"
    if live is None:
        way_out = "To discard the letters instead, delete their target"
    elif live.exclusive:
        way_out = "To discard the letters instead, purge the queue that they wait in"
    else:
        way_out = (
            "You can also move or remove the letters: select the queue's messages in the state 'waiting'"
        )
    told = mention("queue", f"{where}, because {problem}: {remedy}", vhost=record.vhost, name=record.name)
    notes = ["Its publishers are held up."] if is_held else []
    if ranked[1:]:
        notes.append(f"Other queues with waiting dead letters: {len(ranked) - 1:,}.")
    yield Finding(
        f"{count:,} dead {'letter waits' if count == 1 else 'letters wait'} in " + told + ".",
        " ".join([*notes, way_out]),
    )


def check_evicted_sessions(context: AlarmContext) -> Iterator[Finding]:
    """Name the latest few sessions that the shards of this node have ended for lack of disk space."""
    view = context.view
    by_shard = {shard: machine.state_of(MqttState).evictions for shard, machine in view.shards.items()}
    recent = [each for shard, each in by_shard.items() if each.is_recent(view.log_time(shard))]
    if not (count := sum([each.recent_count for each in recent])):
        return
    recent.sort(key=lambda each: each.last_ts, reverse=True)
    names: list[Text | str] = []
    for uid, client_id in [client for each in recent for client in each.recent_clients][:NAMED_CLIENTS_MAX]:
        if (vhost := view.metadata.vhosts.name_of(uid)) is not None:
            names.append(
                mention("client", f"client {client_id!r} of vhost {vhost!r}", vhost=vhost, name=client_id)
            )
    if count > len(names):
        names.append(f"{count - len(names)} that the audit trail names")
    yield Finding(
        "to avert the disk alarm, Warren has ended MQTT sessions that were away or had stalled, with their messages: "
        + join_with_commas(names)
        + ";",
        "add disk space, or find the clients that will not return with `warren mqtt sessions`, "
        "and delete each session with `warren mqtt delete session CLIENT`; "
        "this alarm ends an hour after the last one",
    )


def check_evicted_backlogs(context: AlarmContext) -> Iterator[Finding]:
    """Name the latest few exclusive queues and waiting dead letters that this node has evicted."""
    losses = context.view.evicted_backlogs
    if not losses.is_recent(context.now_ms):
        return
    names: list[Text | str] = []
    for kind, vhost, name, messages in losses.recent:
        if kind == WaitingDeadLetters.label:
            what = f"{messages:,} dead letters that waited in queue {name!r}"
        else:
            queue = f"exclusive queue {name!r}" if name else "a queue of direct replies"
            what = f"{queue} with {messages:,} messages for a stalled subscriber"
        names.append(mention("queue", f"{what} in vhost {vhost!r}", vhost=vhost, name=name))
    if losses.recent_count > len(names):
        names.append(f"{losses.recent_count - len(names)} more that the audit trail names")
    yield Finding(
        "to avert the disk alarm, this node has dropped " + join_with_commas(names) + ";",
        "add disk space, or remove the cause: let dead letters reach a queue, and subscribers read and acknowledge; "
        "this alarm ends an hour after the last one, or with a restart",
    )


def check_internal_errors(context: AlarmContext) -> Iterator[Finding]:
    at_ms, place, count = context.view.last_fault()
    if count and context.now_ms - at_ms < FAULT_ALARM_MS:
        yield Finding(
            f"this node has met a bug or damage ({place}), and has ended only the connection, link, "
            f"request or task concerned; internal errors since its start: {count}.",
            "Report it with the traceback from the log; this alarm ends an hour after the last one, or with a restart",
        )


def check_early_evictions(context: AlarmContext) -> Iterator[Finding]:
    """Find one queue of this node's replicas whose x-dedup-max evicts ids before their x-dedup-window ends."""
    view = context.view
    for group, machine in view.queues.items():
        for uid, ids in machine.early_dedup_evictions():
            age_ms = view.log_time(group) - (ids.evicted_early_at_ms or 0)
            if age_ms < EVICTION_ALARM_MS and view.metadata.topology.queue_by_uid(uid) is not None:
                yield Finding(
                    f"a queue has forgotten deduplication ids after {(ids.lasted_ms or 0) // 1000} s, before their "
                    f"window ended, as it keeps only {ids.max_ids}, so a resent message can be stored twice:",
                    f"raise its x-dedup-max (up to {DEDUP_IDS_MAX}), or shorten its x-dedup-window; "
                    "the metric warren_queue_dedup_ids_evicted_early_total shows which queue it is",
                )
                return
