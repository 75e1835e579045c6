"""A queue in JSON. Its row has some sixty fields, and the queues of a long list differ in few of them.

So a row is joined from parts, and each part is rendered and encoded once for all queues that have the same.
"""

from collections.abc import Callable, Hashable
from functools import cache, partial
from json.encoder import encode_basestring_ascii as quoted
from operator import itemgetter
from typing import Any

from cluster.roster import node_name_of
from cluster.types import transient_owner_of
from node.broker.metadata.records import QueueRecord
from node.broker.queues.books_summary import BooksSummary
from node.broker.queues.dedup_summary import DedupSummary
from node.broker.queues.ordering.summary import FairSummary, OrderSummary
from node.broker.queues.replay.summary import HistorySummary, ReplayProgress
from node.management.api.rate_details import show_lengths
from node.management.api.request import ApiRequest, ManagedNode
from node.management.api.resources.config.policies import queue_policy_fields
from node.management.api.resources.topology.queue_books import LOSS_FIELDS, show_books
from node.management.api.resources.topology.queue_filters import (
    is_mqtt,
    show_badges,
)
from node.management.api.responses.json_writer import EncodedRow, dump
from node.management.queries import read_row
from node.management.stats.message_stats import message_stats
from node.management.stats.percentiles import LATENCY_PHASES, show_latencies
from node.management.stats.queue_reader import (
    Lengths,
    QueueStatsReader,
)
from node.management.stats.replicas import QueueStats
from node.management.stats.sole_clients import SoleClients
from node.management.stats.streams import StreamStats
from node.management.waiting_letters import show_waiting
from node.session.monitoring.counters import TotalsAndRates

HEAD_TIMESTAMP_FIELD = "head_message_timestamp"
NO_CLIENTS = SoleClients()
CACHED_PARTS_MAX = 1000
"""So many parts are remembered."""
DECLARED_FIELDS = frozenset(
    {"name", "vhost", "type", "durable", "auto_delete", "exclusive", "internal", "arguments"}
)
TRAFFIC_FIELDS = frozenset({"message_stats", *LATENCY_PHASES})
BOOKS_FIELDS = frozenset({"books", *LOSS_FIELDS})
PRIORITY_FIELDS = frozenset({"messages_by_priority", "messages_active_priorities"})
CLIENT_FIELDS = frozenset({"exclusive_consumer_tag", "single_active_consumer_tag", "owner_pid_details"})
_EXITS_POSITION = BooksSummary._fields.index("left")


class _RowPart:
    """Some fields of a row. Nobody may change them."""

    __slots__ = ("encoded", "fields")

    def __init__(self, fields: dict[str, Any]) -> None:
        self.fields = fields
        self.encoded = b""

    def encode(self) -> bytes:
        """With a comma before it."""
        self.encoded = b"," + dump(self.fields)[1:-1] if self.fields else b""
        return self.encoded


