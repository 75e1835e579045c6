"""Turns the files of a RabbitMQ cluster into the settings with which a node forms or joins one cluster.

A node that has never been a member stops if that is not possible, because it would be a broker of its own behind the
cluster's address. A member always starts, and keeps the name that its data have.
"""

import contextlib
import os
import re
from collections.abc import Set
from pathlib import Path

from node.config.addresses import Address
from node.config.formation_hints import FormationHints
from node.config.model import SECRET_CHARACTERS_MIN
from node.config.settings import ENV_PREFIX, Config, ConfigError
from node.config.textfile import TextError, read_text
from node.runtime.rabbitmq_compat.conf_keys import DISTRIBUTION_FLAG, ConfEntry
from node.runtime.rabbitmq_compat.cookie import NoCookieError, secret_of, take_cookie
from node.runtime.rabbitmq_compat.keys import Keys
from node.runtime.rabbitmq_compat.peer_discovery import (
    Layout,
    NoClusterError,
    take_layout,
    take_size,
)
from node.storage.data_directory import stored_name

DISTRIBUTION_PORT = 25672
"""RabbitMQ's port between nodes. The firewalls of its users leave that one open."""
MANUAL = "docs/operations/rabbitmq-clusters.md"
_BY_HAND = f"set {ENV_PREFIX}NAME, {ENV_PREFIX}PEERS and {ENV_PREFIX}CLUSTER_SECRET on each node"
_PORT_KEYS = (
    r"RABBITMQ_DIST_PORT|distribution\.listener\.port_range\.m(in|ax)|kernel\.inet_dist_listen_m(in|ax)"
)
_ENV_FILE = "etc/rabbitmq/rabbitmq-env.conf"
_CONFIG_FILE_PATTERN = re.compile(
    r"""^\s*(?:export\s+)?(?:RABBITMQ_)?CONFIG_FILE=["']?/([^"'\s]+)""", re.MULTILINE
)
_CLUSTER_KEY_PATTERN = re.compile(
    r"^[^#%\n]*(classic_config\.nodes|peer_discovery_backend|cluster_nodes)", re.MULTILINE
)
_ERLANG_TLS_PATTERN = re.compile(r"^[^#\n]*inet6?_tls", re.MULTILINE)


def translate_formation(
    translation: Keys, own: Config, explicit: Set[str], *, root: Path, data: Path
) -> FormationHints:
    """Adds to the settings and notes of `translation`, and takes what it uses out of the unused keys.

    `own` has Warren's own settings, of which those in `explicit` go first.

    Raises:
        ConfigError
    """
    keys = Keys(translation.unused, {})
    if own.peers or own.seeds:
        hints = FormationHints(take_size(keys))  # the probes of RabbitMQ's operator still depend on it
    else:
        hints = _Formation(keys, own, explicit, root, stored_name(data)).translate()
    translation.settings |= keys.settings
    translation.notes += keys.notes
    translation.unused = [each for each in translation.unused if each.key in keys.remaining]
    return hints


