"""This node's end of the relay, in both roles: as a leader it sends effects and messages, as a gateway it takes them.

A leader pushes the messages of a delivery with its effect, up to a limit for each frame. A gateway fetches the others
when a consumer is about to need them. So an effect never waits for a body, and a slow consumer costs a gateway no
more memory than it costs a replica.
"""

import struct
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from typing import Any

from cluster.host import Host
from cluster.interfaces import RepairPending
from cluster.replication.envelope import PeerProtocolError, RelayNote
from cluster.replication.outbox import Item
from node.broker.effects import Slice
from node.broker.queues import commands
from node.message import codec
from node.relay import effect_codec, payload
from node.relay.payload import Span
from node.relay.record_cache import RecordCache

DATA_BYTES_MAX = 1 << 20
"""Messages in one frame or one answer to a fetch. The last excerpt may exceed it."""
FETCH_SPANS_MAX = 1_024
FETCH_RETRY_MS = 500
"""Doubles with each attempt that gets no answer: on a slow link, a repeated answer only delays the first."""

_MALFORMED = (ValueError, LookupError, StopIteration, struct.error, commands.MalformedCommand)


class NoteKind(IntEnum):
    """The first number of a note. A kind of a newer release is ignored."""

    FETCH = 1
    RECORDS = 2
    FLOWS = 3
    SUBSCRIBE = 4
    STORED_BYTES = 5
    USAGE = 6
    MEMORY = 7


NoteHandler = Callable[[int, int, Sequence[int]], None]
"""Takes the sender, the group, and the numbers after the kind. Raises ValueError if they are malformed."""


class RelayEndpoint:
    """Implements `RelayInterface`.

    Args:
        on_records: called when fetched messages have arrived.

    Attributes:
        handlers: by the kind of note.
    """

    def __init__(self, host: Host, on_records: Callable[[], None]) -> None:
        self._host = host
        self._on_records = on_records
        self.cache = RecordCache()
        self.sent_bytes = self.received_bytes = self.fetches = 0  # for the metrics
        self.handlers: dict[int, NoteHandler] = {
            NoteKind.FETCH: self._receive_fetch,
            NoteKind.RECORDS: self._receive_pending,
        }
        # By group and first span: the leader that was asked, when to ask again, and how long the last wait was.
        self._fetches: dict[tuple[int, Span], tuple[int, int, int]] = {}

    def tick(self) -> None:
        now_ms = self._host.now_ms
        self.cache.expire(now_ms)
        if self._fetches:
            self._fetches = {key: each for key, each in self._fetches.items() if now_ms < each[1] + each[2]}

    def send_note(self, node: int, group: int, kind: NoteKind, numbers: Iterable[int]) -> None:
        self._host.relay.send_note(node, group, payload.pack([kind, *numbers]))

    def receive_note(self, node: int, note: RelayNote) -> None:
        try:
            numbers, excerpts, _ = payload.unpack(note.payload)
            if numbers[0] in self.handlers:
                self.handlers[numbers[0]](node, note.group, numbers[1:])
        except _MALFORMED as error:
            raise PeerProtocolError(f"a malformed note on group {note.group}: {error!r}") from error
        if excerpts:
            self.received_bytes += len(note.payload)
            self._fetches.pop((note.group, excerpts[0][0]), None)
            self.cache.add(note.group, note.payload, excerpts, self._host.now_ms)
            self._on_records()

    # -- as a leader -----------------------------------------------------------------------------------

    def pack(self, group: int, items: list[Item], *, with_data: bool) -> bytes:
        numbers, slices, blobs = effect_codec.encode(items)
        if not (slices and with_data):
            return self._count(payload.pack(numbers, (), blobs))
        # The consumers of a fanout get the same messages.
        spans = dict.fromkeys([Span._make(piece[:4]) for piece in slices])
        return self._count(payload.pack(numbers, self._excerpts(group, spans), blobs))

    def _count(self, packed: bytes) -> bytes:
        self.sent_bytes += len(packed)
        return packed

    def _receive_fetch(self, node: int, group: int, numbers: Sequence[int]) -> None:
        spans = [Span._make(each) for each in zip(*[iter(numbers)] * len(Span._fields), strict=True)]
        replica = self._host.groups.get(group)
        # Only a replica that has applied an entry can tell that it is gone.
        if replica is None or max([span.index for span in spans]) > replica.applied:
            return
        excerpts = list(self._excerpts(group, spans))
        pending = () if excerpts else spans[0]
        self._host.relay.send_note(
            node, group, self._count(payload.pack([NoteKind.RECORDS, *pending], excerpts))
        )

    def _excerpts(self, group: int, spans: Iterable[Span]) -> Iterator[tuple[Span, memoryview]]:
        size = 0
        for span in spans:
            try:
                data = self._host.entry_data(group, span.index)
            except RepairPending:
                return
            except KeyError:
                yield span, memoryview(b"")
                continue
            start = codec.skip(data, commands.enqueue_layout(data, span.command_offset)[0], span.first_record)
            end = codec.skip(data, start, span.count)
            yield span, memoryview(data)[start:end]
            size += end - start
            if size >= DATA_BYTES_MAX:
                return

    # -- as a gateway ----------------------------------------------------------------------------------

    def unpack(self, group: int, packed: bytes, after: int) -> list[Any]:
        self.received_bytes += len(packed)
        try:
            numbers, excerpts, blobs = payload.unpack(packed)
            effects = effect_codec.decode(iter(numbers), after, blobs)
        except _MALFORMED as error:
            raise PeerProtocolError(f"malformed effects of group {group}: {error!r}") from error
        if excerpts:
            self.cache.add(group, packed, excerpts, self._host.now_ms)
        return effects

    def _receive_pending(self, node: int, group: int, numbers: Sequence[int]) -> None:
        """An answer names a span while its entry is repaired. A repair goes on only while it is asked for."""
        if len(numbers) == len(Span._fields) and (key := (group, Span._make(numbers))) in self._fetches:
            self._fetches[key] = (node, self._host.now_ms + FETCH_RETRY_MS, FETCH_RETRY_MS // 2)

    def locate(self, group: int, piece: Slice) -> tuple[bytes, int]:
        """See `NodeInterface.relayed_records`."""
        found = self.cache.locate(group, piece[:4])  # type: ignore[arg-type]  # a plain tuple is faster
        if found is None:
            raise RepairPending
        return found

    def fetch(self, group: int, slices: Iterable[Slice]) -> None:
        """See `NodeInterface.fetch_records`."""
        leader, now_ms = self._host.handles[group].leader, self._host.now_ms
        spans = (Span._make(piece[:4]) for piece in slices)
        first = next(spans)
        asked, due_ms, wait_ms = self._fetches.get((group, first), (0, 0, 0))
        if not leader or (leader == asked and now_ms < due_ms) or self.cache.has(group, first):
            return
        wait_ms = 2 * wait_ms if leader == asked else FETCH_RETRY_MS
        self._fetches[group, first] = (leader, now_ms + wait_ms, wait_ms)
        numbers = list(first)
        for span, _ in zip(spans, range(FETCH_SPANS_MAX - 1), strict=False):
            if not self.cache.has(group, span):
                numbers += span
        self.fetches += 1
        self.send_note(leader, group, NoteKind.FETCH, numbers)
