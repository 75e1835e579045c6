"""The locator finds the messages of a slice in their log entry.

A run is delivered in slices, and mostly in order. So the locator remembers where the last slice of each run ended. The
next slice of the run usually begins there. Slices that are scattered over many entries are read by block_indexes.py.
"""

from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any

from cluster.interfaces import EntryLoan, LentEntry, LostEntry, RepairPending
from cluster.replication.hollow import MAGIC
from cluster.types import UncachedEntry
from node.broker.attempts import FAILURES_MASK, RETURNS_MASK, RETURNS_SHIFT
from node.broker.effects import PartlyLost, Slice
from node.broker.queues import commands
from node.broker.queues.commands.due_time import due_ms
from node.broker.queues.commands.publishing import (
    KIND_ENQUEUE,
    KIND_ENQUEUE_COPIED,
    is_placeholder,
    whole_run_at,
)
from node.errors import InternalError
from node.message import codec
from node.session.delivery.block_indexes import SLICE_MESSAGES_MAX
from node.session.delivery.shared_chunks import KeptChunks, Key, SharedChunks
from node.session.interfaces import NodeInterface

_NO_ENTRY = (0, 0, 0, b"")
_NOT_DECODED = (b"", (), None)


CACHED_RUNS_MAX = 1024
"""The locator caches the positions in so many runs. It evicts the oldest first."""


Located = tuple[Slice, int, Sequence[bytes | memoryview], int]
"""A slice, its `Locator.due_ms`, pieces of data that hold its records, and the offset of the first.

Pieces that are views are the store's own, and hold only until `Locator.end_loan`.
"""


