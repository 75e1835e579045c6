"""Turns each way to configure RabbitMQ into keys of rabbitmq.conf: that file itself, Erlang terms, and variables.

Functions here get text and touch no file. `node.runtime.rabbitmq_compat.translation` says what the keys mean for a
node.
"""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from node import units
from node.config.erlang_terms import Term, format_term, parse_term
from node.fatal_errors import ConfigError


class ConfEntry(NamedTuple):
    """One key with its value.

    Args:
        source: the file, or the variable with flags for Erlang; empty for a variable of its own.
        name: the key as it is written there.
    """

    key: str
    value: str
    source: str
    name: str

    @property
    def origin(self) -> str:
        """Names the entry in a message."""
        return f"{self.source}: {self.name}" if self.source else self.name


class Include(NamedTuple):
    """A line `include PATH`. The last part of the path may have `*`."""

    path: str
    origin: str


NODE_IP_VARIABLE = "RABBITMQ_NODE_IP_ADDRESS"
"""This variable has no key."""
STATIC_SHOVELS_KEY = "rabbitmq_shovel.shovels"
"""Its entry has only the names of the shovels: their settings have passwords."""
CLASSIC_NODES_KEY = "cluster_formation.classic_config.nodes"
COOKIE_FLAG, DISTRIBUTION_FLAG = "-setcookie", "-proto_dist"
"""Of the flags for Erlang itself, only these keep their values."""
DEFAULT_VARIABLES = {
    "RABBITMQ_DEFAULT_USER": "default_user",
    "RABBITMQ_DEFAULT_PASS": "default_pass",
    "RABBITMQ_DEFAULT_VHOST": "default_vhost",
}
"""These count outside the image, too."""
IMAGE_VARIABLES = DEFAULT_VARIABLES | {
    "RABBITMQ_NODE_PORT": "listeners.tcp.default",
    "RABBITMQ_NODE_IP_ADDRESS": NODE_IP_VARIABLE,
    # Images up to RabbitMQ 3.8 read these, and Testcontainers for Java sets them.
    "RABBITMQ_SSL_CACERTFILE": "ssl_options.cacertfile",
    "RABBITMQ_SSL_CERTFILE": "ssl_options.certfile",
    "RABBITMQ_SSL_KEYFILE": "ssl_options.keyfile",
    "RABBITMQ_SSL_VERIFY": "ssl_options.verify",
    "RABBITMQ_SSL_FAIL_IF_NO_PEER_CERT": "ssl_options.fail_if_no_peer_cert",
    "RABBITMQ_VM_MEMORY_HIGH_WATERMARK": "vm_memory_high_watermark",
}

