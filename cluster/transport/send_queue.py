"""The send queue of a lane: the envelopes that wait for one stream to a peer, bounded in bytes.

Each peer has two lanes, on connections of their own. So a vote or a heartbeat never waits behind megabytes of entries.
All appends, batches, relay frames and snapshot parts use the bulk lane. Even an empty one does, because two appends
that overtake each other cost a round of probing (Raft 5.3). The rest uses it too while nothing there can hold it up,
because its writes are cheaper (bulk_lane.py).
"""

import asyncio
from collections import deque
from operator import length_hint
from typing import NamedTuple

from cluster.raft.rpc import AppendEntries
from cluster.replication.envelope import (
    BackupReply,
    Envelope,
    Flows,
    FlowSubscription,
    MemoryReport,
    PeerMessage,
    RecordsReply,
    RecordsRequest,
    RelayFrame,
    RepairReply,
    SnapshotPart,
    StoredBytes,
    UsageReport,
)

LANE_BYTES_MAX = 64 << 20
"""Bytes that may wait for one peer. Further envelopes are dropped: Raft and the command pipelines send them again."""
MERGE_BYTES_MAX = 1 << 20
"""Waiting envelopes are joined up to this size: a gRPC message costs about 0.1 ms, whatever its size."""
PIGGYBACK_BYTES_MAX = 256 << 10
"""If the bulk lane is idle, control messages ride on a bulk part up to this size: one gRPC message, not two."""
ITEM_OVERHEAD_BYTES = 64
"""How much each item of an envelope counts, in addition to its payload."""

NOTE_TYPES = (RecordsRequest, RecordsReply, Flows, FlowSubscription, StoredBytes, UsageReport, MemoryReport)
"""What nodes tell each other beside the relay's frames. It shares their lane, and so keeps its order with them."""
BULK_MESSAGE_TYPES = frozenset({RelayFrame, BackupReply, SnapshotPart, RepairReply, *NOTE_TYPES})


class LaneSplit(NamedTuple):
    """An envelope, divided between the lanes, with the size of each part. An empty part is None."""

    control: Envelope | None
    control_bytes: int
    bulk: Envelope | None
    bulk_bytes: int


def bulk_bytes(envelope: Envelope) -> int:
    """The size of what must use the bulk lane; 0: there is nothing."""
    size = 0
    for _, message in envelope.messages:
        if type(message) is AppendEntries:
            size += ITEM_OVERHEAD_BYTES
            for entry in message.entries:
                size += len(entry.data) + ITEM_OVERHEAD_BYTES
    for batch in envelope.batches:
        size += len(batch.data) + ITEM_OVERHEAD_BYTES
    for each in envelope.peer_messages:
        if each.__class__ in BULK_MESSAGE_TYPES:
            size += _size_bytes(each)
    return size


def answer_bytes(envelope: Envelope) -> int:
    """The size of its answers to the fetches of a gateway."""
    return sum([len(each.payload) for each in envelope.peer_messages if isinstance(each, RecordsReply)])


def split_by_lane(envelope: Envelope) -> LaneSplit:
    """Divide an envelope. The given object becomes the control part."""
    size = bulk_bytes(envelope)
    if not size:
        return LaneSplit(envelope, _control_bytes(envelope), None, 0)
    bulky = [item for item in envelope.messages if isinstance(item[1], AppendEntries)]
    large = [each for each in envelope.peer_messages if each.__class__ in BULK_MESSAGE_TYPES]
    bulk = Envelope(envelope.sender, envelope.boot, envelope.to_boot)
    bulk.mark, bulk.clock_ms = envelope.mark, envelope.clock_ms
    bulk.messages.extend(bulky)
    bulk.batches, envelope.batches = envelope.batches, []
    if large:
        bulk.peer_messages.extend(large)
        envelope.peer_messages = [
            each for each in envelope.peer_messages if each.__class__ not in BULK_MESSAGE_TYPES
        ]
    if bulky:
        envelope.messages = [item for item in envelope.messages if not isinstance(item[1], AppendEntries)]
    rest = _control_bytes(envelope)
    return LaneSplit(envelope if rest else None, rest, bulk, size)


def merge(target: Envelope, more: Envelope) -> None:
    """Append the content of `more` to `target`. Both are from one process to one process."""
    target.mark = max(target.mark, more.mark)
    target.messages.extend(more.messages)
    target.batches.extend(more.batches)
    target.expects.extend(more.expects)
    target.peer_messages.extend(more.peer_messages)
    target.clock_ms = max(target.clock_ms, more.clock_ms)


def _size_bytes(message: PeerMessage) -> int:
    if isinstance(message, (RelayFrame, RecordsReply, BackupReply)):
        return ITEM_OVERHEAD_BYTES + len(message.payload)
    if not isinstance(
        message, (SnapshotPart, RepairReply)
    ):  # a note, which ends with its rows if it has some
        return ITEM_OVERHEAD_BYTES * (1 + length_hint(message[-1]))
    size = ITEM_OVERHEAD_BYTES + sum([len(entry.data) + ITEM_OVERHEAD_BYTES for entry in message.entries])
    if isinstance(message, SnapshotPart):
        size += sum([len(key) + len(value) + ITEM_OVERHEAD_BYTES for key, value in message.rows])
    return size


def _control_bytes(envelope: Envelope) -> int:
    return ITEM_OVERHEAD_BYTES * (
        len(envelope.messages) + len(envelope.expects) + len(envelope.peer_messages)
    )


class SendQueue:
    """Attributes: filled: is set while envelopes wait."""

    def __init__(self, bytes_max: int = LANE_BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        self.bytes = 0
        self.filled = asyncio.Event()
        self._waiting: deque[tuple[int, Envelope]] = deque()

    def put(self, envelope: Envelope, size: int) -> bool:
        """False: the queue is full, and the envelope is dropped."""
        if self._waiting and self.bytes + size > self.bytes_max:
            return False
        self._waiting.append((size, envelope))
        self.bytes += size
        self.filled.set()
        return True

    def answer_bytes(self) -> int:
        return sum([answer_bytes(envelope) for _, envelope in self._waiting])

    def take(self) -> Envelope:
        """The next envelope, joined with those behind it up to `MERGE_BYTES_MAX`. There must be one."""
        total, envelope = self._waiting.popleft()
        while self._waiting:
            size, following = self._waiting[0]
            if total + size > MERGE_BYTES_MAX or following.to_boot != envelope.to_boot:
                break
            self._waiting.popleft()
            total += size
            merge(envelope, following)
        self.bytes -= total
        if not self._waiting:
            self.filled.clear()
        return envelope
