"""Translates the keys of rabbitmq.conf into Warren's settings.

A rule consumes the keys that it translates. Whatever is left afterwards has no effect, so no key is dropped silently.
If such a key would keep somebody out, the node does not start: `restrictions.py`.
"""

import json
import re
from collections.abc import Iterable, Mapping
from urllib.parse import urlencode

from node.config.origins import parse_origins
from node.config.rabbitmq_plugins import PLUGIN_PORTS, PLUGINS_BY_PROTOCOL, WEB_PLUGIN_PORTS
from node.config.settings import ConfigError
from node.runtime.rabbitmq_compat.auth_backends import BackendTranslator
from node.runtime.rabbitmq_compat.conf_keys import NODE_IP_VARIABLE, ConfEntry, parse_size
from node.runtime.rabbitmq_compat.keys import Keys, Setting
from node.runtime.rabbitmq_compat.restrictions import TLS_PORTS, check_restrictions, unsupported_key_error
from node.runtime.rabbitmq_compat.sign_on import SIGN_ON, translate_sign_on
from node.runtime.rabbitmq_compat.thresholds import translate_thresholds

_ALL_INTERFACES = "0.0.0.0"  # noqa: S104 - where RabbitMQ listens unless a key names a host
_DIRECTLY_MAPPED_KEYS = {
    "default_user": "default_user",
    "default_pass": "default_password",
    "default_vhost": "default_vhost",
    "management.load_definitions": "definitions",
    "load_definitions": "definitions",
    "definitions.local.path": "definitions",
    "heartbeat": "heartbeat_s",
    "ssl_cert_login_san_type": "tls_login_san_type",
    "ssl_cert_login_san_index": "tls_login_san_index",
}
"""Keys whose value is that of a setting. Of two keys for one setting, the later one counts."""
_LIMIT_KEYS = {
    "channel_max": ("channels_max", 65535),
    "connection_max": ("connections_max", 1 << 31),
    "max_message_size": ("message_size_bytes_max", 128 << 20),
    "frame_max": ("frame_size_bytes_max", 128 << 20),
}
"""Each with its setting and the largest value of that. RabbitMQ writes no limit as 0 or `infinity`."""
_RENAMED_KEYS = {"max_channels_per_connection": "channel_max", "max_connections": "connection_max"}
"""The names since RabbitMQ 4.3.1, each with the older one, which is also that in advanced.config."""
_RETAINED_LIMIT_KEYS = {
    "mqtt.retained_message_store.max_messages": ("mqtt_retained_messages_max", (1 << 31) - 1),
    "mqtt.retained_message_store.max_size_bytes": ("mqtt_retained_bytes_max", 1 << 40),
}
"""As `_LIMIT_KEYS`, but 0 allows none."""
_MQTT_LOGIN_KEYS = {
    "mqtt.vhost": "mqtt_vhost",
    "mqtt.default_user": "mqtt_anonymous_user",  # up to RabbitMQ 3.13
    "mqtt.default_pass": "mqtt_anonymous_password",
    "anonymous_login_user": "mqtt_anonymous_user",
    "anonymous_login_pass": "mqtt_anonymous_password",
}
_STOMP_LOGIN_KEYS = {
    "stomp.default_vhost": "stomp_vhost",
    "stomp.default_user": "stomp_anonymous_user",
    "stomp.default_pass": "stomp_anonymous_password",
}
_TLS_PREFIXES = ("ssl_options", r"management\.ssl", r"management\.listener\.ssl_opts", r"web_mqtt\.ssl")
_EXPIRY_S_MAX = 0xFFFF_FFFF
_MQTT_WINDOW_MAX = 2048
_OAUTH_KEYS = {
    "resource_server_id": "oauth_resource_server_id",
    "resource_server_type": "oauth_resource_server_type",
    "scope_prefix": "oauth_scope_prefix",
    "jwks_url": "oauth_keys_url",
    "jwks_uri": "oauth_keys_url",
    "issuer": "oauth_issuer",
    "discovery_endpoint_path": "oauth_discovery_path",
    "https.cacertfile": "oauth_ca_file",
    "verify_aud": "oauth_verify_audience",
}
_DEFAULT_BEHAVIOUR_PATTERN = re.compile(
    r"log\.console=true|log\.file=false|default_user_tags\.administrator=true"
    r"|default_permissions\.(configure|read|write)=\.\*|definitions\.import_backend=local(_filesystem)?"
    r"|definitions\.skip_if_unchanged=true"
    r"|auth_mechanisms\.\d+=(PLAIN|AMQPLAIN|EXTERNAL)|anonymous_login_user=none"
    r"|listeners\.ssl=none|ssl_options\.fail_if_no_peer_cert=false|log\.console\.formatter=plaintext"
    r"|mqtt\.exchange=amq\.topic|mqtt\.(ssl_cert_login|sparkplug)=false|mqtt\.listeners\.ssl=none"
    r"|web_mqtt\.ws_path=/.*|(web_)?mqtt\.proxy_protocol=false|mqtt\.disconnect_on_unauthorized=true"
    r"|stomp\.default_topic_exchange=amq\.topic|stomp\.(ssl_cert_login|implicit_connect|hide_server_info)=false"
    r"|(stomp|stream)\.listeners\.ssl=none|stomp\.default_nack_requeue=true"
    r"|(web_)?stomp\.proxy_protocol=false"
    r"|web_stomp\.(ws_path=/.*|ws_frame=text|use_http_auth=false)|amqp1_0\.(default_user=none|default_vhost=/)"
    r"|default_consumer_prefetch\.global=false|prometheus\.return_per_object_metrics=false"
    r"|auth_oauth2\.(require_exp=true|scope_pattern_syntax=wildcard)"
)
"""Lines that ask for what a node does anyway."""
_LOG_LEVELS = {"debug": "debug", "info": "info", "notice": "info", "warning": "warning"} | dict.fromkeys(
    ("error", "critical", "none"), "error"
)


