"""`/api/overview`: the cluster at a glance. Tools read it first, and some give up if a part is missing."""

from typing import Any

import node
from node.broker.exchanges.exchange_type import ExchangeType
from node.management.api.parsing.models import takes
from node.management.api.rate_details import SampleRange, show_lengths
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.config.cluster import display_name
from node.management.api.resources.connections import visibility_filter
from node.management.api.resources.topology.queues import (
    length_series_keys,
    show_unreachable_shards,
    totals_per_vhost,
)
from node.management.protocol_stats import PROTOCOL_STATS
from node.management.stats.cluster import ClusterTraffic
from node.management.stats.deliveries import LONG_WAIT_MS, WORST_LISTED_MAX, worst_stuck
from node.management.stats.local import DeliverySummary
from node.management.stats.message_stats import churn_rates, message_stats
from node.management.stats.percentiles import add_latencies, show_latencies
from node.management.stats.queue_reader import add_lengths
from node.management.stats.time_series import RETENTION

SAMPLE_RETENTIONS_S = [age_s for age_s, _ in RETENTION]


class Overview(Resource, path="overview"):
    """Cluster overview."""

    @takes(ranges=("lengths", "msg_rates"))
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get versions, totals, rates, waiting times and stuck consumers, of what the caller can access."""
        status = request.node.status.status()
        version = node.RABBITMQ_VERSION
        traffic = await request.node.stats.traffic([])
        vhosts, counters = request.accessible_vhosts(), SampleRange(request, "msg_rates")
        stats = await counters.fill(
            message_stats(traffic.vhosts(vhosts)), [("vhost", name) for name in vhosts]
        )
        overview: dict[str, Any] = {
            # Tools select features by this, so it is the RabbitMQ version that Warren emulates.
            "rabbitmq_version": version,
            "management_version": version,
            "product_name": "Warren",
            "product_version": node.__version__,
            "cluster_name": display_name(request.node),
            "erlang_version": "",
            "erlang_full_version": "",
            "default_queue_type": "classic",
            "rates_mode": "basic",
            "sample_retention_policies": dict.fromkeys(("global", "basic", "detailed"), SAMPLE_RETENTIONS_S),
            "disable_stats": False,
            "enable_queue_totals": False,  # it counts only where statistics are disabled
            "is_op_policy_updating_enabled": True,
            "cluster_tags": {},
            "node_tags": {},
            "exchange_types": [
                {"name": name, "description": f"{name} exchange", "enabled": True}
                for name in sorted(ExchangeType.by_name)
            ],
            "message_stats": stats,
            "churn_rates": churn_rates(traffic.churn),
            "retirement": (status.standby or {}).get("retirement"),
            "takes_relays": True,  # `warren migrate` sets up no relay without it
        }
        for protocol in PROTOCOL_STATS:
            overview |= protocol.overview(request.view, [each.protocol for each in request.node.ports])
        overview |= await _totals(request, traffic)
        if request.has_tag(Tag.MONITORING):
            overview |= {
                "node": status.node,
                "statistics_db_node": status.node,
                "listeners": [
                    {
                        "node": status.node,
                        "protocol": each.protocol,
                        "ip_address": each.host,
                        "port": each.port,
                        "tls": each.protocol.endswith("/ssl") or each.protocol.startswith("https"),
                    }
                    for each in request.node.ports
                ],
                "contexts": [
                    {"node": status.node, "description": "HTTP API", "path": "/", "port": str(each.port)}
                    for each in request.node.ports
                    if each.protocol == "http"
                ],
            }
        return overview | await show_deliveries(request)


async def _totals(request: ApiRequest, traffic: ClusterTraffic) -> dict[str, Any]:
    """Count what the caller may see."""
    vhosts = request.accessible_vhosts()
    counted = await totals_per_vhost(request.node, vhosts, traffic)
    lengths, queues = add_lengths([each.lengths for each in counted]), sum([each.queues for each in counted])
    exchanges = sum([sum(1 for _ in request.metadata.topology.exchanges(vhost)) for vhost in vhosts])
    objects = {"consumers": lengths.consumers, "queues": queues, "exchanges": exchanges}
    return {
        "object_totals": {**traffic.open, **objects},
        "queue_totals": await SampleRange(request, "lengths").fill(
            show_lengths(lengths)
            | {
                "messages_in_streams": lengths.stream_messages,
                "messages_lost_recently": lengths.lost_recently,
            },
            length_series_keys(vhosts),
        ),
        **show_unreachable_shards(request, {gid for each in counted for gid in each.unreachable_shards}),
    }


async def show_deliveries(request: ApiRequest) -> dict[str, Any]:
    """The part of `/api/overview` about stuck consumers, and about how long messages wait.

    It covers what the caller may see.
    """
    rows = (await request.node.queries.ask_all(DeliverySummary(visibility_filter(request)))).rows
    nodes, _, _, _, uids, recent = zip(*rows, strict=True)
    return {
        **show_latencies(add_latencies(recent)),
        "longest_waits": await _longest_waits(request, sorted({uid for each in uids for uid in each})),
        "stuck_consumers": {
            **worst_stuck(rows),
            "unanswered_nodes": sorted(set(request.view.names.values()).difference(nodes)),
        },
    }


async def _longest_waits(request: ApiRequest, uids: list[int]) -> list[dict[str, Any]]:
    """Each node has named its longest. Their consumers may be on other nodes, too."""
    if not uids:
        return []
    traffic, waits = await request.node.stats.traffic(uids), []
    for record in filter(None, map(request.metadata.topology.queue_by_uid, uids)):
        wait = show_latencies(traffic.latencies(record.uid))["time_in_queue"]
        if wait is not None and wait["mean_ms"] >= LONG_WAIT_MS:
            waits.append({"vhost": record.vhost, "name": record.name, "time_in_queue": wait})
    return sorted(waits, key=lambda each: -each["time_in_queue"]["mean_ms"])[:WORST_LISTED_MAX]
