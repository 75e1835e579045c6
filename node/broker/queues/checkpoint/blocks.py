"""The rows of ready runs, delayed runs and dead letters since version 18: the packed blocks that are in memory.

Since version 22, returned runs are among them. Replicas may cut the same runs into different blocks.
"""

import struct
from collections.abc import Iterator
from functools import lru_cache
from itertools import starmap

from cluster.replication.steps import Steps
from node.broker.queues.checkpoint.layout import (
    DEAD_LETTER_BLOCK,
    DELAYED_BLOCK,
    DELAYED_TAKEN,
    LANE_KEY,
    READY_BLOCK,
    RETURNED_BLOCK,
    TAKEN_BACK,
    UNIQUE_IDS,
    WAITING_BLOCK,
    WAITING_LINES,
    Rows,
)
from node.broker.queues.kind import Blocks
from node.broker.queues.state import columns, dead_letter_outbox, packed
from node.broker.queues.state.delayed import DUE_COLUMN, BlockRemainder
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.waiting_letters import WAITING_COLUMN_COUNT, WaitingLetters
from node.broker.version import Behaviour

TAKEN_COUNT = struct.Struct(">I")
INTERNED_BLOCKS_MAX = 64
INTERNED_BLOCK_BYTES_MAX = 1024
INTERNED_SECTIONS_MAX = 16
"""After a fanout, many queues have the same few blocks. So many recent sets of this size share their tables.

Each lane has a section. Queues that differ in some sections still share the tables of the others."""

type _Section = tuple[int, int]
type _NumberedBlocks = tuple[tuple[int, bytes], ...]


def all_rows(queue: Queue, blocks: Blocks) -> Iterator[tuple[bytes, bytes]]:
    for section, values in blocks.items():
        for number, value in values.items():
            yield LANE_KEY.pack(b"Q", queue.uid, *section, number), value


def add_changes(queue: Queue, rows: Rows, version: int) -> None:
    """Compare all blocks with those in the store. That is quick: a block that has not changed is the same object."""
    saved, present = queue.saved_blocks, pack(queue, version)
    for section in {**saved, **present}:
        before, now = saved.get(section, {}), present.get(section, {})
        changed = [number for number in before if number not in now]
        changed += [number for number, value in now.items() if before.get(number) != value]
        for number in changed:
            rows[LANE_KEY.pack(b"Q", queue.uid, *section, number)] = now.get(number)
    queue.saved_blocks = present


def saved_keys(queue: Queue) -> list[bytes]:
    return [key for key, _ in all_rows(queue, queue.saved_blocks)]


def pack(queue: Queue, version: int) -> Blocks:
    """Pack the runs of a queue. Returns the values of the rows with blocks, in the form of `Queue.saved_blocks`."""
    values = queue.kind.blocks(version)
    for lane in queue.in_order:
        lane.pack()
        values[READY_BLOCK, lane.priority] = dict(lane.packed)
        if lane.returned.run_count:
            returned = lane.returned.pack()
            values[RETURNED_BLOCK, lane.priority] = returned if version >= Behaviour.RELEASE_1_2 else {}
    if queue.delayed.count:
        queue.delayed.pack()
        delayed = queue.delayed.blocks.items()
        values[DELAYED_BLOCK, 0] = {number: block for number, (block, _) in delayed}
        values[DELAYED_TAKEN, 0] = {
            number: TAKEN_COUNT.pack(taken) for number, (_, taken) in delayed if taken
        }
    if queue.outbox.run_count:
        queue.outbox.pack()
        values[DEAD_LETTER_BLOCK, 0] = dict(queue.outbox.blocks)
    if queue.outbox.waiting is not None:
        lines, values[WAITING_BLOCK, 0] = queue.outbox.waiting.pack()
        values[WAITING_LINES, 0] = {0: lines}
    if queue.outbox.taken_back:
        values[TAKEN_BACK, 0] = {0: queue.outbox.taken_back}
    if queue.unique_ids is not None:
        values[UNIQUE_IDS, 0] = dict(queue.unique_ids.pages)
    return _intern_blocks({section: by_number for section, by_number in values.items() if by_number})


