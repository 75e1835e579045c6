"""An event of the broker, and the message that carries it through `amq.rabbitmq.event`.

Routing keys, header names and the forms of values are those of RabbitMQ's plugin rabbitmq_event_exchange. That plugin
prints some values as Erlang terms, and programs parse them, so they have the same form here.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from node.broker.version import Behaviour
from node.message.field_types import Decimal, FieldValue, Long, Table, encode_table, type_name
from node.message.properties import BasicProperties

EVENT_VHOST = "/"
EVENT_EXCHANGE = "amq.rabbitmq.event"
TRACE_EXCHANGE = "amq.rabbitmq.trace"
"""That of the firehose, in every vhost."""
EXCHANGE_VERSIONS_MIN = {EVENT_EXCHANGE: Behaviour.RELEASE_0_4, TRACE_EXCHANGE: Behaviour.RELEASE_1_0}
NOT_A_DESTINATION_TEXT = "exchange '{}' takes only events of the broker: it cannot be a destination"
ACTOR_HEADER = "user_who_performed_action"
INTERNAL_USER = "rmq-internal"
"""The actor of what the broker does by itself."""
HEADERS_BYTES_MAX = 3800
"""With so many bytes of headers, an event fits into the smallest frame that a client may ask for: 4096 bytes."""
OMITTED_HEADERS_KEY = "omitted_headers"
_PERSISTENT = 2


class Event(NamedTuple):
    """Something has happened. The message has no body."""

    routing_key: str
    headers: Mapping[str, Any]


def is_event_exchange(vhost: str, exchange: str) -> bool:
    """No message of a client may get into this exchange: it would pass for an event, or for a copy of the firehose."""
    return exchange == TRACE_EXCHANGE or (exchange == EVENT_EXCHANGE and vhost == EVENT_VHOST)


def event_properties(event: Event, now_ms: int) -> BasicProperties:
    """The properties of the message. `OMITTED_HEADERS_KEY` names the headers that are too large or not encodable."""
    headers: Table = {"timestamp_in_ms": Long(now_ms)}
    sizes: dict[str, int] = {}
    for name, value in event.headers.items():
        try:
            headers[name] = _widen_integers(value)
            sizes[name] = len(encode_table({name: headers[name]}))
        except ValueError:
            sizes[name] = HEADERS_BYTES_MAX + 1
    omitted: list[FieldValue] = []
    while sum(sizes.values()) > HEADERS_BYTES_MAX:
        largest = max(sizes, key=sizes.__getitem__)
        del sizes[largest]
        headers.pop(largest, None)
        omitted.append(largest)
    if omitted:
        headers[OMITTED_HEADERS_KEY] = omitted
    return BasicProperties(headers=headers, delivery_mode=_PERSISTENT, timestamp=now_ms // 1000)


def _widen_integers(value: Any) -> Any:
    """Every integer has 64 bits: a Java listener casts it to Long."""
    if isinstance(value, dict):
        return {key: _widen_integers(each) for key, each in value.items()}
    if isinstance(value, list):
        return [_widen_integers(each) for each in value]
    return Long(value) if isinstance(value, int) and not isinstance(value, bool) else value


def erlang_pid(node_name: str, session_id: int) -> str:
    """Identifies a connection or a channel in events, in the shape of an Erlang process id."""
    return f"<{node_name}.0.{session_id}.0>"


def erlang_table_terms(table: Mapping[str, FieldValue]) -> list[str]:
    """A field table as events show it, a text for each field: `{<<"x-max-length">>,signedint,5}`."""
    return [f"{{{_erlang_binary(name)},{_typed_term(value)}}}" for name, value in table.items()]


def _typed_term(value: FieldValue) -> str:
    if isinstance(value, str | bytes):
        term = _erlang_binary(value)
    elif isinstance(value, dict):
        term = f"[{','.join(erlang_table_terms(value))}]"
    elif isinstance(value, list):
        term = f"[{','.join([f'{{{_typed_term(each)}}}' for each in value])}]"
    elif isinstance(value, Decimal):
        term = f"{{{value.scale},{value.value}}}"
    else:
        term = "undefined" if value is None else str(value).lower()
    return f"{type_name(value)},{term}"


def _erlang_binary(value: str | bytes) -> str:
    data = value.encode("utf-8", "surrogateescape") if isinstance(value, str) else value
    data = data[:HEADERS_BYTES_MAX]  # the header of a longer one is omitted anyway
    if data.isascii() and (text := data.decode()).isprintable() and text:
        return '<<"{}">>'.format(text.replace("\\", "\\\\").replace('"', '\\"'))
    return f"<<{','.join(map(str, data))}>>"