_LINE = re.compile(
    r"""(?P<key>[^\s=#]+)\s*=\s*(?:'(?P<quoted>.*?)'\s*(?:\#.*)?|(?P<plain>[^#]*?)\s*(?:\#.*)?)"""
)
_INCLUDE = re.compile(r"include\s+([^\s=#\0][^#\0]*?)\s*(?:\#.*)?")
_MULTILINE_VALUE_PATTERN = re.compile(
    r"""^([^\s=#]+)[ \t]*=[ \t]*'''[ \t\r]*(\n.*?)'''""", re.MULTILINE | re.DOTALL
)
"""A value of several lines, such as an LDAP query."""
_ERLANG_COMMENT = re.compile(r'("(?:\\.|[^"\\])*")|%.*')
_VARIABLE_PATTERN = re.compile(r"\$\((\w+)\)")
_ERLANG_KEYS = {
    "rabbit.tcp_listeners": "listeners.tcp",
    "rabbit.cluster_nodes": CLASSIC_NODES_KEY,
    "rabbit.ssl_listeners": "listeners.ssl",
    "rabbitmq_management.load_definitions": "management.load_definitions",
    "rabbitmq_management.disable_basic_auth": "management.disable_basic_auth",
    "rabbitmq_prometheus.return_per_object_metrics": "prometheus.return_per_object_metrics",
    "rabbitmq_management.tcp_listeners": "management.listeners.tcp",
    "rabbitmq_management.ssl_listeners": "management.listeners.ssl",
    "rabbitmq_prometheus.tcp_listeners": "prometheus.listeners.tcp",
    "rabbitmq_prometheus.ssl_listeners": "prometheus.listeners.ssl",
    "rabbitmq_mqtt.tcp_listeners": "mqtt.listeners.tcp",
    "rabbitmq_mqtt.ssl_listeners": "mqtt.listeners.ssl",
    "rabbitmq_stomp.tcp_listeners": "stomp.listeners.tcp",
    "rabbitmq_stomp.ssl_listeners": "stomp.listeners.ssl",
    "rabbitmq_stomp.default_user.login": "stomp.default_user",
    "rabbitmq_stomp.default_user.passcode": "stomp.default_pass",
    "rabbitmq_web_stomp.tcp_config": "web_stomp.tcp.listener",
    "rabbitmq_stream.tcp_listeners": "stream.listeners.tcp",
    "rabbitmq_stream.ssl_listeners": "stream.listeners.ssl",
    "rabbitmq_auth_backend_ldap.vhost_access_query": "auth_ldap.queries.vhost_access",
    "rabbitmq_auth_backend_ldap.resource_access_query": "auth_ldap.queries.resource_access",
    "rabbitmq_auth_backend_ldap.topic_access_query": "auth_ldap.queries.topic_access",
    "rabbitmq_auth_backend_ldap.tag_queries": "auth_ldap.queries.tags",
}
"""Those that have another name in rabbitmq.conf. The others of the application `rabbit` only lose that prefix."""
_CONF_PREFIX_BY_ERLANG_PREFIX = {
    "rabbitmq_management.oauth_": "management.oauth_",
    "rabbitmq_management.listener.": "management.listener.",
    "rabbitmq_management.tcp_config.": "management.tcp.",
    "rabbitmq_management.ssl_config.": "management.ssl.",
    "rabbitmq_prometheus.tcp_config.": "prometheus.tcp.",
    "rabbitmq_prometheus.ssl_config.ssl_opts.": "prometheus.ssl.",
    "rabbitmq_prometheus.ssl_config.": "prometheus.ssl.",
    "rabbitmq_mqtt.retained_message_store_max_": "mqtt.retained_message_store.max_",
    "rabbitmq_mqtt.": "mqtt.",
    "rabbitmq_web_mqtt.tcp_config.": "web_mqtt.tcp.",
    "rabbitmq_web_mqtt.ssl_config.": "web_mqtt.ssl.",
    "rabbitmq_web_mqtt.": "web_mqtt.",
    "rabbitmq_stomp.": "stomp.",
    "rabbitmq_web_stomp.tcp_config.": "web_stomp.tcp.",
    "rabbitmq_web_stomp.ssl_config.": "web_stomp.ssl.",
    "rabbitmq_web_stomp.": "web_stomp.",
    "rabbitmq_stream.": "stream.",
    "rabbitmq_amqp1_0.": "amqp1_0.",
    "rabbitmq_auth_backend_cache.": "auth_cache.",
    "rabbitmq_auth_backend_http.": "auth_http.",
    "rabbitmq_auth_backend_ldap.": "auth_ldap.",
    "rabbit.": "",
}


