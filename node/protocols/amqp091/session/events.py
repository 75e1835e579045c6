"""The events of AMQP's channels and consumers for `amq.rabbitmq.event`; see also node/session/client_events.py."""

from typing import TYPE_CHECKING, Any

from node.broker.events import pid, table_terms
from node.session.client_events import Handshake, connection_name, emits_events, publish

if TYPE_CHECKING:
    from node.protocols.amqp091.connection.connection import Connection
    from node.protocols.amqp091.session.holder import Holder
    from node.session.client import ClientSession
    from node.session.delivery.consumer import ClientConsumer


def handshake_of(amqp: "Connection") -> Handshake:
    return Handshake(
        "{0,9,1}", amqp.mechanism, amqp.client_properties, amqp.heartbeat_s, amqp.frame_max, amqp.channel_max
    )


def channel_created(session: "ClientSession", channel_id: int, number: int) -> None:
    if emits_events(session):
        publish(session, "channel.created", _channel(session, channel_id, number))


def channel_closed(session: "ClientSession", channel_id: int, number: int) -> None:
    if emits_events(session):
        publish(session, "channel.closed", _channel(session, channel_id, number))


def consumer_created(
    session: "ClientSession", channel_id: int, consumer: "ClientConsumer", holders: "dict[int, Holder]"
) -> None:
    if not emits_events(session):
        return
    method = holders[consumer.id].consume_method
    assert method is not None, "it was made by basic.consume"
    headers = _consumer(session, channel_id, consumer, holders) | {
        "exclusive": method.exclusive,
        "ack_required": not method.no_ack,
        "prefetch_count": consumer.prefetch,
        "arguments": table_terms(method.arguments),
    }
    publish(session, "consumer.created", headers)


def consumer_deleted(
    session: "ClientSession", channel_id: int, consumer: "ClientConsumer", holders: "dict[int, Holder]"
) -> None:
    """consumer.deleted, however the consumer has ended."""
    if emits_events(session):
        publish(session, "consumer.deleted", _consumer(session, channel_id, consumer, holders))


def _channel(session: "ClientSession", channel_id: int, number: int) -> dict[str, Any]:
    return {
        "name": f"{connection_name(session)} ({number})",
        "number": number,
        "pid": pid(session.node.node_name, channel_id),
        "connection": pid(session.node.node_name, session.id),
        "user": session.user,
    }


def _consumer(
    session: "ClientSession", channel_id: int, consumer: "ClientConsumer", holders: "dict[int, Holder]"
) -> dict[str, Any]:
    return {
        "consumer_tag": consumer.tag,
        "queue": holders[consumer.id].queue,
        "channel": pid(session.node.node_name, channel_id),
    }
