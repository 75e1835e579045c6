"""Packs the effects for a gateway into a frame, with the messages of their deliveries, and unpacks them."""

import struct
from collections.abc import Iterable, Iterator
from itertools import takewhile
from typing import Any

from cluster.interfaces import RepairPending
from cluster.replication.envelope import PeerProtocolError
from cluster.replication.hollow import MAGIC
from cluster.replication.outbox import EntryEffects
from cluster.replication.relay import ReadEntry
from cluster.types import UncachedEntry
from node.broker.queues import commands
from node.broker.queues.commands.due_time import due_ms
from node.broker.queues.commands.publishing import is_placeholder
from node.message import codec
from node.relay import effect_codec, payload
from node.relay.payload import Excerpt, Span
from node.relay.record_cache import RecordCache
from node.session.delivery.block_indexes import BlockIndexes

DATA_BYTES_MAX = 1 << 20
"""Messages in one frame or one answer to a fetch. The last excerpt may exceed it."""
PUSHED_BYTES_MAX = 1 << 20
"""A larger excerpt waits for its fetch. Otherwise all shards would copy theirs for all gateways at once."""

DECODE_ERRORS = (ValueError, LookupError, StopIteration, struct.error, commands.MalformedCommand)


class FrameCodec:
    """Implements `EffectCodec`. `cache` has the messages that have come; the counts of bytes are for the metrics."""

    def __init__(self, block_indexes: BlockIndexes | None = None) -> None:
        self.block_indexes = block_indexes
        self.cache = RecordCache()
        self.sent_bytes = self.received_bytes = 0

    def pack(self, group: int, items: list[EntryEffects], read: ReadEntry | None) -> bytes:
        numbers, slices, blobs = effect_codec.encode(items)
        excerpts: Iterable[Excerpt] = ()
        if slices and read is not None:
            # The consumers of a fanout get the same messages.
            spans = dict.fromkeys([Span._make(piece[:4]) for piece in slices])
            excerpts = read_excerpts(read, group, spans, self.block_indexes)
            excerpts = takewhile(lambda excerpt: len(excerpt[1]) <= PUSHED_BYTES_MAX, excerpts)
        packed = payload.pack(numbers, excerpts, blobs)
        self.sent_bytes += len(packed)
        return packed

    def unpack(self, group: int, packed: bytes, after: int, now_ms: int) -> list[Any]:
        self.received_bytes += len(packed)
        try:
            numbers, excerpts, blobs = payload.unpack(packed)
            effects = effect_codec.decode(iter(numbers), after, blobs)
        except DECODE_ERRORS as error:
            raise PeerProtocolError(f"malformed effects of group {group}: {error!r}") from error
        if excerpts:
            self.cache.add(group, packed, excerpts, now_ms)
        return effects


def read_excerpts(
    read: ReadEntry, group: int, spans: Iterable[Span], block_indexes: BlockIndexes | None = None
) -> Iterator[Excerpt]:
    """The records of the first spans, up to `DATA_BYTES_MAX` or an entry that is being repaired."""
    size = 0
    for span in spans:
        if size >= DATA_BYTES_MAX:
            return
        index, command_offset, record, count = span
        try:
            if (
                block_indexes
                and block_indexes.by_entry
                and (found := block_indexes.find(group, index, command_offset << 32 | record, count))
            ):
                yield span, memoryview(found[0]), found[1], found[2]
                size += len(found[0])
                continue
            _, _, _, ts, data = entry = read(group, index)
        except RepairPending:
            return
        except KeyError:
            yield span, memoryview(b""), 0, False
            continue
        if block_indexes and type(entry) is UncachedEntry:
            block_indexes.count_read(group, entry, count)
        if data[:3] == MAGIC or is_placeholder(data, span.command_offset):
            for excerpt in _hollow_excerpts(data, ts, span):
                yield excerpt
                size += len(excerpt[1])
        else:
            start = codec.skip(data, commands.enqueue_layout(data, span.command_offset)[0], span.first_record)
            end = codec.skip(data, start, span.count)
            due = due_ms(data, command_offset, record, ts)
            yield span, memoryview(data)[start:end], due, commands.is_dead_letter(data, command_offset)
            size += end - start


def _hollow_excerpts(data: bytes, ts: int, span: Span) -> Iterator[Excerpt]:
    """A late request may name dead messages beside live ones. The gateway drops all that are reported as gone."""
    for first, found in commands.find_all(data, *span[1:]):
        yield (
            span._replace(first_record=first, count=found.messages),
            memoryview(found.data and found.records),
            due_ms(*found[:3], ts) if found.data else 0,
            bool(found.data) and commands.is_dead_letter(found.data, found.command_offset),
        )
