"""Reads and validates the parameter of a shovel."""

from dataclasses import dataclass, field, replace
from typing import Any, Final

from node.broker.argument_tables import check_fits_frame
from node.broker.queue_arguments import EXPIRY_MS_MAX
from node.errors import AmqpError
from node.links.amqp10 import capability, login
from node.links.amqp10.management import queue_of_address
from node.links.spec import Unsupported
from node.links.uri import Uri
from node.links.values import ACK_MODES, NUMBER_MAX, Values
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.protocols.amqp10.session.addresses import parse_source, parse_target
from node.protocols.amqp10.session.filters import STREAM_ARGUMENTS

AMQP10: Final = "amqp10"
ADDRESS_CHARS_MAX: Final = 2_048
QUEUE_LENGTH: Final = "queue-length"
_LEGACY_KEY_ALIASES: Final = {
    "prefetch-count": "src-prefetch-count",
    "delete-after": "src-delete-after",
    "add-forward-headers": "dest-add-forward-headers",
    "add-timestamp-header": "dest-add-timestamp-header",
    "publish-properties": "dest-publish-properties",
}
_AMQP091_KEYS: Final = ("queue", "queue-args", "exchange", "exchange-key")
_END_KEYS: Final = ("uri", "protocol", "address", "predeclared", *_AMQP091_KEYS)
_AMQP10_SECTION_KEYS: Final = ("dest-properties", "dest-application-properties", "dest-message-annotations")
"""RabbitMQ takes these, and has ignored them since 4.2."""
WARREN_ONLY_KEYS: Final = ("dest-verbatim", "dest-mandatory", "src-capability", "dest-capability")
"""RabbitMQ does not know these."""
RABBITMQ_4_3_KEYS: Final = ("src-consumer-name", "src-delete-after-duration")
"""RabbitMQ knows these from 4.3."""
KEYS: Final = (
    *[f"{side}-{key}" for side in ("src", "dest") for key in _END_KEYS],
    *_LEGACY_KEY_ALIASES.values(),
    *_LEGACY_KEY_ALIASES,
    *WARREN_ONLY_KEYS,
    *_AMQP10_SECTION_KEYS,
    *RABBITMQ_4_3_KEYS,
    *("src-consumer-args", "ack-mode", "reconnect-delay", "internal", "internal_owner"),
)
LIFETIME_S_MIN: Final = 60
"""As in RabbitMQ, a shorter `src-delete-after-duration` counts as this one."""
_NUMERIC_PROPERTY_MAX: Final = {"delivery_mode": 255, "priority": 255, "timestamp": NUMBER_MAX}
"""The properties that are numbers."""


@dataclass(slots=True, frozen=True)
class ShovelEnd:
    """The keys that begin with `src-`, or with `dest-`.

    An `address` in this cluster also gives the queue or the exchange: the ordinary local end keeps messages whole too.
    Its `capability` is None if the key is left out.
    """

    uris: tuple[Uri, ...]
    protocol: str
    queue: str | None
    queue_arguments: Table
    exchange: str | None
    exchange_key: str | None
    is_predeclared: bool
    address: str | None = None
    capability: str | None = None

    @property
    def speaks_amqp10(self) -> bool:
        return self.protocol == AMQP10 and not self.uris[0].is_local

    @property
    def brokers(self) -> set[tuple[str, int, str]]:
        return {(uri.host.lower(), uri.port, uri.vhost or "/") for uri in self.uris}