def _intern_blocks(values: Blocks) -> Blocks:
    """Return the same values. Other queues may have that object too, or some of its tables, so none may change."""
    small = [
        (section, tuple(by_number.items()))
        for section, by_number in values.items()
        if len(by_number) <= INTERNED_SECTIONS_MAX
        and sum(map(len, by_number.values())) <= INTERNED_BLOCK_BYTES_MAX
    ]
    if 0 < len(small) == len(values) <= INTERNED_SECTIONS_MAX:
        return _interned_blocks(tuple(small))
    shared = {each[0]: _interned_section(*each) for each in small}
    return dict([shared.get(section, (section, by_number)) for section, by_number in values.items()])


@lru_cache(INTERNED_BLOCKS_MAX)
def _interned_blocks(sections: tuple[tuple[_Section, _NumberedBlocks], ...]) -> Blocks:
    return dict(starmap(_interned_section, sections))


@lru_cache(INTERNED_BLOCKS_MAX)
def _interned_section(section: _Section, blocks: _NumberedBlocks) -> tuple[_Section, dict[int, bytes]]:
    return section, dict(blocks)


def read_block(queue: Queue, key: bytes, value: bytes) -> None:
    """Collect a row. `restore` builds the queue when it has all of them."""
    _, _, section, priority, number = LANE_KEY.unpack(key)
    queue.saved_blocks |= {}
    queue.saved_blocks.setdefault((section, priority), {})[number] = value


def restore(queue: Queue) -> Steps[None]:
    """Give a queue the blocks of its rows. They are not copied, so a start takes no more memory than the queue did."""
    saved = queue.saved_blocks = _intern_blocks(queue.saved_blocks)
    if saved and not queue.uses_blocks:
        raise ValueError(f"queue {queue.uid} has blocks, and is of a version without them")
    for (section, priority), values in saved.items():
        for number, block in values.items():
            if section == READY_BLOCK:
                put_ready(queue, priority, number, validated_block(block, packed.RUN_COLUMN_COUNT))
            elif section == RETURNED_BLOCK:
                put_returned(queue, priority, number, validated_block(block, packed.RUN_COLUMN_COUNT))
            elif section == DELAYED_BLOCK:
                taken = saved.get((DELAYED_TAKEN, 0), {}).get(number)
                remainder = BlockRemainder(
                    validated_block(block, DUE_COLUMN + 1), TAKEN_COUNT.unpack(taken)[0] if taken else 0
                )
                if remainder.run_count <= 0:
                    raise ValueError(f"queue {queue.uid} has taken all of its delayed block {number}")
                queue.ensure_delayed().restore(number, remainder)
                queue.stored_bytes += packed.size_of(remainder.as_block())
                queue.is_timed = True
            elif section == DEAD_LETTER_BLOCK:
                size_bytes = packed.size_of(validated_block(block, dead_letter_outbox.COLUMN_COUNT))
                queue.ensure_outbox().add_block(number, block, size_bytes)
                queue.stored_bytes += size_bytes
            elif section == WAITING_BLOCK:
                validated_block(block, WAITING_COLUMN_COUNT)
            yield
    if (TAKEN_BACK, 0) in saved:
        queue.ensure_outbox().taken_back = saved[TAKEN_BACK, 0][0]
    if (WAITING_LINES, 0) in saved:
        waiting = queue.ensure_outbox().waiting = WaitingLetters()
        yield from waiting.restore(saved[WAITING_LINES, 0][0], saved.get((WAITING_BLOCK, 0), {}))
        queue.stored_bytes += waiting.size_bytes
    if queue.unique_ids is not None:
        yield from queue.unique_ids.restore(saved.get((UNIQUE_IDS, 0), {}))
    yield from queue.kind.restore_blocks(queue)


def validated_block(block: bytes, fields: int) -> bytes:
    if not columns.is_valid(block, fields):
        raise ValueError(f"a row of {len(block)} bytes is not a block of {fields} columns")
    return block


def put_ready(queue: Queue, priority: int, number: int, block: bytes) -> None:
    queue.lane(priority).put_packed(number, block)
    add_to_ready_counts(queue, block)


def put_returned(queue: Queue, priority: int, number: int, block: bytes) -> None:
    queue.lane(priority).ensure_returned().restore(number, block)
    add_to_ready_counts(queue, block)


def add_to_ready_counts(queue: Queue, block: bytes) -> None:
    count, size_bytes = packed.count_and_bytes(block)
    queue.ready_count += count
    queue.ready_bytes += size_bytes
    queue.stored_bytes += size_bytes
    queue.is_timed = queue.is_timed or packed.expiry_bounds(block)[1] > 0
