"""The copies of queues that are on their way to a shard. No client reaches them.

C uid 0                a `CopyProgress`
C uid 1 number u32     a block of the `PlaceTable`
C uid 2 key            a row of the queue, with the places of this shard

Rows without a head await deletion. An empty head stands before those whose names belong to the imported stream.
"""

import struct
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from cluster.replication.state_machine import Row
from cluster.replication.steps import Steps
from node.broker.queues.checkpoint.blocks import validated_block
from node.broker.queues.checkpoint.layout import LANE_KEY, QUEUE_KEY, Rows
from node.broker.queues.engine import Engine
from node.broker.queues.moves import places, rows
from node.broker.queues.moves.places import PlaceTable
from node.broker.queues.state import packed
from node.broker.queues.state.digest_log import DigestLog
from node.broker.queues.state.runs import COUNT, Run
from node.broker.queues.state.unique_ids import UniqueIds
from node.broker.queues.streams.kind import STREAM_BYTES, StreamKind, stream_of
from node.broker.queues.streams.names import NameTable
from node.broker.queues.streams.stream import Stream

PREFIX: Final = b"C"
UNSAVED_ROWS_MAX = 4096
"""So many changed rows make a checkpoint due, and one deletes so many of a `DeferredDeletion`."""
_KEY: Final = struct.Struct(">cQB")
_HEAD_SECTION, _PLACES_SECTION, _ROW_SECTION = range(3)
_HEAD_VALUE: Final = struct.Struct(">QQQQQ")


