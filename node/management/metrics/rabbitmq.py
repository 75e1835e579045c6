"""Metrics of this node by the names of RabbitMQ's, so that dashboards and alert rules made for RabbitMQ work.

They join everything with rabbitmq_identity_info, which says whose metrics these are.
"""

from collections.abc import Iterator
from typing import Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric as Family

import node
from node.core import NodeCore
from node.management.api.request import ManagedNode
from node.management.metrics.exposition import histogram
from node.management.stats.message_stats import NONE, add
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.session.client import Row
from node.session.counters import Counted

PREFIX: Final = "rabbitmq_"

_PROTOCOL: Final = {"protocol": "amqp091"}
_QUEUES: Final = {**_PROTOCOL, "queue_type": "rabbit_quorum_queue"}

_GLOBAL: Final = (
    ("received", "Messages received from publishers.", _PROTOCOL, ("publish",)),
    ("received_confirm", "Messages received from publishers that want confirms.", _PROTOCOL, ("publish_confirm",)),
    ("confirmed", "Messages confirmed to publishers.", _PROTOCOL, ("confirm",)),
    ("routed", "Messages routed to queues, once for each queue.", _PROTOCOL, ("publish_out",)),
    ("unroutable_returned", "Messages without a queue, returned.", _PROTOCOL, ("return_unroutable",)),
    ("unroutable_dropped", "Messages without a queue, dropped.", _PROTOCOL, ("drop_unroutable",)),
    ("delivered", "Messages delivered.", _QUEUES, ("deliver", "deliver_no_ack", "get", "get_no_ack")),
    ("redelivered", "Messages delivered again.", _QUEUES, ("redeliver",)),
    ("delivered_consume_auto_ack", "Messages delivered to consumers without acks.", _QUEUES, ("deliver_no_ack",)),
    ("delivered_consume_manual_ack", "Messages delivered to consumers that ack.", _QUEUES, ("deliver",)),
    ("delivered_get_auto_ack", "Messages got without acks.", _QUEUES, ("get_no_ack",)),
    ("delivered_get_manual_ack", "Messages got, to be acked.", _QUEUES, ("get",)),
    ("get_empty", "Times that basic.get found no message.", _QUEUES, ("get_empty",)),
    ("acknowledged", "Messages acked by consumers.", _QUEUES, ("ack",)),
)  # fmt: skip
"""`rabbitmq_global_messages_..._total`: name, help, labels, and what is counted."""

