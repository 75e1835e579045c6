"""Keys of rabbitmq.conf that keep somebody out, and that a node cannot follow. Each stops the start.

A line in the log would not do: the node would serve whom its operator has shut out.
"""

import re
from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from node.config.settings import ConfigError
from node.runtime.protocols import client_ports
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry


class Restriction(NamedTuple):
    """Args:
    line: matches `key=value`.
    reason: what a node does instead.
    settings: it counts only if the node has one of these, such as a port, and always if there are none.
    """

    line: str
    reason: str
    settings: tuple[str, ...] = ()


TLS_PORTS: Final = tuple(port.setting for port in client_ports() if port.has_tls)
_WEBSOCKET_SETTINGS: Final = tuple(
    port.setting for port in client_ports() if port.websocket and not port.has_tls
)
_HTTPS_KEY_PATTERN: Final = r"management\.(ssl|listener\.ssl_opts)"
_CERT_CHECK_PATTERN: Final = r"(crl_check=(?!false$)|depth=0$|verify_fun|partial_chain)"
_CERT_CHECK_REASON: Final = (
    "Warren checks only that the CA has signed a certificate, and that it has not expired"
)
_HTTP_BACKENDS_REASON: Final = "Warren's HTTP API has the same users as its other ports"
_CLIENT_CERT_REASON: Final = "certificates are required on all ports for clients or on none, by ssl_options"
_BIND_ADDRESS_REASON: Final = "write the address in the key of the listener"
_BIND_ADDRESS_PATTERN: Final = r"\.ip=(?!(0\.0\.0\.0|::|0(:0){7})$)"

RESTRICTIONS: Final = (
    Restriction(rf"ssl_options\.{_CERT_CHECK_PATTERN}", _CERT_CHECK_REASON, TLS_PORTS),
    *(
        Restriction(rf"{web}\.ssl\.{_CERT_CHECK_PATTERN}", _CERT_CHECK_REASON, (f"{web}s",))
        for web in _WEBSOCKET_SETTINGS
    ),
    Restriction(r"(rabbitmq_)?trust_store\.", _CERT_CHECK_REASON, TLS_PORTS),
    Restriction(
        r"auth_oauth2\.https\.crl_check=(?!false$)", _CERT_CHECK_REASON, ("oauth_resource_server_id",)
    ),
    Restriction(
        rf"{_HTTPS_KEY_PATTERN}\.fail_if_no_peer_cert=true",
        "Warren's HTTPS port asks for no certificate",
        ("https",),
    ),
    *(
        Restriction(rf"{web}\.ssl\.fail_if_no_peer_cert=true", _CLIENT_CERT_REASON, (f"{web}s",))
        for web in _WEBSOCKET_SETTINGS
    ),
    Restriction(
        r"mqtt\.ssl_cert_client_id_from=", "Warren ties no client id to a certificate", ("mqtts", "web_mqtts")
    ),
    Restriction(
        rf"((web_)?mqtt\.)?(tcp_listen_options|ssl_options){_BIND_ADDRESS_PATTERN}", _BIND_ADDRESS_REASON
    ),
    Restriction(
        rf"stomp\.tcp_listen_options{_BIND_ADDRESS_PATTERN}", _BIND_ADDRESS_REASON, ("stomp", "stomps")
    ),
    Restriction(
        rf"stream\.tcp_listen_options{_BIND_ADDRESS_PATTERN}", _BIND_ADDRESS_REASON, ("stream", "streams")
    ),
    Restriction(
        r"(rabbitmq_)?management\.disable_basic_auth=true",
        "without OAuth 2, Warren's HTTP API has only passwords",
    ),
    Restriction(r"(rabbitmq_)?prometheus\.authentication\.enabled=true", "Warren's metrics need no login"),
    Restriction(
        r"http_dispatch\.auth_backends\.[^=]*=(?!(rabbit_auth_backend_)?internal$)", _HTTP_BACKENDS_REASON
    ),
    Restriction(
        r"http_dispatch\.auth_backends\.",
        _HTTP_BACKENDS_REASON,
        ("auth_backends", "oauth_resource_server_id"),
    ),
    Restriction(r"credential_validator\.", "Warren has no rules for passwords"),
    Restriction(
        r"default_permissions\.(configure|read|write)=(?!\^?\.\*\$?$)",
        "the first user has all permissions; definitions can make others",
    ),
)


def check_restrictions(unused: Iterable[ConfEntry], settings: Collection[str]) -> None:
    """Raise ConfigError for the first of the entries without effect that is a restriction."""
    for entry in unused:
        for line, reason, needed in RESTRICTIONS:
            if re.match(line, f"{entry.key}={entry.value}") and (
                not needed or any(each in settings for each in needed)
            ):
                raise unsupported_key_error(entry, reason)


def unsupported_key_error(entry: ConfEntry, reason: str) -> ConfigError:
    return ConfigError(
        f"{entry.origin} cannot be followed: {reason}. To start without that restriction, remove it"
    )
