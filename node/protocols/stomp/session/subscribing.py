"""The scripts of SUBSCRIBE, UNSUBSCRIBE and temporary queues. A subscription is a consumer with RabbitMQ's tag."""

from collections.abc import Generator
from typing import Any, Final

from node.broker.metadata.records import BindingRecord
from node.errors import ResourceError
from node.limits import NAME_BYTES_MAX, STOMP_SUBSCRIPTIONS_MAX
from node.message.field_types import FieldValue, Long, Table, Timestamp
from node.protocols.stomp.connection.subscriptions import AckMode
from node.protocols.stomp.session.channel import StompChannel
from node.protocols.stomp.session.destinations import (
    SUBSCRIPTION_PREFIX,
    check_declarable,
    durable_queue_name,
    is_durable,
    parse_field_value,
    path_of,
    shared_queue_options,
    subscription_queue_options,
)
from node.protocols.stomp.wire.errors import FrameRefused, StompError, quoted
from node.protocols.stomp.wire.frames import Frame, Headers, number_in, parse_unsigned, require_header
from node.protocols.stomp.wire.properties import TEMP_QUEUE
from node.session.access.access_control import require_access
from node.session.channels.consume import cancel, consume
from node.session.channels.holder import ConsumerOptions
from node.session.pending_requests import Script
from node.session.topology import declare
from node.session.topology.destinations import (
    DURABLE_OPTIONS,
    Path,
    PathKind,
    declare_and_bind,
    declare_with,
    ensure_queue,
)
from node.session.topology.lookup import generate_name

PREFETCH_MAX: Final = 65_535


def subscribe(channel: StompChannel, frame: Frame) -> Script:
    headers = frame.headers
    path = path_of(require_header(frame, b"destination"), "SUBSCRIBE")
    tag, mode = _tag_of(frame), _ack_mode_of(headers)
    if tag in channel.consumers:
        text = f"A subscription identified by '{tag}' already exists."
        raise StompError("Duplicated subscription identifier", text)
    _check_subscription_limit(channel)
    channel.prefetch = channel.default_prefetch
    if b"prefetch-count" in headers:
        channel.prefetch = number_in(headers, b"prefetch-count", PREFETCH_MAX)
    options = ConsumerOptions(_consumer_arguments(headers), no_ack=mode is AckMode.AUTO)
    queue = yield from _queue_for(channel, path, headers)
    if path.exchange:
        options = options._replace(
            bound=BindingRecord(channel.session.vhost, path.exchange, queue, False, path.key, {})
        )
    yield from consume(
        channel, queue, tag, options, channel.subscriptions.open(tag, headers.get(b"id"), mode)
    )
    if path.exchange:
        channel.exchange_consumer_tags.add(tag)


def unsubscribe(channel: StompChannel, frame: Frame) -> Script:
    """With `durable`, it deletes the queue that the subscription has, whatever else the frame names."""
    tag = _tag_of(frame)
    consumer = channel.consumers.get(tag)
    if consumer is None:
        text = f"UNSUBSCRIBE must refer to an existing subscription.\nSubscription '{tag[2:]}' not found.\n"
        raise FrameRefused("No subscription found", text)
    queue, is_bound = channel.holders[consumer.id].queue, tag in channel.exchange_consumer_tags
    yield from cancel(channel, tag)
    channel.exchange_consumer_tags.discard(tag)
    channel.subscriptions.end(consumer.head)
    if is_bound and is_durable(frame.headers):
        yield from declare.delete_queue(channel, queue, if_unused=False, if_empty=False)


def open_temp_queue(channel: StompChannel, destination: bytes, queue: str) -> Script:
    """An error ends the connection, because the SEND behind it must not go out."""
    tag = "T_" + _name(destination, "reply-to", StompError)
    _check_subscription_limit(channel)
    yield from declare.declare_queue(
        channel, queue, {}, durable=False, exclusive=True, auto_delete=True, is_server_named=True
    )
    prefix = channel.subscriptions.open(tag, destination, AckMode.AUTO)
    yield from consume(channel, queue, tag, ConsumerOptions({}, no_ack=True), prefix)


