"""Translates the keys of rabbitmq.conf into Warren's settings.

A rule consumes the keys that it translates. Whatever is left afterwards has no effect, so no key is dropped silently.
If such a key would keep somebody out, the node does not start: `restrictions.py`.
"""

import json
import re
from collections.abc import Iterable, Mapping
from urllib.parse import urlencode

from node.config.model import CONSUMER_TIMEOUT_MS_MAX, MESSAGE_SIZE_BYTES_MAX
from node.config.origins import parse_origins
from node.config.rabbitmq_plugins import WEB_PLUGIN_PORTS
from node.config.settings import ConfigError
from node.runtime.rabbitmq_compat.auth_backends import BackendTranslator
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry, parse_size
from node.runtime.rabbitmq_compat.keys import Keys, Setting
from node.runtime.rabbitmq_compat.listeners import translate_listeners
from node.runtime.rabbitmq_compat.restrictions import TLS_PORTS, check_restrictions, unsupported_key_error
from node.runtime.rabbitmq_compat.sign_on import SIGN_ON, translate_sign_on
from node.runtime.rabbitmq_compat.thresholds import translate_thresholds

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
    "frame_max": ("frame_size_bytes_max", 128 << 20),
}
"""Each with its setting and the largest value of that, which is as good as no limit: 0 or `infinity` in RabbitMQ."""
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
_TLS_PREFIX_BY_PORT = {"web_stomps": r"web_stomp\.ssl", "metrics_tls": r"prometheus\.ssl"}
"""These count only if their port is open."""
_EXPIRY_S_MAX = 0xFFFF_FFFF
_MQTT_PACKET_BYTES_MIN = 1 << 10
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
    r"|ssl_options\.fail_if_no_peer_cert=false|log\.console\.formatter=plaintext"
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
    _consumers(keys)
    translate_thresholds(keys, processes)
    translate_listeners(keys)
    if entry := keys.take_value("prometheus.return_per_object_metrics", "true"):
        keys.put("metrics_per_object", "true", entry)
    _tls(keys)
    if keys.plugin_of("mqtt"):
        _mqtt_logins(keys)
        _mqtt_limits(keys)
        _web_mqtt_origins(keys)
    if keys.plugin_of("stomp"):
        _stomp(keys)
    if keys.plugin_of("stream"):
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
            keys.put(setting, keys.within(_limit_of(entry) or maximum, entry, most=maximum), entry)
    if entry := keys.remaining.pop("max_message_size", None):
        size_bytes = keys.within(_limit_of(entry), entry, most=MESSAGE_SIZE_BYTES_MAX)
        keys.put("message_size_bytes_max", size_bytes, entry)
    if entry := keys.take_count("ranch_connection_max"):
        other = keys.settings.get("connections_max")
        if 0 < int(entry.value) < (int(other.value) if other else 1 << 31):
            keys.put("connections_max", entry.value, entry)


def _limit_of(entry: ConfEntry) -> int | None:
    """None: no limit."""
    return None if entry.value == "infinity" else parse_size(entry) or None


