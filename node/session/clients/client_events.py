"""The events of logins and connections for `amq.rabbitmq.event`, whatever protocol the client speaks.

The internal clients of the HTTP API cause none.
"""

from ipaddress import IPv4Address, ip_address
from typing import Any

from node.broker.events import ACTOR_HEADER, Event, erlang_pid, erlang_table_terms
from node.config.addresses import Address
from node.limits import NAME_BYTES_MAX
from node.session.clients.client import ClientSession
from node.session.interfaces import BAD_CREDENTIALS
from node.session.monitoring.firehose import Client


def login_checked(session: ClientSession, rejection: str | None = None) -> None:
    """user.authentication.success, or .failure with the logged reason `rejection`."""
    if not emits_events(session):
        return
    user = session.user[:NAME_BYTES_MAX]
    headers = _socket(session) | {
        "name": user,
        "connection_name": connection_name(session),
        "connection_type": "network",
    }
    if rejection is not None:
        error = f"user '{user}' - {'invalid credentials' if rejection == BAD_CREDENTIALS else rejection}"
        headers["error"] = [ord(character) for character in error]  # an Erlang string is a list of numbers
    key = "user.authentication.success" if rejection is None else "user.authentication.failure"
    session.context.events.publish(Event(key, headers))


def connection_created(session: ClientSession) -> None:
    if not emits_events(session):
        return
    local, handshake = session.local, session.handshake
    headers = {
        **_connection_headers(session),
        **_socket(session),
        "type": "network",
        "port": local.address.port,
        "ssl_protocol": local.tls_version.lower(),
        "ssl_cipher": local.tls_cipher,
        "timeout": handshake.timeout_s,
        "frame_max": handshake.frame_max,
        "channel_max": handshake.channel_max,
        "connected_at": session.connected_ms,
    }
    publish(session, "connection.created", headers)


def connection_closed(session: ClientSession) -> None:
    if emits_events(session):
        publish(session, "connection.closed", _connection_headers(session))


def emits_events(session: ClientSession) -> bool:
    return session.node.metadata.topology.has_event_bindings and not (
        session.is_internal or session.is_shadow
    )


def publish(session: ClientSession, routing_key: str, headers: dict[str, Any]) -> None:
    session.context.events.publish(
        Event(routing_key, {**headers, "vhost": session.vhost, ACTOR_HEADER: session.user})
    )


def connection_name(session: ClientSession) -> str:
    return f"{session.peer} -> {session.local.address}"


def firehose_client(session: ClientSession, channel: int = 0) -> Client:
    return Client(session.vhost, connection_name(session), channel, session.user)


def _socket(session: ClientSession) -> dict[str, Any]:
    handshake = session.handshake
    host, _, port = session.peer.rpartition(":")
    peer = Address(host.strip("[]"), int(port) if port.isdigit() else 0)
    return {
        "host": _erlang_address(session.local.address.host),
        "peer_host": _erlang_address(peer.host),
        "peer_port": peer.port,
        "ssl": bool(session.local.tls_version),
        "protocol": handshake.protocol,
        "auth_mechanism": handshake.mechanism,
    }


def _erlang_address(host: str) -> str:
    """An IP address as an Erlang tuple: `{127,0,0,1}`, or eight numbers for IPv6."""
    try:
        address = ip_address(host)
    except ValueError:
        return host
    step, packed = 1 if isinstance(address, IPv4Address) else 2, address.packed
    numbers = [int.from_bytes(packed[start : start + step], "big") for start in range(0, len(packed), step)]
    return f"{{{','.join(map(str, numbers))}}}"


def _connection_headers(session: ClientSession) -> dict[str, Any]:
    properties, node_name = session.handshake.client_properties, session.node.node_name
    name = properties.get("connection_name")
    return {
        "name": connection_name(session),
        "pid": erlang_pid(node_name, session.id),
        "node": node_name,
        "user": session.user,
        "client_properties": erlang_table_terms(properties),
        **({"user_provided_name": name} if isinstance(name, str) else {}),
    }
