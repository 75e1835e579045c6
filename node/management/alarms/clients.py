"""Checks of what clients suffer although the cluster serves them: waits for room, bugs, and forgotten ids."""

from collections.abc import Iterator

from cluster.replication.envelope import Health
from node.broker.queue_arguments import DEDUP_IDS_MAX
from node.control.alarms import blocking_shortages
from node.management.alarms.context import AlarmContext
from node.management.alarms.finding import Finding, Text, mention

FAULT_ALARM_MS, EVICTION_ALARM_MS = 3600 * 1000, 600_000
"""The alarms about an internal error and about evicted ids stay on for these times."""


def check_peer_shortage(resource: Health, context: AlarmContext) -> Iterator[Finding]:
    host, join_names = context.core.host, context.health.join_names
    if nodes := [node for node, shortage in host.health.detector.shortages().items() if shortage & resource]:
        name, remedy = "memory", "follow the alarm there, which names what holds it, or add memory there"
        if resource is Health.LOW_ON_DISK:
            name, remedy = "disk space", "consume or purge messages, or add disk space there; "
            remedy += "the alarm there names the streams and retained messages that take space"
        blocking = blocking_shortages(host.health, host.membership)
        if needed := [node for node in nodes if resource in blocking.get(node, Health(0))]:
            yield Finding(f"publishers are blocked because {name} is low on {join_names(needed)}:", remedy)
        else:
            problem = f"{name} is low on {join_names(nodes)}, and the shards do without it:"
            yield Finding(problem, f"add {name} there")


def check_partial_messages(context: AlarmContext) -> Iterator[Finding]:
    frontend = context.core.frontend
    if waiting := frontend.waiting_count:
        budget, remedy = frontend.context.input_budget.budget, Text("wait for them")
        vhost, user, _ = budget.holders[budget.largest()] if budget.holders else ("", "", 0)
        if user:
            holder = f"user {user!r}, who holds most in vhost {vhost!r}"
            remedy += ", close the connections of " + mention("user", holder, vhost=vhost, name=user)
        yield Finding(
            f"partially received messages take {frontend.partial_bytes >> 20} MiB, about all that "
            f"memory_bytes_max leaves for them: {waiting} connections wait for others to complete theirs;",
            remedy + ", or raise that setting",
            context.onsets.note("unfinished messages"),
        )


def check_internal_errors(context: AlarmContext) -> Iterator[Finding]:
    faults = context.core.frontend.context.faults
    if faults.last is not None and context.now_ms - faults.last[0] < FAULT_ALARM_MS:
        yield Finding(
            f"this node has met a bug or damage ({faults.last[1]}), and has ended only the connection, link, "
            f"request or task concerned; internal errors since its start: {sum(faults.counts.values())}.",
            "Report it with the traceback from the log; this alarm ends an hour after the last one, or with a restart",
        )


def check_early_evictions(context: AlarmContext) -> Iterator[Finding]:
    """Find one queue of this node's replicas whose x-dedup-max evicts ids before their x-dedup-window ends."""
    core = context.core
    for group, machine in core.queues.items():
        for uid, ids in machine.early_dedup_evictions():
            age_ms = core.host.directory.log_time(group) - (ids.evicted_early_at_ms or 0)
            if age_ms < EVICTION_ALARM_MS and core.metadata.topology.queue_by_uid(uid) is not None:
                yield Finding(
                    f"a queue has forgotten deduplication ids after {(ids.lasted_ms or 0) // 1000} s, before their "
                    f"window ended, as it keeps only {ids.max_ids}, so a resent message can be stored twice:",
                    f"raise its x-dedup-max (up to {DEDUP_IDS_MAX}), or shorten its x-dedup-window; "
                    "the metric warren_queue_dedup_ids_evicted_early_total shows which queue it is",
                )
                return
