"""The credentials and the vhost that a CONNECT means, by RabbitMQ's rules, and the words for a refused login."""

from collections.abc import Generator
from typing import Any, Final
from urllib.parse import unquote

from node.connection.lifecycle import Login
from node.errors import AmqpError, ResourceError
from node.limits import NAME_BYTES_MAX
from node.protocols.mqtt.connection.events import Connect
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.permissions import refusal_of
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access import login
from node.session.access.access_control import vhost_error
from node.session.access.token_scopes import TryLater, is_token
from node.session.flow_control.charges import LOGIN, Charge

PORT_VHOSTS_PARAMETER: Final = "mqtt_port_to_vhost_mapping"
CERT_VHOSTS_PARAMETER: Final = "mqtt_default_vhosts"
"""The names of global parameters."""


def log_in(session: MqttClient, connect: Connect, charge: Charge) -> Generator[None, Any, str]:
    """Returns the vhost, to which the client is admitted."""
    try:
        if ":" in (connect.user or ""):
            yield from login.prepare(session.script, session, charge)
            charge = LOGIN
        credentials, vhost = _credentials(session, connect)
        credentials = credentials._replace(vhost=vhost or _default_vhost(session, credentials))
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
        raise (
            refusal_of(session, error.text)
            if exists
            else Refusal(Reason.BAD_USER_NAME_OR_PASSWORD, error.text)
        )


def _credentials(session: MqttClient, connect: Connect) -> tuple[Login, str | None]:
    """With the vhost that the user name has chosen, if any."""
    options = session.service.options
    if options.logs_in_by_certificate and session.certified_user:
        return Login("EXTERNAL", session.certified_user, ""), None
    if not (connect.user or connect.password):
        if options.anonymous_login is None:
            error = login.refuse(
                session, "anonymous clients are not allowed: give a user name and a password"
            )
            raise Refusal(Reason.NOT_AUTHORIZED, error.text, is_in_log=True)
        return Login("PLAIN", *options.anonymous_login), None
    password = (connect.password or b"").decode("utf-8", "surrogateescape")
    vhost, user = _split_vhost_and_user(session, connect.user or "", password)
    return Login("PLAIN", user, password), vhost


def _split_vhost_and_user(session: MqttClient, name: str, password: str) -> tuple[str | None, str]:
    """The vhost and the user in `VHOST:USER` or `USER`. Both may have colons: some devices send their MAC address."""
    vhost, colon, user = name.rpartition(":")
    if not colon:
        return None, name
    if session.is_internal:  # the HTTP API has users and vhosts whose names no CONNECT could carry
        return unquote(vhost, errors="surrogateescape"), unquote(user, errors="surrogateescape")
    metadata = session.node.metadata
    colons = [at for at, char in enumerate(name[: NAME_BYTES_MAX + 1]) if char == ":"]
    in_vhosts = [(name[:at], name[at + 1 :]) for at in reversed(colons) if metadata.vhosts.uid_of(name[:at])]
    if session.context.options.takes_tokens and is_token(password):  # it names its user itself
        return in_vhosts[0] if in_vhosts else (vhost, user)
    readings: list[tuple[str | None, str]] = [*in_vhosts, (None, name)]
    # The last one lets the log say that the vhost is missing. A user who is not stored may be a directory's.
    stored = (each for each in (*readings, (vhost, user)) if metadata.accounts.user(each[1]) is not None)
    return next(stored, readings[0])


def _default_vhost(session: MqttClient, credentials: Login) -> str:
    lookups = [(CERT_VHOSTS_PARAMETER, credentials.user)] if credentials.mechanism == "EXTERNAL" else []
    for name, key in (*lookups, (PORT_VHOSTS_PARAMETER, str(session.local.address.port))):
        parameter = session.node.metadata.parameters.get("", "", name)
        mapping = parameter.value if parameter is not None else None
        if isinstance(mapping, dict) and isinstance(mapping.get(key), str):
            return str(mapping[key])
    return session.service.options.vhost
