"""Every alarm that a node can raise: how urgent it is, and the check that finds its problem and its remedy.

Alarms are shown in the order of their rows, so a cause stands before its effects. An alarm with several conditions has
a row for each. tests/management/test_alarm_table.py holds each alarm to a test of its remedy, to the manual, and to the
rules for Prometheus.
"""

from collections.abc import Callable, Iterable
from enum import StrEnum
from functools import partial
from typing import Final, NamedTuple

from cluster.membership.availability import Readiness
from cluster.replication.envelope import Health
from node.management.alarms import availability, backlogs, clients, members, replicas
from node.management.alarms.context import AlarmContext
from node.management.finding import Finding
from node.management.interfaces import AlarmStatus


class Severity(StrEnum):
    CRITICAL = "critical"  # clients or data suffer now, or with the next failure
    WARNING = "warning"  # queues work
    INFO = "info"  # it ends by itself


class Alarm(NamedTuple):
    """A row that `is_fallback` counts only if no earlier one has raised its alarm.

    `check` is None if the core cannot know. Then it is a `LocalAlarm`, or one of a process that has no core.
    """

    name: str
    severity: Severity
    check: Callable[[AlarmContext], Iterable[Finding]] | None
    is_fallback: bool = False


class LocalAlarm(NamedTuple):
    """The check of an alarm about this node's machine. A lower layer gives problem and remedy as one string."""

    name: str
    check: Callable[[], Finding | str | None]


ALARMS: Final = (
    Alarm("waiting", Severity.CRITICAL, None),
    Alarm("nodes_down", Severity.CRITICAL, members.check_nodes_down),
    Alarm("slow_disk", Severity.CRITICAL, partial(availability.check_stalls, Health.SLOW_DISK, is_own=True)),
    Alarm("starved", Severity.CRITICAL, partial(availability.check_stalls, Health.STARVED, is_own=True)),
    Alarm("peer_slow_disk", Severity.CRITICAL, partial(availability.check_stalls, Health.SLOW_DISK)),
    Alarm("peer_starved", Severity.CRITICAL, partial(availability.check_stalls, Health.STARVED)),
    Alarm("no_majority", Severity.CRITICAL, partial(availability.check_readiness, Readiness.NO_MAJORITY)),
    Alarm("cut_off", Severity.CRITICAL, partial(availability.check_readiness, Readiness.NO_LEADER)),
    Alarm("partition", Severity.CRITICAL, availability.check_partition),
    Alarm("peer_disk", Severity.CRITICAL, partial(clients.check_peer_shortage, Health.LOW_ON_DISK)),
    Alarm("peer_memory", Severity.CRITICAL, partial(clients.check_peer_shortage, Health.LOW_ON_MEMORY)),
    Alarm("no_leader", Severity.CRITICAL, availability.check_leaders),
    Alarm("healing", Severity.CRITICAL, availability.check_recovery),
    Alarm("replicas_differ", Severity.CRITICAL, replicas.check_divergences),
    Alarm("damaged_messages", Severity.CRITICAL, replicas.check_overdue_repairs),
    Alarm("lost_messages", Severity.CRITICAL, replicas.check_losses),
    Alarm("internal_error", Severity.WARNING, clients.check_internal_errors),
    Alarm("dedup_window", Severity.WARNING, clients.check_early_evictions),
    Alarm("sessions_evicted", Severity.WARNING, clients.check_evicted_sessions),
    Alarm("backlogs_evicted", Severity.WARNING, clients.check_evicted_backlogs),
    Alarm("disk", Severity.CRITICAL, None),
    Alarm("memory", Severity.CRITICAL, None),
    Alarm("out_of_memory", Severity.CRITICAL, None),
    Alarm("descriptors", Severity.CRITICAL, None),
    Alarm("certificate", Severity.CRITICAL, None),
    Alarm("split_cluster", Severity.CRITICAL, None),
    Alarm("no_seeds", Severity.WARNING, None),
    Alarm("link_stalled", Severity.WARNING, None),
    Alarm("damaged_store", Severity.CRITICAL, None),
    Alarm("scrub", Severity.WARNING, None),
    Alarm("memory", Severity.CRITICAL, clients.check_partial_messages, is_fallback=True),
    Alarm("work_paused", Severity.WARNING, clients.check_paused_jobs),
    Alarm("dead_letters", Severity.WARNING, clients.check_waiting_letters),
    Alarm("slow_subscriber", Severity.WARNING, backlogs.check_slow_subscribers),
    Alarm("loop_full", Severity.WARNING, None),
    Alarm("clock", Severity.CRITICAL, replicas.check_clock),
    Alarm("time", Severity.INFO, replicas.check_log_times),
    Alarm("move_stuck", Severity.WARNING, members.check_moves),
    Alarm("few_replicas", Severity.WARNING, members.check_replica_count),
    Alarm("placement", Severity.WARNING, members.check_failure_domains),
    Alarm("retired", Severity.WARNING, lambda context: context.standbys.check_retirement()),
    Alarm("standby_behind", Severity.WARNING, lambda context: context.standbys.check_ages()),
    Alarm("standby_stopped", Severity.CRITICAL, None),
    Alarm("move_stuck", Severity.WARNING, members.check_queue_moves),
    Alarm(
        "few_replicas", Severity.WARNING, lambda context: context.standbys.check_copies(), is_fallback=True
    ),
)


def poll_alarms(context: AlarmContext, local_alarms: Iterable[LocalAlarm]) -> list[AlarmStatus]:
    context.onsets.begin_round()
    local = {each.name: [found] for each in local_alarms if (found := each.check())}
    active: list[AlarmStatus] = []
    for name, _, check, is_fallback in ALARMS:
        if not (is_fallback and any(each.name == name for each in active)):
            active += [
                _status(context, name, each) for each in (check(context) if check else local.get(name, ()))
            ]
    return active


def _status(context: AlarmContext, name: str, found: Finding | str) -> AlarmStatus:
    if isinstance(found, str):
        return AlarmStatus(name, found, context.onsets.note(name))
    text, since_ms = found.text, context.onsets.note(name) if found.since_ms is None else found.since_ms
    return AlarmStatus(name, text.full, since_ms, found.down, text.subjects)
