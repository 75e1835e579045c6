"""The settings of a node without its secrets. A text that an operator has set is hidden unless a list names it."""

from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Literal, get_origin
from urllib.parse import urlsplit

from pydantic.fields import FieldInfo

from node.broker.metadata.audit.facts import HIDDEN
from node.config.addresses import Address, ListenAddresses
from node.config.settings import SECRETS, Config

SHOWN: Final = frozenset({
    "name", "former_name", "cluster_name", "host", "zone", "peers", "seeds", "proxy_protocol_from", "link_targets",
    "tls_ciphers", "standby_name", "default_user", "default_vhost", "loopback_users", "private_network_users",
    "oauth_resource_server_id",
    "oauth_scope_prefix", "oauth_algorithms", "oauth_user_claims", "oauth_scope_claims", "oauth_resource_server_type",
    "auth_backends", "ldap_lookup_attribute", "anonymous_user", "mqtt_anonymous_user", "mqtt_vhost",
    "web_mqtt_origins", "stomp_anonymous_user", "stomp_vhost", "web_stomp_origins", "stream_advertised_host",
})  # fmt: skip
URLS: Final = frozenset({
    "standby_of", "oauth_keys_url", "oauth_issuer", "auth_http_user_url", "auth_http_vhost_url",
    "auth_http_resource_url", "auth_http_topic_url", "ldap_servers",
})  # fmt: skip
"""Only their schemes, hosts and ports are shown."""


def shown_settings(config: Config) -> dict[str, Any]:
    fields = type(config).model_fields
    return {name: _shown(name, value, fields[name]) for name, value in vars(config).items()}


def _shown(name: str, value: object, field: FieldInfo) -> Any:
    if not value or isinstance(value, int):
        return value
    if (
        name in SHOWN
        or isinstance(value, Path | Address | ListenAddresses)
        or get_origin(field.annotation) is Literal
    ):
        return _as_json(value)
    if value == field.default and name not in SECRETS:
        return _as_json(value)
    if name in URLS:
        return list(map(_origin_of, value)) if isinstance(value, tuple) else _origin_of(str(value))
    return HIDDEN


def _as_json(value: object) -> Any:
    if isinstance(value, tuple) and not isinstance(value, Address | ListenAddresses):
        return list(map(_as_json, value))
    return value if isinstance(value, int | dict | None) else str(value)


def _origin_of(url: str) -> str:
    """An @ after the host means that a character of the password has ended the host early."""
    with suppress(ValueError):
        parts = urlsplit(url)
        if parts.hostname and url.count("@") == parts.netloc.count("@"):
            return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    return HIDDEN