class Locator:
    """All consumers of a node share one locator.

    Attributes:
        lapsed: groups in which the node has no lease now (cluster/membership/leases.py). Their messages wait.
            So do all messages without the lease on the metadata: a consumer may have lost its permission to read.
        due_ms: when the slice that was located last began to wait in its queue.
    """

    __slots__ = (
        "_block_indexes",
        "_decoded",
        "_last_entry",
        "_lease",
        "_loan",
        "_node",
        "_runs",
        "chunks",
        "due_ms",
        "lapsed",
    )

    def __init__(self, node: NodeInterface) -> None:
        self._node = node
        self._lease = node.lease
        self._block_indexes = node.block_indexes
        self.lapsed: Container[int] = ()
        # By run: the offset of record 0, and the number and offset of the record after the last slice.
        self._runs: dict[tuple[int, int, int], tuple[int, int, int]] = {}
        self._last_entry = _NO_ENTRY  # group, index, time and data of the entry that was read last
        self._decoded: tuple[bytes, object, Any] = _NOT_DECODED
        self._loan: EntryLoan | None = None
        self.chunks = SharedChunks()
        self.due_ms = 0

    def tick(self) -> None:
        """Release the entry that was read last, which may be large."""
        self._last_entry, self._decoded = _NO_ENTRY, _NOT_DECODED

    def clear(self) -> None:
        """Forget all places, because a recovery may give the indexes to other entries."""
        self.tick()
        self._runs.clear()
        self._block_indexes.clear()
        self.chunks.clear()

    def is_leased(self, group: int) -> bool:
        return self._lease.is_valid and group not in self.lapsed

    def locate(self, group: int, piece: Slice) -> tuple[bytes, int]:  # noqa: C901 - the hot path
        """Return bytes that hold the records of a slice, and the offset of the first.

        Raises:
            RepairPending: the lease has lapsed, the group is a placeholder (diversion.py), or the entry must come from
                another node. Try again after a tick.
            LostEntry: see `NodeInterface.entry_data`.
            PartlyLost: never for a single message.
            InternalError: this node is damaged. End the connection: another node can deliver the messages.
        """
        if group < 0 or group in self.lapsed or not self._lease.is_valid:
            raise RepairPending
        index, command_offset, record, count, _, redelivery = piece
        attempts = redelivery.attempts if redelivery else 0
        if group in self._node.relayed:
            data, offset, self.due_ms, _ = self._node.relayed_records(group, piece)
            return _with_attempt_headers(data, offset, count, attempts) if attempts else (data, offset)
        read_group, read_index, ts, data = self._last_entry
        if index != read_index or group != read_group:
            block_indexes = self._block_indexes
            if block_indexes.by_entry and (
                found := block_indexes.find(group, index, command_offset << 32 | record, count)
            ):
                data, self.due_ms, _ = found
                return _with_attempt_headers(data, 0, count, attempts) if attempts else (data, 0)
            try:
                _, _, _, ts, data = entry = self._node.entry_nowait(group, index)
            except LostEntry:
                raise
            except KeyError as missing:  # an entry must stay as long as a consumer holds a message of it
                raise InternalError(f"entry {index} of group {group} is missing") from missing
            self._last_entry = (group, index, ts, data)
            if type(entry) is UncachedEntry:
                block_indexes.count_read(group, entry, count)
        if data[:3] == MAGIC:
            return self._locate_in_hollow_entry(data, ts, piece, attempts)
        if data[command_offset] == KIND_ENQUEUE:
            self.due_ms = ts
        elif data[command_offset] == KIND_ENQUEUE_COPIED and is_placeholder(data, command_offset):
            raise LostEntry
        else:
            self.due_ms = due_ms(data, command_offset, record, ts)
        key = (group, index, command_offset)
        if key not in self._runs:
            start, total = commands.enqueue_layout(data, command_offset)
            if count == total and not attempts:
                return data, start
            at, offset = 0, start
            if len(self._runs) >= CACHED_RUNS_MAX:
                del self._runs[next(iter(self._runs))]
        else:
            start, at, offset = self._runs[key]
            if record < at:
                at, offset = 0, start
        if record > at:
            offset = codec.skip(data, offset, record - at)
        self._runs[key] = (start, record + count, codec.skip(data, offset, count))
        return _with_attempt_headers(data, offset, count, attempts) if attempts else (data, offset)

    def borrow(self, group: int, slices: Sequence[Slice], bytes_max: int) -> list[Located]:
        """Locate the first slices, until their entries reach a bound. Call `end_loan` afterwards, even if it raises.

        It raises what `locate` raises for the first slice, and stops before any other that cannot be read.
        """
        first = slices[0]
        if len(slices) == 1 and (first.count <= SLICE_MESSAGES_MAX or first.index == self._last_entry[1]):
            data, offset = self.locate(group, first)  # a loan would cost more than it saves
            return [(first, self.due_ms, (data,), offset)]
        lent = self._take_loan(group, slices, bytes_max)
        found: list[Located] = []
        try:
            for index, neighbours in groupby(slices, itemgetter(0)):
                if found and bytes_max <= 0:
                    break
                of_entry = list(neighbours)
                if index in lent and (in_place := self._locate_in_place(group, lent[index], of_entry)):
                    found += in_place
                    bytes_max -= lent[index].size_bytes
                    continue
                for piece in of_entry:
                    data, offset = self.locate(group, piece)
                    if not found or found[-1][2][0] is not data:
                        bytes_max -= len(data)
                    found.append((piece, self.due_ms, (data,), offset))
                    if bytes_max <= 0:
                        break
        except RepairPending, LostEntry, PartlyLost, InternalError:
            if not found:
                raise
        return found

    def end_loan(self) -> None:
        loan, self._loan = self._loan, None
        if loan is not None:
            loan.close()

    def _take_loan(self, group: int, slices: Sequence[Slice], bytes_max: int) -> Mapping[int, LentEntry]:
        if group >= 0 and self.is_leased(group) and group not in self._node.relayed:
            last, indexed = self._last_entry[:2], self._block_indexes.by_entry
            keys = {(group, piece.index): piece.index for piece in slices}
            indexes = [index for key, index in keys.items() if key != last and key not in indexed]
            self._loan = self._node.lend_entries(group, indexes, bytes_max)
        return {} if self._loan is None else self._loan.entries

    def _locate_in_place(self, group: int, lent: LentEntry, slices: list[Slice]) -> list[Located]:
        """None are found unless they are whole runs, and most of the entry. It is then copied for `locate`.

        A copy is cached. Without that, each further slice of the entry would verify all of it again.
        """
        found: list[Located] = []
        used_bytes = 0
        for piece in slices:
            _, command_offset, record, count, _, _ = piece
            if record or (run := whole_run_at(lent.pieces, command_offset, count)) is None:
                break
            command, size_bytes = run
            found.append((piece, due_ms(command, 0, 0, lent.ts), lent.pieces, command_offset + len(command)))
            used_bytes += size_bytes
        if len(found) == len(slices) and 2 * used_bytes >= lent.size_bytes:
            return found
        assert self._loan is not None
        entry = self._loan.keep(slices[0].index)
        self._last_entry = (group, entry.index, entry.ts, entry.data)
        self._block_indexes.count_read(group, entry, slices[0].count)
        return []

    def are_dead_letters(self, group: int, piece: Slice) -> bool:
        """Of a slice that was just located. Raises what `locate` raises."""
        if group in self._node.relayed:
            return self._node.relayed_records(group, piece)[3]
        index, command_offset, record, count, _, _ = piece
        read_group, read_index, _, data = self._last_entry
        if index != read_index or group != read_group:
            if block := self._block_indexes.find(group, index, command_offset << 32 | record, count):
                return block[2]
            data = self._node.entry_nowait(group, index).data
        if data[:3] == MAGIC:
            data, command_offset, *_ = commands.find(data, command_offset, record, count)
        return commands.is_dead_letter(data, command_offset)

    def decoded[T](self, decode: Callable[[bytes, int, int], T], data: bytes, offset: int, count: int) -> T:
        """What a function makes of located records. The next consumer of the same ones gets the same object."""
        known, key, _ = self._decoded
        if known is not data or key != (decode, offset, count):
            self._decoded = (data, (decode, offset, count), decode(data, offset, count))
        result: T = self._decoded[2]
        return result

    def take_chunks(self, key: Key) -> KeptChunks | None:
        """Those that another reader has made of a slice. None: call `borrow`."""
        return self.chunks.take(key) if self.is_leased(key[0]) else None

    def sizes(self, group: int, piece: Slice) -> Iterator[int]:
        """The bytes of each message of a slice. Raises what `locate` raises."""
        data, offset = self.locate(group, piece)
        for _ in range(piece.count):
            start, offset = offset, codec.skip(data, offset, 1)
            yield offset - start

    def _locate_in_hollow_entry(self, data: bytes, ts: int, piece: Slice, attempts: int) -> tuple[bytes, int]:
        _, command_offset, record, count, _, _ = piece
        found = commands.find(data, command_offset, record, count)
        if found.messages < count:  # `LostEntry` would settle those that are still here
            raise PartlyLost(piece, found.messages)
        if not found.data:
            raise LostEntry
        data, offset, self.due_ms = found.data, found.offset, due_ms(*found[:3], ts)
        return _with_attempt_headers(data, offset, count, attempts) if attempts else (data, offset)


def _with_attempt_headers(data: bytes, offset: int, count: int, attempts: int) -> tuple[bytes, int]:
    if returns := (attempts & RETURNS_MASK) >> RETURNS_SHIFT:
        data, offset = codec.with_header(data, offset, count, b"x-acquired-count", returns), 0
    if failures := attempts & FAILURES_MASK:
        data, offset = codec.with_header(data, offset, count, b"x-delivery-count", failures), 0
    return data, offset
