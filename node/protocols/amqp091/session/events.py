"""The events of AMQP clients for `amq.rabbitmq.event`: logins, connections, channels and consumers.

The internal client of the HTTP API causes none.
"""

from ipaddress import IPv4Address, ip_address
from typing import TYPE_CHECKING, Any

from node.broker.events import ACTOR, Event, pid, table_terms
from node.config.addresses import Address
from node.limits import NAME_BYTES_MAX
from node.session.ports import BAD_CREDENTIALS

if TYPE_CHECKING:
    from node.protocols.amqp091.connection.connection import Connection
    from node.protocols.amqp091.session.holder import Holder
    from node.session.client import ClientSession
    from node.session.delivery.consumer import ClientConsumer


def login_checked(session: "ClientSession", amqp: "Connection", rejection: str | None = None) -> None:
    """user.authentication.success, or .failure with the logged reason `rejection`."""
    if not _has_subscribers(session):
        return
    user = session.user[:NAME_BYTES_MAX]
    headers = _socket(session, amqp) | {
        "name": user,
        "connection_name": _name(session),
        "connection_type": "network",
    }
    if rejection is not None:
        error = f"user '{user}' - {'invalid credentials' if rejection == BAD_CREDENTIALS else rejection}"
        headers["error"] = [ord(character) for character in error]  # an Erlang string is a list of numbers
    key = "user.authentication.success" if rejection is None else "user.authentication.failure"
    session.context.events.publish(Event(key, headers))


def connection_created(session: "ClientSession", amqp: "Connection") -> None:
    if not _has_subscribers(session):
        return
    local = session.local
    headers = {
        **_connection(session, amqp),
        **_socket(session, amqp),
        "type": "network",
        "port": local.address.port,
        "ssl_protocol": local.tls_version.lower(),
        "ssl_cipher": local.tls_cipher,
        "timeout": amqp.heartbeat_s,
        "frame_max": amqp.frame_max,
        "channel_max": amqp.channel_max,
        "connected_at": session.connected_ms,
    }
    _publish(session, "connection.created", headers)


def connection_closed(session: "ClientSession", amqp: "Connection") -> None:
    if _has_subscribers(session):
        _publish(session, "connection.closed", _connection(session, amqp))


def channel_created(session: "ClientSession", channel_id: int, number: int) -> None:
    if _has_subscribers(session):
        _publish(session, "channel.created", _channel(session, channel_id, number))


def channel_closed(session: "ClientSession", channel_id: int, number: int) -> None:
    if _has_subscribers(session):
        _publish(session, "channel.closed", _channel(session, channel_id, number))


def consumer_created(
    session: "ClientSession", channel_id: int, consumer: "ClientConsumer", holders: "dict[int, Holder]"
) -> None:
    if not _has_subscribers(session):
        return
    method = holders[consumer.id].consume_method
    assert method is not None, "it was made by basic.consume"
    headers = _consumer(session, channel_id, consumer, holders) | {
        "exclusive": method.exclusive,
        "ack_required": not method.no_ack,
        "prefetch_count": consumer.prefetch,
        "arguments": table_terms(method.arguments),
    }
    _publish(session, "consumer.created", headers)


def consumer_deleted(
    session: "ClientSession", channel_id: int, consumer: "ClientConsumer", holders: "dict[int, Holder]"
) -> None:
    """consumer.deleted, however the consumer has ended."""
    if _has_subscribers(session):
        _publish(session, "consumer.deleted", _consumer(session, channel_id, consumer, holders))


def _has_subscribers(session: "ClientSession") -> bool:
    return session.node.metadata.topology.has_event_bindings and not session.is_internal


def _publish(session: "ClientSession", routing_key: str, headers: dict[str, Any]) -> None:
    session.context.events.publish(
        Event(routing_key, {**headers, "vhost": session.vhost, ACTOR: session.user})
    )


def _name(session: "ClientSession") -> str:
    return f"{session.peer} -> {session.local.address}"


def _socket(session: "ClientSession", amqp: "Connection") -> dict[str, Any]:
    host, _, port = session.peer.rpartition(":")
    peer = Address(host.strip("[]"), int(port) if port.isdigit() else 0)
    return {
        "host": _address_term(session.local.address.host),
        "peer_host": _address_term(peer.host),
        "peer_port": peer.port,
        "ssl": bool(session.local.tls_version),
        "protocol": "{0,9,1}",
        "auth_mechanism": amqp.mechanism,
    }


def _address_term(host: str) -> str:
    """An IP address as an Erlang tuple: `{127,0,0,1}`, or eight numbers for IPv6."""
    try:
        address = ip_address(host)
    except ValueError:
        return host
    step, packed = 1 if isinstance(address, IPv4Address) else 2, address.packed
    numbers = [int.from_bytes(packed[start : start + step], "big") for start in range(0, len(packed), step)]
    return f"{{{','.join(map(str, numbers))}}}"


def _connection(session: "ClientSession", amqp: "Connection") -> dict[str, Any]:
    properties, node_name = amqp.client_properties, session.node.node_name
    name = properties.get("connection_name")
    return {
        "name": _name(session),
        "pid": pid(node_name, session.id),
        "node": node_name,
        "user": session.user,
        "client_properties": table_terms(properties),
        **({"user_provided_name": name} if isinstance(name, str) else {}),
    }


def _channel(session: "ClientSession", channel_id: int, number: int) -> dict[str, Any]:
    return {
        "name": f"{_name(session)} ({number})",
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