_OF_CHANNELS: Final = (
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


def identity(managed: ManagedNode, endpoint: str) -> Iterator[Family]:
    """Whose metrics these are. Args: endpoint: by which of them dashboards choose."""
    status, version = managed.status.status(), AmqpOptions().version
    yield _gauge(
        "identity_info",
        "The node and its cluster.",
        1,
        {
            "rabbitmq_node": status.node,
            "rabbitmq_cluster": status.cluster,
            "rabbitmq_cluster_permanent_id": status.cluster,
            "rabbitmq_endpoint": endpoint,
        },
    )
    yield _gauge(
        "build_info",
        "The version of RabbitMQ whose behaviour is here, and that of Warren.",
        1,
        {
            "rabbitmq_version": version,
            "erlang_version": "",
            "product_name": "Warren",
            "product_version": node.__version__,
        },
    )


def node_families(managed: ManagedNode, queues: dict[str, int], *, is_aggregated: bool) -> Iterator[Family]:
    """Everything that is not about a single queue.

    Args:
        queues: see `queue_metrics.totals`.
        is_aggregated: False: the numbers of queues follow with a line for each queue.
    """
    core, row = managed.core, managed.stats.local.describe()
    yield from _process(row)
    yield from _messages(core)
    yield from _raft(core)
    yield from _peers(managed)
    frontend = core.frontend
    yield _gauge("connections", "Open connections.", frontend.connection_count)
    yield _gauge("channels", "Open channels.", frontend.channel_count)
    yield _gauge("consumers", "Consumers of clients of this node.", frontend.consumer_count)
    yield _gauge("channel_consumers", "Consumers of clients of this node.", frontend.consumer_count)
    yield _gauge("global_consumers", "Consumers of clients of this node.", frontend.consumer_count, _PROTOCOL)
    yield _gauge(
        "global_publishers", "Open channels that have published.", frontend.counters.publishers, _PROTOCOL
    )
    yield _gauge("queues", "Queues that this node leads.", queues["queues"])
    if is_aggregated:
        for name, count in queues.items():
            if name != "queues":
                yield _gauge(name, "Of all queues that this node leads.", count)


def _process(row: Row) -> Iterator[Family]:
    yield _gauge("erlang_uptime_seconds", "Seconds since the node started.", row["uptime"] / 1000)
    yield _gauge("process_resident_memory_bytes", "Memory of the process.", row["mem_used"])
    yield _gauge("resident_memory_limit_bytes", "Memory that the process may take.", row["mem_limit"])
    yield _gauge("disk_space_available_bytes", "Free space of the disk with the data.", row["disk_free"])
    yield _gauge(
        "disk_space_available_limit_bytes",
        "With less free space, publishers have to wait.",
        row["disk_free_limit"],
    )
    yield _gauge("process_open_fds", "Open file descriptors.", row["fd_used"])
    yield _gauge("process_max_fds", "Most file descriptors that may be open.", row["fd_total"])
    yield _gauge(
        "alarms_memory_used_watermark", "1: publishers wait, because memory is short.", row["mem_alarm"]
    )
    yield _gauge(
        "alarms_free_disk_space_watermark",
        "1: publishers wait, because the disk is nearly full.",
        row["disk_free_alarm"],
    )
    is_full = row["fd_used"] >= row["fd_total"] or row["sockets_used"] >= row["sockets_total"]
    yield _gauge("alarms_file_descriptor_limit", "1: no more clients can connect.", is_full)


def _peers(managed: ManagedNode) -> Iterator[Family]:
    """What RabbitMQ's rules for lost nodes and broken links read."""
    status = managed.status.status()
    peers = [member for member in status.members if member.name != status.node]
    lost = sum([not peer.is_up for peer in peers])
    yield _gauge("unreachable_cluster_peers_count", "Other nodes that this one does not reach.", lost)
    links = GaugeMetricFamily(
        "erlang_vm_dist_node_state", "The link to another node. 3: up; 1: being dialled.", labels=["peer"]
    )
    for peer in peers:
        links.add_metric([peer.name], 3 if peer.is_up else 1)
    yield links


def _messages(core: NodeCore) -> Iterator[Family]:
    counters, now_ms = core.frontend.counters, core.now_ms()
    counted = add([traffic.counted(now_ms) for traffic in counters.vhosts.values()])
    for name, text, labels, kinds in _GLOBAL:
        total = sum([_count(counted, kind) for kind in kinds])
        yield _counter(f"global_messages_{name}", text, total, labels)
    for name, kind in _OF_CHANNELS:
        yield _counter(f"channel_{name}", "Of all channels since the start.", _count(counted, kind))
    yield _counter("queue_messages_published", "Messages routed to queues.", _count(counted, "publish_out"))
    churn = counters.churn.counted(now_ms)
    for name, kind in _CHURN:
        yield _counter(name, "Since the start of the node.", _count(churn, kind))
    yield histogram(f"{PREFIX}message_size_bytes", "Length of published messages.", counters.sizes)


def _raft(core: NodeCore) -> Iterator[Family]:
    rafts = [(f"shard {gid}", core.host.groups[gid]) for gid in core.shards]
    for name, text, values in (
        ("raft_log_commit_index", "Last entry that a majority has.", [each.raft.commit for _, each in rafts]),
        ("raft_log_last_written_index", "Last entry on the disk.", [each.raft.log.persisted for _, each in rafts]),
        ("raft_log_snapshot_index", "Last entry before the log begins.",
         [each.raft.log.first_index - 1 for _, each in rafts]),
        ("raft_entry_commit_latency_seconds", "How long the last entry took to be committed.",
         [each.latencies.commits.last_ms / 1000 for _, each in rafts]),
        ("raft_commit_latency_seconds", "How long the last entry took to be committed.",
         [each.latencies.commits.last_ms / 1000 for _, each in rafts]),
        ("raft_term", "Term of the group.", [each.raft.term for _, each in rafts]),
    ):  # fmt: skip
        family = GaugeMetricFamily(PREFIX + name, text, labels=["queue"])
        for (queue, _), value in zip(rafts, values, strict=True):
            family.add_metric([queue], value)
        yield family


def _count(counted: Counted, kind: str) -> int:
    return counted.get(kind, NONE)[0]


def _gauge(name: str, text: str, value: float, labels: dict[str, str] | None = None) -> Family:
    family = GaugeMetricFamily(PREFIX + name, text, labels=list(labels or ()))
    family.add_metric(list((labels or {}).values()), float(value))
    return family


def _counter(name: str, text: str, value: float, labels: dict[str, str] | None = None) -> Family:
    family = CounterMetricFamily(PREFIX + name, text, labels=list(labels or ()))
    family.add_metric(list((labels or {}).values()), value)
    return family
