"""Metrics of this node by the names of RabbitMQ's, so that dashboards and alert rules made for RabbitMQ work.

Those join every series with rabbitmq_identity_info, which identifies the node.
"""

from collections import Counter
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

import node
from node.management.interfaces import HistogramMetric, Metric, NodeStatus, samples_by_label
from node.management.metrics.books import dead_lettered
from node.management.metrics.queues import BYTES_COLUMNS, DELIVERY_COLUMNS, PUBLISHED, RABBITMQ_COLUMNS
from node.management.stats.message_stats import ZERO_COUNT_AND_RATE, add
from node.management.stats.shard_levels import BacklogLevels, GroupLevels
from node.management.stats.totals import Totals, select_queues
from node.management.view.node import NodeView
from node.protocols.stream.wire.codes import Code
from node.session.clients.client import Row
from node.session.monitoring.counters import TotalsAndRates
from node.system.cooperative import map_cooperatively

PREFIX: Final = "rabbitmq_"

_DEFAULT_PROTOCOL_LABEL: Final = "amqp091"
"""The `protocol` of clients without a label of their own. Releases have counted MQTT here, too."""
_STREAM_PROTOCOL_LABEL: Final = "stream"
_QUEUE_TYPE_LABEL: Final = {"queue_type": "rabbit_quorum_queue"}

_GLOBAL_COUNTERS: Final[tuple[tuple[str, str, dict[str, str], tuple[str, ...]], ...]] = (
    ("received", "Messages received from publishers.", {}, ("publish",)),
    ("received_confirm", "Messages received from publishers in confirm mode.", {}, ("publish_confirm",)),
    ("confirmed", "Messages confirmed to publishers.", {}, ("confirm",)),
    ("routed", "Messages routed to queues, once for each queue.", {}, ("publish_out",)),
    ("unroutable_returned", "Unroutable messages returned to publishers.", {}, ("return_unroutable",)),
    ("unroutable_dropped", "Unroutable messages dropped.", {}, ("drop_unroutable",)),
    ("delivered", "Messages delivered.", _QUEUE_TYPE_LABEL, ("deliver", "deliver_no_ack", "get", "get_no_ack")),
    ("redelivered", "Messages redelivered.", _QUEUE_TYPE_LABEL, ("redeliver",)),
    ("delivered_consume_auto_ack", "Messages delivered to auto-ack consumers.", _QUEUE_TYPE_LABEL, ("deliver_no_ack",)),
    ("delivered_consume_manual_ack", "Messages delivered to manual-ack consumers.", _QUEUE_TYPE_LABEL, ("deliver",)),
    ("delivered_get_auto_ack", "Messages fetched by basic.get with auto-ack.", _QUEUE_TYPE_LABEL, ("get_no_ack",)),
    ("delivered_get_manual_ack", "Messages fetched by basic.get with manual ack.", _QUEUE_TYPE_LABEL, ("get",)),
    ("get_empty", "Times that basic.get found no message.", _QUEUE_TYPE_LABEL, ("get_empty",)),
    ("acknowledged", "Messages acked by consumers.", _QUEUE_TYPE_LABEL, ("ack",)),
)  # fmt: skip
"""`rabbitmq_global_messages_..._total`: name, help, labels besides `protocol`, and what is counted."""

_CHANNEL_COUNTERS: Final = (
    ("messages_published", "publish"), ("messages_confirmed", "confirm"), ("messages_acked", "ack"),
    ("messages_unroutable_returned", "return_unroutable"), ("messages_unroutable_dropped", "drop_unroutable"),
    ("messages_delivered", "deliver_no_ack"), ("messages_delivered_ack", "deliver"),
    ("messages_redelivered", "redeliver"), ("get", "get_no_ack"), ("get_ack", "get"), ("get_empty", "get_empty"),
)  # fmt: skip
"""`rabbitmq_channel_..._total`, which older dashboards and the alert rules read."""

_CHURN: Final = (
    ("connections_opened", "connection_created"), ("connections_closed", "connection_closed"),
    ("channels_opened", "channel_created"), ("channels_closed", "channel_closed"),
    ("queues_declared", "queue_declared"), ("queues_created", "queue_created"), ("queues_deleted", "queue_deleted"),
)  # fmt: skip

