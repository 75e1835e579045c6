"""A broker whose node has no replica of any shard: the groups of its queues are on other nodes."""

from collections.abc import Iterable, Sequence
from typing import Any

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import Slice
from node.broker.queues import commands
from node.message import codec
from tests.session.loopback import SHARDS, Loopback

TICK_MS = 50


class RemoteShards(Loopback):
    """The effects of a shard arrive a turn later. The data of an entry arrives with the next tick."""

    def __init__(self, **bounds: Any) -> None:
        self._on_the_way: list[tuple[int, Sequence[object]]] = []  # effects, by group
        self._awaited: dict[tuple[int, int], None] = {}  # entries that the sessions wait for
        self._fetched: dict[tuple[int, int], None] = {}
        super().__init__(**bounds)
        self.relayed = range(1, SHARDS + 1)

    def knows_queue(self, group: int, uid: int) -> bool:
        """Of a shard nobody here can know it."""
        return group > SHARDS and super().knows_queue(group, uid)

    def relayed_records(self, group: int, piece: Slice) -> tuple[bytes, int, int, bool]:
        if (group, piece.index) not in self.entries:
            raise LostEntry
        if (group, piece.index) not in self._fetched:
            raise RepairPending
        data = self.entries[group, piece.index]
        offset = codec.skip(data, commands.enqueue_layout(data, piece.command_offset)[0], piece.first_record)
        are_dead_letters = commands.is_dead_letter(data, piece.command_offset)
        return data, offset, self.entry_times[group, piece.index], are_dead_letters

    def fetch_records(self, group: int, slices: Iterable[Slice]) -> None:
        self._awaited.update(dict.fromkeys([(group, piece.index) for piece in slices]))

    def tick(self, time_ms: int) -> None:
        """Let time pass."""
        self._fetched |= self._awaited
        self._awaited.clear()
        super().tick(time_ms)

    def run(self) -> None:
        """Turns and ticks until nothing moves."""
        super().run()
        if self._awaited:
            self.tick(TICK_MS)

    def _dispatch_effects(self, group: int, effects: Sequence[object]) -> None:
        if group in range(1, SHARDS + 1):
            self._on_the_way.append((group, effects))
        else:
            super()._dispatch_effects(group, effects)

    def _answer(self) -> bool:
        arrived, self._on_the_way = self._on_the_way, []
        for group, effects in arrived:
            self.frontend.on_effects(group, effects)
        return bool(arrived) or super()._answer()
