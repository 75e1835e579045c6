"""The part of an outbox whose letters cannot go now (`Behaviour.RELEASE_1_3`). They are set aside, so that others pass.

Letters that wait for the same targets stand in one line, and keep their numbers. So a target that may have got one
already still takes it once. Letters without a route have no target, and get new numbers when they are released.

Invariant: each waiting letter has a lower number than all that are due, and than any that joins a line later. So one
number says how far a target has come, and a letter leaves its line when all its targets have come so far.
"""

import heapq
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from operator import itemgetter
from typing import Final, NamedTuple

from node.broker.queues.state import columns, packed
from node.broker.queues.state.dead_letter_outbox import (
    COLUMN_COUNT,
    DROPPABLE_REASONS,
    RUNS_PER_BLOCK,
    DeadLetter,
    LetterLine,
    NumberedDeadLetter,
    unpack_letters,
)
from node.broker.queues.state.runs import COUNT, SIZE, TRAITS, Run, last_part

WAITING_MAX = 100_000
WAITING_BYTES_MAX = 256 << 20
"""The bound of one queue's `LineKind.DROPPABLE` letters, and of their bodies. It is a part of the behaviour version.

With `at-least-once` it counts letters of all kinds, and holds up publishers.
"""
NO_TARGET: Final = 0
"""In place of a target's uid: what the letters without a route wait for."""
ROUTE_WATCH: Final = (0, NO_TARGET)
"""In place of a queue and its target: the letters without a route, of all queues of a group."""
DELETED: Final = (1 << 63) - 1
"""As `Target.taken_through`: no letter waits for it any more."""
WAITING_COLUMN_COUNT: Final = COLUMN_COUNT + 1
"""The columns of a block: those of the outbox, then the number of each run."""

_TABLE_HEAD: Final = struct.Struct(">II")  # targets, lines
_TARGET: Final = struct.Struct(">QQBQ")
_LINE_HEAD: Final = struct.Struct(">B?II")  # kind, is_partial, targets, blocks


class Obstacle(IntEnum):
    """Why letters wait. The numbers are stored, and the API shows the names."""

    BACKLOG = 0  # their target takes letters again, and earlier ones go first
    UNROUTABLE = 1
    TARGET_FULL = 2
    TARGET_AWAY = 3


class LineKind(IntEnum):
    """What may become of the letters of a line. The numbers are stored."""

    DROPPABLE = 0  # they have expired or exceeded a length limit, so the bound may drop them
    FAILED = 1  # a consumer has failed to handle them
    MOVED = 2  # they go to one queue, and not by the dead letter exchange


class LineKey(NamedTuple):
    """`targets` are ascending uids. `is_partial`: another queue has the letters, so they must not be routed again."""

    targets: tuple[int, ...]
    kind: LineKind
    is_partial: bool


class Target(NamedTuple):
    """It has all its letters up to the number `taken_through`. `since_ms` is when the obstacle began."""

    taken_through: int
    obstacle: Obstacle
    since_ms: int


class Amount(NamedTuple):
    """A number of letters, and the size of their bodies."""

    messages: int = 0
    size_bytes: int = 0


NOTHING: Final = Amount()


class WaitingSummary(NamedTuple):
    """The letters that wait for one target, or for `NO_TARGET`. `oldest_ms` is when the first of them died."""

    target: int
    obstacle: int
    messages: int
    oldest_ms: int


class WaitingOutline(NamedTuple):
    """What a group notes of a queue's waiting letters, so that nobody needs a step for each queue to ask.

    Args:
        targets: those that lack some letter, and `NO_TARGET` if some have no route.
        oldest_ms: when the first of them died.
    """

    targets: list[int]
    messages: int
    oldest_ms: int


