"""A standby's copy in memory, in which every entry is durable at once."""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence

from cluster.backup.stream import Span
from cluster.replication.state_machine import Row
from cluster.standby.copy import Instant
from cluster.types import Entry


class MemoryCopy:
    """Implements `Copy`. `on_step` gets the name of each step before it is taken, and may raise."""

    def __init__(self) -> None:
        self.instant: Instant | None = None
        self.rows: dict[int, dict[bytes, bytes]] = defaultdict(dict)
        self.entries: dict[int, dict[int, Entry]] = defaultdict(dict)
        self.on_step: Callable[[str], None] = lambda _: None
        self.crash()

    def crash(self) -> None:
        """Lose what is staged, and a full copy that is not committed."""
        self._target = self.entries
        self._rows: list[tuple[int, Row]] = []
        self._dead: list[tuple[int, Span]] = []
        self._hollow: list[tuple[int, Entry]] = []

    def discard(self) -> None:
        self.on_step("discard")
        self.crash()
        cuts = dict(enumerate(self.instant.groups if self.instant else ()))
        for group, entries in self.entries.items():
            for index in [index for index in entries if group not in cuts or index > cuts[group].index]:
                del entries[index]

    def begin(self, *, is_full: bool) -> None:
        self.on_step("begin")
        self._target = defaultdict(dict) if is_full else self.entries

    def put_entries(self, group: int, entries: Sequence[Entry]) -> None:
        self.on_step("put_entries")
        self._target[group].update({entry.index: entry for entry in entries})

    def stage_rows(self, group: int, rows: Sequence[Row]) -> None:
        self.on_step("stage_rows")
        self._rows += [(group, row) for row in rows]

    def stage_dead(self, group: int, spans: Sequence[Span]) -> None:
        self.on_step("stage_dead")
        self._dead += [(group, span) for span in spans]

    def stage_hollow(self, group: int, entries: Sequence[Entry]) -> None:
        self.on_step("stage_hollow")
        self._hollow += [(group, entry) for entry in entries]

    def commit(self, instant: Instant, replaced: Collection[int]) -> None:
        self.on_step("commit")
        if self._target is not self.entries:
            self.entries, self.rows = self._target, defaultdict(dict)
        for group in replaced:
            self.rows[group] = {}
        for group, (key, value) in self._rows:
            if value is None:
                self.rows[group].pop(key, None)
            else:
                self.rows[group][key] = value
        self.instant, self._rows = instant, []

    def delete_dead(self) -> None:
        self.on_step("delete_dead")
        for group, (first, last) in self._dead:
            for index in range(first, last + 1):
                self.entries[group].pop(index, None)
        for group, entry in self._hollow:
            if entry.index in self.entries[group]:
                self.entries[group][entry.index] = entry
        self._dead, self._hollow = [], []
