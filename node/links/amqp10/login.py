"""What a URI says about the login at an AMQP 1.0 broker. Its options are those of RabbitMQ's client."""

import re
from dataclasses import replace
from typing import Final

from node.links.connection import HEARTBEAT_S
from node.links.uri import Uri
from node.protocols.amqp10.wire.performatives import SaslInit

MECHANISMS: Final = {"plain": "PLAIN", "external": "EXTERNAL", "anon": "ANONYMOUS", "none": ""}
VHOST_PREFIX: Final = "vhost:"


def validated_uri(uri: Uri) -> Uri:
    """With the vhost that its option `hostname` names. Raises ValueError."""
    if _sasl_option(uri) not in MECHANISMS:
        raise ValueError(f"the option sasl must be one of {', '.join(MECHANISMS)}")
    if _sasl_option(uri) == "plain" and not uri.user:
        raise ValueError("sasl=plain needs a user and a password")
    if not re.fullmatch("[0-9]{1,9}", uri.options.get("idle_time_out", "0")):
        raise ValueError("the option idle_time_out must be a number of milliseconds")
    if _sasl_option(uri) == "external":  # also for the other protocols, which read a stream
        uri = replace(uri, options={**uri.options, "auth_mechanism": "external"})
    name = hostname(uri)
    if len(name.removeprefix(VHOST_PREFIX).encode()) > 255:
        raise ValueError("the option hostname has more than 255 bytes")
    return (
        replace(uri, vhost=name.removeprefix(VHOST_PREFIX) or None) if name.startswith(VHOST_PREFIX) else uri
    )


def hostname(uri: Uri) -> str:
    return uri.options.get("hostname", uri.host if uri.vhost is None else VHOST_PREFIX + uri.vhost)


def idle_ms(uri: Uri) -> int:
    heartbeat_s = min(int(uri.options.get("heartbeat", HEARTBEAT_S)), 0xFFFF)
    return int(uri.options.get("idle_time_out", 1000 * heartbeat_s))


def sasl_init(uri: Uri) -> SaslInit | None:
    """None: it connects without SASL."""
    response = f"\0{uri.user}\0{uri.password or ''}".encode() if _sasl_option(uri) == "plain" else b""
    return SaslInit(mechanism, response) if (mechanism := MECHANISMS[_sasl_option(uri)]) else None


def _sasl_option(uri: Uri) -> str:
    if uri.options.get("auth_mechanism", "").lower() == "external":
        return "external"
    return uri.options.get("sasl", "plain" if uri.user else "anon")
