"""Dead letters, and the lines in which an outbox (outbox.py) keeps them in their order.

Each message has a number, one more than the message before it. Millions of messages may expire at once, so dead
letters are packed like the runs of a lane, and a lane's block is dead-lettered without being unpacked.
"""

from bisect import bisect_right
from collections.abc import Iterator, MutableSequence, Sequence
from enum import IntEnum
from itertools import chain, islice, starmap
from operator import itemgetter
from typing import Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import COUNT, SIZE, TRAITS, Run, first_part, last_part
from node.broker.queues.state.unused import EMPTY_LIST, as_fifo

RUNS_PER_BLOCK = 256
"""Runs of dead letters in one block."""
COLUMN_COUNT: Final = packed.RUN_COLUMN_COUNT + 3
"""The columns of a block: those of the runs, then reason, time and target."""
NO_RUN: Final[Run] = (0, 0, 0, 0, 0, 0, (0, 0, 0))
"""For a `DeadLetter` that only says why and when a message died."""


class DeathReason(IntEnum):
    """Why a message became a dead letter. The header x-death has the same names."""

    REJECTED = 1
    EXPIRED = 2
    MAXLEN = 3
    DELIVERY_LIMIT = 4
    MOVED = 5  # these two did not die: an operator moves them to another queue
    REDRIVEN = 6
    HANDED_OVER = 7  # from a shared subscription to the queue of one member
    MOVED_DELAYED = 8  # like MOVED and REDRIVEN, for a message that is not due yet (`Behaviour.RELEASE_1_3`)
    REDRIVEN_DELAYED = 9
    # Like the first four, for a letter that has waited and is due again (`Behaviour.RELEASE_1_4`).
    WAITED_REJECTED = 17
    WAITED_EXPIRED = 18
    WAITED_MAXLEN = 19
    WAITED_DELIVERY_LIMIT = 20


WAITED_OFFSET: Final = DeathReason.WAITED_REJECTED - DeathReason.REJECTED
DROPPABLE_REASONS: Final = (DeathReason.EXPIRED, DeathReason.MAXLEN)
"""A time to live or a length limit has asked that these messages go, and no consumer has failed to handle them."""
UNDELAYED_REASONS: Final = {
    DeathReason.MOVED_DELAYED: DeathReason.MOVED,
    DeathReason.REDRIVEN_DELAYED: DeathReason.REDRIVEN,
}


class DeadLetter(NamedTuple):
    """A run of dead letters that wait to be forwarded.

    Args:
        ts: when they died. For a reason in `UNDELAYED_REASONS`, when they are due.
        target: uid of the queue that they are moved to. 0: they go by the dead letter exchange.
            Letters that are moved while they wait keep the reason and the time of their death.
    """

    reason: DeathReason
    ts: int
    run: Run
    target: int = 0

    @property
    def has_died(self) -> bool:
        """False: they were live messages when they were sent to their `target`."""
        return self.reason % WAITED_OFFSET < DeathReason.MOVED

    @property
    def due_ms(self) -> int:
        """0: they are not delayed."""
        return self.ts if self.reason in UNDELAYED_REASONS else 0

    @property
    def has_waited(self) -> bool:
        """Whether they were set aside before they became due. They then go only to queues that last."""
        return self.reason > WAITED_OFFSET

    def as_waited(self) -> DeadLetter:
        """The same letters for the dead letter exchange, marked as having waited."""
        return self._replace(reason=DeathReason(self.reason % WAITED_OFFSET + WAITED_OFFSET))

    def as_new(self) -> DeadLetter:
        """The same letters with the reason for which they died, whether or not they have waited."""
        return self._replace(reason=DeathReason(self.reason - WAITED_OFFSET)) if self.has_waited else self


NumberedDeadLetter = tuple[int, DeadLetter]
"""A run of dead letters, and the number of its first message."""
LinePart = list[NumberedDeadLetter] | tuple[int, bytes]
"""Some runs of a line: unpacked, or as a block with the number of its first message."""


