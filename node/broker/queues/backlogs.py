"""What node/control/eviction/ must know of a queue: its size, its progress, and who shares its messages."""

from collections.abc import Generator, Iterator, Mapping
from typing import Final, NamedTuple

from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.places import Place
from node.broker.queues.moves.weights import (
    OVERHEAD_BYTES,
    SAMPLES_PER_QUEUE,
    find_places,
    sample_places,
)
from node.broker.queues.state.books import OUTBOX_ACCOUNT_OFFSET, Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import Run
from node.broker.queues.state.waiting_letters import LineKind, Obstacle, WaitingLine

_CONSUMED_ACCOUNTS: Final = (Exit.AUTO_ACKED, Exit.REJECTED, Exit.REJECTED + OUTBOX_ACCOUNT_OFFSET)


class Backlog(NamedTuple):
    """A number of messages, and about the bytes that they take."""

    messages: int = 0
    weight: int = 0


class QueueBacklogs(NamedTuple):
    """The two parts of a queue that can be evicted.

    Args:
        queued: the messages for its consumers.
        letters: the dead letters that wait, unless the queue must keep them all, or their target is taking them.
        consumers: those that are attached, each as its node and its id there.
        consumed_count: it grows whenever a consumer finishes a message.
        awaits_consumers: most messages could be consumed now, as they are neither delayed nor paused.
    """

    queued: Backlog
    letters: Backlog
    consumers: list[tuple[int, int]]
    consumed_count: int
    awaits_consumers: bool


class Sample(NamedTuple):
    """A message of the queue `uid` that stands for this `share` of its backlog.

    `holders` are the queues that have it, each with whether it is a waiting dead letter there.
    """

    uid: int
    share: float
    holders: Mapping[int, bool]


class _Letters(NamedTuple):
    """The waiting dead letters of a queue that can be evicted, as a `RunHolder`."""

    lines: list[WaitingLine]

    def unpacked_runs(self) -> list[Run]:
        return [run for line in self.lines for run in line.unpacked_runs()]

    def blocks(self) -> Iterator[bytes]:
        return (block for line in self.lines for _, block in line.blocks)


def backlogs_of(machine: QueueMachine, uid: int) -> QueueBacklogs | None:
    """None: the queue has no messages here, or is moving to another shard."""
    queue = machine.stored_queues().get(uid)
    if queue is None or queue.is_sealed or queue.is_drained():
        return None
    count, lines, books = queue.held_count, _letters_of(queue).lines, queue.books
    letter_count = sum([line.message_count for line in lines])
    return QueueBacklogs(
        Backlog(count, queue.stored_bytes - queue.outbox.total_bytes + OVERHEAD_BYTES * count),
        Backlog(letter_count, sum([line.size_bytes for line in lines]) + OVERHEAD_BYTES * letter_count),
        [each.key for each in queue.consumers.by_key.values() if each.attached],
        books.acked + sum([books.others.get(account, 0) for account in _CONSUMED_ACCOUNTS]),
        queue.consumers.pause is None and 2 * queue.delayed.count < count,
    )


def sample_backlogs(
    machine: QueueMachine, is_letters: Mapping[int, bool]
) -> Generator[int, None, list[Sample]]:
    """Sample these queues, or only their waiting letters. Yields the cost of each step, as `weigh` does."""
    shares: list[tuple[int, Place, float]] = []
    for uid in is_letters:
        if (queue := machine.stored_queues().get(uid)) is not None:
            places = sample_places(_letters_of(queue) if is_letters[uid] else queue)
            shares += [(uid, place, 1 / len(places)) for place in places]
        yield SAMPLES_PER_QUEUE
    holders: dict[Place, dict[int, bool]] = {place: {} for _, place, _ in shares}

    def letters_of(uid: int) -> _Letters | None:
        queue = machine.stored_queues().get(uid)
        return None if queue is None else _letters_of(queue)

    anywhere = yield from find_places(
        lambda uid: machine.stored_queues().get(uid), list(machine.stored_queues()), set(holders)
    )
    waiting = [uid for uid in anywhere if uid in machine.with_waiting_letters]
    as_letters = yield from find_places(letters_of, waiting, set(holders))
    for uid, held in anywhere.items():
        for place in held:
            holders[place][uid] = place in as_letters.get(uid, ())
        yield len(held)
    return [Sample(uid, share, holders[place]) for uid, place, share in shares if holders[place]]


def _letters_of(queue: Queue) -> _Letters:
    waiting = queue.outbox.waiting
    if waiting is None or queue.settings.keeps_every_dead_letter:
        return _Letters([])
    if any(
        each.obstacle is Obstacle.BACKLOG and waiting.is_waiting_for(uid)
        for uid, each in waiting.targets.items()
    ):
        return _Letters([])
    return _Letters([line for key, line in waiting.lines.items() if key.kind is not LineKind.MOVED])