def _queue_for(channel: StompChannel, path: Path, headers: Headers) -> Generator[None, Any, str]:
    if path.kind is PathKind.QUEUE:
        options = shared_queue_options(headers, durable=is_durable(headers, default=True))
        if options == DURABLE_OPTIONS:
            yield from require_access(channel, "read", "queue", path.key)
            yield from ensure_queue(channel, path.key)
        else:
            yield from declare_with(channel, path.key, options)
    if not path.exchange:
        return path.key
    if headers.get(b"x-queue-name"):
        name = _name(headers[b"x-queue-name"], "x-queue-name")
        check_declarable(name, "Invalid header")
    elif is_durable(headers):
        name = durable_queue_name(path.key, headers[b"id"])
    else:
        name = generate_name(channel.session, SUBSCRIPTION_PREFIX)
    yield from require_access(channel, "read", "queue", name)  # before there is a queue that nobody empties
    return (yield from declare_and_bind(channel, path, name, subscription_queue_options(headers, path)))


def _check_subscription_limit(channel: StompChannel) -> None:
    if len(channel.subscriptions.by_prefix) >= STOMP_SUBSCRIPTIONS_MAX:
        raise ResourceError(f"a connection may have {STOMP_SUBSCRIPTIONS_MAX} subscriptions")


def _tag_of(frame: Frame) -> str:
    headers, command = frame.headers, frame.command.decode()
    if b"id" in headers:
        if headers[b"id"].startswith(TEMP_QUEUE):
            raise FrameRefused("Invalid id", f"{command} 'id' may not start with /temp-queue/\n")
        return "T_" + _name(headers[b"id"], "id")
    if is_durable(headers):
        raise FrameRefused("Missing Header", "Header 'id' is required for durable subscriptions")
    if b"destination" not in headers:
        raise FrameRefused(
            "Missing destination or id", f"{command} must include a 'destination' or 'id' header"
        )
    path_of(headers[b"destination"], command)
    return "Q_" + headers[b"destination"].decode()


def _name(value: bytes, header: str, error: type[StompError] = FrameRefused) -> str:
    name = value.decode(errors="replace")
    if len(value) > NAME_BYTES_MAX or name.encode() != value:
        raise error("Invalid header", f"'{header}' must be UTF-8 of at most {NAME_BYTES_MAX} bytes.\n")
    return name


def _ack_mode_of(headers: Headers) -> AckMode:
    try:
        return AckMode(headers.get(b"ack", b"auto"))
    except ValueError:
        text = f"'ack' must be auto, client or client-individual, not '{quoted(headers[b'ack'])}'.\n"
        raise FrameRefused("Invalid header", text) from None


def _consumer_arguments(headers: Headers) -> Table:
    """`consume` checks their values."""
    arguments: Table = {}
    for name, value in headers.items():
        match name:
            case b"x-priority" | b"x-consumer-timeout" | b"x-stream-match-unfiltered":
                arguments[name.decode()] = parse_field_value(value)
            case b"x-stream-offset":
                arguments[name.decode()] = _parse_stream_offset(value)
            case b"x-stream-consumer":
                arguments[name.decode()] = _name(value, name.decode())
            case b"x-stream-filter":
                arguments[name.decode()] = [_name(each, name.decode()) for each in value.split(b",")]
            case b"selector" if value.strip():
                text = "'selector' is not supported: use routing keys, or the filter of a stream.\n"
                raise FrameRefused("Invalid header", text)
    return arguments


def _parse_stream_offset(text: bytes) -> FieldValue:
    kind, _, digits = text.partition(b"=")
    number = parse_unsigned(digits)
    if number is None or kind not in (b"offset", b"timestamp"):
        return text.decode(errors="replace")
    return Long(number) if kind == b"offset" else Timestamp(number)
