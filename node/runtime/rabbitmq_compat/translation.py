"""Translates the keys of rabbitmq.conf into Warren's settings.

A rule consumes the keys that it translates. Whatever is left afterwards has no effect, so no key is dropped silently.
If such a key would keep somebody out, the node does not start: `restrictions.py`.
"""

import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import urlencode

from node.config.rabbitmq_plugins import PLUGIN_PORTS
from node.config.settings import ConfigError
from node.runtime.rabbitmq_compat.auth_backends import BackendKeys
from node.runtime.rabbitmq_compat.conf_keys import NODE_IP, ConfEntry, size_of
from node.runtime.rabbitmq_compat.restrictions import TLS_PORTS, cannot_follow, check_restrictions
from node.runtime.rabbitmq_compat.thresholds import ThresholdKeys

_ALL = "0.0.0.0"  # noqa: S104 - where RabbitMQ listens unless a key names a host
_SAME = {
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
_LIMITS = {
    "channel_max": ("channels_max", 65535),
    "connection_max": ("connections_max", 1 << 31),
    "max_message_size": ("message_size_bytes_max", 128 << 20),
    "frame_max": ("frame_size_bytes_max", 128 << 20),
}
"""Each with its setting and the largest value of that. RabbitMQ writes no limit as 0 or `infinity`."""
_MQTT = {
    "mqtt.vhost": "mqtt_vhost",
    "mqtt.default_user": "mqtt_anonymous_user",  # up to RabbitMQ 3.13
    "mqtt.default_pass": "mqtt_anonymous_password",
    "anonymous_login_user": "mqtt_anonymous_user",
    "anonymous_login_pass": "mqtt_anonymous_password",
}
_STOMP = {
    "stomp.default_vhost": "stomp_vhost",
    "stomp.default_user": "stomp_anonymous_user",
    "stomp.default_pass": "stomp_anonymous_password",
}
_TLS_PREFIXES = ("ssl_options", r"management\.ssl", r"management\.listener\.ssl_opts", r"web_mqtt\.ssl")
_EXPIRY_S_MAX = 0xFFFF_FFFF
_MQTT_WINDOW_MAX = 2048
_OAUTH = {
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
_TRUE_ALREADY = re.compile(
    r"log\.console=true|log\.file=false|default_user_tags\.administrator=true"
    r"|default_permissions\.(configure|read|write)=\.\*|definitions\.import_backend=local(_filesystem)?"
    r"|definitions\.skip_if_unchanged=true"
    r"|auth_mechanisms\.\d+=(PLAIN|AMQPLAIN|EXTERNAL)|anonymous_login_user=none"
    r"|listeners\.ssl=none|ssl_options\.fail_if_no_peer_cert=false|log\.console\.formatter=plaintext"
    r"|mqtt\.exchange=amq\.topic|mqtt\.(ssl_cert_login|sparkplug)=false|mqtt\.listeners\.ssl=none"
    r"|web_mqtt\.ws_path=/.*|(web_)?mqtt\.proxy_protocol=false|mqtt\.disconnect_on_unauthorized=true"
    r"|stomp\.default_topic_exchange=amq\.topic|stomp\.(ssl_cert_login|implicit_connect|hide_server_info)=false"
    r"|stomp\.listeners\.ssl=none|stomp\.default_nack_requeue=true|(web_)?stomp\.proxy_protocol=false"
    r"|web_stomp\.(ws_path=/.*|ws_frame=text|use_http_auth=false)|amqp1_0\.(default_user=none|default_vhost=/)"
    r"|default_consumer_prefetch\.global=false|prometheus\.return_per_object_metrics=false"
)
"""Lines that ask for what a node does anyway."""
_LEVELS = {"debug": "debug", "info": "info", "notice": "info", "warning": "warning"} | dict.fromkeys(
    ("error", "critical", "none"), "error"
)


class Setting(NamedTuple):
    """A value as a flag of `warren serve` would have it, and the entry that it comes from."""

    value: str
    entry: ConfEntry


@dataclass(slots=True)
class Translation:
    """What a configuration of RabbitMQ means.

    Args:
        signing_keys: files with keys for tokens. A node reads only one file.
        unused: entries that have no effect.
        notes: further lines for the log.
    """

    settings: dict[str, Setting] = field(default_factory=dict)
    signing_keys: list[ConfEntry] = field(default_factory=list)
    unused: list[ConfEntry] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def translate(
    entries: Iterable[ConfEntry], plugins: Mapping[str, str], *, processes: int, unusable: Mapping[str, str]
) -> Translation:
    """Translate entries; of two with the same key, the later one counts. Raises ConfigError for a wrong value.

    `plugins` has the name of each enabled one, and where it is enabled. `unusable`: see `BackendKeys`.
    """
    return _Translator(list(entries), plugins).run(processes, unusable)


class _Translator:
    def __init__(self, entries: list[ConfEntry], plugins: Mapping[str, str]) -> None:
        self._plugins = {name: ConfEntry(name, "", source, name) for name, source in plugins.items()}
        self._entries = entries
        self._remaining = {entry.key: entry for entry in entries}
        self._result = Translation()

    def run(self, processes: int, unusable: Mapping[str, str]) -> Translation:
        for key, setting in _SAME.items():
            self._copy(key, setting)
        password = self._result.settings.get("default_password")
        if password is not None and password.entry.source and password.value.startswith("encrypted:"):
            raise ConfigError(
                f"{password.entry.origin}: Warren cannot decrypt it: set RABBITMQ_DEFAULT_PASS_FILE"
            )
        self._limits()
        self._prefetch()
        ThresholdKeys(self._entries, self._remaining, self._set, self._result.notes).translate(processes)
        self._listeners()
        for protocol in PLUGIN_PORTS:
            self._plugin_listeners(protocol)
        self._tls()
        if self._plugin_of("mqtt"):
            self._mqtt_logins()
            self._mqtt_limits()
        if self._plugin_of("stomp"):
            self._stomp()
        self._logins()
        self._oauth()
        self._backends(unusable)
        self._mechanisms()
        self._default_user_tags()
        self._log()
        self._result.unused += [
            entry
            for key, entry in self._remaining.items()
            if not _TRUE_ALREADY.fullmatch(f"{key}={entry.value}")
        ]
        check_restrictions(self._result.unused, self._result.settings)
        return self._result

    def _set(self, setting: str, value: object, entry: ConfEntry) -> None:
        self._result.settings[setting] = Setting(str(value), entry)

    def _copy(self, key: str, setting: str) -> None:
        if entry := self._remaining.pop(key, None):
            self._set(setting, entry.value, entry)

    def _take(self, pattern: str) -> list[ConfEntry]:
        """Take the entries whose keys match, in the order of their numbers."""
        keys = sorted(
            (key for key in self._remaining if re.fullmatch(pattern, key)),
            key=lambda key: re.sub(r"\d+", lambda number: number[0].zfill(9), key),
        )
        return [self._remaining.pop(key) for key in keys]

    def _take_value(self, key: str, value: str) -> ConfEntry | None:
        """Take an entry only if it has this value."""
        entry = self._remaining.get(key)
        return self._remaining.pop(key) if entry is not None and entry.value == value else None

    def _take_count(self, key: str) -> ConfEntry | None:
        """Take an entry only if it is a whole number. Releases up to 0.4.0 started with any value."""
        entry = self._remaining.get(key)
        return self._remaining.pop(key) if entry and re.fullmatch(r"[0-9]{1,20}", entry.value) else None

    def _take_none(self, key: str) -> ConfEntry | None:
        """Take a key that can only turn something off. Another value is a mistake, which must not leave it on."""
        if (entry := self._remaining.pop(key, None)) and entry.value != "none":
            raise ConfigError(f"{entry.origin}: must be none")
        return entry

    def _take_flag(self, key: str) -> ConfEntry | None:
        """Take a boolean. Returns its entry if it is true."""
        if (entry := self._remaining.pop(key, None)) and entry.value not in ("true", "false"):
            raise ConfigError(f"{entry.origin}: must be true or false")
        return entry if entry and entry.value == "true" else None

    def _limits(self) -> None:
        for key, (setting, maximum) in _LIMITS.items():
            if entry := self._remaining.pop(key, None):
                value = 0 if entry.value == "infinity" else size_of(entry)
                self._set(setting, min(value or maximum, maximum), entry)
        if entry := self._take_count("ranch_connection_max"):
            other = self._result.settings.get("connections_max")
            if 0 < int(entry.value) < (int(other.value) if other else 1 << 31):
                self._set("connections_max", entry.value, entry)

    def _prefetch(self) -> None:
        if entry := self._take_count("default_consumer_prefetch"):
            self._set("default_prefetch", min(int(entry.value), 65535), entry)
            if shared := self._take_value("default_consumer_prefetch.global", "true"):
                self._set("default_prefetch_global", "true", shared)

    def _listeners(self) -> None:
        if entry := self._take_none("listeners.tcp"):
            self._set("amqp", "127.0.0.1:5672", entry)  # a node always has this port
        self._listener("amqp", self._take(r"listeners\.tcp\..+"))
        self._address("amqp", None, self._remaining.pop(NODE_IP, None), 5672)
        self._listener("amqps", self._take(r"listeners\.ssl\..+"))
        self._management_listeners()
        self._port_and_ip("metrics", "prometheus.tcp", 15692)
        closing = self._take_none("prometheus.tcp.listener") or self._remaining.get("prometheus.ssl.port")
        if closing is not None and (closing.value == "none" or "metrics" not in self._result.settings):
            self._set("metrics", "127.0.0.1:15692", closing)  # it has no TLS
        if entry := self._take_value("prometheus.return_per_object_metrics", "true"):
            self._set("metrics_per_object", "true", entry)
        if entry := self._take_flag("proxy_protocol"):
            self._set("proxy_protocol_from", "0.0.0.0/0,::/0", entry)

    def _management_listeners(self) -> None:
        self._port_and_ip("http", "management.tcp", 15672)
        if tls := self._take_flag("management.listener.ssl"):
            self._set("https", f"{_ALL}:15672", tls)
        self._port_and_ip("https" if tls else "http", "management.listener", 15672)
        if "management.ssl.port" in self._remaining or tls:
            self._port_and_ip("https", "management.ssl", 15671)
        elif (host := self._remaining.get("management.ssl.ip")) and "http" not in self._result.settings:
            raise cannot_follow(host, "management.ssl.port is missing")
        if (https := self._result.settings.get("https")) and "http" not in self._result.settings:
            # RabbitMQ has no plain port then. A node always has one, which the health checks ask.
            self._set("http", f"127.0.0.1:{15673 if https.value.endswith(':15672') else 15672}", https.entry)

    def _port_and_ip(self, setting: str, prefix: str, default_port: int) -> None:
        port, host = self._remaining.pop(f"{prefix}.port", None), self._remaining.pop(f"{prefix}.ip", None)
        self._address(setting, port, host, default_port)

    def _address(
        self, setting: str, port: ConfEntry | None, host: ConfEntry | None, default_port: int
    ) -> None:
        """What is not named stays as another key has set it, so a port never undoes an address."""
        if entry := port or host:
            known = self._result.settings.get(setting)
            old_host, _, old_port = (known.value if known else f"{_ALL}:{default_port}").rpartition(":")
            self._set(
                setting, f"{host.value if host else old_host}:{port.value if port else old_port}", entry
            )

    def _listener(self, setting: str, entries: list[ConfEntry]) -> None:
        """A node has one address for each protocol. That of a variable goes first, then that for all interfaces."""
        if entries:
            first, *others = sorted(entries, key=lambda entry: (bool(entry.source), ":" in entry.value))
            self._set(setting, first.value if ":" in first.value else f"{_ALL}:{first.value}", first)
            self._result.unused += others

    def _plugin_of(self, protocol: str) -> ConfEntry | None:
        """The plugin for WebSocket enables the other one, too."""
        return self._plugins.get(f"rabbitmq_{protocol}") or self._plugins.get(f"rabbitmq_web_{protocol}")

    def _plugin_listeners(self, protocol: str) -> None:
        """The keys count only with their plugin."""
        port, web_port, web_tls_port = PLUGIN_PORTS[protocol]
        if plugin := self._plugin_of(protocol):
            if not self._take_none(f"{protocol}.listeners.tcp"):
                self._set(protocol, f"{_ALL}:{port}", plugin)
            self._listener(protocol, self._take(rf"{protocol}\.listeners\.tcp\..+"))
            self._listener(f"{protocol}s", self._take(rf"{protocol}\.listeners\.ssl\..+"))
            self._plugin_proxy(protocol, plugin)
        web = f"web_{protocol}"
        if plugin := self._plugins.get(f"rabbitmq_{web}"):
            if not self._take_value(f"{web}.tcp.listener", "none"):
                self._set(web, f"{_ALL}:{web_port}", plugin)
                if web == "web_stomp":
                    self._address(web, self._remaining.pop("web_stomp.port", None), None, web_port)
                self._port_and_ip(web, f"{web}.tcp", web_port)
                self._listener(web, self._take(rf"{web}\.tcp\.listener"))
            if not self._take_value(f"{web}.ssl.listener", "none"):
                self._port_and_ip(f"{web}s", f"{web}.ssl", web_tls_port)
                self._listener(f"{web}s", self._take(rf"{web}\.ssl\.listener"))
            self._plugin_proxy(web, plugin)

    def _plugin_proxy(self, prefix: str, plugin: ConfEntry) -> None:
        wanted = self._take_value(f"{prefix}.proxy_protocol", "true")
        if (wanted is None) == ("proxy_protocol_from" in self._result.settings):
            self._result.notes.append(
                f"{(wanted or plugin).source}: {prefix}.proxy_protocol cannot differ from proxy_protocol, which "
                "counts for all ports: list the proxies in proxy_protocol_from"
            )

    def _plugin_logins(self, protocol: str, keys: Mapping[str, str]) -> None:
        for key, setting in keys.items():
            self._copy(key, setting)
        settings = self._result.settings
        user, password = f"{protocol}_anonymous_user", f"{protocol}_anonymous_password"
        if user in settings and settings[user].value in ("none", "undefined"):
            self._set(user, "", settings[user].entry)
        if password in settings and settings[password].value.startswith("encrypted:"):
            self._result.notes.append(
                f"{settings.pop(password).entry.origin}: Warren cannot decrypt it: set {password}_file"
            )
        if "tls_ca_file" in settings and (wanted := self._take_value(f"{protocol}.ssl_cert_login", "true")):
            self._set(f"{protocol}_certificate_login", "true", wanted)

    def _stomp(self) -> None:
        self._plugin_logins("stomp", _STOMP)
        if "rabbitmq_web_stomp" in self._plugins and (origins := self._take(r"web_stomp\.allow_origins\..+")):
            self._set("web_stomp_origins", ",".join(each.value for each in origins), origins[0])

    def _mqtt_logins(self) -> None:
        self._plugin_logins("mqtt", _MQTT)
        for entry in self._take(r"mqtt\.allow_anonymous"):
            if entry.value not in ("true", "false"):
                raise ConfigError(f"{entry.origin}: must be true or false")
            if entry.value == "false":
                self._set("mqtt_anonymous_user", "", entry)

    def _mqtt_limits(self) -> None:
        for key, units_per_s in (("subscription_ttl", 1000), ("max_session_expiry_interval_seconds", 1)):
            for entry in self._take(rf"mqtt\.{key}"):
                is_endless = entry.value in ("infinity", "undefined")
                expiry_s = (
                    _EXPIRY_S_MAX if is_endless else min(-(-size_of(entry) // units_per_s), _EXPIRY_S_MAX)
                )
                self._set("mqtt_session_expiry_s_max", expiry_s, entry)
        for entry in self._take(r"mqtt\.max_packet_size_authenticated"):
            self._set("mqtt_packet_size_bytes_max", max(size_of(entry), 1 << 10), entry)
        if prefetch := self._take_count("mqtt.prefetch"):
            window = min(int(prefetch.value) or _MQTT_WINDOW_MAX, _MQTT_WINDOW_MAX)
            self._set("mqtt_in_flight_messages_max", window, prefetch)
        if lenient := self._take_value("mqtt.disconnect_on_unauthorized", "false"):
            self._set("mqtt_drop_forbidden", "true", lenient)

    def _tls(self) -> None:
        settings = self._result.settings
        if (
            (entry := self._remaining.get("ssl_options.certfile"))
            and not entry.source
            and "amqps" not in settings
            and not self._take_none("listeners.ssl")
        ):
            self._set("amqps", f"{_ALL}:5671", entry)  # the variable alone opened this port
        if not settings.keys() & {"https", *TLS_PORTS}:
            return
        for name, setting in (("certfile", "tls_certificate_file"), ("keyfile", "tls_key_file")):
            # A node has one certificate for all protocols.
            entries = self._take(rf"(ssl_options|management\.ssl|management\.listener\.ssl_opts)\.{name}")[
                ::-1
            ]
            for protocol in PLUGIN_PORTS:
                if f"web_{protocol}s" in settings:
                    entries += self._take(rf"web_{protocol}\.ssl\.{name}")
            for entry in entries:
                if settings.setdefault(setting, Setting(entry.value, entry)).value != entry.value:
                    self._result.unused.append(entry)
        self._tls_suites()
        self._client_certificates()

    def _tls_suites(self) -> None:
        """A node has one choice for all ports, so the strictest counts."""
        ciphers: list[str] | None = None
        of_stomp = (r"web_stomp\.ssl",) if "web_stomps" in self._result.settings else ()
        for prefix in _TLS_PREFIXES + of_stomp:
            versions, suites = self._take(rf"{prefix}\.versions\..+"), self._take(rf"{prefix}\.ciphers\..+")
            if unknown := [
                each for each in versions if not re.fullmatch(r"tlsv1(\.[123])?|sslv3", each.value)
            ]:
                raise ConfigError(f"{unknown[0].origin}: must be a version such as tlsv1.3")
            names = [each.value for each in suites if not each.value.startswith("TLS_")]
            if unknown := [each for each in suites if not re.fullmatch(r"[\w-]+", each.value)]:
                raise ConfigError(f"{unknown[0].origin}: must be OpenSSL's name of a cipher suite")
            if names:
                ciphers = names if ciphers is None else [name for name in ciphers if name in names]
                if not ciphers:
                    raise cannot_follow(
                        suites[0], "all ports have the same cipher suites, and no suite is in all lists"
                    )
                self._set("tls_ciphers", ":".join(ciphers), suites[0])
            if {each.value for each in versions} == {"tlsv1.3"} or (suites and not names):
                self._set("tls_version_min", "1.3", (versions or suites)[0])
            elif versions and "tlsv1.3" not in {each.value for each in versions}:
                self._result.notes.append(f"{versions[0].origin}: TLS 1.3 stays on")
            if len(names) < len(suites):
                self._result.notes.append(f"{suites[0].origin}: TLS 1.3 keeps all its cipher suites")

    def _client_certificates(self) -> None:
        verify = self._remaining.pop("ssl_options.verify", None)
        if verify is not None and verify.value not in ("verify_peer", "verify_none"):
            raise ConfigError(f"{verify.origin}: must be verify_peer or verify_none")
        if verify is None or verify.value != "verify_peer":
            return  # nobody is asked for a certificate
        required = self._take_flag("ssl_options.fail_if_no_peer_cert")
        ca = self._remaining.pop("ssl_options.cacertfile", None)
        if ca is not None:
            self._set("tls_ca_file", ca.value, ca)
        if required is not None:
            self._set("tls_client_certificate", "required", required)
            self._take(r"web_(mqtt|stomp)\.ssl\.fail_if_no_peer_cert")
        login = self._remaining.pop("ssl_cert_login_from", verify._replace(value="distinguished_name"))
        self._set(
            "tls_login_from", login.value.replace("subject_alt_name", "subject_alternative_name"), login
        )

    def _logins(self) -> None:
        if entries := self._take(r"loopback_users(\..+)?"):
            users = {"guest": True}
            for entry in entries:
                _, _, user = entry.key.partition(".")
                if entry.value not in (("true", "false") if user else ("none",)):
                    raise ConfigError(f"{entry.origin}: must be {'true or false' if user else 'none'}")
                users = users | {user: entry.value == "true"} if user else {}
            self._set("loopback_users", ",".join(user for user in users if users[user]), entries[0])

    def _backends(self, unusable: Mapping[str, str]) -> None:
        result = self._result
        if not (entries := [entry for entry in self._entries if entry.key.startswith("auth_backends.")]):
            return
        keys = BackendKeys(self._remaining, self._set, result.notes, unusable)
        takes_tokens = "oauth_resource_server_id" in result.settings
        if "oauth2" not in keys.translate(entries, self._plugins, takes_tokens=takes_tokens):
            # It may have been in a pair that is skipped. Its settings alone would let tokens in.
            names = [name for name in result.settings if name.startswith("oauth_")]
            result.unused += [result.settings.pop(name).entry for name in names] + result.signing_keys
            result.signing_keys = []

    def _mechanisms(self) -> None:
        entries = [entry for key, entry in self._remaining.items() if key.startswith("auth_mechanisms.")]
        external = next((entry for entry in entries if entry.value == "EXTERNAL"), None)
        if external and "tls_ca_file" in self._result.settings:
            self._set("amqp10_certificate_login", "true", external)
        if not entries or any(entry.value.endswith("PLAIN") for entry in entries):
            return
        self._set("amqp_password_login", "false", entries[0])
        before = self._result.settings.get("loopback_users")  # the other ports still take passwords
        self._set("loopback_users", f"guest,{before.value if before else ''}", entries[0])

    def _default_user_tags(self) -> None:
        tags = [entry for key, entry in self._remaining.items() if key.startswith("default_user_tags")]
        if tags and not any(
            (each.key, each.value) == ("default_user_tags.administrator", "true") for each in tags
        ):
            raise cannot_follow(tags[0], "the first user is an administrator; definitions can make others")

    def _oauth(self) -> None:
        """RabbitMQ takes tokens only if they are one of its backends."""
        backends = [
            key for key, entry in self._remaining.items() if "auth_backends" in key and "oauth" in entry.value
        ]
        if not backends or "auth_oauth2.resource_server_id" not in self._remaining:
            return
        for key in backends:
            del self._remaining[key]
        for key, setting in _OAUTH.items():
            self._copy(f"auth_oauth2.{key}", setting)
        for key, setting in (
            ("additional_scopes_key", "oauth_scope_claims"),
            (r"preferred_username_claims\..+", "oauth_user_claims"),
            (r"algorithms\..+", "oauth_algorithms"),
        ):
            if entries := self._take(rf"auth_oauth2\.{key}"):
                names = [name for entry in entries for name in entry.value.split()]
                fallback = ["sub", "client_id"] if setting == "oauth_user_claims" else []
                self._set(setting, ",".join(dict.fromkeys(names + fallback)), entries[0])
        if entries := self._take(r"auth_oauth2\.discovery_endpoint_params\..+"):
            path = self._result.settings.get("oauth_discovery_path")
            query = urlencode([(entry.key.split(".", 2)[2], entry.value) for entry in entries])
            address = f"{path.value if path else '.well-known/openid-configuration'}?{query}"
            self._set("oauth_discovery_path", address, entries[0])
        self._scope_aliases()
        self._result.signing_keys = self._take(r"auth_oauth2\.signing_keys\..+")

    def _scope_aliases(self) -> None:
        if entries := self._take(r"auth_oauth2\.scope_aliases\..+"):
            values = {entry.key.split(".", 2)[2]: entry.value for entry in entries}
            aliases = {}
            for name, value in values.items():
                if name.endswith(".alias"):
                    aliases[value] = values.get(name.removesuffix("alias") + "scope", "")
                elif not name.endswith(".scope"):
                    aliases[name] = value
            self._set("oauth_scope_aliases", json.dumps(aliases), entries[0])

    def _log(self) -> None:
        for key in ("log.default.level", "log.console.level"):
            if (entry := self._remaining.get(key)) and entry.value in _LEVELS:
                self._set("log_level", _LEVELS[entry.value], self._remaining.pop(key))
        if (entry := self._remaining.get("log.console.formatter")) and entry.value == "json":
            self._set("log_format", "json", self._remaining.pop(entry.key))
