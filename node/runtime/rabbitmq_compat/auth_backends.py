"""Translates RabbitMQ's chain of backends: `auth_backends.*`, `auth_cache.*`, `auth_http.*` and `auth_ldap.*`.

Nobody gets more than RabbitMQ would give. So a backend with a key that Warren cannot follow is skipped, and if
none is left, nobody logs in. Neither stops the start. Only LDAP without a rule for permissions does, because its
operator must choose one.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from node.auth.remote.ldap_queries import read_query, read_tag_queries
from node.config.auth_backends import REMOTE_BACKENDS, BackendPair, parse_backend_pair
from node.config.settings import ConfigError
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry
from node.runtime.rabbitmq_compat.keys import Keys

TIMEOUT_MS_MIN: Final = 100
TIMEOUT_MS_MAX: Final = 60_000
NO_LDAP_RULE_TEXT: Final = (
    "nothing says what the users of the LDAP directory may do: set auth_ldap.queries.vhost_access or "
    "auth_ldap.queries.resource_access (vhost_access_query or resource_access_query in advanced.config), or make "
    "internal the authz backend; auth_ldap.queries.vhost_access = {constant, true} lets each of them do anything"
)

_TLS_FILES: Final = {"cacertfile": "ca_file", "certfile": "certificate_file", "keyfile": "key_file"}
_LDAP_SETTINGS_BY_KEY: Final = {
    "user_dn_pattern": "ldap_user_dn_pattern",
    "user_bind_pattern": "ldap_user_bind_pattern",
    "dn_lookup_attribute": "ldap_lookup_attribute",
    "dn_lookup_base": "ldap_lookup_base",
    "group_lookup_base": "ldap_group_base",
    "dn_lookup_bind": "ldap_lookup_bind",
    "dn_lookup_bind.user_dn": "ldap_lookup_bind",
    "dn_lookup_bind.password": "ldap_lookup_password",
    "other_bind": "ldap_query_bind",
    "other_bind.user_dn": "ldap_query_bind",
    "other_bind.password": "ldap_query_password",
}
_LDAP_QUERY_SETTINGS: Final[dict[str, tuple[str, Callable[[str], object]]]] = {
    "vhost_access": ("ldap_vhost_query", read_query),
    "resource_access": ("ldap_resource_query", read_query),
    "topic_access": ("ldap_topic_query", read_query),
    "tags": ("ldap_tag_queries", read_tag_queries),
}
_IGNORABLE_LINE_PATTERN: Final = re.compile(
    r"auth_\w+\.(log|idle_timeout|(connection_)?pool_size|anon_auth|connection_timeout|authorization_failure_disclosure"
    r"|ssl_hostname_verification|servers|ssl_options(\.(verify|fail_if_no_peer_cert|hostname_verification|sni|password"
    r"|server_name_indication|customize_hostname_check.*|versions.*|ciphers.*|honor_\w+|\w+_renegotiat\w+|reuse_sessions"
    r"|log_\w+))?)=.*|auth_\w+\.ssl_options\.(crl_check=false|depth=[1-9]\d*)"
)
"""Lines without effect that let nobody else in."""


class UnusableBackend(ConfigError):
    """The keys of `backend` cannot be followed. Translate again without it."""

    def __init__(self, backend: str, reason: str) -> None:
        super().__init__(reason)
        self.backend = backend


class BackendTranslator:
    """`unusable` are those to skip, each with the reason."""

    def __init__(self, keys: Keys, unusable: Mapping[str, str]) -> None:
        self._keys, self._unusable = keys, unusable
        self._timeout: tuple[int, ConfEntry] | None = None

    def translate(self, entries: list[ConfEntry]) -> set[str]:
        """`entries` are those of `auth_backends`. Returns the backends in use. Raises UnusableBackend."""
        if entries[-1].name.startswith("rabbit."):  # a list in Erlang terms replaces the whole chain
            entries = [entry for entry in entries if entry.source == entries[-1].source]
        places = list(self._usable_steps(entries))
        if not places:
            self._keys.put("stored_user_login", "false", entries[0])
            self._keys.notes.append(
                f"{entries[0].source}: no backend is left in auth_backends, so nobody can log in by it: "
                "correct the keys, or add the backend internal for the stored users"
            )
            return set()
        steps = [step for step, _, _ in places]
        used = {name for step in steps for name in step}
        if used.isdisjoint(REMOTE_BACKENDS) and all(step.authn == step.authz for step in steps):
            if "internal" not in used:
                self._keys.put("stored_user_login", "false", places[0][1])
            return used
        self._keys.put("auth_backends", ",".join(map(str, steps)), places[0][1])
        self._cache(
            [(entry, is_cached) for step, entry, is_cached in places if set(step) & {*REMOTE_BACKENDS}]
        )
        for backend in sorted(used & {*REMOTE_BACKENDS}):
            self._translate_remote_backend(backend, places[0][1])
        return used

    # The chain

    def _usable_steps(self, entries: list[ConfEntry]) -> Iterator[tuple[BackendPair, ConfEntry, bool]]:
        """Each step with its entry, and whether it is cached. As RabbitMQ, it skips one whose plugin is not enabled."""
        places: dict[str, list[ConfEntry]] = {}
        for entry in entries:
            places.setdefault(entry.key.split(".")[1], []).append(entry)
        prefix = "auth_cache.cached_backend"
        cached = [entry for key, entry in self._keys.remaining.items() if key.startswith(prefix)]
        for number in sorted(places, key=lambda number: number.zfill(9)):
            place = places[number]
            try:
                written = _authn_authz_pair(place, f"auth_backends.{number}")
                behind = (
                    _authn_authz_pair(cached, prefix)
                    if cached and "cache" in written
                    else ("internal", "internal")
                )
            except ConfigError as error:
                self._keys.notes.append(f"{place[0].origin} is skipped: {error}")
                continue
            names = [
                inner if outer == "cache" else outer for outer, inner in zip(written, behind, strict=True)
            ]
            text = "+".join(dict.fromkeys(names))
            try:
                step = parse_backend_pair(text)
            except ValueError:
                step = None
            obstacles = [self._skip_reason(each) for each in names]
            if step is None or any(obstacles):
                reason = next(filter(None, obstacles), f"Warren cannot use {text}")
                self._keys.notes.append(f"{place[0].origin} is skipped: {reason}")
            else:
                yield step, place[0], {*written}.isdisjoint(REMOTE_BACKENDS)
            for entry in place:
                self._keys.remaining.pop(entry.key, None)
            for entry in cached if "cache" in written else ():
                self._keys.remaining.pop(entry.key, None)

    def _skip_reason(self, backend: str) -> str | None:
        if backend in REMOTE_BACKENDS and _plugin_of(backend) not in self._keys.plugins:
            return f"{_plugin_of(backend)} is not enabled"
        if backend == "oauth2" and "oauth_resource_server_id" not in self._keys.settings:
            return "auth_oauth2.resource_server_id is missing"
        return self._unusable.get(backend)

    def _cache(self, remote: list[tuple[ConfEntry, bool]]) -> None:
        """A node has one time for all servers, so it caches only if RabbitMQ would cache each."""
        if uncached := [entry for entry, is_cached in remote if not is_cached]:
            self._keys.put("auth_cache_ttl_ms", 0, uncached[0])
            return
        self._keys.copy("auth_cache.cache_ttl", "auth_cache_ttl_ms")
        self._keys.copy("auth_cache.cache_refusals", "auth_cache_refusals")

    # The servers

    def _translate_remote_backend(self, backend: str, chain: ConfEntry) -> None:
        try:
            if backend == "http":
                self._translate_http(chain)
            else:
                self._translate_ldap()
        except ConfigError as error:
            raise UnusableBackend(backend, str(error)) from None
        for key, entry in self._keys.remaining.items():
            if key.startswith(f"auth_{backend}.") and not _IGNORABLE_LINE_PATTERN.fullmatch(
                f"{key}={entry.value}"
            ):
                raise UnusableBackend(backend, f"{entry.origin}: Warren cannot follow this key: remove it")

    def _translate_http(self, chain: ConfEntry) -> None:
        for path in ("user", "vhost", "resource", "topic"):
            self._keys.copy(f"auth_http.{path}_path", f"auth_http_{path}_url")
        self._keys.put("auth_http_method", "get", chain)
        self._keys.copy("auth_http.http_method", "auth_http_method")
        self._translate_timeout("auth_http.request_timeout")
        self._translate_tls("auth_http", "auth_http")

    def _translate_ldap(self) -> None:
        scheme = "ldaps" if self._keys.take_flag("auth_ldap.use_ssl") else "ldap"
        port = self._keys.remaining.pop("auth_ldap.port", None)
        keys = [key for key in self._keys.remaining if key.startswith("auth_ldap.servers.")]
        if servers := [
            self._keys.remaining.pop(key) for key in sorted(keys, key=lambda key: (len(key), key))
        ]:
            hosts = [f"[{each.value}]" if each.value.count(":") > 1 else each.value for each in servers]
            urls = [f"{scheme}://{host}:{port.value if port else 389}" for host in hosts]
            self._keys.put("ldap_servers", ",".join(urls), servers[0])
        self._keys.copy("auth_ldap.use_starttls", "ldap_starttls")
        for key, setting in _LDAP_SETTINGS_BY_KEY.items():
            entry = self._keys.remaining.pop(f"auth_ldap.{key}", None)
            if entry is not None and entry.value.startswith("encrypted:"):
                raise ConfigError(
                    f"{entry.origin}: Warren cannot decrypt it: remove it, and set {setting}_file"
                )
            if entry is not None and (entry.value != "none" or setting.endswith("password")):
                self._keys.put(setting, entry.value, entry)
        for key, (setting, read) in _LDAP_QUERY_SETTINGS.items():
            if entry := self._keys.remaining.pop(f"auth_ldap.queries.{key}", None):
                try:
                    read(entry.value)
                except ValueError as error:
                    raise ConfigError(f"{entry.origin}: {error}") from None
                self._keys.put(setting, entry.value, entry)
        self._translate_timeout("auth_ldap.timeout")
        self._translate_tls("auth_ldap", "ldap")

    def _translate_tls(self, key_prefix: str, prefix: str) -> None:
        for key, setting in _TLS_FILES.items():
            self._keys.copy(f"{key_prefix}.ssl_options.{key}", f"{prefix}_{setting}")
        verify = self._keys.remaining.pop(f"{key_prefix}.ssl_options.verify", None)
        if verify is not None and verify.value != "verify_peer":
            self._keys.notes.append(
                f"{verify.origin}: Warren always verifies the server: name its CA in cacertfile beside this key"
            )

    def _translate_timeout(self, key: str) -> None:
        """A node has one for all servers: the longest."""
        if (entry := self._keys.remaining.pop(key, None)) is None:
            return
        if entry.value != "infinity" and not re.fullmatch(r"[0-9]{1,20}", entry.value):
            raise ConfigError(f"{entry.origin}: must be a number of milliseconds")
        wanted_ms = None if entry.value == "infinity" else int(entry.value)
        longest = self._keys.within(wanted_ms, entry, least=TIMEOUT_MS_MIN, most=TIMEOUT_MS_MAX), entry
        if self._timeout is not None and self._timeout[0] != longest[0]:
            (_, shorter), longest = sorted([self._timeout, longest])
            self._keys.notes.append(
                f"{shorter.origin} has no effect: all servers have the longer time of {longest[1].name}"
            )
        self._timeout = longest
        self._keys.put("auth_timeout_ms", *longest)


def _authn_authz_pair(entries: list[ConfEntry], key: str) -> tuple[str, str]:
    """The backends for authentication and for authorization. If only one is named, it serves for both."""
    names = {each.key.removeprefix(key): each.value.removeprefix("rabbit_auth_backend_") for each in entries}
    if names.keys() != {""} and not names.keys() <= {".authn", ".authz"}:
        raise ConfigError(f"{entries[-1].origin}: name one backend, or one as authn and one as authz")
    ordered = ["oauth2" if names[role] == "oauth" else names[role] for role in sorted(names)]
    return ordered[0], ordered[-1]


def _plugin_of(backend: str) -> str:
    return f"rabbitmq_auth_backend_{backend}"