def translate(
    entries: Iterable[ConfEntry], plugins: Mapping[str, str], *, processes: int, unusable: Mapping[str, str]
) -> Keys:
    """Raises ConfigError for a wrong value. `plugins`: see `Keys`. `unusable`: see `BackendTranslator`."""
    keys = Keys(entries, plugins)
    for key, setting in _DIRECTLY_MAPPED_KEYS.items():
        keys.copy(key, setting)
    password = keys.settings.get("default_password")
    if password is not None and password.entry.source and password.value.startswith("encrypted:"):
        raise ConfigError(
            f"{password.entry.origin}: Warren cannot decrypt it: set RABBITMQ_DEFAULT_PASS_FILE"
        )
    _limits(keys)
    _prefetch(keys)
    translate_thresholds(keys, processes)
    _listeners(keys)
    for protocol in PLUGIN_PORTS:
        _plugin_listeners(keys, protocol)
    for web in WEB_PLUGIN_PORTS:
        _web_listeners(keys, web)
    _tls(keys)
    if _plugin_of(keys, "mqtt"):
        _mqtt_logins(keys)
        _mqtt_limits(keys)
        _web_mqtt_origins(keys)
    if _plugin_of(keys, "stomp"):
        _stomp(keys)
    if _plugin_of(keys, "stream"):
        _stream(keys)
    _loopback_users(keys)
    _oauth(keys)
    _backends(keys, unusable)
    translate_sign_on(keys, unusable.get(SIGN_ON))
    _mechanisms(keys)
    _default_user_tags(keys)
    _log(keys)
    keys.unused += [
        entry
        for key, entry in keys.remaining.items()
        if not _DEFAULT_BEHAVIOUR_PATTERN.fullmatch(f"{key}={entry.value}")
    ]
    check_restrictions(keys.unused, keys.settings)
    return keys


def _limits(keys: Keys) -> None:
    for new, old in _RENAMED_KEYS.items():
        if entry := keys.take_limit(new):
            first, *later = sorted({entry, keys.remaining.get(old, entry)}, key=keys.entries.index)
            keys.remaining[old] = later[0] if later else first
            if later:
                keys.notes.append(f"{first.origin} has no effect: {later[0].name} sets the same limit later")
    for key, (setting, maximum) in _LIMIT_KEYS.items():
        if entry := keys.remaining.pop(key, None):
            value = 0 if entry.value == "infinity" else parse_size(entry)
            keys.put(setting, min(value or maximum, maximum), entry)
    if entry := keys.take_count("ranch_connection_max"):
        other = keys.settings.get("connections_max")
        if 0 < int(entry.value) < (int(other.value) if other else 1 << 31):
            keys.put("connections_max", entry.value, entry)


def _prefetch(keys: Keys) -> None:
    if entry := keys.take_count("default_consumer_prefetch"):
        keys.put("default_prefetch", min(int(entry.value), 65535), entry)
        if shared := keys.take_value("default_consumer_prefetch.global", "true"):
            keys.put("default_prefetch_global", "true", shared)


