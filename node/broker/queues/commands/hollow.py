"""Makes and reads hollow entries (cluster/replication/hollow.py).

    head | number of spans u32 | for each: command offset u32, first record u32, count u32, position u32 | commands

A span is consecutive messages of an enqueue command of the batch. It is kept at its position, as an enqueue command of
its own. Spans ascend and do not touch, so a live run lies within one. Runs go on naming their place in the batch.
"""

import struct
import sys
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import accumulate, chain, groupby, pairwise
from operator import itemgetter
from typing import NamedTuple, cast

from cluster.replication import hollow
from node.broker.queues.commands import publishing
from node.broker.queues.commands.framing import HEAD, MalformedCommand, frames
from node.broker.queues.commands.provenance import NO_PROVENANCE, Provenance
from node.broker.queues.commands.publishing import EntryTraits, TimeColumns
from node.message import codec

Span = tuple[int, int, int]
"""Command offset, first record, count."""

_SPAN_COUNT = struct.Struct(">I")
_SPAN_ROW = struct.Struct(">IIII")
_SPAN_TABLE_OFFSET = hollow.HEAD.size + _SPAN_COUNT.size


class FoundSpan(NamedTuple):
    """`messages` records of the enqueue command at `command_offset` in `data`. Without data, they are gone."""

    data: bytes
    command_offset: int
    first_record: int
    messages: int

    @property
    def offset(self) -> int:
        """Where the first record begins in `data`."""
        start, _ = publishing.enqueue_layout(self.data, self.command_offset)
        return codec.skip(self.data, start, self.first_record)

    @property
    def provenance(self) -> Provenance | None:
        """Of the first message. None: it has not moved here with its queue."""
        first = publishing.copied_provenance(self.data, self.command_offset)
        return first and first.after(self.first_record)

    @property
    def records(self) -> bytes:
        start = self.offset
        return self.data[start : codec.skip(self.data, start, self.messages)]


def find(data: bytes, command_offset: int, first: int, count: int) -> FoundSpan:
    """Find a span in the data of an entry, whole or hollow.

    If only some of its messages were taken out, the answer covers those at its beginning that have the same fate. That
    happens only to a reader whose state is out of date. It must not take the others for gone.
    """
    if data[:3] != hollow.MAGIC:
        if publishing.is_placeholder(data, command_offset):
            return FoundSpan(b"", 0, 0, count)
        return FoundSpan(data, command_offset, first, count)
    numbers = _span_numbers(data)
    following = _span_count_before(data, command_offset, first + 1)
    if following:
        offset, start, kept, position = _span_row(data, following - 1)
        if offset == command_offset and first < start + kept:
            return FoundSpan(_command_at(data, position), 0, first - start, min(count, start + kept - first))
    if following in numbers:
        offset, start, _, _ = _span_row(data, following)
        if offset == command_offset:
            count = min(count, start - first)
    return FoundSpan(b"", 0, 0, count)


def has_gaps(data: bytes, command_offset: int) -> bool:
    """Whether an entry may lack messages of an enqueue command, so that only `find` can read them."""
    return data[:3] == hollow.MAGIC or publishing.is_placeholder(data, command_offset)


def find_all(data: bytes, command_offset: int, first: int, count: int) -> Iterator[tuple[int, FoundSpan]]:
    """Repeat `find` until the span is covered. Each part comes with the number of its first record in the batch."""
    while count > 0:
        found = find(data, command_offset, first, count)
        yield first, found
        first, count = first + found.messages, count - found.messages


def kept_parts(data: bytes, command_offset: int) -> Iterator[tuple[int, FoundSpan]]:
    """What an entry still has of an enqueue command, in the form of `find_all`."""
    count = 1 << 32 if has_gaps(data, command_offset) else publishing.enqueue_layout(data, command_offset)[1]
    return (part for part in find_all(data, command_offset, 0, count) if part[1].data)


def stored_commands(data: bytes, start: int) -> Iterator[tuple[int, int, int, bytes]]:
    """The enqueue commands of an entry, whole or hollow. Those of a whole one begin at `start`.

    Each comes after its command offset and first record in the batch, and its position in `data`.
    """
    if data[:3] == hollow.MAGIC:
        for number in _span_numbers(data):
            offset, first, _, position = _span_row(data, number)
            yield offset, first, position, _command_at(data, position)
        return
    for kind, offset, _, end in frames(data, start):
        if kind in publishing.ENQUEUE_KINDS and not publishing.is_placeholder(data, offset):
            yield offset, 0, offset, data[offset:end]


def read_traits(data: bytes, index: int, command_offset: int, ts: int, *, has_sizes: bool) -> EntryTraits:
    """Read the traits of an enqueue command's messages. `ts` is the time of the entry. Those taken out get zeros."""
    if not has_gaps(data, command_offset):
        return publishing.command_traits(data, index, command_offset, ts, has_sizes=has_sizes)
    traits = EntryTraits(index, command_offset, ts, -1, ())
    if data[:3] != hollow.MAGIC:
        return traits
    columns: tuple[list[int], ...] = ([], [], [])
    numbers = _span_numbers(data)
    for number in numbers[_span_count_before(data, command_offset, 0) :]:
        offset, first, _, position = _span_row(data, number)
        if offset != command_offset:
            break
        traits = publishing.command_traits(_command_at(data, position), index, 0, ts, has_sizes=has_sizes)
        for column, values in zip(columns, (traits.sizes, *(traits.times or ())), strict=False):
            if values:
                column.extend([0] * (first - len(column)) + list(values))
    sizes, begins_ms, ttls_ms = columns
    times = (begins_ms, ttls_ms) if begins_ms else None
    return traits._replace(command_offset=command_offset, sizes=tuple(sizes), times=times)


