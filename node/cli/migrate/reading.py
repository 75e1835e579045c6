"""By which protocols a shovel reads a queue of RabbitMQ, as options of its URI. Pure."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from node.cli.migrate.decisions import Queue, Survey
from node.cli.migrate.settings import has_delivery_limit
from node.cli.output import Item
from node.links.rabbitmq.options import (
    DELIVERY_LIMIT_OPTION,
    KEEP_AMQP10_OPTION,
    NEAR_LIMIT_WARNING,
    NO_PREVIEW_WARNING,
    REORDERED_WARNING,
    SKIP_GAPS_OPTION,
)
from node.links.rabbitmq.stream_port import STREAM_PORT_OPTION
from node.links.uri import Uri

NATIVE_AMQP10_MAJOR: Final = 4
DELIVERY_LIMIT_MIN: Final = 10
TTL_MS_MIN: Final = 10_000
"""Below these two, a queue could drop a message that is read twice."""
_FIELD_LOSS_NOTE: Final = (
    "so those of AMQP 1.0 clients lose fields such as subject: let their consumers take them first"
)


def source_uri(uri: Uri, queue: Queue, *, major: int | None, overview: Item, is_forced: bool) -> Uri:
    """The operator's own options count more. `major` is as in `Broker`."""
    if major is None:
        return uri
    options = {}
    if major >= NATIVE_AMQP10_MAJOR and _tolerates_requeue(queue):
        options[KEEP_AMQP10_OPTION] = "true"
    if has_delivery_limit(queue.settings):
        options[DELIVERY_LIMIT_OPTION] = str(min(queue.settings["delivery-limit"], 10**8))
    if queue.is_stream and is_forced:
        options[SKIP_GAPS_OPTION] = "true"
    if queue.is_stream and overview.get("listeners"):  # a tenant sees none
        options[STREAM_PORT_OPTION] = str(listener_port(overview, "stream/ssl" if uri.has_tls else "stream"))
    return replace(uri, options={**options, **uri.options})


def listener_port(overview: Item, protocol: str) -> int:
    """That of the node that has answered, or else of another. 0: there is none."""
    listeners = [each for each in overview.get("listeners", ()) if each["protocol"] == protocol]
    listeners.sort(key=lambda each: each["node"] != overview.get("node"))
    return listeners[0]["port"] if listeners else 0


def field_loss_notes(survey: Survey, major: int | None) -> Iterator[str]:
    """Which messages do not keep all their fields."""
    if major is None:
        return
    if major < NATIVE_AMQP10_MAJOR and any(each.protocol.startswith("AMQP 1") for each in survey.clients):
        yield f"from RabbitMQ 3, the messages of queues move over AMQP 0-9-1, {_FIELD_LOSS_NOTE}"
    if major >= NATIVE_AMQP10_MAJOR and not all(
        _tolerates_requeue(each) or each.obstacle for each in survey.old.values()
    ):
        yield (
            f"with delayed returns, a delivery limit below {DELIVERY_LIMIT_MIN} or a TTL below {TTL_MS_MIN // 1000} s, "
            f"a queue's messages move over AMQP 0-9-1, {_FIELD_LOSS_NOTE}"
        )
    for name, shovel in survey.shovels.items():
        yield from (
            f"{name}: {text}"
            for text in (NO_PREVIEW_WARNING, NEAR_LIMIT_WARNING, REORDERED_WARNING)
            if text in shovel.last_error
        )


def _tolerates_requeue(queue: Queue) -> bool:
    settings, ttl_ms = queue.settings, queue.settings.get("message-ttl")
    has_low_limit = has_delivery_limit(settings) and settings["delivery-limit"] < DELIVERY_LIMIT_MIN
    # A delayed message would miss its window each time, and never move.
    is_delayed = settings.get("delayed-retry-type") in ("all", "returned")
    return queue.is_stream or not (
        is_delayed or has_low_limit or (isinstance(ttl_ms, int) and ttl_ms < TTL_MS_MIN)
    )
