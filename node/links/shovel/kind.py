"""Builds the link of a shovel: its ends, what they declare, and RabbitMQ's headers."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any, Final

from node.broker.metadata.machine import MetadataMachine
from node.links.amqp.declarations import Setup, declare_nothing, ensure_queue
from node.links.amqp.destination import AmqpDestination, DestinationOptions
from node.links.amqp.source import SourceOptions
from node.links.amqp10.client import Terminus
from node.links.amqp10.destination import Amqp10Destination
from node.links.amqp10.management import queue_of_address
from node.links.amqp10.messages import TIMESTAMP_ANNOTATION, annotate
from node.links.amqp10.source import Amqp10Source, ReceiverOptions
from node.links.checkpointer import Checkpointer
from node.links.countdown import Countdown
from node.links.ends import Message, OpenDestination, OpenSource, Rewrite
from node.links.interfaces import LinkContext
from node.links.link import Link, LinkOptions
from node.links.rabbitmq.whole_source import LosslessSource
from node.links.shovel.settings import AMQP10, QUEUE_LENGTH, ShovelEnd, ShovelSettings, parse_shovel
from node.links.shovel.tap import Tap, memo_for_change, places_of, tap_from, tap_of
from node.links.spec import Buffer, LinkKind, LinkParameter, LinkSpec, LinkStart
from node.links.stall import StallRecord
from node.message.content_header import DEDUP_ID_HEADER
from node.message.field_types import Long, Table
from node.message.identity import record_original_address, stamp_dead_letter
from node.message.properties import AMQP10_ORIGINAL_HEADER, decode_header, encode_header
from node.protocols.amqp10.session.addresses import parse_target
from node.protocols.amqp10.wire.errors import Amqp10Error

Shovel = LinkParameter[ShovelSettings]
_Route = tuple[str | None, str | None]
"""An exchange and a routing key. None: each message keeps its own."""

_AMQP10_HEADER_PROPERTIES: Final = frozenset(("delivery_mode", "priority", "expiration"))
"""The properties that a consumer of AMQP 1.0 gets from the record, even if that has an original."""


def _specs(_metadata: MetadataMachine, shovel: Shovel) -> Iterator[LinkSpec]:
    yield _spec(shovel, tap_of(shovel))


def _drain(_metadata: MetadataMachine, shovel: Shovel, origin: dict[str, Any]) -> LinkSpec:
    """It has the former source, and the present destination."""
    former = parse_shovel(shovel.vhost, origin["value"])
    settings = replace(
        shovel.settings,
        source=former.source,
        consumer_arguments=former.consumer_arguments,
        delete_after=None,
        lifetime_ms=None,
    )
    return _spec(replace(shovel, settings=settings), tap_from(origin, former.source.queue_arguments, None))


def _spec(shovel: Shovel, tap: Tap | None) -> LinkSpec:
    settings = shovel.settings
    source, destination = settings.source, settings.destination
    protocols = {"src-protocol": source.protocol, "dest-protocol": destination.protocol}
    buffers = []
    if tap is not None:
        origin = None if tap.binding is None else {"value": settings.given, **tap.memo()}
        buffers.append(Buffer(source.uris[0], tap.queue, origin))
    return LinkSpec(
        type="shovel",
        name=shovel.name,
        key=shovel.key,
        title=f"Shovel {shovel.name}",
        settings=(settings, tap),
        # With the key, since shovels that share a queue leave nothing there that another one uses.
        places=frozenset([(*place, _source_queue(source, tap), shovel.key) for place in places_of(source)]),
        source=_describe_end(source),
        destination=_describe_end(destination),
        build=partial(_build, shovel, tap),
        details={key.replace("-", "_"): value for key, value in (_ends(settings) | protocols).items()},
        buffers=tuple(buffers),
        source_queue=(source.uris[0], _source_queue(source, None)) if tap is None else None,
    )


def _build(shovel: Shovel, tap: Tap | None, start: LinkStart) -> Link:
    settings, context, checkpointer = shovel.settings, start.context, Checkpointer(start)
    count_max = start.progress.remaining
    if count_max is None and isinstance(settings.delete_after, int):
        count_max = settings.delete_after
    countdown = None
    if settings.delete_after is not None:
        countdown = Countdown(start, reads_stream=lambda: checkpointer.place is not None)
    options = LinkOptions(
        rewrite=_rewrite_of(shovel, context),
        may_send=checkpointer.may_send,
        reconnect_ms=settings.reconnect_ms,
        count_max=count_max,
        ends_with_backlog=settings.delete_after == QUEUE_LENGTH,
        ends_when_empty=tap is not None and tap.binding is None,
        countdown=countdown,
        lifetime_ms=settings.lifetime_ms,
        complete_status=checkpointer.complete,
        stalls=StallRecord(start),
    )
    return Link(context, _source(settings, tap, start, checkpointer), _destination(settings, start), options)


def _source(
    settings: ShovelSettings, tap: Tap | None, start: LinkStart, checkpointer: Checkpointer
) -> OpenSource:
    end = settings.source
    setup = _declaration(end) if tap is None else tap.set_up
    options = SourceOptions(
        end.uris,
        _source_queue(end, tap),
        setup=declare_nothing if start.is_cleanup else setup,
        cleanup=declare_nothing if tap is None else tap.clean_up,
        prefetch=settings.prefetch,
        consumer_tag=settings.consumer_tag or "shovel",
        arguments=settings.consumer_arguments,
        checkpointer=checkpointer,
        may_poll=not (tap or settings.consumer_arguments or end.speaks_amqp10),
        keeps_offsets=settings.is_verbatim,
        counts_delayed=settings.delete_after == QUEUE_LENGTH or (tap is not None and tap.binding is None),
    )
    open_queue = partial(LosslessSource, start.context, options, is_amqp10_stream=end.speaks_amqp10)
    if not end.speaks_amqp10:
        return open_queue
    receiver = ReceiverOptions(
        _terminus(end, start),
        open_queue,
        settings.prefetch,
        settings.consumer_tag,
        settings.consumer_arguments,
    )
    return partial(Amqp10Source, start.context, receiver)


def _destination(settings: ShovelSettings, start: LinkStart) -> OpenDestination:
    end, context = settings.destination, start.context
    if end.speaks_amqp10:
        return partial(Amqp10Destination, context, _terminus(end, start), is_mandatory=settings.is_mandatory)
    options = DestinationOptions(
        end.uris,
        *settings.address,
        setup=_declaration(end),
        is_mandatory=settings.is_mandatory,
        is_verbatim=settings.is_verbatim,
    )
    return partial(AmqpDestination, context, options)


def _terminus(end: ShovelEnd, start: LinkStart) -> Terminus:
    return Terminus(end.uris, end.address or "", not (end.is_predeclared or start.is_cleanup), end.capability)


def _source_queue(end: ShovelEnd, tap: Tap | None) -> str:
    if end.speaks_amqp10 and end.address:
        return queue_of_address(end.address) or end.address
    return (end.queue or "") if tap is None else tap.queue


def _declaration(end: ShovelEnd) -> Setup:
    if (queue := end.queue) is None or end.is_predeclared:
        return declare_nothing
    return lambda _client: ensure_queue(queue, end.queue_arguments)


def _rewrite_of(shovel: Shovel, context: LinkContext) -> Rewrite | None:
    settings, configured = shovel.settings, _configured_rewrite(shovel, context)
    if settings.is_verbatim:
        return configured
    return partial(_keep_identity, configured, _destination_route(settings))


def _keep_identity(then: Rewrite | None, route: _Route, message: Message) -> bool:
    """See that the destination does not take a message that got no new stamp for a resend of another one."""
    if DEDUP_ID_HEADER in message.header:
        size_bytes, properties = decode_header(message.header)
        headers = properties.headers or {}
        before = dict(headers)
        stamp_dead_letter(headers)
        exchange, key = route
        new = (
            message.exchange if exchange is None else exchange.encode(),
            message.routing_key if key is None else key.encode(),
        )
        record_original_address(headers, original=(message.exchange, message.routing_key), new=new)
        if headers != before:
            message.header = encode_header(size_bytes, properties)
    return then is None or then(message)


def _destination_route(settings: ShovelSettings) -> _Route:
    """An address of AMQP 1.0 is read as RabbitMQ and Warren read it. A wrong guess can only cost a duplicate."""
    if not settings.destination.speaks_amqp10:
        return settings.address
    try:
        path = parse_target(settings.destination.address or "")
    except Amqp10Error:
        return None, None
    return path.exchange, path.key if path.has_key else None


def _configured_rewrite(shovel: Shovel, context: LinkContext) -> Rewrite | None:
    settings = shovel.settings
    if not (settings.properties or settings.has_forward_headers or settings.has_timestamp_header):
        return None
    hop: Table = {
        "shovelled-by": context.cluster_name,
        "shovel-type": "dynamic",
        "shovel-name": shovel.name,
        "shovel-vhost": shovel.vhost,
        **_ends(settings),
    }
    return partial(
        _annotate if settings.destination.protocol == AMQP10 else _rewrite, settings, hop, context.now_ms
    )


def _annotate(settings: ShovelSettings, hop: Table, now_ms: Callable[[], int], message: Message) -> bool:
    names = ("shovelled-by", "shovel-type", "shovel-name") if settings.has_forward_headers else ()
    time = {TIMESTAMP_ANNOTATION: now_ms()} if settings.has_timestamp_header else {}
    annotate(message, {f"x-opt-{name}": hop[name] for name in names} | time)
    return True


def _rewrite(settings: ShovelSettings, hop: Table, now_ms: Callable[[], int], message: Message) -> bool:
    size_bytes, properties = decode_header(message.header)
    for name, value in settings.properties.items():
        setattr(properties, name, value)
    headers = properties.headers or {}
    if AMQP10_ORIGINAL_HEADER in headers and not _AMQP10_HEADER_PROPERTIES.issuperset(settings.properties):
        del headers[AMQP10_ORIGINAL_HEADER]  # it would show the old values
        if properties.priority is None:
            headers[AMQP10_ORIGINAL_HEADER] = True
    if settings.has_forward_headers:
        earlier = headers.get("x-shovelled", [])
        headers["x-shovelled"] = [hop, *earlier] if isinstance(earlier, list) else [hop, earlier]
    if settings.has_timestamp_header:
        headers["x-shovelled-timestamp"] = Long(now_ms() // 1000)
    properties.headers = headers or properties.headers
    message.header = encode_header(size_bytes, properties)
    return True


def _ends(settings: ShovelSettings) -> dict[str, str]:
    return {
        f"{side}-{key}": value
        for side, end in (("src", settings.source), ("dest", settings.destination))
        for key, value in ({"uri": str(end.uris[0])} | _address_fields(end)).items()
    }


def _describe_end(end: ShovelEnd) -> str:
    names = [
        f"{key.removeprefix('exchange-')} {name or repr(name)}" for key, name in _address_fields(end).items()
    ]
    over = " over AMQP 1.0" if end.speaks_amqp10 else ""
    return f"{' '.join(names) or 'their own exchanges'} at {', '.join(map(str, end.uris))}{over}"


def _address_fields(end: ShovelEnd) -> dict[str, str]:
    if end.address is not None:
        return {"address": end.address}
    names = (
        {"queue": end.queue} if end.queue else {"exchange": end.exchange, "exchange-key": end.exchange_key}
    )
    return {key: name for key, name in names.items() if name is not None}


SHOVEL: Final = LinkKind(
    "shovel", "shovel", parse_shovel, _specs, memo_for_change=memo_for_change, drain=_drain
)