def is_valid(data: bytes) -> bool:
    """Whether `find` can read these data of a peer."""
    try:
        rows = [_span_row(data, number) for number in _span_numbers(data)]
        end = _SPAN_TABLE_OFFSET + _SPAN_ROW.size * len(rows)
        for _, _, count, position in rows:
            command = _command_at(data, position)
            start, total = publishing.enqueue_layout(command, 0)
            if (position, count) != (end, total) or not codec.are_records(
                command, start, count, len(command)
            ):
                return False
            end += HEAD.size + HEAD.unpack_from(command)[1]
    except MalformedCommand, struct.error:
        return False
    return end == len(data) and all((a[0], a[1] + a[2]) < b[:2] for a, b in pairwise(rows))


def hollowed(data: bytes, live: Iterable[Span], *, as_of: int, bytes_max: int = sys.maxsize) -> bytes | None:
    """The data of a hollow entry with only these spans, which may overlap.

    None: `data` lacks some of them, or the result would exceed `bytes_max`. Then nothing was copied.
    """
    spans = _merge_spans(live)
    commands: list[tuple[bytes, ...]] = []
    if data[:3] == hollow.MAGIC:
        for span in spans:
            found = find(data, *span)
            if not found.data or found.messages < span[2]:
                return None
            commands += _span_commands(found.data, 0, [found[1:]])
    else:
        for command_offset, of_command in groupby(spans, itemgetter(0)):
            if publishing.is_placeholder(data, command_offset):
                return None
            commands += _span_commands(data, command_offset, of_command)
    sizes = [sum(map(len, parts)) for parts in commands]
    positions = list(accumulate(sizes, initial=_SPAN_TABLE_OFFSET + _SPAN_ROW.size * len(spans)))
    if positions[-1] > bytes_max:
        return None
    rows = [_SPAN_ROW.pack(*span, position) for span, position in zip(spans, positions, strict=False)]
    return b"".join(
        [hollow.HEAD.pack(hollow.MAGIC, as_of), _SPAN_COUNT.pack(len(spans)), *rows, *chain(*commands)]
    )


def copy_commands(
    data: bytes, wanted: Iterable[Span], ts: int, *, generation: int, index: int
) -> Iterator[tuple[Span, tuple[bytes, ...]]]:
    """A command `enqueue_copied` for each span that an entry of the time `ts` still has. Spans that touch are one."""
    for command_offset, of_command in groupby(_merge_spans(wanted), itemgetter(0)):
        spans, here = list(of_command), Provenance(generation, index, command_offset, 0)
        if not has_gaps(data, command_offset):
            yield from zip(spans, _span_commands(data, command_offset, spans, ts, here), strict=True)
            continue
        if data[:3] != hollow.MAGIC:
            yield from lost_span_placeholders(spans)
            continue
        for first, found in chain.from_iterable([find_all(data, *span) for span in spans]):
            if found.data:
                (copy,) = _span_commands(
                    found.data, 0, [found[1:]], ts, here.after(first - found.first_record)
                )
                yield (command_offset, first, found.messages), copy


def lost_span_placeholders(wanted: Iterable[Span]) -> list[tuple[Span, tuple[bytes, ...]]]:
    """Like `copy_commands`, for an entry that is lost."""
    return [(span, publishing.lost_messages_placeholder(span[2])) for span in _merge_spans(wanted)]


def _merge_spans(spans: Iterable[Span]) -> list[Span]:
    union: list[Span] = []
    for span in sorted(spans):
        offset, start, count = union[-1] if union else (-1, 0, 0)
        if offset == span[0] and span[1] <= start + count:
            union[-1] = (offset, start, max(count, span[1] + span[2] - start))
        else:
            union.append(span)
    return union


def _span_commands(
    data: bytes, command_offset: int, spans: Iterable[Span], ts: int = -1, here: Provenance = NO_PROVENANCE
) -> Iterator[tuple[bytes, ...]]:
    """An enqueue command for each of the ascending spans, without what only `apply` reads: queues and ids.

    With `ts`, the time of this entry, and `here`, the place of record 0, they are for another one.
    """
    options = (
        publishing.options_of(data, command_offset) if publishing.has_options(data, command_offset) else None
    )
    arrived_ms = publishing.arrival_ms(data, command_offset, ts)
    provenance = publishing.copied_provenance(data, command_offset) or here
    passed, end = 0, publishing.enqueue_layout(data, command_offset)[0]
    for _, first, count in spans:
        start = codec.skip(data, end, first - passed)
        passed, end = first + count, codec.skip(data, start, count)
        records = [cast("bytes", memoryview(data)[start:end])]  # they are only measured and joined
        own = None
        if options is not None:
            columns = options.columns and TimeColumns(*[column[first:passed] for column in options.columns])
            own = options._replace(dedup_ids=(), columns=columns, named=None)
        if arrived_ms >= 0:
            yield publishing.enqueue_copied(provenance.after(first), arrived_ms, count, records[0], own)
        elif own is None:
            yield publishing.enqueue(0, b"", count, records)
        else:
            yield publishing.enqueue_with(0, b"", count, records, own)


def _span_numbers(data: bytes) -> range:
    return range(_SPAN_COUNT.unpack_from(data, hollow.HEAD.size)[0])


def _span_count_before(data: bytes, *place: int) -> int:
    """How many spans begin before a command offset and record."""
    return bisect_left(_span_numbers(data), place, key=partial(_span_row, data))


def _span_row(data: bytes, number: int) -> tuple[int, ...]:
    return _SPAN_ROW.unpack_from(data, _SPAN_TABLE_OFFSET + number * _SPAN_ROW.size)


def _command_at(data: bytes, position: int) -> bytes:
    return data[position : position + HEAD.size + HEAD.unpack_from(data, position)[1]]