class WaitingLine(LetterLine):
    """Its numbers ascend, with gaps."""

    __slots__ = ("last_number", "message_count")

    def __init__(self) -> None:
        super().__init__()
        self.last_number = self.message_count = 0

    def add(self, first: int, dead_letter: DeadLetter) -> None:
        super().add(first, dead_letter)
        self.message_count += dead_letter.run[COUNT]
        self.last_number = first + dead_letter.run[COUNT] - 1

    def add_block(self, first: int, block: bytes, size_bytes: int) -> None:
        super().add_block(first, block, size_bytes)
        last_run = columns.record(block, columns.record_count(block) - 1)
        self.message_count += packed.message_count(block)
        self.last_number = last_run[COLUMN_COUNT] + last_run[COUNT] - 1

    def take(self, limit: int) -> Run:
        run = super().take(limit)
        self.message_count -= run[COUNT]
        return run

    def take_block(self, end: int) -> bytes | None:
        """Remove and return the block that is next, if all its numbers are below `end`."""
        if self._front or not self.blocks:
            return None
        block = self.blocks[0][1]
        last_run = columns.record(block, columns.record_count(block) - 1)
        if last_run[COLUMN_COUNT] + last_run[COUNT] > end:
            return None
        self._pop_block()
        count, size_bytes = packed.count_and_bytes(block)
        self.run_count -= columns.record_count(block)
        self.message_count -= count
        self.size_bytes -= size_bytes
        return block

    @property
    def head(self) -> tuple[int, int]:
        """The number of its first letter, and when that died. It unpacks nothing."""
        if self._front or not self.blocks:
            first, dead_letter = self._front[-1] if self._front else self._tail[0]
            return first, dead_letter.ts
        first, block = self.blocks[0]
        return first, columns.record(block, 0)[packed.RUN_COLUMN_COUNT + 1]

    def pack(self) -> None:
        """Letters may trickle in for months, so the last block is filled up."""
        if self._tail and self.blocks:
            first, block = self.blocks[-1]
            if columns.record_count(block) + len(self._tail) <= RUNS_PER_BLOCK:
                self._tail[:0] = self._unpack(first, block)
                self.blocks.pop()
        super().pack()

    @staticmethod
    def _pack(dead_letters: Sequence[NumberedDeadLetter]) -> tuple[int, bytes]:
        numbers, letters = zip(*dead_letters, strict=True)
        reasons, times, runs, targets = zip(*letters, strict=True)
        return numbers[0], packed.pack(runs, reasons, times, targets, numbers)

    @staticmethod
    def _unpack(_first: int, block: bytes, /) -> list[NumberedDeadLetter]:
        return list(zip(columns.column(block, COLUMN_COUNT), unpack_letters(block), strict=True))