_STREAM_ERRORS: Final = {
    "access_refused": Code.ACCESS_REFUSED,
    "authentication_failure": Code.AUTHENTICATION_FAILURE,
    "frame_too_large": Code.FRAME_TOO_LARGE,
    "internal_error": Code.INTERNAL_ERROR,
    "precondition_failed": Code.PRECONDITION_FAILED,
    "publisher_does_not_exist": Code.NO_PUBLISHER,
    "sasl_authentication_failure_loopback": Code.SASL_LOOPBACK_ONLY,
    "sasl_challenge": Code.SASL_CHALLENGE,
    "sasl_error": Code.SASL_ERROR,
    "sasl_mechanism_not_supported": Code.SASL_MECHANISM_NOT_SUPPORTED,
    "stream_already_exists": Code.STREAM_EXISTS,
    "stream_does_not_exist": Code.NO_STREAM,
    "stream_not_available": Code.UNAVAILABLE,
    "subscription_id_already_exists": Code.SUBSCRIPTION_EXISTS,
    "subscription_id_does_not_exist": Code.NO_SUBSCRIPTION,
    "unknown_frame": Code.UNKNOWN_FRAME,
    "vhost_access_failure": Code.VHOST_ACCESS_FAILURE,
}

_RAFT_GAUGES: Final = (
    ("raft_log_commit_index", "Commit index."),
    ("raft_log_last_written_index", "Last persisted index; the commit index without a replica."),
    ("raft_log_snapshot_index", "Last compacted index; the commit index without a replica."),
    ("raft_entry_commit_latency_seconds", "Commit latency of the last entry."),
    ("raft_commit_latency_seconds", "Commit latency of the last entry."),
    ("raft_term", "Raft term."),
)


def identity(status: NodeStatus, endpoint: str) -> list[Metric]:
    """The identity and build metrics. Dashboards select by the label `endpoint`."""
    names = {
        "rabbitmq_node": status.node,
        "rabbitmq_cluster": status.cluster,
        "rabbitmq_cluster_permanent_id": status.cluster,
        "rabbitmq_endpoint": endpoint,
    }
    versions = {
        "rabbitmq_version": node.RABBITMQ_VERSION,
        "erlang_version": "",
        "product_name": "Warren",
        "product_version": node.__version__,
    }
    return [
        Metric.gauge("identity_info", "The node and its cluster.", [(names, 1)]),
        Metric.gauge(
            "build_info", "Warren's version, and the RabbitMQ version that it emulates.", [(versions, 1)]
        ),
    ]


def node_metrics(view: NodeView, process: Row) -> Iterator[Metric | HistogramMetric]:
    """All that are not about queues or peers. `process`: its row of `/api/nodes`."""
    yield from _process(process)
    yield from _message_metrics(view)
    yield from dead_lettered(view)
    yield from _raft_metrics(view)
    yield from _client_metrics(view)
    yield from _stream_errors(view)


def queue_metrics(totals: Totals, *, is_aggregated: bool) -> Iterator[Metric]:
    """Unless `is_aggregated`, each queue has its own series under the names of the sums."""
    ready, unacked, consumers, count = totals
    yield Metric.gauge("queues", "Queues that this node leads.", count)
    if is_aggregated:
        for column, total in zip(RABBITMQ_COLUMNS, (ready, unacked, ready + unacked, consumers), strict=True):
            yield Metric.gauge(column.name, "Sum over the queues that this node leads.", total)


async def queue_sum_metrics(view: NodeView, led: GroupLevels) -> list[Metric]:
    """The other sums that stand for the series of each queue. A counter keeps what deleted queues have counted."""
    sizes = await map_cooperatively(
        lambda queue: queue[0].message_bytes(queue[1]) or (0, 0, 0),
        select_queues(view, led, BacklogLevels.backlog_or_loss_uids),
    )
    vhosts = view.clients.counters.vhosts.values()
    metrics = [
        Metric.gauge(each.name, each.help, sum(map(itemgetter(at), sizes)))
        for at, each in enumerate(BYTES_COLUMNS)
    ]
    counts = [(PUBLISHED, sum([traffic.publish_out for traffic in vhosts]))]
    counts += [(each, sum([int(each.read(traffic) or 0) for traffic in vhosts])) for each in DELIVERY_COLUMNS]
    return metrics + [
        Metric.counter(each.name.removesuffix("_total"), each.help, count) for each, count in counts
    ]


def peer_metrics(status: NodeStatus) -> list[Metric]:
    """What RabbitMQ's rules for lost nodes and broken links read. These names are complete."""
    peers = {member.name: member.is_up for member in status.members if member.name != status.node}
    lost = sum([not is_up for is_up in peers.values()])
    states = samples_by_label("peer", {name: 3 if is_up else 1 for name, is_up in peers.items()})
    return [
        Metric.gauge(f"{PREFIX}unreachable_cluster_peers_count", "Peers that this node cannot reach.", lost),
        Metric.gauge(
            "erlang_vm_dist_node_state", "The link to another node. 3: up; 1: being dialled.", states
        ),
    ]


