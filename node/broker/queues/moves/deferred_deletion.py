"""The rows that the store still has of a copy which has ended. They can be millions, so each checkpoint takes some.

A name of an imported stream gets its own row in the checkpoint that deletes the copy's. Until then, a restart reads the
copy's row, unless the name has changed and so has its own already. How far that has got differs between replicas.
"""

from dataclasses import dataclass, field
from typing import Any

from node.broker.queues.streams.names import NameTable
from node.broker.queues.streams.stream import Stream


@dataclass(slots=True)
class DeferredDeletion:
    """Args:
    key_suffixes: the keys of the rows, by their common prefixes. No list is empty.
    stream: the one that has got the names.
    tables: of that stream, by the prefixes of their names.
    """

    key_suffixes: dict[bytes, list[bytes]] = field(default_factory=dict)
    stream: Stream | None = None
    tables: dict[bytes, NameTable[Any]] = field(default_factory=dict)

    def follow(self, stream: Stream, tables: dict[bytes, NameTable[Any]]) -> None:
        self.stream, self.tables = stream, tables
        for table in tables.values():
            table.forgotten = []

    def stop_following(self) -> None:
        for table in self.tables.values():
            table.forgotten = None
        self.stream, self.tables = None, {}

    def take_forgotten_name_keys(self) -> list[bytes]:
        """The keys that cannot wait, because a restart would bring their names back."""
        keys = []
        for prefix, table in self.tables.items():
            keys += [prefix + name for name in table.forgotten or ()]
            table.forgotten = []
        return keys

    def take(self, count: int) -> list[bytes]:
        """The next keys to delete. The stream saves their names with its next checkpoint."""
        keys: list[bytes] = []
        while self.key_suffixes and (left := count - len(keys)):
            prefix, suffixes = next(iter(self.key_suffixes.items()))
            taken, suffixes[-left:] = suffixes[-left:], []
            keys += map(prefix.__add__, taken)
            if table := self.tables.get(prefix):
                for name in filter(table.__contains__, taken):
                    table.put(name, table[name])
            if not suffixes:
                del self.key_suffixes[prefix]
        return keys
