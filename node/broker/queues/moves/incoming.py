"""The copies of queues that are on their way to a shard. No client reaches them.

C uid 0                a `Head`
C uid 1 number u32     a block of the `PlaceTable`
C uid 2 key            a row of the queue, with the places of this shard
"""

import struct
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from cluster.replication.state_machine import Row
from node.broker.queues.checkpoint.blocks import checked
from node.broker.queues.checkpoint.layout import Rows
from node.broker.queues.engine import Engine
from node.broker.queues.moves import places
from node.broker.queues.moves.places import PlaceTable, pin_of
from node.broker.queues.state import packed
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.queues.state.runs import COUNT, Run

PREFIX: Final = b"C"
_KEY: Final = struct.Struct(">cQB")
_HEAD, _PLACES, _ROW = range(3)
_HEAD_VALUE: Final = struct.Struct(">QQQQQ")


class Head(NamedTuple):
    """Args:
    plan: the id of its `MovePlan`.
    token: the next command must have this number. So none is left out, and none comes from a former sender.
    as_of, incarnation: the source had applied this entry when it last sent messages; see incarnations.py.
    """

    plan: int = 0
    token: int = 0
    as_of: int = 0
    incarnation: int = 0
    size_bytes: int = 0


@dataclass(slots=True)
class IncomingCopy:
    """Change it only through `IncomingCopies`."""

    head: Head = field(default_factory=Head)
    places: PlaceTable = field(default_factory=PlaceTable)
    rows: dict[bytes, bytes] = field(default_factory=dict)


class IncomingCopies:
    """`pinned_count`: their references to entries, which stand for no message of a queue."""

    __slots__ = ("_changed", "_engine", "by_uid", "pinned_count")

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.by_uid: dict[int, IncomingCopy] = {}
        self.pinned_count = 0
        self._changed: Rows = {}

    def put_head(self, uid: int, head: Head) -> None:
        if uid not in self.by_uid:
            self.by_uid[uid] = IncomingCopy()
        self.by_uid[uid].head = head
        self._changed[_KEY.pack(PREFIX, uid, _HEAD)] = _HEAD_VALUE.pack(*head)

    def add_places(self, uid: int, block: bytes) -> None:
        table, pin = self.by_uid[uid].places, pin_of(block)
        self._changed[_places_key(uid, len(table.blocks))] = block
        table.add(block)
        self._engine.refcounts.add([pin])
        self.pinned_count += pin[COUNT]

    def put_row(self, uid: int, key: bytes, value: bytes | None) -> None:
        self._changed[_KEY.pack(PREFIX, uid, _ROW) + key] = value
        if value is None:
            self.by_uid[uid].rows.pop(key, None)
        else:
            self.by_uid[uid].rows[key] = value

    def drop(self, uid: int) -> None:
        pins = self.pins(uid)
        self._changed |= {key: None for key, _ in self._rows_of(uid)}
        del self.by_uid[uid]
        self.pinned_count -= sum([pin[COUNT] for pin in pins])
        for start in range(0, len(pins), BLOCK_RUNS):
            self._engine.refcounts.release_block(packed.pack(pins[start : start + BLOCK_RUNS]))
            self._engine.dirty.is_save_due = True  # only a checkpoint frees their entries

    def pins(self, uid: int) -> list[Run]:
        return list(map(pin_of, self.by_uid[uid].places.blocks))

    def pinned_among(self, indexes: Collection[int]) -> set[int]:
        return {
            index for copy in self.by_uid.values() for index in filter(copy.places.has_copies_in, indexes)
        }

    # --- checkpoints ---

    def take_rows(self, *, full: bool) -> list[Row]:
        changed, self._changed = self._changed, {}
        return [*self.all_rows()] if full else list(changed.items())

    def all_rows(self) -> list[tuple[bytes, bytes]]:
        return sorted([row for uid in self.by_uid for row in self._rows_of(uid)])

    def _rows_of(self, uid: int) -> Iterator[tuple[bytes, bytes]]:
        copy, prefix = self.by_uid[uid], _KEY.pack(PREFIX, uid, _ROW)
        yield _KEY.pack(PREFIX, uid, _HEAD), _HEAD_VALUE.pack(*copy.head)
        yield from [(_places_key(uid, number), block) for number, block in enumerate(copy.places.blocks)]
        yield from [(prefix + key, value) for key, value in copy.rows.items()]

    def read_row(self, key: bytes, value: bytes) -> None:
        """The rows must come in the order of their keys."""
        _, uid, section = _KEY.unpack_from(key)
        if section == _HEAD:
            self.put_head(uid, Head(*_HEAD_VALUE.unpack(value)))
        elif section == _PLACES:
            self.add_places(uid, checked(value, places.FIELDS))
        else:
            self.put_row(uid, key[_KEY.size :], value)
        self._changed.clear()


def _places_key(uid: int, number: int) -> bytes:
    return _KEY.pack(PREFIX, uid, _PLACES) + number.to_bytes(4)
