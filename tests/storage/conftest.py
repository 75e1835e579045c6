"""A store in a temporary directory, with a writer and a loop that runs when the test says so."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import Configuration, Entry
from node.storage.environment import Environment
from node.storage.journal.journal import Journal
from node.storage.journal.record import Body, Journaled
from node.storage.log_store import LmdbStore
from node.storage.writer import Writer

FIRST = Configuration((1, 2, 3))
MAP_BYTES = 1 << 30
SEGMENT_BYTES = 64 << 10
"""Small, so that the ring of the journal turns in most tests."""


def entry(index: int, data: bytes = b"data", term: int = 1) -> Entry:
    """An entry whose time follows from its index."""
    return Entry(index, term, 1, 1000 + index, data)


def entries(lo: int, hi: int, data: bytes = b"data", term: int = 1) -> list[Entry]:
    """Entries lo..hi-1."""
    return [entry(index, data, term) for index in range(lo, hi)]


def finish(journal: Journal, body: Body, writes: Sequence[GroupWrite]) -> list[Journaled]:
    """Append a record for which there is space, and wait until it is durable."""
    journal.append(body)
    journaled = None
    while journaled is None:
        journal.wait()
        journaled = journal.advance(writes)
    return journaled


class Harness:
    """A store, its writer, and its loop. `durable` has the last turn that is wholly durable, for each report."""

    def __init__(
        self,
        path: Path,
        *,
        cache_bytes_max: int = 1 << 20,
        segment_bytes: int = SEGMENT_BYTES,
        sync: bool = False,
    ) -> None:
        self.path = path
        self.environment = Environment(
            path, cluster="c", node="n1", sync=sync, map_bytes=MAP_BYTES, segment_bytes=segment_bytes
        )
        self.store = LmdbStore(self.environment, cache_bytes_max)
        self.durable: list[int] = []
        self.reached = 0
        self.late_turns: Mapping[int, int] = {}
        self.failures: list[Exception] = []
        self._options = {"cache_bytes_max": cache_bytes_max, "segment_bytes": segment_bytes}
        self._number = 0
        self.loop = asyncio.new_event_loop()
        self.writer = Writer(self.store, self.loop, self._on_durable, self._on_failure)

    def _on_durable(self, number: int, late_turns: Mapping[int, int]) -> None:
        self.reached, self.late_turns = number, late_turns
        self.durable.append(min([number, *[turn - 1 for turn in late_turns.values()]]))
        self.loop.stop()

    def _on_failure(self, error: Exception) -> None:
        self.failures.append(error)
        self.loop.stop()

    def run(self) -> None:
        """One pass of the loop."""
        self.loop.call_soon(self.loop.stop)
        self.loop.run_forever()

    def wait(self) -> None:
        """Run the loop until the writer reports."""
        self.loop.run_forever()

    def note(self, *writes: GroupWrite) -> int:
        """Show writes without handing them to the writer yet."""
        self.store.note(list(writes))
        self._number += 1
        return self._number

    def write(self, *writes: GroupWrite) -> None:
        """Note, write, and wait until it is durable."""
        self.wait_for(self.submit(*writes))

    def submit(self, *writes: GroupWrite) -> int:
        """Note and write. Returns the number of the turn."""
        turn = list(writes)
        self.store.note(turn)
        self._number += 1
        self.writer.submit(self._number, turn)
        return self._number

    def wait_for(self, number: int) -> None:
        while not self.failures and (self.durable[-1] if self.durable else 0) < number:
            self.wait()

    def close(self) -> None:
        """End the writer and give the directory up."""
        self.writer.close()
        self.run()
        self.loop.close()
        self.environment.close()

    def crash(self) -> None:
        """End as if killed: what was appended to the journal stays there, and nothing more is flushed into LMDB."""
        self.writer._flusher.abandon()
        self.close()

    def reopen(self) -> Harness:
        """The same directory in a new life."""
        self.close()
        return Harness(self.path, **self._options)


@pytest.fixture
def harness(tmp_path: Path) -> Iterator[Harness]:
    """A store with group 1, without entries."""
    harness = Harness(tmp_path / "data")
    harness.store.form(1, FIRST)
    yield harness
    if harness.environment._opened is not None:
        harness.close()