def _listeners(keys: Keys) -> None:
    if entry := keys.take_none("listeners.tcp"):
        keys.put("amqp", "127.0.0.1:5672", entry)  # a node always has this port
    _put_listener(keys, "amqp", keys.take(r"listeners\.tcp\..+"))
    _put_address(keys, "amqp", None, keys.remaining.pop(NODE_IP_VARIABLE, None), 5672)
    _put_listener(keys, "amqps", keys.take(r"listeners\.ssl\..+"))
    _management_listeners(keys)
    _port_and_ip(keys, "metrics", "prometheus.tcp", 15692)
    closing = keys.take_none("prometheus.tcp.listener") or keys.remaining.get("prometheus.ssl.port")
    if closing is not None and (closing.value == "none" or "metrics" not in keys.settings):
        keys.put("metrics", "127.0.0.1:15692", closing)  # it has no TLS
    if entry := keys.take_value("prometheus.return_per_object_metrics", "true"):
        keys.put("metrics_per_object", "true", entry)
    if entry := keys.take_flag("proxy_protocol"):
        keys.put("proxy_protocol_from", "0.0.0.0/0,::/0", entry)


def _management_listeners(keys: Keys) -> None:
    _port_and_ip(keys, "http", "management.tcp", 15672)
    if tls := keys.take_flag("management.listener.ssl"):
        keys.put("https", f"{_ALL_INTERFACES}:15672", tls)
    _port_and_ip(keys, "https" if tls else "http", "management.listener", 15672)
    if "management.ssl.port" in keys.remaining or tls:
        _port_and_ip(keys, "https", "management.ssl", 15671)
    elif (host := keys.remaining.get("management.ssl.ip")) and "http" not in keys.settings:
        raise unsupported_key_error(host, "management.ssl.port is missing")
    if (https := keys.settings.get("https")) and "http" not in keys.settings:
        # RabbitMQ has no plain port then. A node always has one, which the health checks ask.
        keys.put("http", f"127.0.0.1:{15673 if https.value.endswith(':15672') else 15672}", https.entry)


def _port_and_ip(keys: Keys, setting: str, prefix: str, default_port: int) -> None:
    port, host = keys.remaining.pop(f"{prefix}.port", None), keys.remaining.pop(f"{prefix}.ip", None)
    _put_address(keys, setting, port, host, default_port)


def _put_address(
    keys: Keys, setting: str, port: ConfEntry | None, host: ConfEntry | None, default_port: int
) -> None:
    """What is not named stays as another key has set it, so a port never undoes an address."""
    if entry := port or host:
        known = keys.settings.get(setting)
        old_host, _, old_port = (known.value if known else f"{_ALL_INTERFACES}:{default_port}").rpartition(
            ":"
        )
        keys.put(setting, f"{host.value if host else old_host}:{port.value if port else old_port}", entry)


def _put_listener(keys: Keys, setting: str, entries: list[ConfEntry]) -> None:
    """A node has one address for each protocol. That of a variable goes first, then that for all interfaces."""
    if entries:
        first, *others = sorted(
            entries, key=lambda entry: (bool(entry.source), ":" in entry.value, "/" in entry.value)
        )
        if first.value.startswith("unix:") and "/" in first.value:
            raise ConfigError(
                f"{first.origin}: Warren has no Unix sockets: add a listener such as 127.0.0.1:PORT"
            )
        keys.put(setting, first.value if ":" in first.value else f"{_ALL_INTERFACES}:{first.value}", first)
        keys.unused += others


def _plugin_of(keys: Keys, protocol: str) -> ConfEntry | None:
    return next((keys.plugins[name] for name in PLUGINS_BY_PROTOCOL[protocol] if name in keys.plugins), None)


def _plugin_listeners(keys: Keys, protocol: str) -> None:
    """The keys count only with their plugin."""
    if plugin := _plugin_of(keys, protocol):
        if not keys.take_none(f"{protocol}.listeners.tcp"):
            keys.put(protocol, f"{_ALL_INTERFACES}:{PLUGIN_PORTS[protocol]}", plugin)
        _put_listener(keys, protocol, keys.take(rf"{protocol}\.listeners\.tcp\..+"))
        _put_listener(keys, f"{protocol}s", keys.take(rf"{protocol}\.listeners\.ssl\..+"))
        _check_proxy_protocol(keys, protocol, plugin)


