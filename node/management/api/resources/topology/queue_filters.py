"""The badges of a queue in a list: its features and its growth; and `only`, which filters all queues by them."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from pydantic import Field

from node.broker.argument_tables import decode_table
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import OLD_QUEUE_VERSION, Settings
from node.broker.queues.move_room import has_length_limit
from node.management.api import errors
from node.management.api.parsing.models import Model
from node.management.api.request import ApiRequest
from node.management.effects.settings import has_misspelled_argument
from node.management.partial_results import check_shards_reachable
from node.management.stats.queue_reader import QueueStatsReader, read_queues
from node.system.cooperative import CHEAP_BATCH_SIZE, filter_cooperatively

FILTERS: Final = ("mqtt", "not_mqtt", "no_consumer", "growing", "stream", "losing", "dormant")
FEATURE_PREDICATES: Final[dict[str, Callable[[Settings], object]]] = {
    "stream": lambda settings: settings.is_stream,
    "retains": lambda settings: settings.retain_acked,
    "ordered": lambda settings: settings.order_by,
    "fair": lambda settings: settings.fair_by,
    "throttled": lambda settings: settings.limits_deliveries,
    "unique": lambda settings: settings.is_unique,
    "ttl": lambda settings: settings.ttl_ms >= 0,
    "expires": lambda settings: settings.expires_ms,
    "limit": has_length_limit,
    "dead_letters": lambda settings: settings.dead_letters,
    "priority": lambda settings: settings.priority_max or settings.has_quorum_priorities,
    "single_active": lambda settings: settings.single_active,
}
"""By the effective settings, whether from an argument, a policy or a change."""


class QueueFilterParams(Model):
    only: str = Field("", description=f"Conditions that must all hold, with commas: {', '.join(FILTERS)}.")


def show_badges(request: ApiRequest, record: QueueRecord, reader: QueueStatsReader) -> dict[str, Any]:
    settings = record.settings
    features = [name for name, has in FEATURE_PREDICATES.items() if has(settings)]
    if _has_dormant_argument(record):
        features.append("dormant")
    if has_misspelled_argument(record):
        features.append("misspelled")
    return {
        "features": ["mqtt", *features] if is_mqtt(request, record) else features,
        "messages_growth": reader.growth(record),
    }


async def filter_queues(request: ApiRequest, records: list[QueueRecord]) -> list[QueueRecord]:
    """Those that `only` selects. A stream, or a queue that is out of reach, neither grows nor lacks a consumer.

    Raises 400, or UnansweredError if the caller needs all shards.
    """
    wanted = _requested_filters(request)
    if "mqtt" in wanted:
        records = await filter_cooperatively(lambda record: is_mqtt(request, record), records)
    if "not_mqtt" in wanted:
        records = await filter_cooperatively(lambda record: not is_mqtt(request, record), records)
    if "dormant" in wanted:
        records = await filter_cooperatively(_has_dormant_argument, records)
    if "stream" in wanted:
        records = await filter_cooperatively(lambda record: record.settings.is_stream, records)
    if {"no_consumer", "growing", "losing"}.isdisjoint(wanted):
        return records
    reader = await read_queues(request.node.stats, records, await request.node.stats.traffic([]))
    check_shards_reachable(reader.unreachable, request.headers)
    if "growing" in wanted or "losing" in wanted:
        records = await filter_cooperatively(
            await reader.backlog_or_loss_filter(), records, at_once=CHEAP_BATCH_SIZE
        )
    if "no_consumer" in wanted:
        records = await filter_cooperatively(lambda record: _lacks_consumers(record, reader), records)
    if "growing" in wanted:
        records = await filter_cooperatively(lambda record: reader.growth(record) > 0, records)
    if "losing" in wanted:
        records = await filter_cooperatively(lambda record: reader.losses(record)[1] > 0, records)
    return records


def _requested_filters(request: ApiRequest) -> Sequence[str]:
    only = request.params(QueueFilterParams).only
    wanted = only.split(",") if only else []
    if not set(wanted) <= set(FILTERS):
        raise errors.bad_request(f"only must be one or more of {', '.join(FILTERS)}, with commas")
    return wanted


def is_mqtt(request: ApiRequest, record: QueueRecord) -> bool:
    """Not by its name: an import brings the queues of RabbitMQ's sessions, which no session here uses."""
    return request.metadata.subscribers.queue(record.uid) is not None


def _has_dormant_argument(record: QueueRecord) -> bool:
    """Whether a declared argument is dormant, and neither a change nor a policy sets it."""
    return (
        record.declared_in <= OLD_QUEUE_VERSION
        and not record.arguments.keys() <= decode_table(record.effective_arguments).keys()
    )


def _lacks_consumers(record: QueueRecord, reader: QueueStatsReader) -> bool:
    counts = reader.counts(record) if reader.is_known(record) else None
    return counts is not None and not counts[2] and not record.settings.is_stream