def _consumers(keys: Keys) -> None:
    for off in ("undefined", "false", "infinity"):  # as by default
        keys.take_value("consumer_timeout", off)
    if entry := keys.take_count("consumer_timeout"):
        keys.put(
            "consumer_timeout_ms", keys.within(int(entry.value), entry, most=CONSUMER_TIMEOUT_MS_MAX), entry
        )
    elif entry := keys.remaining.pop("consumer_timeout", None):
        keys.notes.append(f"{entry.origin} is not enforced: it must be a whole number of milliseconds")
    if entry := keys.take_count("default_consumer_prefetch"):
        keys.put("default_prefetch", keys.within(int(entry.value), entry, most=65535), entry)
        if shared := keys.take_value("default_consumer_prefetch.global", "true"):
            keys.put("default_prefetch_global", "true", shared)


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
            expiry_s = _EXPIRY_S_MAX
            if entry.value not in ("infinity", "undefined"):
                expiry_s = keys.within(-(-parse_size(entry) // units_per_s), entry, most=_EXPIRY_S_MAX)
                if parse_size(entry) < expiry_s * units_per_s:
                    keys.notes.append(f"{entry.origin} is rounded up to {expiry_s} s")
            keys.put_alternative("mqtt_session_expiry_s_max", expiry_s, entry)
    for entry in keys.take(r"mqtt\.max_packet_size_authenticated"):
        size_bytes = keys.within(
            parse_size(entry), entry, least=_MQTT_PACKET_BYTES_MIN, most=MESSAGE_SIZE_BYTES_MAX
        )
        keys.put("mqtt_packet_size_bytes_max", size_bytes, entry)
    if prefetch := keys.take_count("mqtt.prefetch"):
        window = keys.within(int(prefetch.value) or None, prefetch, most=_MQTT_WINDOW_MAX)
        keys.put("mqtt_in_flight_messages_max", window, prefetch)
    if lenient := keys.take_value("mqtt.disconnect_on_unauthorized", "false"):
        keys.put("mqtt_drop_forbidden", "true", lenient)
    for key, (setting, maximum) in _RETAINED_LIMIT_KEYS.items():
        if limit := keys.take_limit(key):
            count = maximum if limit.value == "infinity" else int(limit.value)
            keys.put(setting, keys.within(count, limit, most=maximum), limit)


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
    if not settings.keys() & {"https", "metrics_tls", *TLS_PORTS}:
        return
    for name, setting in (("certfile", "tls_certificate_file"), ("keyfile", "tls_key_file")):
        # A node has one certificate for all protocols.
        entries = keys.take(rf"(ssl_options|management\.ssl|management\.listener\.ssl_opts)\.{name}")[::-1]
        for web in WEB_PLUGIN_PORTS:
            if f"{web}s" in settings:
                entries += keys.take(rf"{web}\.ssl\.{name}")
        if "metrics_tls" in settings:
            entries += keys.take(rf"prometheus\.ssl\.{name}")
        for entry in entries:
            first = settings.setdefault(setting, Setting(entry.value, entry))
            if first.value != entry.value:
                keys.notes.append(f"{entry.origin} has no effect: all ports use that of {first.entry.name}")
    _tls_suites(keys)
    _client_certificates(keys)


def _tls_suites(keys: Keys) -> None:
    """A node has one choice for all ports, so the strictest counts."""
    ciphers: list[str] | None = None
    all_versions: list[ConfEntry] = []
    all_suites: list[ConfEntry] = []
    of_open_ports = [prefix for setting, prefix in _TLS_PREFIX_BY_PORT.items() if setting in keys.settings]
    for prefix in (*_TLS_PREFIXES, *of_open_ports):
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
        all_versions += versions
        all_suites += [each for each in suites if each.value in names]
    _note_versions_that_stay_off(keys, all_versions)
    keys.notes += [
        f"{each.origin} has no effect: all ports have the same cipher suites, and another list lacks this one"
        for each in all_suites
        if each.value not in (ciphers or ())
    ]


def _note_versions_that_stay_off(keys: Keys, versions: list[ConfEntry]) -> None:
    strictest = keys.settings.get("tls_version_min")
    for entry in versions:
        if entry.value not in ("tlsv1.2", "tlsv1.3"):
            keys.notes.append(f"{entry.origin} has no effect: Warren has only TLS 1.2 and 1.3")
        elif entry.value == "tlsv1.2" and strictest is not None:
            keys.notes.append(
                f"{entry.origin} has no effect: by {strictest.entry.name}, all ports need TLS 1.3"
            )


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
        keys.notes += [
            f"{entry.origin} has no effect: by {required.name}, all ports for clients need a certificate"
            for entry in keys.take(r"web_(mqtt|stomp)\.ssl\.fail_if_no_peer_cert")
            if entry.value != "true"
        ]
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
    if before is not None and "guest" not in before.value.split(","):
        keys.notes.append(
            f"{before.entry.origin} does not let guest in from other machines, because {entries[0].name} allows "
            "no passwords"
        )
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
        keys.unused += [
            entry
            for entry, name in zip(entries, values, strict=True)
            if name.endswith(".scope") and name.removesuffix("scope") + "alias" not in values
        ]
        keys.put("oauth_scope_aliases", json.dumps(aliases), entries[0])


def _log(keys: Keys) -> None:
    for key in ("log.default.level", "log.console.level"):
        if (entry := keys.remaining.get(key)) and entry.value in _LOG_LEVELS:
            keys.put("log_level", _LOG_LEVELS[entry.value], keys.remaining.pop(key))
    if (level := keys.settings.get("log_level")) and level.value != level.entry.value:
        keys.notes.append(
            f"{level.entry.origin} counts as {level.value}: Warren has no level {level.entry.value}"
        )
    if entry := keys.take_value("log.console.formatter", "json"):
        keys.put("log_format", "json", entry)