class LetterLine:
    """Invariant: the numbers of `_front`, `blocks` and `_tail`, in this order, ascend.

    `run_count` counts their runs, `size_bytes` their bodies.
    Each of `blocks` stands with the number of its first message.
    """

    __slots__ = ("_front", "_tail", "blocks", "run_count", "size_bytes")

    def __init__(self) -> None:
        self.run_count = self.size_bytes = 0
        self._front: list[NumberedDeadLetter] = []  # last first, so that the next is popped from the end
        self.blocks: MutableSequence[tuple[int, bytes]] = EMPTY_LIST
        self._tail: list[NumberedDeadLetter] = []

    def __iter__(self) -> Iterator[NumberedDeadLetter]:
        yield from reversed(self._front)
        for first, block in self.blocks:
            yield from self._unpack(first, block)
        yield from self._tail

    def runs_from_number(self, number: int) -> Iterator[NumberedDeadLetter]:
        """The runs that end with this number or later. Earlier blocks stay packed."""
        passed = max(bisect_right(self.blocks, number, key=itemgetter(0)) - 1, 0)
        in_blocks = chain.from_iterable(starmap(self._unpack, islice(self.blocks, passed, None)))
        runs = chain(reversed(self._front), in_blocks, self._tail)
        return (each for each in runs if each[0] + each[1].run[COUNT] > number)

    def parts(self) -> list[LinePart]:
        """Its letters in their order, for work in steps. Later changes of the line leave the result alone."""
        parts: list[LinePart] = [self._front[::-1], *self.blocks, self._tail[:]]
        return [part for part in parts if part]

    def letters_in(self, part: LinePart) -> list[NumberedDeadLetter]:
        return part if isinstance(part, list) else self._unpack(*part)

    def unpacked_runs(self) -> list[Run]:
        """Return the runs that are not packed."""
        return [dead_letter.run for _, dead_letter in (*self._front, *self._tail)]

    @property
    def unpacked_count(self) -> int:
        return len(self._front) + len(self._tail)

    def add(self, first: int, dead_letter: DeadLetter) -> None:
        """Append dead letters that already have their numbers."""
        self.run_count += 1
        self.size_bytes += dead_letter.run[COUNT] * dead_letter.run[TRAITS][SIZE]
        self._tail.append((first, dead_letter))
        if len(self._tail) >= RUNS_PER_BLOCK:
            self._pack_tail()

    def add_block(self, first: int, block: bytes, size_bytes: int) -> None:
        """Like `add`, for a packed block."""
        self._pack_tail()
        self.run_count += columns.record_count(block)
        self.size_bytes += size_bytes
        self.blocks += ((first, block),)

    def peek(self) -> NumberedDeadLetter:
        """Return the first run. There must be one."""
        if not self._front:
            if self.blocks:
                self._front = self._unpack(*self._pop_block())
            else:
                self._front, self._tail = self._tail, []
            self._front.reverse()
        return self._front[-1]

    def take(self, limit: int) -> Run:
        """Remove the first run, or its first `limit` (>= 1) messages. Returns their run."""
        first, dead_letter = self.peek()
        size = dead_letter.run[TRAITS][SIZE]
        if limit < dead_letter.run[COUNT]:
            self.size_bytes -= limit * size
            self._front[-1] = (first + limit, dead_letter._replace(run=last_part(dead_letter.run, limit)))
            return first_part(dead_letter.run, limit)
        self._front.pop()
        self.run_count -= 1
        self.size_bytes -= dead_letter.run[COUNT] * size
        return dead_letter.run

    def pack(self) -> None:
        if self._front:
            self.blocks += ()
            self.blocks.insert(0, self._pack(self._front[::-1]))
            self._front = []
        self._pack_tail()

    def _pop_block(self) -> tuple[int, bytes]:
        self.blocks = as_fifo(self.blocks)
        first = self.blocks[0]
        del self.blocks[0]
        return first

    def _pack_tail(self) -> None:
        if self._tail:
            self.blocks += (self._pack(self._tail),)
            self._tail = []

    @staticmethod
    def _pack(dead_letters: Sequence[NumberedDeadLetter]) -> tuple[int, bytes]:
        reasons, times, runs, targets = zip(*[dead_letter for _, dead_letter in dead_letters], strict=True)
        return dead_letters[0][0], packed.pack(runs, reasons, times, targets)

    @staticmethod
    def _unpack(first: int, block: bytes, /) -> list[NumberedDeadLetter]:
        numbered = []
        for dead_letter in unpack_letters(block):
            numbered.append((first, dead_letter))
            first += dead_letter.run[COUNT]
        return numbered


def unpack_letters(block: bytes) -> list[DeadLetter]:
    reasons, times, targets = _letter_columns(block)
    return list(map(DeadLetter, map(DeathReason, reasons), times, packed.unpack(block), targets))


def letters_of_entries(block: bytes, first: int, last: int) -> list[DeadLetter]:
    """Unpack only the letters of the log entries from `first` to `last`."""
    reasons, times, targets = _letter_columns(block)
    runs = packed.runs_of_entries(block, first, last)
    return [DeadLetter(DeathReason(reasons[at]), times[at], run, targets[at]) for at, run in runs.items()]


def _letter_columns(block: bytes) -> list[list[int]]:
    return [columns.column(block, field) for field in range(packed.RUN_COLUMN_COUNT, COLUMN_COUNT)]
