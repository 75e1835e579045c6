"""The credentials and the vhost that a CONNECT means, by RabbitMQ's rules, and the words for a refused login."""

from collections.abc import Generator
from typing import Any, Final
from urllib.parse import unquote

from node.errors import AmqpError, ResourceError
from node.protocols.mqtt.connection.events import Connect
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.wire.reasons import Reason
from node.session import login
from node.session.access_control import vhost_error
from node.session.flow_control.charges import Charge
from node.session.login import Credentials
from node.session.token_scopes import TryLater

VHOSTS_BY_PORT: Final = "mqtt_port_to_vhost_mapping"
VHOSTS_BY_CERTIFICATE: Final = "mqtt_default_vhosts"
"""The names of global parameters."""


def log_in(session: MqttClient, connect: Connect, charge: Charge) -> Generator[None, Any, str]:
    """Returns the vhost, to which the client is admitted."""
    credentials, vhost = _credentials(session, connect)
    try:
        yield from login.authenticate(session.script, session, credentials, charge)
    except ResourceError as error:
        raise Refusal(Reason.SERVER_BUSY, error.text) from None
    except login.LoginFailed as error:
        reason = Reason.SERVER_BUSY if isinstance(error.text, TryLater) else Reason.BAD_USER_NAME_OR_PASSWORD
        raise Refusal(reason, error.text, is_in_log=True) from None
    if vhost is None:
        vhost = _default_vhost(session, credentials)
    try:
        yield from login.admit(session.script, session, vhost)
    except AmqpError as error:
        error.drop_traceback()
        check_vhost(session, vhost)
        raise Refusal(Reason.QUOTA_EXCEEDED, error.text) from None
    return vhost


def check_vhost(session: MqttClient, vhost: str) -> None:
    if (error := vhost_error(session, vhost)) is not None:
        exists = session.node.metadata.vhosts.uid_of(vhost)
        raise Refusal(Reason.NOT_AUTHORIZED if exists else Reason.BAD_USER_NAME_OR_PASSWORD, error.text)


def _credentials(session: MqttClient, connect: Connect) -> tuple[Credentials, str | None]:
    """With the vhost that the user name has chosen, if any."""
    options = session.service.options
    if options.logs_in_by_certificate and session.certified_user:
        return Credentials("EXTERNAL", session.certified_user, ""), None
    if not (connect.user or connect.password):
        if options.anonymous_login is None:
            error = login.refuse(
                session, "anonymous clients are not allowed: give a user name and a password"
            )
            raise Refusal(Reason.NOT_AUTHORIZED, error.text, is_in_log=True)
        return Credentials("PLAIN", *options.anonymous_login), None
    vhost, colon, user = (connect.user or "").rpartition(":")
    if session.is_internal:  # the HTTP API has users and vhosts whose names no CONNECT could carry
        vhost, user = unquote(vhost, errors="surrogateescape"), unquote(user, errors="surrogateescape")
    password = (connect.password or b"").decode("utf-8", "surrogateescape")
    return Credentials("PLAIN", user, password), vhost if colon else None


def _default_vhost(session: MqttClient, credentials: Credentials) -> str:
    lookups = [(VHOSTS_BY_CERTIFICATE, credentials.user)] if credentials.mechanism == "EXTERNAL" else []
    for name, key in (*lookups, (VHOSTS_BY_PORT, str(session.local.address.port))):
        parameter = session.node.metadata.parameters.get("", "", name)
        mapping = parameter.value if parameter is not None else None
        if isinstance(mapping, dict) and isinstance(mapping.get(key), str):
            return str(mapping[key])
    return session.service.options.vhost
