"""Warren's metrics of a node that need no core: those of its status and its processor, and the counts of spans."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from cluster.membership.moves import MoveKind
from cluster.roster import State
from node.management.interfaces import Metric, NodeStatus, Samples, ShardStatus, samples_by_label
from node.system.processor import read_thread_times

SITE_ROLES = ("primary", "standby", "retired")


@dataclass(slots=True)
class SpanCounts:
    """The exporter of spans counts here."""

    exported: int = 0
    dropped: int = 0


def status_metrics(status: NodeStatus) -> list[Metric]:
    """A node has these before it has a core."""
    return [
        Metric.gauge("ready", "1 if the node serves clients.", status.is_ready),
        Metric.gauge(
            "failures_tolerated",
            "Further node failures that all queues would survive.",
            status.failures_tolerated,
        ),
        Metric.gauge("uptime_seconds", "Seconds since the node started.", status.uptime_s),
        Metric.gauge("connections", "Open client connections.", status.connections),
        Metric.gauge("channels", "Open channels.", status.channels),
        Metric.gauge("queues", "Queues of the cluster.", status.queue_count),
        Metric.gauge(
            "member_up",
            "1 if the member is reachable from here.",
            samples_by_label("member", {member.name: member.is_up for member in status.members}),
        ),
        Metric.gauge(
            "alarm",
            "1 for each active alarm.",
            samples_by_label("alarm", {alarm.name: 1 for alarm in status.alarms}),
        ),
        *_shard_metrics(status),
        *_membership_metrics(status),
    ]


def processor_metrics(turn_count: int) -> list[Metric]:
    """Call it on the thread of the event loop."""
    times = read_thread_times()
    return [
        Metric.counter(
            "process_cpu_seconds", "Processor time of the process, with all its threads.", time.process_time()
        ),
        Metric.counter(
            "loop_busy_seconds",
            "Time in which the event loop ran or waited for a processor. Its rate is the busy share, at most 1.",
            times.busy_s,
        ),
        Metric.counter(
            "loop_cpu_wait_seconds",
            "The part of the busy time in which a limit of CPU or other programs kept the event loop from running.",
            times.waited_s,
        ),
        Metric.counter(
            "loop_turns", "Turns of the event loop. They get fewer and longer as it fills up.", turn_count
        ),
    ]


def _shard_metrics(status: NodeStatus) -> list[Metric]:
    def gauge(name: str, text: str, read: Callable[[ShardStatus], float]) -> Metric:
        return Metric.gauge(
            name, text, samples_by_label("shard", {each.group: read(each) for each in status.shards})
        )

    lags: Samples = [
        ({"shard": str(shard.group), "member": replica.node}, replica.lag)
        for shard in status.shards
        for replica in shard.replicas
        if replica.lag is not None
    ]
    return [
        gauge("shard_leader", "1 if this node leads the shard.", lambda each: each.leader == status.node),
        gauge("shard_has_leader", "1 if this node knows a leader.", lambda each: each.leader is not None),
        gauge("shard_term", "Raft term.", lambda each: each.term),
        gauge("shard_commit_index", "Commit index.", lambda each: each.commit),
        gauge("shard_applied_index", "Index of the last applied entry.", lambda each: each.applied),
        gauge(
            "raft_log_bytes",
            "Size of the shard's Raft log on this node; 0 without a replica.",
            lambda each: each.log_bytes,
        ),
        Metric.gauge(
            "replica_lag_entries", "Replication lag in entries; 100 ms worth of entries is normal.", lags
        ),
    ]


def _membership_metrics(status: NodeStatus) -> list[Metric]:
    states = [member.state for member in status.members]
    own = [member.state for member in status.members if member.name == status.node]
    kinds = [move.kind for move in status.moves]
    return [
        Metric.gauge(
            "members",
            "Members of the cluster, by state.",
            samples_by_label("state", {state: states.count(state) for state in State}),
        ),
        Metric.gauge(
            "node_state",
            "1 for the state of this node: joining, active or leaving.",
            samples_by_label("state", {state: own.count(state) for state in State}),
        ),
        Metric.gauge("replicas", "Voters that each shard should have.", status.replicas),
        Metric.gauge(
            "moves",
            "Moves in flight, by kind: join, drain, replace or rebalance.",
            samples_by_label("kind", {kind: kinds.count(kind) for kind in MoveKind}),
        ),
        Metric.gauge(
            "moves_waiting",
            "Moves that wait for something; `warren nodes` says for what.",
            sum([bool(move.waits_for) for move in status.moves]),
        ),
        Metric.gauge(
            "move_groups_left",
            "Groups that a move has yet to do. Of a join, only that node reports it.",
            [
                ({"kind": move.kind, "member": move.node or ""}, move.groups - move.groups_done)
                for move in status.moves
                if move.groups_done is not None
            ],
        ),
        Metric.gauge(
            "last_backup_timestamp_seconds",
            "Time of the last complete backup; absent before the first.",
            status.last_backup_ms / 1000 if status.last_backup_ms else [],
        ),
        *_standby_metrics(status.standby or {}),
    ]


def _standby_metrics(state: dict[str, Any]) -> list[Metric]:
    copies = [state["following"]] if state.get("following") else state.get("standbys", ())
    ages = {each["name"]: each["age_ms"] / 1000 for each in copies if each["age_ms"] is not None}
    return [
        Metric.gauge(
            "standby_age_seconds",
            "Age of the copy that each `standby` has reported last, or on a standby its own; absent without one.",
            samples_by_label("standby", ages),
        ),
        Metric.gauge(
            "site_role",
            "1 for the role of this node's cluster: primary, standby or retired.",
            samples_by_label("role", {role: int(role == state.get("role")) for role in SITE_ROLES}),
        ),
    ]