@dataclass(slots=True)
class DeferredDeletion:
    """The rows that the store still has of a copy which has ended. They can be millions, so each checkpoint takes some.

    A name of an imported stream gets its own row in the checkpoint that deletes the copy's. Until then, a restart reads
    the copy's row, unless the name has changed and so has its own already. How far that has got differs between
    replicas.

    Args:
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


class CopyProgress(NamedTuple):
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
    """Change it only through `IncomingCopies`. Rows are decoded as they come, because clients wait for the import.

    Args:
        rows: all but the names of a stream, which are in the tables of `names`.
        unpacked_rows: by key, the decoded rows of held and returned runs.
        ids: the rows of deduplication ids, indexed ahead. That is local to a replica.
    """

    head: CopyProgress = field(default_factory=CopyProgress)
    places: PlaceTable = field(default_factory=PlaceTable)
    rows: dict[bytes, bytes] = field(default_factory=dict)
    unpacked_rows: dict[bytes, list[Any]] = field(default_factory=dict)
    ids: DigestLog = field(default_factory=DigestLog)
    unique_ids: UniqueIds = field(default_factory=UniqueIds)
    names: StreamKind = field(default_factory=StreamKind)


class IncomingCopies:
    """`pinned_count`: their references to entries, which stand for no message of a queue."""

    __slots__ = ("_changed_rows", "_deletions", "_engine", "by_uid", "pinned_count")

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.by_uid: dict[int, IncomingCopy] = {}
        self.pinned_count = 0
        self._changed_rows: Rows = {}
        self._deletions: dict[int, DeferredDeletion] = {}  # by uid. No copy has the same

    def put_head(self, uid: int, head: CopyProgress) -> None:
        if uid not in self.by_uid:
            while uid in self._deletions:
                self._advance_deletion(uid)
            self.by_uid[uid] = IncomingCopy()
        self.by_uid[uid].head = head
        self._changed_rows[_KEY.pack(PREFIX, uid, _HEAD_SECTION)] = _HEAD_VALUE.pack(*head)

    def add_places(self, uid: int, block: bytes) -> None:
        table = self.by_uid[uid].places
        self._changed_rows[_places_key(uid, len(table.blocks))] = block
        table.add(block)
        (pin,) = table.pins(-1)
        self._engine.refcounts.add([pin])
        self.pinned_count += pin[COUNT]

    def put_row(self, uid: int, key: bytes, value: bytes | None) -> None:
        self._changed_rows[_KEY.pack(PREFIX, uid, _ROW_SECTION) + key] = value
        self._engine.dirty.is_save_due |= len(self._changed_rows) >= UNSAVED_ROWS_MAX
        copy = self.by_uid[uid]
        if rows.has_dedup_ids(key):
            copy.ids.put_row(int.from_bytes(key[QUEUE_KEY.size :]), value)
        elif rows.is_unique_id_page(key):
            copy.unique_ids.put_row(LANE_KEY.unpack(key)[-1], value)
        if rows.is_name_table_row(key):
            table = copy.names.tables(uid)[key[: QUEUE_KEY.size]]
            if table.forget(key[QUEUE_KEY.size :]):
                table.take_dirty()
            if value is not None:
                copy.names.read_row(key, value)
        elif value is None:
            copy.rows.pop(key, None)
            copy.unpacked_rows.pop(key, None)
        else:
            copy.rows[key] = value
            if rows.is_unpacked(key):
                copy.unpacked_rows[key] = rows.decode_unpacked(key, value)

    def drop_rows(self, uid: int) -> Steps[None]:
        copy = self.by_uid[uid]
        for prefix, suffixes in ({b"": copy.rows} | copy.names.tables(uid)).items():
            for suffix in list(suffixes):
                self.put_row(uid, prefix + suffix, None)
                yield

    def drop(self, uid: int, *, is_imported: bool = False) -> None:
        """`is_imported`: the engine has the queue of its rows, which now gets the names."""
        copy, prefix = self.by_uid[uid], _KEY.pack(PREFIX, uid, _ROW_SECTION)
        numbers = range(len(copy.places.blocks))
        suffixes = {prefix + key: list(table) for key, table in copy.names.tables(uid).items()}
        suffixes |= {
            prefix: list(copy.rows),
            _KEY.pack(PREFIX, uid, _PLACES_SECTION): [n.to_bytes(4) for n in numbers],
        }
        self._deletions[uid] = DeferredDeletion({key: each for key, each in suffixes.items() if each})
        del self.by_uid[uid]
        if is_imported and (stream := stream_of(self._engine.stored[uid])) is not None:
            stream.offsets, stream.publishing_ids = (
                copy.names.stream.offsets,
                copy.names.stream.publishing_ids,
            )
            self._track_stream_names(uid)
        self._advance_deletion(uid)
        for block in copy.places.packed_pins():
            self.pinned_count -= packed.message_count(block)
            self._engine.refcounts.release_block(block)
            self._engine.dirty.is_save_due = True  # only a checkpoint frees their entries

    def pins(self, uid: int) -> list[Run]:
        return self.by_uid[uid].places.pins()

    def name_tables_bytes(self) -> int:
        """The memory that a survey passes over."""
        streams = [copy.names.stream for copy in self.by_uid.values()]
        return sum([STREAM_BYTES + each.offsets_bytes + each.publishing_ids_bytes for each in streams])

    def pinned_among(self, indexes: Collection[int]) -> set[int]:
        return {
            index for copy in self.by_uid.values() for index in filter(copy.places.has_copies_in, indexes)
        }

    # --- checkpoints ---

    def take_rows(self, *, full: bool) -> list[Row]:
        """The queues have given their rows before."""
        for uid in self._deletions:
            self._update_deletion(uid)
        changed, self._changed_rows = self._changed_rows, {}
        if full:
            while self._deletions:
                self._deletions.popitem()[1].stop_following()
            return [*self.all_rows()]
        if self._deletions:
            self._advance_deletion(next(iter(self._deletions)))
            self._engine.dirty.is_save_due = True
        return list(changed.items())

    def _track_stream_names(self, uid: int) -> None:
        kind, prefix = self._engine.stored[uid].kind, _KEY.pack(PREFIX, uid, _ROW_SECTION)
        assert isinstance(kind, StreamKind)
        self._deletions[uid].follow(
            kind.stream, {prefix + key: each for key, each in kind.tables(uid).items()}
        )

    def _update_deletion(self, uid: int) -> None:
        """No restart may bring back a name that has gone since, by itself or with its stream."""
        deletion = self._deletions[uid]
        self._changed_rows |= dict.fromkeys(deletion.take_forgotten_name_keys())
        if not deletion.key_suffixes or deletion.stream is not stream_of(self._engine.stored.get(uid)):
            deletion.stop_following()
        self._changed_rows[_KEY.pack(PREFIX, uid, _HEAD_SECTION)] = None if deletion.stream is None else b""

    def _advance_deletion(self, uid: int) -> None:
        """Some of them, with the next checkpoint."""
        deletion = self._deletions[uid]
        self._update_deletion(uid)
        self._changed_rows |= dict.fromkeys(deletion.take(UNSAVED_ROWS_MAX))
        if deletion.stream is not None:
            self._engine.dirty.touch(uid)
        if deletion.key_suffixes:
            self._engine.dirty.is_save_due = True
        else:
            self._update_deletion(uid)
            del self._deletions[uid]

    def all_rows(self) -> list[tuple[bytes, bytes]]:
        return sorted([row for uid in self.by_uid for row in self._rows_of(uid)])

    def _rows_of(self, uid: int) -> Iterator[tuple[bytes, bytes]]:
        copy, prefix = self.by_uid[uid], _KEY.pack(PREFIX, uid, _ROW_SECTION)
        yield _KEY.pack(PREFIX, uid, _HEAD_SECTION), _HEAD_VALUE.pack(*copy.head)
        yield from [(_places_key(uid, number), block) for number, block in enumerate(copy.places.blocks)]
        yield from [(prefix + key, value) for key, value in (copy.rows | copy.names.all_rows(uid)).items()]

    def read_row(self, key: bytes, value: bytes) -> None:
        """The rows must come in the order of their keys, and after those of the queues."""
        _, uid, section = _KEY.unpack_from(key)
        if section == _HEAD_SECTION and value:
            self.put_head(uid, CopyProgress(*_HEAD_VALUE.unpack(value)))
        elif uid not in self.by_uid:
            self._read_deletion(uid, section, key, value)
        elif section == _PLACES_SECTION:
            self.add_places(uid, validated_block(value, places.COLUMN_COUNT))
        else:
            self.put_row(uid, key[_KEY.size :], value)
        self._changed_rows.clear()

    def _read_deletion(self, uid: int, section: int, key: bytes, value: bytes) -> None:
        engine, size = self._engine, _KEY.size + QUEUE_KEY.size * (section == _ROW_SECTION)
        if uid not in self._deletions:
            self._deletions[uid], engine.dirty.is_save_due = DeferredDeletion(), True
        if section == _HEAD_SECTION:
            self._track_stream_names(uid)
            return
        deletion, prefix, suffix = self._deletions[uid], key[:size], key[size:]
        deletion.key_suffixes.setdefault(prefix, []).append(suffix)
        if prefix in deletion.tables and suffix not in deletion.tables[prefix]:
            kind = engine.stored[uid].kind
            kind.read_row(key[_KEY.size :], value)
            if kind.has_many_names and uid in engine.queues:
                engine.with_many_names[uid] = None


def _places_key(uid: int, number: int) -> bytes:
    return _KEY.pack(PREFIX, uid, _PLACES_SECTION) + number.to_bytes(4)
