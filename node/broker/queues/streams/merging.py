"""Merges the many small entries of a slow publisher, so that a stream's costs follow its bytes.

The machine decides which extents are worth it. The leader reads their messages (`node.control.merger`), and proposes
copies as one command. `apply` then points the offsets at the copies, and the old entries die.

Extents of different seconds stay apart, in the same entry. So times stay exact to the second.
"""

from typing import Final

from node.broker.queues.retention import uneven_extent_bytes_max
from node.broker.queues.state.history import Extent
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, LOG_INDEX, OFFSET, PLAIN_TRAITS, first_part
from node.broker.queues.streams.stream import Stream

WINDOW_WEIGHT = 512 << 10
"""Extents of this weight are merged together."""
COMMANDS_MIN = 16
"""A window of fewer enqueue commands is not worth a second copy."""
EXTENT_WEIGHT: Final = 1024
"""It bounds the number of entries that the leader reads for one merge."""
MESSAGE_WEIGHT: Final = 32


def extent_weight(count: int, size_bytes: int) -> int:
    return EXTENT_WEIGHT + count * MESSAGE_WEIGHT + size_bytes


def next_window(stream: Stream) -> tuple[list[Extent], int]:
    """The extents at `merged_end` that fit into a window, and the weight that is left. Negative: it is full."""
    window: list[Extent] = []
    left = WINDOW_WEIGHT
    for extent in stream.history.extents(stream.merged_end):
        if window and window[-1].end < extent.start:  # the offsets of a copy have no gap
            return window, -1
        left -= extent_weight(extent.run[COUNT], extent.size_bytes)
        if left < 0:
            return window or [extent], left
        window.append(extent)
    return window, left


def find_next_merge(stream: Stream) -> None:
    """Pass the windows that need no merging. Call it if `weight_until_merge_check` is negative, or after a merge."""
    stream.is_merge_due = False
    while not stream.is_merge_due:
        window, stream.weight_until_merge_check = next_window(stream)
        if stream.weight_until_merge_check >= 0:
            # Retention may keep a window almost full for ever. It must not be weighed again for each message.
            stream.weight_until_merge_check = max(stream.weight_until_merge_check, WINDOW_WEIGHT // 8)
            return
        stream.is_merge_due = len({extent.run[: OFFSET + 1] for extent in window}) >= COMMANDS_MIN
        stream.merged_end = window[0].start if stream.is_merge_due else window[-1].end


def replace_with_copies(
    queue: Queue, stream: Stream, offsets: range, last_index: int, copy: tuple[int, int]
) -> int:
    """Point offsets at their copies, except those that retention has dropped. Returns how many they were.

    Args:
        last_index: where the last message must be. After a recovery, another may have its offset.
        copy: the log index and the offset of the enqueue command.
    """
    stop = offsets.stop
    old = [extent for extent in next_window(stream)[0] if extent.start < stop]
    if not old or old[0].start < offsets.start or (old[-1].end, old[-1].run[LOG_INDEX]) != (stop, last_index):
        return 0
    bytes_max = uneven_extent_bytes_max(queue.settings)
    merged: list[Extent] = []
    for extent in old:
        if merged and (both := _join_extents(merged[-1], extent, bytes_max)) is not None:
            merged[-1] = both
        else:
            run = (*copy, extent.start - offsets.start, extent.run[COUNT], 0, 0, PLAIN_TRAITS)
            merged.append(extent._replace(run=run))
    queue.gone += [extent.run for extent in stream.history.replace(old[0].start, stop, merged)]
    return stop - old[0].start


def _join_extents(front: Extent, back: Extent, bytes_max: int) -> Extent | None:
    front_count, back_count, size_bytes = (
        front.run[COUNT],
        back.run[COUNT],
        front.size_bytes + back.size_bytes,
    )
    is_even = (
        front.is_even and back.is_even and front.size_bytes * back_count == back.size_bytes * front_count
    )
    if front.ts // 1000 != back.ts // 1000 or not (is_even or size_bytes <= bytes_max):
        return None
    run = first_part(front.run, front_count + back_count)
    return Extent(run, front.start, back.ts, size_bytes, is_even, front.head_bytes + back.head_bytes)