@dataclass(slots=True, frozen=True)
class ShovelSettings:
    """A shovel's parameter.

    Args:
        delete_after: a number, `QUEUE_LENGTH`, or None for never.
        lifetime_ms: it deletes itself when it has run for so long. None: never.
        properties: they replace those of each message.
        given: as written.
    """

    source: ShovelEnd
    destination: ShovelEnd
    prefetch: int
    consumer_arguments: Table
    consumer_tag: str
    delete_after: int | str | None
    lifetime_ms: int | None
    reconnect_ms: int
    has_forward_headers: bool
    has_timestamp_header: bool
    properties: dict[str, Any]
    is_verbatim: bool
    is_mandatory: bool
    given: dict[str, Any] = field(repr=False, compare=False)

    @property
    def uris(self) -> tuple[Uri, ...]:
        return self.source.uris + self.destination.uris

    @property
    def address(self) -> tuple[str | None, str | None]:
        """The exchange and the routing key at the destination. None: each message keeps its own."""
        end = self.destination
        return (end.exchange, end.exchange_key) if end.queue is None else ("", end.queue)


def parse_shovel(_vhost: str, value: Any) -> ShovelSettings:
    """As in RabbitMQ, a URI without a vhost means `/`, whichever vhost has the parameter."""
    values = Values(value, KEYS)
    for old, new in _LEGACY_KEY_ALIASES.items():
        if old in values.given:
            values.given.setdefault(new, values.given[old])
    values.choice("ack-mode", ACK_MODES)
    settings = ShovelSettings(
        source=_parse_end(values, "src"),
        destination=_parse_end(values, "dest"),
        prefetch=values.number("src-prefetch-count", 1_000),
        consumer_arguments=_consumer_arguments(values),
        consumer_tag=values.name("src-consumer-name") or "",
        delete_after=_delete_after(values),
        lifetime_ms=_lifetime_ms(values),
        reconnect_ms=values.reconnect_ms(),
        has_forward_headers=values.flag("dest-add-forward-headers"),
        has_timestamp_header=values.flag("dest-add-timestamp-header"),
        properties=_properties(values),
        is_verbatim=values.flag("dest-verbatim"),
        is_mandatory=values.flag("dest-mandatory", default=True),
        given=values.given,
    )
    if not (settings.source.queue or settings.source.exchange or settings.source.address):
        raise ValueError("src-queue or src-exchange is required")
    if "x-stream-consumer" in settings.consumer_arguments:
        raise ValueError("a shovel stores its own offset: remove x-stream-consumer from src-consumer-args")
    if type(settings.consumer_arguments.get("x-priority", 0)) is not int:
        raise ValueError("x-priority in src-consumer-args must be a whole number")
    if settings.is_verbatim and settings.destination.queue is None:
        raise ValueError("dest-verbatim needs dest-queue")
    if settings.delete_after is None and _feeds_itself(settings):
        raise ValueError("its messages would return to its source for ever: choose another destination")
    for key in filter(values.given.get, _AMQP10_SECTION_KEYS):
        raise Unsupported(f"a shovel passes AMQP 1.0 messages on unchanged, as in RabbitMQ 4.2: remove {key}")
    return settings


def _parse_end(values: Values, side: str) -> ShovelEnd:
    end = ShovelEnd(
        uris=values.uris(f"{side}-uri"),
        protocol=values.choice(f"{side}-protocol", ("amqp091", "local", AMQP10)),
        queue=values.name(f"{side}-queue"),
        queue_arguments=_table(values, f"{side}-queue-args"),
        exchange=values.name(f"{side}-exchange"),
        exchange_key=values.name(f"{side}-exchange-key"),
        is_predeclared=values.flag(f"{side}-predeclared"),
    )
    if end.protocol == AMQP10:
        return _with_address(end, values, side)
    for key in filter(values.given.__contains__, (f"{side}-address", f"{side}-capability")):
        raise ValueError(f"{key} needs the {side}-protocol {AMQP10}")
    if end.queue == "":
        raise ValueError(f"{side}-queue is empty: name a queue, or leave the key out")
    if end.queue is not None and end.exchange is not None:
        raise ValueError(f"give {side}-queue or {side}-exchange, not both")
    return end


