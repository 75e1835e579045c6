"""The keys of rabbitmq.conf while they are translated: those that are left, and what the others have become."""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from node.config.rabbitmq_plugins import PLUGINS_BY_PROTOCOL
from node.config.settings import ConfigError
from node.runtime.rabbitmq_compat.conf_keys import ConfEntry


class Setting(NamedTuple):
    """A value as a flag of `warren serve` would have it, and the entry that it comes from."""

    value: str
    entry: ConfEntry


class Keys:
    """A rule takes its keys out of `remaining`, and puts settings. Of two entries with one key, the later one counts.

    Attributes:
        entries: all, in rising order of precedence.
        plugins: the enabled ones by name, each with where it is enabled.
        signing_keys: files with keys for tokens. A node reads only one file.
        unused: entries that have no effect.
        notes: further lines for the log.
    """

    def __init__(self, entries: Iterable[ConfEntry], plugins: Mapping[str, str]) -> None:
        self.entries = list(entries)
        self.plugins = {name: ConfEntry(name, "", source, name) for name, source in plugins.items()}
        self.remaining = {entry.key: entry for entry in self.entries}
        self.settings: dict[str, Setting] = {}
        self.signing_keys: list[ConfEntry] = []
        self.unused: list[ConfEntry] = []
        self.notes: list[str] = []
        self._chosen: dict[str, Setting] = {}

    def plugin_of(self, protocol: str) -> ConfEntry | None:
        """An enabled plugin that brings this protocol."""
        return next(
            (self.plugins[name] for name in PLUGINS_BY_PROTOCOL[protocol] if name in self.plugins), None
        )

    def put(self, setting: str, value: object, entry: ConfEntry) -> None:
        self.settings[setting] = Setting(str(value), entry)

    def put_alternative(self, setting: str, value: object, entry: ConfEntry) -> None:
        """For one of several keys with the same meaning. The last call counts, and the log names the others."""
        if (former := self._chosen.get(setting)) and former.value != str(value):
            self.notes.append(f"{former.entry.origin} has no effect: {entry.origin} goes first")
        self.put(setting, value, entry)
        self._chosen[setting] = self.settings[setting]

    def within(self, value: int | None, entry: ConfEntry, *, least: int = 0, most: int) -> int:
        """The nearest number that Warren allows. The log names the entry if that is another one. None: no limit."""
        if value is None or value > most:
            self.notes.append(f"{entry.origin} is lowered to {most}, the most that Warren allows")
            return most
        if value < least:
            self.notes.append(f"{entry.origin} is raised to {least}, the least that Warren allows")
        return max(value, least)

    def copy(self, key: str, setting: str) -> None:
        if entry := self.remaining.pop(key, None):
            self.put_alternative(setting, entry.value, entry)

    def take(self, pattern: str) -> list[ConfEntry]:
        """Take the entries whose keys match, in the order of their numbers."""
        keys = sorted(
            (key for key in self.remaining if re.fullmatch(pattern, key)),
            key=lambda key: re.sub(r"\d+", lambda number: number[0].zfill(9), key),
        )
        return [self.remaining.pop(key) for key in keys]

    def take_value(self, key: str, value: str) -> ConfEntry | None:
        """Take an entry only if it has this value."""
        entry = self.remaining.get(key)
        return self.remaining.pop(key) if entry is not None and entry.value == value else None

    def take_count(self, key: str) -> ConfEntry | None:
        """Take an entry only if it is a whole number. Any other is logged as one without effect."""
        entry = self.remaining.get(key)
        return self.remaining.pop(key) if entry and re.fullmatch(r"[0-9]{1,20}", entry.value) else None

    def take_limit(self, key: str) -> ConfEntry | None:
        """As `take_count`, or `infinity`."""
        return self.take_count(key) or self.take_value(key, "infinity")

    def take_none(self, key: str) -> ConfEntry | None:
        """Take a key that can only turn something off. Another value is a mistake, which must not leave it on."""
        if (entry := self.remaining.pop(key, None)) and entry.value != "none":
            raise ConfigError(f"{entry.origin}: must be none")
        return entry

    def take_flag(self, key: str, value: str = "true") -> ConfEntry | None:
        """Take a boolean. Returns its entry if it has this value."""
        if (entry := self.remaining.pop(key, None)) and entry.value not in ("true", "false"):
            raise ConfigError(f"{entry.origin}: must be true or false")
        return entry if entry and entry.value == value else None
