"""A cluster of one shard whose log a test writes, as the source of backups."""

import contextlib
import random
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from cluster.backup.stream import Entries, Header, LiveIndexes, Lost, Position, Record, Rows
from cluster.types import Entry
from node.backup.catalog import Catalog
from node.backup.keys import Identities
from node.backup.manifest import Manifest
from node.backup.parts import PartReader, live_entries
from node.backup.take import take_backup
from node.backup.targets.target import Target


class Notes(list[str]):
    """Progress that keeps the notes."""

    def begin(self, step: str, total: int) -> None: ...

    def advance(self, done: int) -> None: ...

    def note(self, text: str) -> None:
        self.append(text)


class FakeCluster:
    time_ms = 1_800_000_000_000

    def __init__(self, lineage: str = "a", ancestors: Sequence[tuple[str, int]] = ()) -> None:
        self.ancestors = ancestors
        self.metadata_index = 1
        self.lineage = lineage
        self.live: dict[int, Entry] = {}
        self.lost: set[int] = set()
        self.index = 0
        self.sent = 0
        self.recipients: Sequence[str] | None = None
        self.notes = Notes()
        self.before_end: Callable[[], object] = lambda: None
        self._random = random.Random(lineage)

    def publish(self, count: int, size_bytes: int = 1000) -> None:
        for _ in range(count):
            self.index += 1
            self.live[self.index] = Entry(self.index, 1, 1, self.index, self._random.randbytes(size_bytes))

    def consume(self, indexes: Iterable[int]) -> None:
        for index in list(indexes):
            del self.live[index]

    def backup(self, target: Target, *, is_full: bool = False, keep: int | None = None) -> Manifest:
        self.sent = 0
        return take_backup(self, target, self.notes, is_full=is_full, keep=keep, recipients=self.recipients)

    def entries(self) -> list[Entry]:
        return [entry for entry in self.live.values() if entry.index not in self.lost]

    def require_access(self) -> None: ...

    def record(self, manifest: Manifest) -> None: ...

    @contextlib.contextmanager
    def cut(self, previous: Manifest | Header | None, since: Mapping[int, int]) -> Iterator[Iterator[Record]]:
        is_incremental = previous is not None and previous.lineage == self.lineage
        yield self._records(is_incremental, since[1] if is_incremental else 0)

    def _records(self, is_incremental: bool, since: int) -> Iterator[Record]:
        groups = (Position(self.metadata_index, 1, 0, 16), Position(self.index, 1, 0, 16))
        yield Header(self.lineage, "test", self.time_ms, 3, is_incremental, groups, self.ancestors)
        yield Rows(0, [(b"key", b"value"), (b"empty", b"")])
        yield LiveIndexes(1, list(self.live))
        for index, entry in self.live.items():
            if index > since:
                self.sent += 1
                yield Lost(1, index) if index in self.lost else Entries(1, [entry])
        self.before_end()


def stored_entries(target: Target, manifest: Manifest, identities: Identities | None = None) -> list[Entry]:
    """What a restore would get."""
    reader = PartReader(target, identities=identities)
    return list(live_entries(reader, Catalog(target).manifest(manifest.id).groups[1]))
