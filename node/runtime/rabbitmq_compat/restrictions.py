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
_WEB: Final = tuple(port.setting for port in client_ports() if port.websocket and not port.has_tls)
_HTTPS: Final = r"management\.(ssl|listener\.ssl_opts)"
_CHECKS: Final = r"(crl_check=(?!false$)|depth=0$|verify_fun|partial_chain)"
_NO_CHECKS: Final = "Warren checks only that the CA has signed a certificate, and that it has not expired"
_ONE_CHAIN: Final = "Warren's HTTP API has the same users as its other ports"
_ALL_OR_NONE: Final = "certificates are required on all ports for clients or on none, by ssl_options"
_IN_LISTENER: Final = "write the address in the key of the listener"
_ADDRESS: Final = r"\.ip=(?!(0\.0\.0\.0|::|0(:0){7})$)"

RESTRICTIONS: Final = (
    Restriction(rf"ssl_options\.{_CHECKS}", _NO_CHECKS, TLS_PORTS),
    *(Restriction(rf"{web}\.ssl\.{_CHECKS}", _NO_CHECKS, (f"{web}s",)) for web in _WEB),
    Restriction(r"(rabbitmq_)?trust_store\.", _NO_CHECKS, TLS_PORTS),
    Restriction(r"auth_oauth2\.https\.crl_check=(?!false$)", _NO_CHECKS, ("oauth_resource_server_id",)),
    Restriction(
        rf"{_HTTPS}\.fail_if_no_peer_cert=true", "Warren's HTTPS port asks for no certificate", ("https",)
    ),
    *(Restriction(rf"{web}\.ssl\.fail_if_no_peer_cert=true", _ALL_OR_NONE, (f"{web}s",)) for web in _WEB),
    Restriction(
        r"mqtt\.ssl_cert_client_id_from=", "Warren ties no client id to a certificate", ("mqtts", "web_mqtts")
    ),
    Restriction(rf"((web_)?mqtt\.)?(tcp_listen_options|ssl_options){_ADDRESS}", _IN_LISTENER),
    Restriction(rf"stomp\.tcp_listen_options{_ADDRESS}", _IN_LISTENER, ("stomp", "stomps")),
    Restriction(rf"stream\.tcp_listen_options{_ADDRESS}", _IN_LISTENER, ("stream", "streams")),
    Restriction(r"(rabbitmq_)?management\.disable_basic_auth=true", "Warren's HTTP API takes passwords"),
    Restriction(r"(rabbitmq_)?prometheus\.authentication\.enabled=true", "Warren's metrics need no login"),
    Restriction(r"http_dispatch\.auth_backends\.[^=]*=(?!(rabbit_auth_backend_)?internal$)", _ONE_CHAIN),
    Restriction(r"http_dispatch\.auth_backends\.", _ONE_CHAIN, ("auth_backends", "oauth_resource_server_id")),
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
                raise cannot_follow(entry, reason)


def cannot_follow(entry: ConfEntry, reason: str) -> ConfigError:
    return ConfigError(
        f"{entry.origin} cannot be followed: {reason}. To start without that restriction, remove it"
    )
