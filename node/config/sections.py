"""The settings by topic, for the help of `warren serve` and for the reference."""

from node.config.model import Config

_TITLES = {
    "name": "Node and network",
    "tls_certificate_file": "TLS",
    "shards": "Replication",
    "standby_of": "Standby",
    "default_user": "Users and definitions",
    "oauth_resource_server_id": "OAuth 2",
    "sso_client_id": "Single sign-on",
    "auth_backends": "LDAP and HTTP backends",
    "anonymous_user": "AMQP clients",
    "mqtt_anonymous_user": "MQTT clients",
    "stomp_anonymous_user": "STOMP clients",
    "stream_advertised_host": "Stream clients",
    "raft_heartbeat_ms": "Failure detection",
    "store_size_bytes_max": "Disk and memory",
    "log_level": "Logs",
}
"""The first setting of each section, in the order of `Config`."""


def settings_by_section() -> dict[str, list[str]]:
    sections: dict[str, list[str]] = {}
    names: list[str] = []
    for name in Config.model_fields:
        if name in _TITLES:
            names = sections[_TITLES[name]] = []
        names.append(name)
    assert len(sections) == len(_TITLES), "a section begins with a setting that does not exist"
    return sections
