"""The layout of the rows of queues. Other parts of a shard have other first bytes.

Keys, all big-endian:

    0                                        version of the layout
    D page u64                               deduplication ids of fanouts (since version 22): a mask, and digests
    X uid                                    an expired queue
    Q uid 0                                  queue: version, numbers, config, books, lanes, consumers with credit
    Q uid 1 priority u8 chunk u64            ready runs at positions chunk * 256 ...
    Q uid 2 priority u8 chunk u64            returned runs, newest first
    Q uid 3 origin u16 consumer u64          a consumer; origin 0: it keeps deliveries between two connections
    Q uid 4 origin u16 consumer u64 chunk    what it holds: delivery ids chunk * 1024 ...
    Q uid 5 due u64 index u64 offset first   a delayed run
    Q uid 6 number u64                       dead letters that wait to be forwarded
    Q uid 7 chunk u64                        deduplication ids at positions chunk * 256 ...; since version 21 digests,
                                             and since version 22 also references to pages
    Q uid 8 source u64                       which dead letters of another queue have arrived
    Q uid 9                                  its consumers are paused: since when, and by whom
    Q uid 10 priority u8 number u64          a block of ready runs
    Q uid 11 0 number u64                    a block of delayed runs
    Q uid 12 0 number u64                    how many runs of that block were released; no row: none
    Q uid 13 0 number u64                    a block of dead letters, by the number of its first message
    Q uid 14                                 its history: the next position, and how far it is merged or replayed
    Q uid 15 position u64                    a block of the history
    Q uid 16 name                            the stored offset of a stream's reader
    Q uid 17 name                            the last publishing id of a stream's publisher
    Q uid 18 priority u8 number u64          a block of returned runs; the numbers have no order
    Q uid 20 part u8 number u64              its order by key: the head, times of keys, parked runs, their slots,
                                             and since version 20 their index: spans of keys, segments
    Q uid 25 0 number u64                    a page of unique ids
    Q uid 26 0 number u64                    a block of dead letters that wait, by the number of its first message
    Q uid 27 0 0                             their targets and lines (both since version 23)
    Q uid 30                                 it has ended, and only its outbox is left
    Q uid 31                                 it is sealed, on its way to another shard
    Q uid 32                                 the limits of its deduplication ids, and the position of the oldest;
                                             since version 23 also when the displaced ones end
    Q uid 33 chunk u64                       when the deduplication ids of that chunk have come
    Z origin u16                             the next reply to this node must report rejected messages

Version 18 has sections 10 to 13 in place of 1, 5 and 6 (legacy/unpacked.py). Version 22 has section 18 in place of 2
(legacy/returned.py). A queue converts at its first checkpoint in such a version.

If a long queue changes at both ends, only its header and the chunks at the ends are rewritten. Counters, reference
counts, timers and sessions are not stored: they are derived from the rows.
"""

import struct
from collections.abc import Iterable, Mapping
from typing import Any

from node.broker.queues.state.runs import (
    COUNT,
    EXPIRES_AT,
    KEY_SHIFT,
    LOG_INDEX,
    PLAIN_TRAITS,
    PRIORITY,
    PRIORITY_MASK,
    TRAITS,
    Run,
    Traits,
    key_of,
)

ROW_VERSION = 2
CHUNK_SHIFT = 8
"""A chunk has 2 ** CHUNK_SHIFT runs (10 KiB). Chunks are small, because each checkpoint of a busy queue writes some."""

VERSION_KEY = b"0"  # it comes before all other keys
HEADER, READY, RETURNED, CONSUMER, HELD, DELAYED, DEAD_LETTER, DEDUP, SOURCE_WINDOW, PAUSE = range(10)
READY_BLOCK, DELAYED_BLOCK, DELAYED_TAKEN, DEAD_LETTER_BLOCK = range(10, 14)
HISTORY, HISTORY_BLOCK, STORED_OFFSET, PUBLISHER = range(14, 18)
RETURNED_BLOCK = 18
KEY_ORDER = 20
UNIQUE_IDS = 25
WAITING_BLOCK, WAITING_LINES = 26, 27
TAKEN_BACK = 28
ENDED, SEALED = 30, 31
DEDUP_LIMITS, DEDUP_STAMPS = 32, 33
EXPIRED_KEY = struct.Struct(">cQ")
OVERFLOW_KEY = struct.Struct(">cH")
QUEUE_KEY = struct.Struct(">cQB")
LANE_KEY = struct.Struct(">cQBBQ")  # also the key of a block
NUMBERED_ROW_KEY = struct.Struct(">cQBQ")  # key of a dead letter, a chunk of deduplication ids, or a source
CONSUMER_KEY = struct.Struct(">cQBHQ")
HELD_KEY = struct.Struct(">cQBHQQ")
RUN = struct.Struct(">QIIIHHBQI")
"""Log index, command offset, first record, count, returns, failures, then the traits.

A run with a key is two records. The first has the count 0, and the key in the place of the log index.
"""

Rows = dict[bytes, bytes | None]
"""Changed rows by key. None deletes a row."""


def chunk_count(runs: int) -> int:
    return (runs + (1 << CHUNK_SHIFT) - 1) >> CHUNK_SHIFT


def encode_runs(runs: Iterable[Run]) -> bytes:
    pack_one = RUN.pack
    return b"".join(
        [
            pack_one(*run[:6], *run[TRAITS])
            if run[TRAITS][PRIORITY] <= PRIORITY_MASK
            else encode_keyed_run(RUN, run)
            for run in runs
        ]
    )


def encode_keyed_run(record: struct.Struct, run: Run, *before: int) -> bytes:
    """Make the two records of a run with a key. `before` are their fields ahead of those of `RUN`."""
    priority, expires_at, size = run[TRAITS]
    key = record.pack(*before, key_of(run), 0, 0, 0, 0, 0, *PLAIN_TRAITS)
    return key + record.pack(*before, *run[:6], priority & PRIORITY_MASK, expires_at, size)


def decode_records(record: struct.Struct, value: bytes, before: int = 0) -> list[tuple[int, ...]]:
    """The fields of each run in a row, with its key in its traits. `before` counts the fields ahead of `RUN`."""
    records, key, at = [], 0, before + TRAITS + PRIORITY
    for fields in record.iter_unpack(value):
        if fields[before + COUNT]:
            records.append(
                (*fields[:at], key << KEY_SHIFT | fields[at], *fields[at + 1 :]) if key else fields
            )
            key = 0
        else:
            key = fields[before + LOG_INDEX]
    return records


class RunDecoder:
    """Makes runs of the fields of `RUN`. Runs share equal traits, to save memory.

    Args:
        decoded: by key, the rows of held and returned runs that were decoded ahead. Their queue takes the lists.
    """

    def __init__(self, decoded: Mapping[bytes, list[Any]] | None = None) -> None:
        self.decoded = decoded or {}
        self._traits: dict[Traits, Traits] = {PLAIN_TRAITS: PLAIN_TRAITS}

    def decode(self, fields: tuple[int, ...]) -> Run:
        traits = (fields[6], fields[7], fields[8])
        if not traits[EXPIRES_AT]:
            traits = self._traits.setdefault(traits, traits)
        return (fields[0], fields[1], fields[2], fields[3], fields[4], fields[5], traits)