def from_conf(text: str, source: str, variables: Mapping[str, str]) -> Iterator[ConfEntry | Include]:
    """Read rabbitmq.conf or a file of conf.d. `$(NAME)` stands for a variable.

    Raises:
        ConfigError: RabbitMQ would not start with this file either. The line is not quoted: it may hold a password.
    """
    for number, line in enumerate(
        _MULTILINE_VALUE_PATTERN.sub(_join_multiline_value, text).split("\n"), start=1
    ):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        if included := _INCLUDE.fullmatch(line.strip()):
            yield Include(included[1].strip("'\""), f"{source}: line {number}")
            continue
        match = _LINE.fullmatch(line.strip())
        if match is None:
            raise ConfigError(f"{source}: line {number} is not key = value")
        value = match["plain"] if match["quoted"] is None else match["quoted"]
        try:
            value = _VARIABLE_PATTERN.sub(lambda name: variables[name[1]], value)
        except KeyError as error:
            raise ConfigError(f"{source}: line {number} needs the variable {error.args[0]}") from None
        yield ConfEntry(match["key"], value, source, match["key"])


def from_erlang_config(text: str, source: str) -> Iterator[ConfEntry]:
    """Read advanced.config or rabbitmq.config. Raises ConfigError."""
    applications = _proplist_pairs(_parse_erlang_term(text, source))
    if applications is None:
        raise ConfigError(f"{source}: is not a list of applications with their settings")
    for application, settings in applications:
        if settings:
            yield from _flatten_term(str(application), settings, source)


def from_erlang_flags(text: str, source: str) -> Iterator[ConfEntry]:
    """Read flags such as `-rabbit heartbeat 30 +S 2:2`. Those for Erlang itself become keys that mean nothing."""
    try:
        words = shlex.split(text, posix=False)
    except ValueError as error:
        raise ConfigError(f"{source}: {error}") from None
    flags: list[list[str]] = []
    for word in words:
        if not flags or re.match(r"[-+][A-Za-z]", word):
            flags.append([])
        flags[-1].append(word)
    for flag, *rest in flags:
        if flag in (COOKIE_FLAG, DISTRIBUTION_FLAG):
            yield ConfEntry(flag, " ".join(rest).strip("'\""), source, flag)
            continue
        if not flag.startswith("-rabbit") or not rest or len(rest) % 2:
            yield ConfEntry(flag, "", source, flag)
            continue
        for key, value in zip(rest[::2], rest[1::2], strict=True):
            try:
                term = parse_term(value.strip("'"))
            except ValueError:
                term = value  # such as a path whose quotes a shell has taken
            yield from _flatten_term(f"{flag[1:]}.{key}", term, source)


def plugins_of(text: str, source: str) -> list[str]:
    """Read the file enabled_plugins. Raises ConfigError."""
    plugins = _parse_erlang_term(text, source)
    if not isinstance(plugins, list) or not all(isinstance(each, str) for each in plugins):
        raise ConfigError(f"{source}: is not a list such as [rabbitmq_management].")
    return [str(each) for each in plugins]


def parse_size(entry: ConfEntry) -> int:
    """Read a number as RabbitMQ does: `1GB` is decimal, `1G` and `1GiB` are binary."""
    try:
        return units.parse_size(entry.value, is_letter_binary=True)
    except ValueError:
        raise ConfigError(f"{entry.origin}: {entry.value!r} is not a number, or a size such as 2GB") from None


def _join_multiline_value(entry: re.Match[str]) -> str:
    """The later lines keep their numbers. A comment of Erlang ends with its line, so it goes."""
    lines = [_ERLANG_COMMENT.sub(r"\1", line).strip() for line in entry[2].split("\n")]
    return f"{entry[1]} = '{' '.join(lines).strip()}'" + "\n" * (len(lines) - 1)


def _parse_erlang_term(text: str, source: str) -> Term:
    if not re.sub(r"%.*", "", text).strip():
        return []
    try:
        return parse_term(text)
    except ValueError as error:
        raise ConfigError(f"{source}: is not an Erlang term: {error}") from None


def _proplist_pairs(term: Term) -> list[tuple[Term, Term]] | None:
    """The keys and values of a list such as `[{a, 1}, {b, 2}]`; None for any other term."""
    pairs = [(each[0], each[1]) for each in term if isinstance(each, tuple) and len(each) == 2]
    return pairs if isinstance(term, list) and len(pairs) == len(term) else None


