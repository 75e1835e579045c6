"""The events of channels and consumers for `amq.rabbitmq.event`; see also node/session/clients/client_events.py."""

from typing import Any

from node.broker.events import erlang_pid, erlang_table_terms
from node.session.channels.holder import Holder
from node.session.clients.client import ClientSession
from node.session.clients.client_events import connection_name, emits_events, publish
from node.session.delivery.consumer import ClientConsumer


def channel_created(session: ClientSession, channel_id: int, number: int) -> None:
    if emits_events(session):
        publish(session, "channel.created", _channel_headers(session, channel_id, number))


def channel_closed(session: ClientSession, channel_id: int, number: int) -> None:
    if emits_events(session):
        publish(session, "channel.closed", _channel_headers(session, channel_id, number))


def consumer_created(
    session: ClientSession, channel_id: int, consumer: ClientConsumer, holder: Holder
) -> None:
    if not emits_events(session):
        return
    headers = _consumer_headers(session, channel_id, consumer, holder) | {
        "exclusive": holder.options.exclusive,
        "ack_required": not holder.options.no_ack,
        "prefetch_count": consumer.limits.prefetch,
        "arguments": erlang_table_terms(holder.options.arguments),
    }
    publish(session, "consumer.created", headers)


def consumer_deleted(
    session: ClientSession, channel_id: int, consumer: ClientConsumer, holder: Holder
) -> None:
    """consumer.deleted, however the consumer has ended."""
    if emits_events(session):
        publish(session, "consumer.deleted", _consumer_headers(session, channel_id, consumer, holder))


def _channel_headers(session: ClientSession, channel_id: int, number: int) -> dict[str, Any]:
    return {
        "name": f"{connection_name(session)} ({number})",
        "number": number,
        "pid": erlang_pid(session.node.node_name, channel_id),
        "connection": erlang_pid(session.node.node_name, session.id),
        "user": session.user,
    }


def _consumer_headers(
    session: ClientSession, channel_id: int, consumer: ClientConsumer, holder: Holder
) -> dict[str, Any]:
    return {
        "consumer_tag": consumer.tag,
        "queue": holder.queue,
        "channel": erlang_pid(session.node.node_name, channel_id),
    }
