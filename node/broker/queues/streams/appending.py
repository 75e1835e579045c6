"""Gives new messages their offsets. A stream ignores their priorities and times to live."""

from collections.abc import Sequence

from node.broker.queues.retention import uneven_bytes_max
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    COUNT,
    FIRST,
    PLAIN,
    SIZE,
    TRAITS,
    Run,
    first_part,
    key_of,
    last_part,
    with_traits,
)
from node.broker.queues.streams import merging, readers
from node.broker.queues.streams.stream import Stream


def append(
    queue: Queue, stream: Stream, run: Run, sizes: Sequence[int], now: int, *, head_bytes: int
) -> None:
    """Append a plain run. `sizes` has the bytes of each body of its command, `head_bytes` the rest of each message."""
    own = sizes[run[FIRST] : run[FIRST] + run[COUNT]]
    size_bytes, bytes_max = sum(own), uneven_bytes_max(queue.settings)
    is_even = own.count(own[0]) == len(own)
    if is_even or size_bytes <= bytes_max:
        _add(stream, run, now, size_bytes, is_even=is_even, head_bytes=head_bytes)
    else:
        count = size_bytes = 0
        for size in own:
            if count and size_bytes + size > bytes_max:
                _add(
                    stream, first_part(run, count), now, size_bytes, is_even=count == 1, head_bytes=head_bytes
                )
                run, count, size_bytes = last_part(run, count), 0, 0
            count, size_bytes = count + 1, size_bytes + size
        _add(stream, run, now, size_bytes, is_even=count == 1, head_bytes=head_bytes)
    readers.wake(queue, stream)


def append_ready(queue: Queue, stream: Stream, now: int) -> None:
    """Append the messages whose delay has ended. They pass through the queue's lane.

    Their traits have the size of each body, and the bytes of each head in the place of a key.
    """
    while queue.ready_count:
        run = queue.take(queue.ready_count)
        size_bytes = run[COUNT] * run[TRAITS][SIZE]
        queue.stored_bytes -= size_bytes
        _add(stream, with_traits(run, PLAIN), now, size_bytes, is_even=True, head_bytes=key_of(run))
    readers.wake(queue, stream)


def _add(stream: Stream, run: Run, now: int, size_bytes: int, *, is_even: bool, head_bytes: int) -> None:
    head_bytes *= run[COUNT]
    stream.history.append(run, now, size_bytes, is_even=is_even, head_bytes=head_bytes)
    stream.unweighed -= merging.weight(run[COUNT], size_bytes)