class _Formation:
    """`member_name` is empty unless the data directory belongs to a cluster."""

    def __init__(self, keys: Keys, own: Config, explicit: Set[str], root: Path, member_name: str) -> None:
        self._keys = keys
        self._own = own
        self._explicit = explicit
        self._root = root
        self._member_name = member_name
        self._port = (own if "cluster" in explicit else Config()).cluster.port
        self._has_short_cookie = False

    def translate(self) -> FormationHints:
        size = take_size(self._keys)
        if self._member_name and not self._explicit & {"name", "former_name"}:
            self._keys.put("name", self._member_name, ConfEntry("name", "", "", "the data directory"))
        try:
            layout = take_layout(self._keys, os.environ, size)
            if layout is None:
                self._check_unread_file()
            is_joinable = self._put_secret(layout)
            if layout is None or not is_joinable:
                return FormationHints(size, has_short_cookie=self._has_short_cookie)
            self._put_addresses(layout)
        except NoClusterError as error:
            problem = f"{error.entry.origin} asks for a cluster, but {error}"
            remedy = "" if isinstance(error.__cause__, NoCookieError) else f": {_BY_HAND}"
            if not self._member_name:
                raise ConfigError(f"{problem}{remedy} ({MANUAL})") from None
            self._keys.notes.append(f"{problem}{remedy} ({MANUAL})")
            return FormationHints(wanted_by=error.entry.name)
        if not self._member_name:
            self._keys.notes += _notes_on_first_start(layout)
        wanted_by = layout.entry.name if self._member_name and layout.has_others else ""
        if self._member_name not in ("", layout.name):
            size = 0  # it began alone, and must pass its probes until the others have joined it
        electors = 0 if self._member_name else layout.electors
        return FormationHints(size, electors, wanted_by, self._has_short_cookie)

    def _put_secret(self, layout: Layout | None) -> bool:
        """Returns whether other nodes can connect. Those of a single node's cluster may name it in their own files.

        Raises:
            NoClusterError
        """
        asking = layout.entry if layout is not None and layout.has_others else None
        if self._has_erlang_tls() and self._own.cluster_certificate_file is None:
            if asking is not None:
                files = f"{ENV_PREFIX}CLUSTER_CERTIFICATE_FILE, _KEY_FILE and _CA_FILE"
                raise NoClusterError(asking, f"its nodes would lose the TLS between them without {files}")
            return False
        if self._own.cluster_secret:
            return True
        try:
            cookie = take_cookie(self._keys, os.environ, self._root)
        except NoCookieError as error:
            if asking is not None:
                raise NoClusterError(asking, f"it has no secret: {error}") from error
            return False
        is_short = len(cookie.value) < SECRET_CHARACTERS_MIN
        if is_short and layout is None:
            self._keys.notes.append(
                f"{cookie.origin} has fewer than {SECRET_CHARACTERS_MIN} characters, so no node can join this one "
                "unless cluster_formation names that node here"
            )
            return False
        self._has_short_cookie = is_short
        self._keys.put("cluster_secret", secret_of(cookie.value), cookie)
        self._put_listener(cookie)
        return True

    def _has_erlang_tls(self) -> bool:
        flag = self._keys.remaining.get(DISTRIBUTION_FLAG)
        texts = [flag.value if flag else "", self._text_of(_ENV_FILE)]
        return any(map(_ERLANG_TLS_PATTERN.search, texts))

    def _check_unread_file(self) -> None:
        """Raises NoClusterError if a file that only rabbitmq-env.conf names has the keys of a cluster."""
        for named in _CONFIG_FILE_PATTERN.findall(self._text_of(_ENV_FILE)):
            for name in (named, f"{named}.conf", f"{named}.config"):
                file = str(self._root / name)
                is_read = name.startswith("etc/rabbitmq/rabbitmq.") or "RABBITMQ_CONFIG_FILE" in os.environ
                if not is_read and _CLUSTER_KEY_PATTERN.search(self._text_of(name)):
                    reason = (
                        "that file is read only if the container's variable RABBITMQ_CONFIG_FILE names it"
                    )
                    raise NoClusterError(ConfEntry(name, "", "", file), reason)

    def _text_of(self, name: str) -> str:
        """Empty if the file cannot be read."""
        with contextlib.suppress(TextError):
            return read_text(self._root / name)
        return ""

    def _put_listener(self, cookie: ConfEntry) -> None:
        if "cluster" in self._explicit:
            return
        ports = [each for each in self._keys.take(_PORT_KEYS) if not each.key.endswith("max")]
        interfaces = self._keys.take(r"distribution\.listener\.interface")
        if ports and not re.fullmatch(r"[0-9]{1,5}", ports[0].value):
            raise ConfigError(f"{ports[0].origin}: must be a port")
        self._port = int(ports[0].value) if ports else DISTRIBUTION_PORT
        host = interfaces[0].value if interfaces else "0.0.0.0"  # noqa: S104
        self._keys.put("cluster", Address(host, self._port), (*ports, *interfaces, cookie)[0])

    def _put_addresses(self, layout: Layout) -> None:
        """Raises NoClusterError."""
        keys, entry = self._keys, layout.entry
        is_named = "name" in self._explicit
        name = self._own.name if is_named else self._member_name or layout.name
        founders, seeds = dict(layout.founders), list(layout.seeds)
        if name != layout.name and layout.name in founders:
            if not self._member_name:
                raise NoClusterError(
                    entry, f"the others take this node for {layout.name!r}, not for {name!r}"
                )
            seeds = [host for each, host in founders.items() if each != layout.name] + seeds
            founders = {}
        if not is_named:
            keys.put("name", name, entry)
        keys.put("peers", ",".join(f"{each}={self._at(host)}" for each, host in founders.items()), entry)
        keys.put("seeds", ",".join(map(self._at, seeds)), entry)
        if layout.host and "advertise" not in self._explicit:
            keys.put("advertise", self._at(layout.host), entry)

    def _at(self, host: str) -> str:
        return str(Address(host, self._port))


def _notes_on_first_start(layout: Layout) -> list[str]:
    """RabbitMQ's first node begins alone, so a deployment may start the others only once that one is ready."""
    count = max(len(layout.founders), layout.electors)
    if count <= 1:
        return []
    note = (
        f"unless this node finds a running cluster, a new one begins only when {count} nodes run and find "
        f"each other by name, so none of them may wait until another one is healthy ({MANUAL})"
    )
    return [note]