def _web_listeners(keys: Keys, web: str) -> None:
    web_port, web_tls_port = WEB_PLUGIN_PORTS[web]
    if plugin := keys.plugins.get(f"rabbitmq_{web}"):
        if not keys.take_value(f"{web}.tcp.listener", "none"):
            keys.put(web, f"{_ALL_INTERFACES}:{web_port}", plugin)
            if web == "web_stomp":
                _put_address(keys, web, keys.remaining.pop("web_stomp.port", None), None, web_port)
            _port_and_ip(keys, web, f"{web}.tcp", web_port)
            _put_listener(keys, web, keys.take(rf"{web}\.tcp\.listener"))
        if not keys.take_value(f"{web}.ssl.listener", "none"):
            _port_and_ip(keys, f"{web}s", f"{web}.ssl", web_tls_port)
            _put_listener(keys, f"{web}s", keys.take(rf"{web}\.ssl\.listener"))
        _check_proxy_protocol(keys, web, plugin)


def _check_proxy_protocol(keys: Keys, prefix: str, plugin: ConfEntry) -> None:
    wanted = keys.take_value(f"{prefix}.proxy_protocol", "true")
    if (wanted is None) == ("proxy_protocol_from" in keys.settings):
        keys.notes.append(
            f"{(wanted or plugin).source}: {prefix}.proxy_protocol cannot differ from proxy_protocol, which "
            "counts for all ports: list the proxies in proxy_protocol_from"
        )


def _plugin_logins(keys: Keys, protocol: str, names: Mapping[str, str]) -> None:
    for key, setting in names.items():
        keys.copy(key, setting)
    settings = keys.settings
    user, password = f"{protocol}_anonymous_user", f"{protocol}_anonymous_password"
    if user in settings and settings[user].value in ("none", "undefined"):
        keys.put(user, "", settings[user].entry)
    if password in settings and settings[password].value.startswith("encrypted:"):
        keys.notes.append(
            f"{settings.pop(password).entry.origin}: Warren cannot decrypt it: set {password}_file"
        )
    if "tls_ca_file" in settings and (wanted := keys.take_value(f"{protocol}.ssl_cert_login", "true")):
        keys.put(f"{protocol}_certificate_login", "true", wanted)


def _stomp(keys: Keys) -> None:
    _plugin_logins(keys, "stomp", _STOMP_LOGIN_KEYS)
    if "rabbitmq_web_stomp" in keys.plugins and (origins := keys.take(r"web_stomp\.allow_origins\..+")):
        keys.put("web_stomp_origins", ",".join(each.value for each in origins), origins[0])


def _stream(keys: Keys) -> None:
    for name in ("host", "port", "tls_port"):
        keys.copy(f"stream.advertised_{name}", f"stream_advertised_{name}")
    # A node names one host on both ports.
    if "stream" not in keys.settings:
        keys.copy("stream.advertised_tls_host", "stream_advertised_host")
    elif host := keys.settings.get("stream_advertised_host"):
        keys.take_value("stream.advertised_tls_host", host.value)


def _mqtt_logins(keys: Keys) -> None:
    _plugin_logins(keys, "mqtt", _MQTT_LOGIN_KEYS)
    if entry := keys.take_flag("mqtt.allow_anonymous", "false"):
        keys.put("mqtt_anonymous_user", "", entry)


