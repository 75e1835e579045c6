"""Who a client is, and which vhost it enters. The rules are those of RabbitMQ."""

from collections.abc import Generator
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.parse import unquote

from node.errors import AmqpError
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.events import handshake_of
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.wire.reasons import Reason
from node.session import client_events, connection_limits
from node.session.access_control import vhost_error
from node.session.interfaces import NOT_LOOPBACK, CheckLogin
from node.session.token_scopes import TryLater, is_token

if TYPE_CHECKING:
    from node.protocols.mqtt.connection.events import Connect

VHOSTS_BY_PORT: Final = "mqtt_port_to_vhost_mapping"
VHOSTS_BY_CERTIFICATE: Final = "mqtt_default_vhosts"
"""The names of global parameters."""


class Credentials(NamedTuple):
    """`vhost` is the one that the user name has chosen, or None."""

    mechanism: str
    user: str
    password: str
    vhost: str | None = None


def log_in(session: MqttClient, connect: "Connect") -> Generator[None, Any, str]:
    """Check the credentials, the access to the vhost and the connection limits. Returns the vhost."""
    try:
        credentials = _credentials(session, connect)
        yield from _authenticate(session, credentials)
    except Refusal as refusal:
        client_events.login_checked(session, handshake_of(session), refusal.text)
        raise
    client_events.login_checked(session, handshake_of(session))
    vhost = _default_vhost(session, credentials) if credentials.vhost is None else credentials.vhost
    check_vhost(session, vhost)
    if not session.is_internal and session.node.metadata.limits.counts_connections(session.user, vhost):
        connection_limits.count(session, vhost)
        if isinstance(error := (yield), AmqpError):
            raise Refusal(Reason.QUOTA_EXCEEDED, error.text)
    return vhost


def _authenticate(session: MqttClient, credentials: Credentials) -> Generator[None, Any, None]:
    context = session.context
    session.user = credentials.user
    if not (context.options.takes_tokens and is_token(credentials.password)):
        _check_loopback(session)
    check = CheckLogin(session.conn, *credentials[:3], session.peer.rpartition(":")[0])
    context.metadata_sync.wait(session, lambda: context.outputs.append(check))
    answer = yield
    if isinstance(answer, str):
        is_unchecked = isinstance(answer, TryLater)
        raise Refusal(Reason.SERVER_BUSY if is_unchecked else Reason.BAD_USER_NAME_OR_PASSWORD, answer)
    session.user, session.grant = answer
    _check_loopback(session)  # a token names its user only now


def check_vhost(session: MqttClient, vhost: str) -> None:
    if (error := vhost_error(session, vhost)) is not None:
        exists = session.node.metadata.vhosts.uid_of(vhost)
        raise Refusal(Reason.NOT_AUTHORIZED if exists else Reason.BAD_USER_NAME_OR_PASSWORD, error.text)


def _credentials(session: MqttClient, connect: "Connect") -> Credentials:
    options = session.service.options
    if options.logs_in_by_certificate and session.certified_user:
        return Credentials("EXTERNAL", session.certified_user, "")
    if not (connect.user or connect.password):
        if options.anonymous_login is None:
            raise Refusal(
                Reason.NOT_AUTHORIZED, "anonymous clients are not allowed: give a user name and a password"
            )
        return Credentials("PLAIN", *options.anonymous_login)
    vhost, colon, user = (connect.user or "").rpartition(":")
    if session.is_internal:  # the HTTP API has users and vhosts whose names no CONNECT could carry
        vhost, user = unquote(vhost, errors="surrogateescape"), unquote(user, errors="surrogateescape")
    password = (connect.password or b"").decode("utf-8", "surrogateescape")
    return Credentials("PLAIN", user, password, vhost if colon else None)


def _check_loopback(session: MqttClient) -> None:
    if session.user in session.context.options.loopback_users and not session.is_loopback:
        raise Refusal(Reason.BAD_USER_NAME_OR_PASSWORD, NOT_LOOPBACK)


def _default_vhost(session: MqttClient, credentials: Credentials) -> str:
    lookups = [(VHOSTS_BY_CERTIFICATE, credentials.user)] if credentials.mechanism == "EXTERNAL" else []
    for name, key in (*lookups, (VHOSTS_BY_PORT, str(session.local.address.port))):
        parameter = session.node.metadata.parameters.get("", "", name)
        mapping = parameter.value if parameter is not None else None
        if isinstance(mapping, dict) and isinstance(mapping.get(key), str):
            return str(mapping[key])
    return session.service.options.vhost