def _process(row: Row) -> Iterator[Metric]:
    yield Metric.gauge("erlang_uptime_seconds", "Seconds since the node started.", row["uptime"] / 1000)
    yield Metric.gauge("process_resident_memory_bytes", "Resident memory of the process.", row["mem_used"])
    yield Metric.gauge("resident_memory_limit_bytes", "Memory limit of the process.", row["mem_limit"])
    yield Metric.gauge("disk_space_available_bytes", "Free space on the data disk.", row["disk_free"])
    yield Metric.gauge(
        "disk_space_available_limit_bytes",
        "Free space below which publishers are blocked.",
        row["disk_free_limit"],
    )
    yield Metric.gauge("process_open_fds", "Open file descriptors.", row["fd_used"])
    yield Metric.gauge("process_max_fds", "File descriptor limit.", row["fd_total"])
    yield Metric.gauge(
        "alarms_memory_used_watermark", "1 if the memory alarm blocks publishers.", row["mem_alarm"]
    )
    yield Metric.gauge(
        "alarms_free_disk_space_watermark", "1 if the disk alarm is on.", row["disk_free_alarm"]
    )
    is_full = row["fd_used"] >= row["fd_total"] or row["sockets_used"] >= row["sockets_total"]
    yield Metric.gauge("alarms_file_descriptor_limit", "1 if no more clients can connect.", is_full)


def _client_metrics(view: NodeView) -> Iterator[Metric]:
    clients, counters = view.clients, view.clients.counters
    yield Metric.gauge("connections", "Open connections.", clients.connection_count)
    yield Metric.gauge("channels", "Open channels.", clients.channel_count)
    yield Metric.gauge("consumers", "Consumers connected to this node.", clients.consumer_count)
    yield Metric.gauge("channel_consumers", "Consumers connected to this node.", clients.consumer_count)
    consumers = (
        clients.consumers_by_protocol() if counters.protocols else Counter({"": clients.consumer_count})
    )
    publishers = Counter({**counters.publishers, _STREAM_PROTOCOL_LABEL: counters.stream_publishers})
    for name, text, counts in (
        ("consumers", "Consumers connected to this node.", consumers),
        ("publishers", "Open channels that have published, and declared stream publishers.", publishers),
    ):
        by_protocol = {label or _DEFAULT_PROTOCOL_LABEL: counts[label] for label in ("", *counters.protocols)}
        yield Metric.gauge(f"global_{name}", text, samples_by_label("protocol", by_protocol))


def _stream_errors(view: NodeView) -> Iterator[Metric]:
    """The dashboard adds them all up, and shows nothing if one is missing."""
    for name, code in _STREAM_ERRORS.items():
        count = samples_by_label(
            "protocol", {_STREAM_PROTOCOL_LABEL: view.clients.counters.stream_errors[code]}
        )
        yield Metric.counter(
            f"global_stream_error_{name}", f"Errors of the stream protocol with code {code}.", count
        )


def _message_metrics(view: NodeView) -> Iterator[Metric | HistogramMetric]:
    counters, now_ms = view.clients.counters, view.now_ms()
    counted = add([traffic.counted(now_ms) for traffic in counters.vhosts.values()])
    unlabelled = Counter({kind: _count(counted, kind) for kind in counted})
    for counts in counters.protocols.values():
        unlabelled -= Counter(counts)
    for name, text, labels, kinds in _GLOBAL_COUNTERS:
        yield Metric.counter(
            f"global_messages_{name}",
            text,
            [
                ({"protocol": protocol, **labels}, sum([counts[kind] for kind in kinds]))
                for protocol, counts in {_DEFAULT_PROTOCOL_LABEL: unlabelled, **counters.protocols}.items()
            ],
        )
    for name, kind in _CHANNEL_COUNTERS:
        yield Metric.counter(
            f"channel_{name}", "Total over all channels since the node started.", _count(counted, kind)
        )
    churn = counters.churn.counted(now_ms)
    for name, kind in _CHURN:
        yield Metric.counter(name, "Total since the node started.", _count(churn, kind))
    yield HistogramMetric("message_size_bytes", "Size of published messages.", counters.sizes)


def _raft_metrics(view: NodeView) -> Iterator[Metric]:
    siblings = set(view.health.own_processes()) - {view.node_id}
    rows = {f"shard {gid}": row for gid, row in view.metrics.raft_rows(siblings)}
    for column, (name, text) in enumerate(_RAFT_GAUGES):
        yield Metric.gauge(
            name, text, samples_by_label("queue", {queue: row[column] for queue, row in rows.items()})
        )


def _count(counted: TotalsAndRates, kind: str) -> int:
    return counted.get(kind, ZERO_COUNT_AND_RATE)[0]
