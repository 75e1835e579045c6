"""Estimates which part of a shard's bytes belongs to each queue, without reading the log.

A queue knows the number of its messages and the bytes of their bodies. It does not know which other queues have the
same messages, as those of a fanout do. So a few messages of each large queue are looked up in all queues.
"""

from collections import Counter
from collections.abc import Callable, Generator, Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from heapq import nlargest
from itertools import chain
from statistics import fmean
from typing import Protocol

from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.places import Place
from node.broker.queues.state import columns, packed
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, Run

OVERHEAD_BYTES = 64
OVERHEAD_BYTES_MAX = 4096
"""What a message takes beside its body: usually, and with many headers or a page of its own."""
SAMPLED_QUEUES_MAX = 128
SAMPLING_ROUNDS_MAX = 4
"""If most of them are shared, another round samples the queues that have none of those messages."""
SAMPLES_PER_QUEUE = 8
SHARED_FRACTION_MAX = 0.25
"""A queue is shared if other queues have a larger part of its samples."""
QUEUE_SCAN_COST = 4
BLOCK_SCAN_COST = 16
"""To look at a queue with messages, or into a block. To pass over either costs 1."""


class RunHolder(Protocol):
    """A queue, or a part of one."""

    def unpacked_runs(self) -> list[Run]: ...

    def blocks(self) -> Iterator[bytes]: ...


@dataclass(slots=True)
class Weights:
    """Args:
    by_uid: the `weight_of` each queue with messages.
    sampled: the heaviest queues, and whether each is shared.
    total: in which a shared message counts once.
    bytes_max: the messages take no more than this. The rest of the shard is dead.
    """

    by_uid: dict[int, int] = field(default_factory=dict)
    sampled: dict[int, bool] = field(default_factory=dict)
    total: float = 0
    bytes_max: float = 0


def weight_of(queue: Queue) -> int:
    """About the bytes that a move copies."""
    history = queue.kind.history
    body_bytes = queue.stored_bytes + (history.size_bytes if history is not None else 0)
    return body_bytes + OVERHEAD_BYTES * _message_count(queue)


def _message_count(queue: Queue) -> int:
    count = queue.ready_count + queue.unacked_count + queue.delayed.count + queue.outbox.message_count
    return count + (queue.kind.history.count if queue.kind.history is not None else 0)


def weigh(machine: QueueMachine, unit_of: Callable[[int], Hashable]) -> Generator[int, None, Weights]:
    """Yields the cost of each step. Entries may be applied between two steps. A sealed queue counts as gone.

    Of the queues with the same `unit_of`, only the heaviest is sampled.
    """
    by_uid: dict[int, int] = {}
    heaviest: dict[Hashable, int] = {}
    count = 0
    for uid in list(machine.stored_queues()):
        queue = machine.stored_queues().get(uid)
        if (
            queue is not None
            and not (queue.is_sealed or queue.is_drained())
            and (weight := weight_of(queue)) > 0
        ):
            by_uid[uid] = weight
            count += _message_count(queue)
            if weight > by_uid[heaviest.setdefault(unit := unit_of(uid), uid)]:
                heaviest[unit] = uid
        yield QUEUE_SCAN_COST if uid in by_uid else 1
    parts: dict[int, float] = {}  # how much of its weight each queue bears
    shared: dict[int, bool] = {}
    usual = 1.0
    for _ in range(SAMPLING_ROUNDS_MAX):
        samples: dict[int, list[Place]] = {}
        unknown = [uid for uid in heaviest.values() if uid not in parts]
        for uid in nlargest(SAMPLED_QUEUES_MAX, unknown, key=by_uid.__getitem__):
            if (queue := machine.stored_queues().get(uid)) is not None and (places := sample_places(queue)):
                samples[uid] = places
            yield BLOCK_SCAN_COST
        if not samples:
            break
        holders, examples = yield from _count_holding_queues(
            machine, list(by_uid), set().union(*samples.values())
        )
        parts = {uid: 1 / holders[place] for uid, place in examples.items()} | parts
        for uid, places in samples.items():
            parts[uid] = fmean([1 / max(holders[each], 1) for each in places])
            shared[uid] = fmean([holders[each] > 1 for each in places]) > SHARED_FRACTION_MAX
        usual = fmean([parts[uid] for uid in samples])
        if 2 * sum([shared[uid] for uid in samples]) < len(samples):
            break
    total, whole = (
        sum([weight * parts.get(uid, usual) for uid, weight in by_uid.items()]),
        sum(by_uid.values()),
    )
    return Weights(by_uid, shared, total, 2 * total + OVERHEAD_BYTES_MAX * count * total / max(whole, 1))


def sample_places(queue: RunHolder) -> list[Place]:
    """Some of its messages, evenly spaced."""
    blocks = _sample_evenly(list(queue.blocks()), SAMPLES_PER_QUEUE)
    runs: list[Sequence[int]] = [
        columns.record(block, position)
        for block in blocks
        for position in _sample_evenly(range(columns.record_count(block)), SAMPLES_PER_QUEUE // len(blocks))
    ]
    runs = runs or [run[:4] for run in _sample_evenly(queue.unpacked_runs(), SAMPLES_PER_QUEUE)]
    return [(run[LOG_INDEX], run[OFFSET], run[FIRST] + run[COUNT] // 2) for run in runs]


def _sample_evenly[T](items: Sequence[T], count_max: int) -> list[T]:
    count = min(len(items), count_max)
    return [items[(2 * number + 1) * len(items) // (2 * count)] for number in range(count)]


def _count_holding_queues(
    machine: QueueMachine, uids: list[int], places: set[Place]
) -> Generator[int, None, tuple[Counter[Place], dict[int, Place]]]:
    """How many of these queues have each message, and by uid one of the messages that it has."""
    by_uid = yield from find_places(
        lambda uid: machine.stored_queues().get(uid), uids if len(uids) > 1 else [], places
    )
    return Counter(chain.from_iterable(by_uid.values())), {uid: min(found) for uid, found in by_uid.items()}


def find_places(
    holder_of: Callable[[int], RunHolder | None], uids: list[int], places: set[Place]
) -> Generator[int, None, dict[int, set[Place]]]:
    """By uid, which of these messages a queue has. Yields the cost of each step."""
    by_uid: dict[int, set[Place]] = {}
    records: dict[tuple[int, int], list[int]] = {}  # by log index and command offset
    for index, offset, record in places:
        records.setdefault((index, offset), []).append(record)
    indexes = sorted({index for index, _ in records})

    def held(index: int, offset: int, first: int, count: int) -> Iterator[Place]:
        return ((index, offset, each) for each in records[index, offset] if first <= each < first + count)

    for uid in uids:
        if (queue := holder_of(uid)) is None:
            continue
        runs, blocks = queue.unpacked_runs(), list(queue.blocks())
        found = {place for run in runs if run[:2] in records for place in held(*run[:4])}
        yield QUEUE_SCAN_COST + len(runs) // BLOCK_SCAN_COST
        for block in blocks:
            if may_have := packed.may_have_entries(indexes, block):
                for position, command in enumerate(zip(*columns.decode(block, FIRST), strict=True)):
                    if command in records:
                        found.update(held(*columns.record(block, position)[:4]))
            yield BLOCK_SCAN_COST if may_have else 1
        if found:
            by_uid[uid] = found
    return by_uid
