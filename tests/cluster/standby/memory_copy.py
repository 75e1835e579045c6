"""A standby's copy in memory, in which every entry is durable at once."""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence

from cluster.backup.rounds import PartialCopy
from cluster.backup.stream import Span
from cluster.replication.state_machine import Row
from cluster.standby.copy import RecoveryPoint
from cluster.types import Entry


class MemoryCopy:
    """Implements `Copy`. `on_step` gets the name of each step before it is taken, and may raise."""

    def __init__(self) -> None:
        self.instant: RecoveryPoint | None = None
        self.rows: dict[int, dict[bytes, bytes]] = defaultdict(dict)
        self.entries: dict[int, dict[int, Entry]] = defaultdict(dict)
        self.on_step: Callable[[str], None] = lambda _: None
        self.partial: PartialCopy | None = None
        self._target = self.entries
        self.crash()

    def crash(self) -> None:
        """Lose what is staged."""
        self._rows: list[tuple[int, Row]] = []
        self._dead: list[tuple[int, Span]] = []
        self._hollow: list[tuple[int, Entry]] = []

    def discard(self) -> None:
        self.on_step("discard")
        self._discard()

    def _discard(self) -> None:
        self._target, self.partial = self.entries, None
        self._keep([cut.index for cut in self.instant.groups] if self.instant else [])

    def _keep(self, indexes: list[int]) -> None:
        self.crash()
        for group, entries in self._target.items():
            for index in [index for index in entries if group >= len(indexes) or index > indexes[group]]:
                del entries[index]

    def begin(self, partial: PartialCopy) -> None:
        self.on_step("begin")
        if partial.entries:
            self._keep([received.index for received in partial.groups])
        else:
            self._discard()
            self._target = defaultdict(dict) if partial.is_full else self.entries
        self.partial = partial

    def put_entries(self, group: int, entries: Sequence[Entry]) -> None:
        self.on_step("put_entries")
        assert self.partial is not None
        self._target[group].update({entry.index: entry for entry in entries})
        self.partial = self.partial.with_entries(group, entries)

    def save_entries(self) -> None:
        self.on_step("save_entries")

    def drop_entries(self, group: int, spans: Sequence[Span]) -> None:
        self.on_step("drop_entries")
        for first, last in spans:
            for index in range(first, last + 1):
                self._target[group].pop(index, None)

    def stage_rows(self, group: int, rows: Sequence[Row]) -> None:
        self.on_step("stage_rows")
        self._rows += [(group, row) for row in rows]

    def stage_dead(self, group: int, spans: Sequence[Span]) -> None:
        self.on_step("stage_dead")
        self._dead += [(group, span) for span in spans]

    def stage_hollow(self, group: int, entries: Sequence[Entry]) -> None:
        self.on_step("stage_hollow")
        self._hollow += [(group, entry) for entry in entries]

    def commit(self, instant: RecoveryPoint, replaced: Collection[int]) -> None:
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
        self.instant, self.partial, self._rows = instant, None, []

    def delete_dead(self) -> None:
        self.on_step("delete_dead")
        for group, (first, last) in self._dead:
            for index in range(first, last + 1):
                self.entries[group].pop(index, None)
        for group, entry in self._hollow:
            if entry.index in self.entries[group]:
                self.entries[group][entry.index] = entry
        self._dead, self._hollow = [], []