def _mqtt_limits(keys: Keys) -> None:
    for key, units_per_s in (("subscription_ttl", 1000), ("max_session_expiry_interval_seconds", 1)):
        for entry in keys.take(rf"mqtt\.{key}"):
            is_endless = entry.value in ("infinity", "undefined")
            expiry_s = (
                _EXPIRY_S_MAX if is_endless else min(-(-parse_size(entry) // units_per_s), _EXPIRY_S_MAX)
            )
            keys.put("mqtt_session_expiry_s_max", expiry_s, entry)
    for entry in keys.take(r"mqtt\.max_packet_size_authenticated"):
        keys.put("mqtt_packet_size_bytes_max", max(parse_size(entry), 1 << 10), entry)
    if prefetch := keys.take_count("mqtt.prefetch"):
        window = min(int(prefetch.value) or _MQTT_WINDOW_MAX, _MQTT_WINDOW_MAX)
        keys.put("mqtt_in_flight_messages_max", window, prefetch)
    if lenient := keys.take_value("mqtt.disconnect_on_unauthorized", "false"):
        keys.put("mqtt_drop_forbidden", "true", lenient)
    for key, (setting, maximum) in _RETAINED_LIMIT_KEYS.items():
        if limit := keys.take_limit(key):
            keys.put(setting, maximum if limit.value == "infinity" else min(int(limit.value), maximum), limit)


def _web_mqtt_origins(keys: Keys) -> None:
    """A wrong origin is only left out, which admits no further page."""
    origins: list[str] = []
    for entry in keys.take(r"web_mqtt\.allow_origins\..+") if "rabbitmq_web_mqtt" in keys.plugins else ():
        try:
            origins += parse_origins(entry.value)
        except ValueError as error:
            keys.notes.append(f"{entry.origin} has no effect: {error}")
        else:
            keys.put("web_mqtt_origins", ",".join(origins), entry)


def _tls(keys: Keys) -> None:
    settings = keys.settings
    if (
        (entry := keys.remaining.get("ssl_options.certfile"))
        and not entry.source
        and "amqps" not in settings
        and not keys.take_none("listeners.ssl")
    ):
        keys.put("amqps", f"{_ALL_INTERFACES}:5671", entry)  # the variable alone opened this port
    if not settings.keys() & {"https", *TLS_PORTS}:
        return
    for name, setting in (("certfile", "tls_certificate_file"), ("keyfile", "tls_key_file")):
        # A node has one certificate for all protocols.
        entries = keys.take(rf"(ssl_options|management\.ssl|management\.listener\.ssl_opts)\.{name}")[::-1]
        for web in WEB_PLUGIN_PORTS:
            if f"{web}s" in settings:
                entries += keys.take(rf"{web}\.ssl\.{name}")
        for entry in entries:
            if settings.setdefault(setting, Setting(entry.value, entry)).value != entry.value:
                keys.unused.append(entry)
    _tls_suites(keys)
    _client_certificates(keys)


def _tls_suites(keys: Keys) -> None:
    """A node has one choice for all ports, so the strictest counts."""
    ciphers: list[str] | None = None
    of_stomp = (r"web_stomp\.ssl",) if "web_stomps" in keys.settings else ()
    for prefix in _TLS_PREFIXES + of_stomp:
        versions, suites = keys.take(rf"{prefix}\.versions\..+"), keys.take(rf"{prefix}\.ciphers\..+")
        if unknown := [each for each in versions if not re.fullmatch(r"tlsv1(\.[123])?|sslv3", each.value)]:
            raise ConfigError(f"{unknown[0].origin}: must be a version such as tlsv1.3")
        names = [each.value for each in suites if not each.value.startswith("TLS_")]
        if unknown := [each for each in suites if not re.fullmatch(r"[\w-]+", each.value)]:
            raise ConfigError(f"{unknown[0].origin}: must be OpenSSL's name of a cipher suite")
        if names:
            ciphers = names if ciphers is None else [name for name in ciphers if name in names]
            if not ciphers:
                raise unsupported_key_error(
                    suites[0], "all ports have the same cipher suites, and no suite is in all lists"
                )
            keys.put("tls_ciphers", ":".join(ciphers), suites[0])
        if {each.value for each in versions} == {"tlsv1.3"} or (suites and not names):
            keys.put("tls_version_min", "1.3", (versions or suites)[0])
        elif versions and "tlsv1.3" not in {each.value for each in versions}:
            keys.notes.append(f"{versions[0].origin}: TLS 1.3 stays on")
        if len(names) < len(suites):
            keys.notes.append(f"{suites[0].origin}: TLS 1.3 keeps all its cipher suites")


def _client_certificates(keys: Keys) -> None:
    verify = keys.remaining.pop("ssl_options.verify", None)
    if verify is not None and verify.value not in ("verify_peer", "verify_none"):
        raise ConfigError(f"{verify.origin}: must be verify_peer or verify_none")
    if verify is None or verify.value != "verify_peer":
        return  # nobody is asked for a certificate
    required = keys.take_flag("ssl_options.fail_if_no_peer_cert")
    ca = keys.remaining.pop("ssl_options.cacertfile", None)
    if ca is not None:
        keys.put("tls_ca_file", ca.value, ca)
    if required is not None:
        keys.put("tls_client_certificate", "required", required)
        keys.take(r"web_(mqtt|stomp)\.ssl\.fail_if_no_peer_cert")
    login = keys.remaining.pop("ssl_cert_login_from", verify._replace(value="distinguished_name"))
    keys.put("tls_login_from", login.value.replace("subject_alt_name", "subject_alternative_name"), login)


def _loopback_users(keys: Keys) -> None:
    if entries := keys.take(r"loopback_users(\..+)?"):
        users = {"guest": True}
        for entry in entries:
            _, _, user = entry.key.partition(".")
            if entry.value not in (("true", "false") if user else ("none",)):
                raise ConfigError(f"{entry.origin}: must be {'true or false' if user else 'none'}")
            users = users | {user: entry.value == "true"} if user else {}
        keys.put("loopback_users", ",".join(user for user in users if users[user]), entries[0])


def _backends(keys: Keys, unusable: Mapping[str, str]) -> None:
    if not (entries := [entry for entry in keys.entries if entry.key.startswith("auth_backends.")]):
        return
    if "oauth2" not in BackendTranslator(keys, unusable).translate(entries):
        # It may have been in a pair that is skipped. Its settings alone would let tokens in.
        names = [name for name in keys.settings if name.startswith("oauth_")]
        keys.unused += [keys.settings.pop(name).entry for name in names] + keys.signing_keys
        keys.signing_keys = []


def _mechanisms(keys: Keys) -> None:
    entries = [entry for key, entry in keys.remaining.items() if key.startswith("auth_mechanisms.")]
    external = next((entry for entry in entries if entry.value == "EXTERNAL"), None)
    if external and "tls_ca_file" in keys.settings:
        keys.put("amqp10_certificate_login", "true", external)
    if not entries or any(entry.value.endswith("PLAIN") for entry in entries):
        return
    keys.put("amqp_password_login", "false", entries[0])
    before = keys.settings.get("loopback_users")  # the other ports still take passwords
    keys.put("loopback_users", f"guest,{before.value if before else ''}", entries[0])


def _default_user_tags(keys: Keys) -> None:
    tags = [entry for key, entry in keys.remaining.items() if key.startswith("default_user_tags")]
    if tags and not any(
        (each.key, each.value) == ("default_user_tags.administrator", "true") for each in tags
    ):
        raise unsupported_key_error(
            tags[0], "the first user is an administrator; definitions can make others"
        )


def _oauth(keys: Keys) -> None:
    """RabbitMQ takes tokens only if they are one of its backends."""
    backends = [
        key for key, entry in keys.remaining.items() if "auth_backends" in key and "oauth" in entry.value
    ]
    if not backends or "auth_oauth2.resource_server_id" not in keys.remaining:
        return
    for key in backends:
        del keys.remaining[key]
    for key, setting in _OAUTH_KEYS.items():
        keys.copy(f"auth_oauth2.{key}", setting)
    for key, setting in (
        ("additional_scopes_key", "oauth_scope_claims"),
        (r"preferred_username_claims\..+", "oauth_user_claims"),
        (r"algorithms\..+", "oauth_algorithms"),
    ):
        if entries := keys.take(rf"auth_oauth2\.{key}"):
            names = [name for entry in entries for name in entry.value.split()]
            fallback = ["sub", "client_id"] if setting == "oauth_user_claims" else []
            keys.put(setting, ",".join(dict.fromkeys(names + fallback)), entries[0])
    if entries := keys.take(r"auth_oauth2\.discovery_endpoint_params\..+"):
        path = keys.settings.get("oauth_discovery_path")
        query = urlencode([(entry.key.split(".", 2)[2], entry.value) for entry in entries])
        address = f"{path.value if path else '.well-known/openid-configuration'}?{query}"
        keys.put("oauth_discovery_path", address, entries[0])
    _scope_aliases(keys)
    keys.signing_keys = keys.take(r"auth_oauth2\.signing_keys\..+")


def _scope_aliases(keys: Keys) -> None:
    if entries := keys.take(r"auth_oauth2\.scope_aliases\..+"):
        values = {entry.key.split(".", 2)[2]: entry.value for entry in entries}
        aliases = {}
        for name, value in values.items():
            if name.endswith(".alias"):
                aliases[value] = values.get(name.removesuffix("alias") + "scope", "")
            elif not name.endswith(".scope"):
                aliases[name] = value
        keys.put("oauth_scope_aliases", json.dumps(aliases), entries[0])


def _log(keys: Keys) -> None:
    for key in ("log.default.level", "log.console.level"):
        if (entry := keys.remaining.get(key)) and entry.value in _LOG_LEVELS:
            keys.put("log_level", _LOG_LEVELS[entry.value], keys.remaining.pop(key))
    if entry := keys.take_value("log.console.formatter", "json"):
        keys.put("log_format", "json", entry)
