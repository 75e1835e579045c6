"""The keys of rabbitmq.conf while they are translated: those that are left, and what the others have become."""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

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

    def put(self, setting: str, value: object, entry: ConfEntry) -> None:
        self.settings[setting] = Setting(str(value), entry)

    def copy(self, key: str, setting: str) -> None:
        if entry := self.remaining.pop(key, None):
            self.put(setting, entry.value, entry)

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