class WaitingLetters:
    """No line is empty, and `targets` has those of all lines. The order of its dicts differs between replicas."""

    __slots__ = ("_keys_by_target", "lines", "message_count", "size_bytes", "targets")

    def __init__(self) -> None:
        self.lines: dict[LineKey, WaitingLine] = {}
        self.targets: dict[int, Target] = {}
        self._keys_by_target: dict[int, dict[LineKey, None]] = {}
        self.message_count = self.size_bytes = 0

    # --- queries ---

    def is_at_bound(self, share: float = 1, exempt: Amount = NOTHING) -> bool:
        """Whether the letters, apart from the `exempt` ones, have reached this share of the bound."""
        return (
            self.message_count - exempt.messages >= share * WAITING_MAX
            or self.size_bytes - exempt.size_bytes >= share * WAITING_BYTES_MAX
        )

    def undroppable(self) -> Amount:
        """The letters that the bound never drops. They are a backlog like any other."""
        lines = [line for key, line in self.lines.items() if key.kind is not LineKind.DROPPABLE]
        return Amount(sum([line.message_count for line in lines]), sum([line.size_bytes for line in lines]))

    def keys_of(self, target: int) -> list[LineKey]:
        return sorted(self._keys_by_target.get(target, ()))

    def is_waiting_for(self, target: int) -> bool:
        """Whether it lacks some letter. Later ones must then wait too, or it would forget the number of that one."""
        return target in self._keys_by_target and self.last_number_for(target) > self._taken_through(target)

    def last_number_for(self, target: int) -> int:
        """The number of the last letter in the lines of a target, which must have some."""
        return max([self.lines[key].last_number for key in self._keys_by_target[target]])

    def outline(self) -> WaitingOutline:
        targets = list(filter(self.is_waiting_for, self._keys_by_target))
        return WaitingOutline(
            targets, self.message_count, min([line.head[1] for line in self.lines.values()])
        )

    def letters_for(self, target: int, after: int = 0) -> Iterator[NumberedDeadLetter]:
        """The letters that it lacks, in their order, behind the number `after`."""
        start = max(self._taken_through(target), after) + 1
        for first, dead_letter in self.runs_from_number(start, self.keys_of(target)):
            if first < start:
                yield start, dead_letter._replace(run=last_part(dead_letter.run, start - first))
            else:
                yield first, dead_letter

    def runs_from_number(self, number: int, keys: Iterable[LineKey]) -> Iterator[NumberedDeadLetter]:
        return heapq.merge(*[self.lines[key].runs_from_number(number) for key in keys], key=itemgetter(0))

    def keys_of_unmoved(self) -> list[LineKey]:
        """The lines whose letters go by the dead letter exchange. A purge drops these, and selections cover them."""
        return sorted([key for key in self.lines if key.kind is not LineKind.MOVED])

    def arrived_through(self, key: LineKey) -> int:
        """The number up to which all targets of a line have its letters."""
        return min(map(self._taken_through, key.targets))

    def summary(self) -> list[WaitingSummary]:
        """A letter for several targets counts once, for the one that is furthest behind."""
        by_target: dict[int, WaitingSummary] = {}
        for key, line in self.lines.items():
            target = min(key.targets, key=self._taken_through, default=NO_TARGET)
            obstacle = self.targets[target].obstacle if target else Obstacle.UNROUTABLE
            count, oldest_ms = line.message_count, line.head[1]
            if (before := by_target.get(target)) is not None:
                count, oldest_ms = count + before.messages, min(oldest_ms, before.oldest_ms)
            by_target[target] = WaitingSummary(target, obstacle.value, count, oldest_ms)
        return sorted(by_target.values(), key=lambda each: (-each.messages, each.target))

    def _taken_through(self, target: int) -> int:
        return self.targets[target].taken_through if target else 0

    # --- changes ---

    def add(self, first: int, dead_letter: DeadLetter, targets: tuple[int, ...], *, is_partial: bool) -> None:
        dead_letter = dead_letter.as_new()
        self._line(LineKey(targets, _kind_of(dead_letter), is_partial)).add(first, dead_letter)
        self.message_count += dead_letter.run[COUNT]
        self.size_bytes += dead_letter.run[COUNT] * dead_letter.run[TRAITS][SIZE]

    def note(self, target: int, obstacle: Obstacle, now: int) -> None:
        known = self.targets.get(target)
        if known is None or known.obstacle is not obstacle:
            self.targets[target] = Target(known.taken_through if known else 0, obstacle, now)

    def advance(self, target: int, last: int) -> bool:
        """A target has its letters up to this number. Returns whether that is news."""
        is_news = last > self._taken_through(target)
        if is_news:
            self.targets[target] = self.targets[target]._replace(taken_through=last)
        return is_news

    def take(self, key: LineKey, limit: int) -> DeadLetter:
        """Remove the first run of a line, or its first `limit` messages."""
        line = self.lines[key]
        dead_letter = line.peek()[1]
        run = line.take(limit)
        self.message_count -= run[COUNT]
        self.size_bytes -= run[COUNT] * run[TRAITS][SIZE]
        if not line.run_count:
            self.remove(key)
        return dead_letter._replace(run=run)

    def take_block(self, key: LineKey, end: int) -> bytes | None:
        """Remove and return the first letters of a line, if they are a packed block with numbers below `end`."""
        line = self.lines[key]
        count, size_bytes = line.message_count, line.size_bytes
        block = line.take_block(end)
        self.message_count -= count - line.message_count
        self.size_bytes -= size_bytes - line.size_bytes
        if not line.run_count:
            self.remove(key)
        return block

    def oldest_first(self, keys: Iterable[LineKey]) -> Iterator[LineKey]:
        """Yield the one of these lines that has the oldest letter, until all are empty. The caller takes from it."""
        return map(itemgetter(0), self.turns(keys))

    def turns(self, keys: Iterable[LineKey]) -> Iterator[tuple[LineKey, int]]:
        """Like `oldest_first`. With each line comes the number at which it is the turn of another."""
        heads = [(self.lines[key].head[0], key) for key in keys]
        heapq.heapify(heads)
        while heads:
            _, key = heapq.heappop(heads)
            yield key, heads[0][0] if heads else self.lines[key].last_number + 1
            if key in self.lines:
                heapq.heappush(heads, (self.lines[key].head[0], key))

    def excess_in(self, key: LineKey, exempt: Amount) -> int:
        """How many letters like the first of this line exceed the bound, which does not count the `exempt` ones."""
        size = self.lines[key].peek()[1].run[TRAITS][SIZE]
        excess_bytes = self.size_bytes - exempt.size_bytes - WAITING_BYTES_MAX
        by_bytes = 0 if excess_bytes <= 0 else -(-excess_bytes // size) if size else 1
        return max(self.message_count - exempt.messages - WAITING_MAX, by_bytes)

    def replace(self, key: LineKey, rest: WaitingLine) -> None:
        """Leave only these letters of a line, which may be none."""
        before, self.lines[key] = self.lines[key], rest
        self.message_count -= before.message_count - rest.message_count
        self.size_bytes -= before.size_bytes - rest.size_bytes
        if not rest.run_count:
            self.remove(key)

    def remove(self, key: LineKey) -> WaitingLine:
        line = self.lines.pop(key)
        self.message_count -= line.message_count
        self.size_bytes -= line.size_bytes
        for target in key.targets or (NO_TARGET,):
            del self._keys_by_target[target][key]
            if not self._keys_by_target[target]:
                del self._keys_by_target[target]
                self.targets.pop(target, None)
        return line

    def _line(self, key: LineKey) -> WaitingLine:
        if key not in self.lines:
            self.lines[key] = WaitingLine()
            for target in key.targets or (NO_TARGET,):
                self._keys_by_target.setdefault(target, {})[key] = None
        return self.lines[key]

    # --- rows ---

    def pack(self) -> tuple[bytes, dict[int, bytes]]:
        """Returns the table of its targets and lines, and the blocks by their first numbers."""
        parts = [_TABLE_HEAD.pack(len(self.targets), len(self.lines))]
        parts += [_TARGET.pack(uid, *target) for uid, target in sorted(self.targets.items())]
        blocks: dict[int, bytes] = {}
        for key in sorted(self.lines):
            line = self.lines[key]
            line.pack()
            blocks.update(line.blocks)
            numbers = [*key.targets, *[first for first, _ in line.blocks]]
            parts.append(_LINE_HEAD.pack(key.kind, key.is_partial, len(key.targets), len(line.blocks)))
            parts.append(struct.pack(f">{len(numbers)}Q", *numbers))
        return b"".join(parts), blocks

    def restore(self, table: bytes, blocks: Mapping[int, bytes]) -> Iterator[None]:
        """Take what `pack` has returned, a block in each step."""
        (target_count, line_count), at = _TABLE_HEAD.unpack_from(table), _TABLE_HEAD.size
        for _ in range(target_count):
            uid, taken_through, obstacle, since_ms = _TARGET.unpack_from(table, at)
            self.targets[uid] = Target(taken_through, Obstacle(obstacle), since_ms)
            at += _TARGET.size
        for _ in range(line_count):
            kind, is_partial, target_count, block_count = _LINE_HEAD.unpack_from(table, at)
            layout = struct.Struct(f">{target_count + block_count}Q")
            numbers = layout.unpack_from(table, at + _LINE_HEAD.size)
            at += _LINE_HEAD.size + layout.size
            line = self._line(LineKey(numbers[:target_count], LineKind(kind), is_partial))
            for first in numbers[target_count:]:
                if first not in blocks:
                    raise ValueError(f"the block of the waiting dead letter {first} is missing")
                line.add_block(first, blocks[first], packed.size_of(blocks[first]))
                yield
            self.message_count += line.message_count
            self.size_bytes += line.size_bytes


def _kind_of(dead_letter: DeadLetter) -> LineKind:
    if dead_letter.target:
        return LineKind.MOVED
    return LineKind.DROPPABLE if dead_letter.reason in DROPPABLE_REASONS else LineKind.FAILED