class QueueRows:
    """Renders the queues that `reader` and `clients` have. With `fields`, it may leave out all others."""

    def __init__(
        self, request: ApiRequest, reader: QueueStatsReader, fields: frozenset[str] | None = None
    ) -> None:
        self.reader = reader
        self.clients: dict[int, SoleClients] = {}
        self.placement = cache(partial(_placement, request.node))
        self.needs_traffic, self.has_books, self.has_clients = [
            fields is None or not fields.isdisjoint(each)
            for each in (TRAFFIC_FIELDS, BOOKS_FIELDS | PRIORITY_FIELDS, CLIENT_FIELDS)
        ]
        self._needs_stats = fields is None or not fields <= DECLARED_FIELDS
        self._fields = fields and fields - {"name", "vhost"}
        self._request = request
        self._parts: dict[Hashable, _RowPart] = {}

    def show(self, record: QueueRecord) -> dict[str, Any]:
        shown: dict[str, Any] = {"name": record.name, "vhost": record.vhost}
        for part in self._parts_of(record):
            shown |= part.fields
        shown["message_stats"] = dict(shown.get("message_stats", ()))  # it may get samples
        return shown

    def encode(self, record: QueueRecord) -> EncodedRow:
        parts = b"".join([part.encoded or part.encode() for part in self._parts_of(record)])
        return EncodedRow(
            f'{{"name":{quoted(record.name)},"vhost":{quoted(record.vhost)}'.encode() + parts + b"}"
        )

    def _parts_of(self, record: QueueRecord) -> list[_RowPart]:
        """New fields go to the end: scripts count the columns of CSV.

        The key of a part has all that the part depends on. Without one, the part is not shared.
        """
        reader, uid, share = self.reader, record.uid, self._cached_part
        stats = reader.queue_stats(record) if self._needs_stats else None
        counted = reader.traffic.queue(uid) if self.needs_traffic else {}
        latencies = reader.traffic.latencies(uid) if self.needs_traffic else None
        clients = self.clients.get(uid, NO_CLIENTS)
        numbers = _stats_cache_key(stats) if record.owner is None else None
        policy, operator = record.policy, record.operator_policy
        policies = (policy and (policy.name, policy.table), operator and (operator.name, operator.table))
        state = numbers and (
            numbers,
            record.table,
            record.online,
            record.declared_in,
            record.durable,
            record.auto_delete,
            policies,
        )
        first = share(state, _show_state, record, stats)
        if self._fields is not None and first.fields.keys() >= self._fields:
            return [first]
        place = state and (first, record.group, clients.consumer_tag, is_mqtt(self._request, record))
        books, waiting = stats and stats.books, stats and stats.waiting_letters
        return [
            first,
            share((*counted, *map(tuple, counted.values())), _show_traffic, counted),
            share(place, QueueRows._show_details, self, record, stats, clients),
            share(
                state and (first, books and (*books[:_EXITS_POSITION], *map(tuple, books[_EXITS_POSITION]))),
                show_books,
                record,
                stats,
            ),
            share(latencies or (), show_latencies, latencies),
            *([share(stats.held_by, _show_held_by, stats.held_by)] if stats and stats.held_by else ()),
            *([share(None, show_waiting, record, waiting)] if waiting else ()),
            *([share(stats.total, _show_total, stats.total)] if stats else ()),
        ]

    def _cached_part(
        self, key: Hashable, show: Callable[..., dict[str, Any]], *arguments: object
    ) -> _RowPart:
        if key is None:
            return _RowPart(show(*arguments))
        if (part := self._parts.get((show, key))) is None:
            if len(self._parts) >= CACHED_PARTS_MAX:
                self._parts.clear()
            part = self._parts[show, key] = _RowPart(show(*arguments))
        return part

    def _show_details(
        self, record: QueueRecord, queue_stats: QueueStats | None, clients: SoleClients
    ) -> dict[str, Any]:
        return {
            **queue_policy_fields(record),
            **self.placement(record.group),
            **({} if queue_stats is None else _show_capacity_and_ram(record, queue_stats)),
            **_show_clients(record, clients),
            **({} if queue_stats is None else _show_delayed_and_dlx(queue_stats)),
            **show_badges(self._request, record, self.reader),
            **_show_stream(record, queue_stats),
            **_show_retention(record, queue_stats),
            **({"unique_ids": queue_stats.unique_ids} if queue_stats and record.settings.is_unique else {}),
            **(_show_dedup(queue_stats) if queue_stats is not None and queue_stats.dedup else {}),
            **(
                _show_priorities(queue_stats) if queue_stats and record.settings.has_quorum_priorities else {}
            ),
        }


_cache_key_fields = itemgetter(
    *[
        at
        for at, name in enumerate(QueueStats._fields)
        if name not in ("sole_consumer", "order", "fairness", "books", "losses")
    ]
)


def _stats_cache_key(stats: QueueStats | None) -> tuple[object, ...] | None:
    """None: few queues are like it."""
    if stats is None:
        return ("down",)
    return (
        None
        if stats.pause
        or stats.dedup
        or stats.stream
        or stats.retained
        or stats.priorities
        or stats.waiting_letters
        else (*_cache_key_fields(stats), *(stats.losses or ()))
    )


def _show_state(record: QueueRecord, queue_stats: QueueStats | None) -> dict[str, Any]:
    return {
        "type": record.settings.type,
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "exclusive": record.exclusive,
        "internal": False,
        "arguments": dict(record.arguments),
        **show_stats(queue_stats),
    }


def _show_traffic(counted: TotalsAndRates) -> dict[str, Any]:
    return {"message_stats": message_stats(counted)}


def _show_held_by(reason: str) -> dict[str, str]:
    return {"held_by": reason}


def _show_total(count: int) -> dict[str, int]:
    return {"messages_total": count}


def _show_delayed_and_dlx(queue_stats: QueueStats) -> dict[str, int]:
    """Those that `messages` leaves out."""
    return {"messages_delayed": queue_stats.delayed, "messages_dlx": queue_stats.dead_letters}


def _show_priorities(queue_stats: QueueStats) -> dict[str, Any]:
    counts = {str(level): count for level, count in queue_stats.priorities or ()}
    return {"messages_by_priority": counts, "messages_active_priorities": len(counts)}