def _with_address(end: ShovelEnd, values: Values, side: str) -> ShovelEnd:
    for key in (*_AMQP091_KEYS, "publish-properties"):
        if values.given.get(f"{side}-{key}"):
            raise ValueError(f"AMQP 1.0 has no {side}-{key}: remove it, and give only {side}-address")
    address = values.given.get(f"{side}-address")
    if not (isinstance(address, str) and 0 < len(address) <= ADDRESS_CHARS_MAX and address.isprintable()):
        raise ValueError(f"{side}-address is required: a line of at most {ADDRESS_CHARS_MAX} characters")
    try:
        uris = tuple(map(login.validated_uri, end.uris))
    except ValueError as error:
        raise ValueError(f"{side}-uri: {error}") from None
    if len({uri.is_local for uri in uris}) > 1:
        raise ValueError(f"{side}-uri names both this cluster and other brokers")
    key = f"{side}-capability"
    asked = values.choice(key, capability.CHOICES) if key in values.given else None
    end = ShovelEnd(uris, AMQP10, None, {}, None, None, end.is_predeclared, address, asked)
    if end.speaks_amqp10:
        return end
    try:
        path = (parse_source if side == "src" else parse_target)(address, is_topic=asked == capability.TOPIC)
    except AmqpError:
        raise ValueError(f"{side}-address is no address of Warren, such as /queues/orders") from None
    if path.has_key and not path.exchange:
        return replace(end, queue=path.key)
    return replace(end, exchange=path.exchange, exchange_key=path.key if path.has_key else None)


def _consumer_arguments(values: Values) -> Table:
    """In AMQP 1.0, those of a stream may have the names of its filters."""
    names = STREAM_ARGUMENTS if values.given.get("src-protocol") == AMQP10 else {}
    return {names.get(name, name): value for name, value in _table(values, "src-consumer-args").items()}


def _table(values: Values, key: str) -> Table:
    table = values.given.get(key) or {}  # RabbitMQ exports an empty one as a list
    if not isinstance(table, dict):
        raise ValueError(f"{key} must be an object")  # noqa: TRY004 - a mistake in the input
    try:
        check_fits_frame(table)
    except AmqpError:
        raise ValueError(f"{key} does not fit a table of AMQP: check its names, numbers and depth") from None
    return table


def _delete_after(values: Values) -> int | str | None:
    value = values.given.get("src-delete-after", "never")
    if not isinstance(value, str):
        return values.number("src-delete-after", 0)
    if value not in ("never", QUEUE_LENGTH):
        raise ValueError(f"src-delete-after must be never, {QUEUE_LENGTH}, or a number without quotes")
    return None if value == "never" else value


def _lifetime_ms(values: Values) -> int | None:
    key = "src-delete-after-duration"
    if key not in values.given:
        return None
    return max(values.number(key, 0, least=1, most=EXPIRY_MS_MAX // 1000), LIFETIME_S_MIN) * 1000


def _properties(values: Values) -> dict[str, Any]:
    key = "dest-publish-properties"
    known = [name for name in BasicProperties.__dataclass_fields__ if name != "headers"]
    inner = Values(values.given.get(key) or {}, known, key)
    return {
        name: inner.number(name, 0, most=_NUMERIC_PROPERTY_MAX[name])
        if name in _NUMERIC_PROPERTY_MAX
        else inner.name(name)
        for name in inner.given
    }


def _feeds_itself(settings: ShovelSettings) -> bool:
    """As far as the parameter tells, without the bindings."""
    source, (exchange, key) = settings.source, settings.address
    if source.brokers.isdisjoint(settings.destination.brokers):
        return False
    if source.speaks_amqp10 or settings.destination.speaks_amqp10:
        keeps_route = (exchange, key, settings.destination.address) == (None, None, None)
        return keeps_route or _name_at_broker(source) == _name_at_broker(settings.destination)
    if source.queue is not None:
        return (exchange, key) in ((None, None), ("", source.queue))
    is_matched = key in (None, source.exchange_key or "") or source.exchange_key == "#"
    return exchange in (None, source.exchange) and is_matched


def _name_at_broker(end: ShovelEnd) -> str | None:
    return end.queue if end.address is None else queue_of_address(end.address) or end.address