def _flatten_term(name: str, term: Term, source: str) -> Iterator[ConfEntry]:
    renamed = (
        new + name.removeprefix(old)
        for old, new in _CONF_PREFIX_BY_ERLANG_PREFIX.items()
        if name.startswith(old)
    )
    key = _ERLANG_KEYS.get(name) or next(renamed, name)
    if key.startswith("auth_ldap.queries."):
        yield ConfEntry(key, format_term(term), source, name)
    elif key == STATIC_SHOVELS_KEY:
        names = [each for each, _ in _proplist_pairs(term) or () if isinstance(each, str)]
        yield ConfEntry(key, ", ".join(names), source, name)
    elif isinstance(term, str):
        yield ConfEntry(key, str(term), source, name)
    elif not term:
        yield ConfEntry(key, "none", source, name)
    elif (listed := _list_entries(key, term)) is not None:
        yield from (ConfEntry(f"{key}{ending}", str(value), source, name) for ending, value in listed)
    elif key.endswith(".ip") and isinstance(term, tuple):
        yield ConfEntry(key, _host_text(term), source, name)
    elif pairs := _proplist_pairs(term):
        for inner, value in pairs:
            yield from _flatten_term(f"{name}.{inner}", value, source)
    else:
        yield ConfEntry(key, "", source, name)


def _list_entries(key: str, items: Sequence[Term]) -> list[tuple[str, Term]] | None:
    """If rabbitmq.conf has a line for each item of this list: how the key of each ends, and its value."""
    numbered = [(f".{number}", each) for number, each in enumerate(items, start=1)]
    if key == "loopback_users":
        return [("", "none"), *[(f".{user}", "true") for user in items]]
    if key == CLASSIC_NODES_KEY:  # a list of nodes, or that list and a type of node
        return (
            numbered if isinstance(items[0], str) else [(f".{at}", each) for at, each in enumerate(items[0])]
        )
    if key == "default_user_tags":
        return [(f".{tag}", "true") for tag in items]
    if key == "default_permissions":
        return list(zip((".configure", ".write", ".read"), items, strict=False))
    if key == "default_consumer_prefetch" and len(items) == 2:
        return [(".global", items[0]), ("", items[1])]
    if key in ("vm_memory_high_watermark", "disk_free_limit") and len(items) == 2:
        return [(f".{str(items[0]).removeprefix('mem_')}", items[1])]
    if key == "auth_backends":
        return [(at + role, backend) for at, each in numbered for role, backend in _backends_by_role(each)]
    if key == "auth_cache.cached_backend":
        return _backends_by_role(tuple(items))
    if key in ("auth_ldap.dn_lookup_bind", "auth_ldap.other_bind"):
        texts = [each if isinstance(each, str) else "encrypted:" for each in items]
        return list(zip((".user_dn", ".password"), texts, strict=False))
    if key.endswith(("listeners.tcp", "listeners.ssl")):
        return [
            (at, each if isinstance(each, str) else ":".join(map(_host_text, each))) for at, each in numbered
        ]
    is_list = key in (
        "auth_mechanisms",
        "auth_ldap.servers",
        "web_mqtt.allow_origins",
        "web_stomp.allow_origins",
    )
    return numbered if is_list or key.endswith((".versions", ".ciphers")) else None


def _backends_by_role(backend: Term) -> list[tuple[str, Term]]:
    """Of a pair, the first one checks logins, and the second one permissions."""
    if isinstance(backend, tuple):
        return list(zip((".authn", ".authz"), backend, strict=False))
    return [("", backend)]


def _host_text(term: Term) -> str:
    """Erlang writes an IP address as a tuple of numbers: four for IPv4, eight for IPv6."""
    if not isinstance(term, tuple):
        return str(term)
    if len(term) == 4:
        return ".".join(map(str, term))
    return ":".join(
        f"{int(str(part)):x}" if str(part).isdecimal() else str(part).removeprefix("16#") for part in term
    )