def _show_dedup(queue_stats: QueueStats) -> dict[str, Any]:
    return {"deduplication": read_row(DedupSummary, queue_stats.dedup)._asdict()}


def _show_stream(record: QueueRecord, queue_stats: QueueStats | None) -> dict[str, Any]:
    if queue_stats is None or not record.settings.is_stream:
        return {}
    stream = read_row(StreamStats, queue_stats.stream)
    is_empty = stream.start == stream.end
    shown = {
        "first_offset": None if is_empty else stream.start,
        "last_offset": None if is_empty else stream.end - 1,
        "next_offset": stream.end,
        "first_at_ms": None if is_empty else stream.first_ms,
        "last_at_ms": None if is_empty else stream.last_ms,
        "named_readers": stream.names,
        "max_lag": stream.lag_max,
        "max_consumer_lag": stream.consumer_lag_max,
    }
    return {"stream": shown, "first_timestamp": stream.first_ms}


def _show_retention(record: QueueRecord, queue_stats: QueueStats | None) -> dict[str, Any]:
    if queue_stats is None or record.exclusive or not (record.settings.retain_acked or queue_stats.retained):
        return {}
    return {"retained": show_retained(queue_stats)}


def show_retained(queue_stats: QueueStats) -> dict[str, Any]:
    retained = read_row(HistorySummary, queue_stats.retained)
    return retained._asdict() | {
        "replay": retained.replay and read_row(ReplayProgress, retained.replay)._asdict()
    }


def show_order_and_fairness(record: QueueRecord, queue_stats: QueueStats | None) -> dict[str, Any]:
    settings, shown = record.settings, {}
    if queue_stats is not None and settings.order_by:
        shown["order"] = {"by": settings.order_by, **read_row(OrderSummary, queue_stats.order)._asdict()}
    if queue_stats is not None and settings.is_fair:
        shown["fairness"] = {"by": settings.key_by, **read_row(FairSummary, queue_stats.fairness)._asdict()}
    return shown


def _show_capacity_and_ram(record: QueueRecord, queue_stats: QueueStats) -> dict[str, Any]:
    """Only the messages of an exclusive queue count as in memory, also those that it has spilled."""
    ready, unacked = queue_stats[:2]
    capacity = queue_stats.capacity or 0.0
    ready_in_ram, unacked_in_ram = (ready, unacked) if record.exclusive else (0, 0)
    return {
        "consumer_capacity": capacity,
        "consumer_utilisation": capacity,
        "messages_persistent": 0 if record.exclusive else ready + unacked,
        "messages_ram": ready_in_ram + unacked_in_ram,
        "messages_ready_ram": ready_in_ram,
        "messages_unacknowledged_ram": unacked_in_ram,
    }


def _show_clients(record: QueueRecord, clients: SoleClients) -> dict[str, Any]:
    is_single_active = record.settings.single_active
    return {
        "exclusive_consumer_tag": None if is_single_active else clients.consumer_tag,
        "single_active_consumer_tag": clients.consumer_tag if is_single_active else None,
        **({} if clients.owner is None else {"owner_pid_details": clients.owner}),
    }


def show_stats(queue_stats: QueueStats | None) -> dict[str, Any]:
    """As in RabbitMQ, a queue that is out of reach is `down`, and has no numbers."""
    if queue_stats is None:
        return {"state": "down"}
    shown: dict[str, Any] = {"state": "running"}
    if queue_stats.pause is not None:
        shown = {"state": "paused", "pause": {"by": queue_stats.pause[0], "since_ms": queue_stats.pause[1]}}
    shown |= show_lengths(Lengths(*queue_stats[:3], queue_stats.ready_rate, queue_stats.unacked_rate))
    if queue_stats.size_bytes is not None:
        shown["message_bytes"] = queue_stats.size_bytes
    return shown | {HEAD_TIMESTAMP_FIELD: queue_stats.oldest_s, "consumers": queue_stats.consumers}


def _placement(node: ManagedNode, group: int) -> dict[str, Any]:
    """The shard, the leader and the replicas of a group."""
    leader, names = node.view.placement_of(group)
    if transient_owner_of(group):
        return {"node": leader, "leader": leader, "shard": None, "members": names, "online": names}
    members = sorted(node.view.cluster.groups[group].configuration.voters)
    online = [each for each in members if each == node.view.node_id or node.view.health.is_connected(each)]
    # While there is no leader, `node` is missing. If it were null, some tools could not read the whole list.
    return {
        **({"node": leader} if leader is not None else {}),
        "leader": leader,
        "shard": group,
        "members": names,
        "online": [node_name_of(node.view.names[member]) for member in online],
    }
