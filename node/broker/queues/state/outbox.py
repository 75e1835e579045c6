"""The outbox of a queue: the dead letters that are due, in the order of their numbers, and those that wait."""

import struct
from typing import Final

from node.broker.queues.commands import Range, merge_ranges
from node.broker.queues.state import columns, packed
from node.broker.queues.state.dead_letter_outbox import (
    COLUMN_COUNT,
    WAITED_OFFSET,
    DeadLetter,
    DeathReason,
    LetterLine,
)
from node.broker.queues.state.runs import COUNT, Run
from node.broker.queues.state.waiting_letters import WaitingLetters

TAKEN_BACK_RANGES_MAX: Final = 10_000
"""Enough for the largest page of a move. It is a part of the behaviour version."""
_RANGE: Final = struct.Struct(">QQ")


class DeadLetterOutbox(LetterLine):
    """The line of the letters that are due. They are numbered without gaps, up to `next_number`.

    Attributes:
        waiting: the letters that were set aside. None: there is none.
        taken_back: the latest ranges of numbers whose messages their target has not stored, packed. By these,
            each of several moves learns what has become of its own messages.
    """

    __slots__ = ("next_number", "taken_back", "waiting")

    def __init__(self) -> None:
        super().__init__()
        self.next_number = 1
        self.taken_back = b""
        self.waiting: WaitingLetters | None = None

    @property
    def lines(self) -> list[LetterLine]:
        """This one, and those that wait."""
        return [self] if self.waiting is None else [self, *self.waiting.lines.values()]

    @property
    def first_due_number(self) -> int:
        return self.peek()[0] if self.run_count else self.next_number

    @property
    def message_count(self) -> int:
        """With those that wait."""
        due = self.next_number - self.peek()[0] if self.run_count else 0
        return due if self.waiting is None else due + self.waiting.message_count

    @property
    def total_bytes(self) -> int:
        """With those that wait."""
        return self.size_bytes if self.waiting is None else self.size_bytes + self.waiting.size_bytes

    def all_unpacked_runs(self) -> list[Run]:
        return [run for line in self.lines for run in line.unpacked_runs()]

    def all_blocks(self) -> list[bytes]:
        return [block for line in self.lines for _, block in line.blocks]

    def append(self, dead_letter: DeadLetter) -> int:
        """Add new dead letters. Returns the number of the first."""
        assert self is not NO_OUTBOX
        first = self.next_number
        self.add(first, dead_letter)
        self.next_number += dead_letter.run[COUNT]
        return first

    def append_block(self, block: bytes, count: int, size_bytes: int, reason: DeathReason, ts: int) -> None:
        """Add packed runs of `count` messages as dead letters for the dead letter exchange, without unpacking them."""
        assert self is not NO_OUTBOX
        self.add_block(self.next_number, columns.with_columns(block, (reason, ts, 0)), size_bytes)
        self.next_number += count

    def append_waited_block(self, block: bytes) -> None:
        """Add a block of waiting letters for the dead letter exchange, as `DeadLetter.as_waited`. It stays packed."""
        marked = columns.with_increment(
            columns.without_last_column(block), packed.RUN_COLUMN_COUNT, WAITED_OFFSET
        )
        count, size_bytes = packed.count_and_bytes(marked)
        self.add_block(self.next_number, marked, size_bytes)
        self.next_number += count

    def note_taken_back(self, ranges: list[Range]) -> None:
        assert self is not NO_OUTBOX
        noted = self.taken_back + b"".join([_RANGE.pack(*each) for each in merge_ranges(ranges)])
        self.taken_back = noted[-TAKEN_BACK_RANGES_MAX * _RANGE.size :]

    def count_taken_back(self, first: int, last: int) -> int:
        ranges = _RANGE.iter_unpack(self.taken_back)
        return sum(
            [min(high, last) - max(low, first) + 1 for low, high in ranges if low <= last and high >= first]
        )

    def take_untargeted_block(self) -> bytes | None:
        """Remove and return the block that is next, if all its runs go by the dead letter exchange."""
        if self._front or not self.blocks or columns.bounds(self.blocks[0][1], COLUMN_COUNT - 1)[1]:
            return None
        _, block = self._pop_block()
        self.run_count -= columns.record_count(block)
        self.size_bytes -= packed.size_of(block)
        return block


NO_OUTBOX: Final = DeadLetterOutbox()
"""Shared by the queues that have never had a dead letter; see `Queue.ensure_outbox`."""
