"""Planted bugs in streams."""

from typing import Any

import pytest

from node.broker.queues import retention
from node.broker.queues.checkpoint import histories
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.history import Extent, History
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import merging, readers
from node.broker.queues.streams.kind import stream_of
from node.broker.queues.streams.stream import StoredOffset, Stream
from node.control import leader_tasks, merger
from node.message import codec

Patch = pytest.MonkeyPatch


def a_merge_reverses_its_copies(patch: Patch) -> None:
    original = merger.merge
    patch.setattr(merger, "merge", lambda *values: original(*values[:-1], values[-1][::-1]))


def a_merge_keeps_the_old_entries(patch: Patch) -> None:
    original = merging.replace_with_copies

    def replace(queue: Queue, *rest: Any) -> int:
        count = original(queue, *rest)
        queue.gone.clear()
        return count

    patch.setattr(merging, "replace_with_copies", replace)


def a_merge_forgets_the_seconds(patch: Patch) -> None:
    original = History.replace

    def replace(history: History, start: int, stop: int, extents: list[Extent]) -> list[Extent]:
        return original(history, start, stop, [each._replace(ts=extents[0].ts) for each in extents])

    patch.setattr(History, "replace", replace)


def nobody_merges(patch: Patch) -> None:
    patch.setattr(leader_tasks, "MERGES", merger.MERGES._replace(due=lambda _machine: ()))


def a_rewind_leaves_the_cursor(patch: Patch) -> None:
    patch.setattr(Consumer, "rewind_next_id", lambda _reader, _next_id: None)


def readers_are_not_woken(patch: Patch) -> None:
    patch.setattr(readers, "wake", lambda *_: None)


def the_cursor_is_stored_as_the_offset(patch: Patch) -> None:
    def store_progress(stream: Stream, reader: Consumer, now: int) -> None:
        if reader.name:
            stream.offsets.put(reader.name, StoredOffset(reader.next_id - 1, now))

    patch.setattr(readers, "store_progress", store_progress)


def the_stored_offset_passes_a_returned_message(patch: Patch) -> None:
    original = readers.store_progress

    def store_progress(stream: Stream, reader: Consumer, now: int) -> None:
        reader.first_returned_id = 0
        original(stream, reader, now)

    patch.setattr(readers, "store_progress", store_progress)


def a_standby_waits_for_ever(patch: Patch) -> None:
    original = readers.promote_standbys

    def promote(queue: Queue, stream: Stream) -> None:
        consumers = queue.consumers
        newest = [
            named[-1] for named in consumers.by_name.values() if named[-1].number == consumers.attached_ever
        ]
        consumers.changed_names = {
            each.name: None for each in newest if len(consumers.by_name[each.name]) == 1
        }
        original(queue, stream)

    patch.setattr(readers, "promote_standbys", promote)


def stored_offsets_are_not_saved(patch: Patch) -> None:
    original = histories.add_changes

    def add_changes(queue: Queue, rows: Any) -> None:
        if stream := stream_of(queue):
            stream.offsets.take_dirty()
        original(queue, rows)

    patch.setattr(histories, "add_changes", add_changes)


def retention_drops_one_more(patch: Patch) -> None:
    original = retention.truncate
    patch.setattr(
        retention,
        "truncate",
        lambda queue, history, position, why: original(queue, history, position + 1, why),
    )


def a_filter_judges_a_slice_by_its_first_message(patch: Patch) -> None:
    original = codec.match_header
    patch.setattr(
        codec, "match_header", lambda data, at, count, **rest: original(data, at, 1, **rest) * count
    )


MUTANTS = [
    (a_merge_reverses_its_copies, 3),
    (a_merge_keeps_the_old_entries, 1),
    (a_merge_forgets_the_seconds, 23),
    (nobody_merges, 4),
    (a_rewind_leaves_the_cursor, 1),
    (readers_are_not_woken, 1),
    (the_cursor_is_stored_as_the_offset, 1),
    (the_stored_offset_passes_a_returned_message, 14),
    (a_standby_waits_for_ever, 1),
    (stored_offsets_are_not_saved, 1),
    (retention_drops_one_more, 3),
    (a_filter_judges_a_slice_by_its_first_message, 3),
]
"""Each with a seed that notices it."""
