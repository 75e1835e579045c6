"""Deletes, moves, redrives or delays selected messages of a queue: the command `message_op`.

A message is selected by log index, command offset and record. It is skipped if it has left the queue since it was
browsed, if a consumer holds it, or if it has become a dead letter since. So is a dead letter that no longer waits.

The blocks that have selected messages are found and cut in steps, which change nothing. The last step puts the results
in place. So no reader sees the queue half changed, and no step unpacks more than one block or the selection.
"""

from bisect import bisect_left
from collections.abc import Iterable, MutableSequence, Sequence
from typing import Final, NamedTuple

from cluster.replication.steps import Steps
from node.broker.queues.commands import MessageAction, MessageRange, Range
from node.broker.queues.commands.admin import WAITING_LETTERS
from node.broker.queues.state import columns, packed
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import DeadLetter, DeathReason, LinePart, NumberedDeadLetter
from node.broker.queues.state.delayed import DUE_COLUMN, BlockRemainder, DueRun, Split
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.parked import ParkedRuns
from node.broker.queues.state.queue import TIME_MAX, Queue
from node.broker.queues.state.runs import (
    COUNT,
    FIRST,
    LOG_INDEX,
    RETURNS,
    TRAITS,
    Run,
    count_of,
    expiry_of,
    first_part,
    last_part,
    size_of,
)
from node.broker.queues.state.waiting_letters import LineKey, WaitingLine
from node.broker.version import Behaviour

SelectedRanges = dict[tuple[int, int], list[Range]]
"""By log index and command offset: ranges of records, ascending and disjoint."""


_REASONS_BY_ACTION: Final = {
    MessageAction.MOVE: (DeathReason.MOVED, DeathReason.MOVED_DELAYED),
    MessageAction.REDRIVE: (DeathReason.REDRIVEN, DeathReason.REDRIVEN_DELAYED),
}
SKIPPED_BLOCKS_MAX: Final = 200
"""Blocks that one step passes by their bounds."""


def apply_action(
    queue: Queue,
    action: MessageAction,
    value: int,
    selection: Sequence[MessageRange],
    now: int,
    *,
    version: int,
    hints: dict[int, int],
) -> Steps[int]:
    """Apply an action to the selected messages that are in the queue. Returns their number; see `message_op`."""
    takes_delayed = version >= Behaviour.RELEASE_1_3 or action in (MessageAction.DELETE, MessageAction.DELAY)
    letters = _LetterCuts([])
    if version >= Behaviour.RELEASE_1_4 and action is not MessageAction.DELAY:
        letters = _LetterCuts([each for each in selection if each.due_ms == WAITING_LETTERS])
        selection = [each for each in selection if each.due_ms != WAITING_LETTERS]
    delayed = _DelayedCuts([each for each in selection if each.due_ms and takes_delayed])
    ready = _ReadyCuts(_ranges_by_command(selection))
    yield
    yield from letters.prepare(queue)
    found = yield from delayed.prepare(queue)
    yield from ready.prepare(queue, sum([each.messages for each in selection]) - found, hints)
    delayed_items = delayed.take(queue)
    ready_runs = _take_ready(queue, ready)
    items = delayed_items + [(now, run) for run in ready_runs]
    runs, dead_letters = [run for _, run in items], letters.take(queue)
    match action:
        case MessageAction.DELETE:
            queue.drop(runs, Exit.REMOVED)
            queue.drop([each.run for each in dead_letters], Exit.ABANDONED)
        case MessageAction.DELAY:
            due = max(value, now)
            for was_due, run in items:
                later = _postpone_expiry(run, due - was_due)
                if queue.unique_ids is not None and 0 < expiry_of(run) <= now:
                    later = run  # it stays expired, because another message may have taken its id
                elif queue.unique_ids is not None and later != run:
                    queue.unique_ids.update_expiry(later)
                if due > now:
                    queue.delay(later, due)
                else:
                    queue.end_delay(later, now)
        case _:
            reason, reason_if_delayed = _REASONS_BY_ACTION[action]
            queue.send(ready_runs, reason, value, now)
            for due, run in delayed_items:
                queue.send([run], reason_if_delayed, value, due)
            for each in dead_letters:  # by the books they are in the outbox already
                queue.outbox.append(each._replace(target=value))
    return sum(map(count_of, runs)) + sum([each.run[COUNT] for each in dead_letters])


def _ranges_by_command(selection: Iterable[MessageRange]) -> SelectedRanges:
    selected: SelectedRanges = {}
    for index, command_offset, first, count, _ in sorted(selection):
        ranges, last = selected.setdefault((index, command_offset), []), first + count - 1
        if ranges and first <= ranges[-1][1]:  # they overlap: what is new stays a range of its own
            ranges += [(ranges[-1][1] + 1, last)] if last > ranges[-1][1] else []
        elif count:
            ranges.append((first, last))
    return selected


def _postpone_expiry(run: Run, ms: int) -> Run:
    """A message with a time to live lives as long after its new time as it would have lived after the old one."""
    priority, expires_at, size = run[TRAITS]
    return (*run[:6], (priority, min(max(expires_at + ms, 1), TIME_MAX), size)) if expiry_of(run) else run


# --- ready messages ----------------------------------------------------------------------------------


class _Cut(NamedTuple):
    """What becomes of a sequence of runs. `first` and `last` are the indexes of those of which something is taken."""

    rest: list[Run]
    taken: list[Run]
    first: int
    last: int


class _ReadyCuts:
    """Cuts the selected messages out of ready runs, and remembers the result for each block.

    A reader may pack or unpack runs between two steps. So a block that `prepare` has not seen is cut when it is asked
    for, and the result never depends on where the steps have paused.
    """

    def __init__(self, selected: SelectedRanges) -> None:
        self.selected = selected
        self._indexes = sorted({index for index, _ in selected})
        self._by_block: dict[bytes, tuple[_Cut, bytes] | None] = {}

    def prepare(self, queue: Queue, wanted: int, hints: dict[int, int]) -> Steps[None]:
        """Cut blocks until `wanted` messages are found. Each message is in one place, so the others have none."""
        blocks = [block for source in queue.ready_sources for block in source.blocks()]
        # A command that works in pages goes on where the last one has found its first message.
        hint = hints.get(queue.uid, 0)
        start = hint if hint < len(blocks) else 0
        blocks, has_found = blocks[start:] + blocks[:start], False
        for run in [run for source in queue.ready_sources for run in source.unpacked_runs()]:
            wanted -= sum(map(count_of, self.cut_run(run)[1]))
        for passed, block in enumerate(blocks, 1):
            if wanted <= 0:
                self._by_block |= dict.fromkeys(blocks[passed - 1 :])
                return
            if (result := self.cut_block(block)) is not None:
                wanted -= sum(map(count_of, result[0].taken))
                if not has_found:
                    hints[queue.uid], has_found = (start + passed - 1) % len(blocks), True
            if packed.may_have_entries(self._indexes, block) or not passed % SKIPPED_BLOCKS_MAX:
                yield

    def has_match(self, block: bytes) -> bool:
        return self.cut_block(block) is not None

    def cut_block(self, block: bytes) -> tuple[_Cut, bytes] | None:
        """Also returns the block of the rest, which may be empty. None: it has no selected message."""
        if block not in self._by_block:
            cut = self.cut(packed.unpack(block)) if packed.may_have_entries(self._indexes, block) else None
            self._by_block[block] = cut and (
                cut._replace(rest=[]),
                packed.pack(cut.rest) if cut.rest else b"",
            )
        return self._by_block[block]

    def cut(self, runs: Iterable[Run]) -> _Cut | None:
        """None: no message is selected."""
        rest: list[Run] = []
        taken: list[Run] = []
        changed = []
        for at, run in enumerate(runs):
            left, cut = self.cut_run(run)
            if cut:
                rest += left
                taken += cut
                changed.append(at)
            else:
                rest.append(run)
        return _Cut(rest, taken, changed[0], changed[-1]) if changed else None

    def cut_run(self, run: Run) -> tuple[list[Run], list[Run]]:
        return _cut_by(self.selected, run)


def _take_ready(queue: Queue, cuts: _ReadyCuts) -> list[Run]:
    taken = [run for lane in queue.in_order for run in _take_returned(lane, cuts) + _take_new(lane, cuts)]
    for parked in queue.kind.parked:
        returned = [run for run in taken if run[RETURNS]]
        taken = returned + _take_parked(parked, cuts) + [run for run in taken if not run[RETURNS]]
    queue.ready_count -= sum([run[COUNT] for run in taken])
    queue.ready_bytes -= size_of(taken)
    return taken


def _take_parked(parked: ParkedRuns, cuts: _ReadyCuts) -> list[Run]:
    positions = [position for position, run in parked.items(may_match=cuts.has_match) if cuts.cut_run(run)[1]]
    return [parked.take_at(position) for position in positions]


def _take_returned(lane: Lane, cuts: _ReadyCuts) -> list[Run]:
    taken: list[Run] = []

    def keep(runs: Sequence[Run]) -> list[Run]:
        if (cut := cuts.cut(runs)) is None:
            return list(runs)
        taken.extend(cut.taken)
        return cut.rest

    lane.returned.rewrite(keep, cuts.has_match)
    return taken


def _take_new(lane: Lane, cuts: _ReadyCuts) -> list[Run]:
    """Take the selected messages out of those that were never delivered. Returns their runs in the lane's order."""
    made: list[tuple[int, _Cut]] = []  # each with the position of the first run that it was made of
    position, end = lane.head + len(lane.ready), lane.end

    def cut_in_place(runs: MutableSequence[Run], start: int) -> None:
        if (cut := cuts.cut(runs)) is not None:
            made.append((start, cut))
            runs.clear()
            runs.extend(cut.rest)

    cut_in_place(lane.ready, lane.head)
    if lane.packed:
        blocks = []
        for number, block in lane.packed:
            rest = block
            if (result := cuts.cut_block(block)) is not None:
                cut, rest = result
                made.append((position, cut))
            if rest:
                blocks.append((number, rest))
            position += columns.record_count(block)
        cut_in_place(lane.tail, position)
        lane.repack(blocks)
    if made:
        lane.record_removal(made[0][0] + made[0][1].first, made[-1][0] + made[-1][1].last, end - lane.end)
    return [run for _, cut in made for run in cut.taken]


def _cut_by(selected: SelectedRanges, run: Run) -> tuple[list[Run], list[Run]]:
    """Like `cut_out_records`. A command may have thousands of ranges, of which it looks only at those near the run."""
    if (ranges := selected.get(run[:FIRST])) is None:
        return [run], []
    start = max(bisect_left(ranges, (run[FIRST],)) - 1, 0)
    return cut_out_records(run, ranges[start : bisect_left(ranges, (run[FIRST] + run[COUNT],))])


def cut_out_records(run: Run, records: Iterable[Range]) -> tuple[list[Run], list[Run]]:
    """Cut some records out of a run. Returns the runs that are left, and those that were cut out."""
    left: list[Run] = []
    cut: list[Run] = []
    at, end = run[FIRST], run[FIRST] + run[COUNT]
    for first, last in records:
        low, high = max(first, at), min(last + 1, end)
        if low < high:
            left += [_sub_run(run, at, low)] if at < low else []
            cut.append(_sub_run(run, low, high))
            at = high
    return left + ([_sub_run(run, at, end)] if at < end else []), cut


def _sub_run(run: Run, low: int, high: int) -> Run:
    return first_part(last_part(run, low - run[FIRST]), high - low)


# --- delayed messages --------------------------------------------------------------------------------


class _DelayedCuts:
    """Like `_ReadyCuts`. A delayed message is selected only at the time at which it was browsed."""

    def __init__(self, selection: Sequence[MessageRange]) -> None:
        by_due: dict[int, list[MessageRange]] = {}
        for each in selection:
            by_due.setdefault(each.due_ms, []).append(each)
        self._by_due = {due: _ranges_by_command(ranges) for due, ranges in by_due.items()}
        self._dues = sorted(by_due)
        self._indexes = sorted({each[LOG_INDEX] for each in selection})
        self._by_remainder: dict[BlockRemainder, Split | None] = {}

    def prepare(self, queue: Queue) -> Steps[int]:
        """Returns the number of selected messages that it has found."""
        if not self._dues:
            return 0
        remainders = list(queue.delayed.blocks.values())
        found = self._count_in(queue.delayed.fresh)
        for passed, remainder in enumerate(remainders, 1):
            if (split := self._split(remainder)) is not None:
                found += self._count_in(split.taken)
            if self._may_match(remainder.block) or not passed % SKIPPED_BLOCKS_MAX:
                yield
        return found

    def take(self, queue: Queue) -> list[DueRun]:
        taken: list[DueRun] = []
        if not (self._dues and queue.delayed.count):
            return taken
        for due, run in queue.delayed.take_matching(self._is_match, self._split):
            left, cut = self._cut(due, run)
            queue.mark_undelayed(run, due)
            for part in left:
                queue.delay(part, due)
            taken += [(due, part) for part in cut]
        return sorted(taken)

    def _count_in(self, items: Iterable[DueRun]) -> int:
        return sum([part[COUNT] for due, run in items for part in self._cut(due, run)[1]])

    def _is_match(self, item: DueRun) -> bool:
        return bool(self._cut(*item)[1])

    def _cut(self, due: int, run: Run) -> tuple[list[Run], list[Run]]:
        return _cut_by(self._by_due.get(due, {}), run)

    def _may_match(self, block: bytes) -> bool:
        low, high = columns.bounds(block, DUE_COLUMN)
        return (
            low <= self._dues[-1] and self._dues[0] <= high and packed.may_have_entries(self._indexes, block)
        )

    def _split(self, remainder: BlockRemainder) -> Split | None:
        if remainder not in self._by_remainder:
            block = remainder.as_block() if self._may_match(remainder.block) else b""
            self._by_remainder[remainder] = Split.of(block, self._positions_in(block)) if block else None
        return self._by_remainder[remainder]

    def _positions_in(self, block: bytes) -> list[int]:
        """A block is sorted by due time, so only the runs within the selected times are unpacked."""
        start = columns.count_up_to(block, DUE_COLUMN, self._dues[0] - 1)
        stop = columns.count_up_to(block, DUE_COLUMN, self._dues[-1])
        items = BlockRemainder(columns.select(block, [(start, stop)])).items() if start < stop else []
        return [at for at, item in enumerate(items, start) if self._is_match(item)]


# --- waiting dead letters ----------------------------------------------------------------------------


class _LetterCuts:
    """Builds in steps what will be left of each line that has selected letters. `take` puts these in place."""

    def __init__(self, selection: Sequence[MessageRange]) -> None:
        self._selected = _ranges_by_command(selection)
        self._indexes = sorted({index for index, _ in self._selected})
        self._missing_count = sum([each.messages for each in selection])
        self._rests: dict[LineKey, WaitingLine] = {}
        self._taken: list[NumberedDeadLetter] = []

    def prepare(self, queue: Queue) -> Steps[None]:
        if (waiting := queue.outbox.waiting) is None:
            return
        for key in waiting.keys_of_unmoved():
            if not self._missing_count:
                return
            line, rest = waiting.lines[key], WaitingLine()
            for passed, part in enumerate(line.parts(), 1):
                if self._may_match(part):
                    self._cut(line.letters_in(part), rest)
                    yield
                elif isinstance(part, tuple):
                    rest.add_block(*part, packed.size_of(part[1]))
                    if not passed % SKIPPED_BLOCKS_MAX:
                        yield
            if rest.message_count < line.message_count:
                self._rests[key] = rest

    def take(self, queue: Queue) -> list[DeadLetter]:
        """Remove the selected letters, and return them in their order."""
        for key, rest in self._rests.items():
            assert queue.outbox.waiting is not None
            queue.outbox.waiting.replace(key, rest)
        return [letter for _, letter in sorted(self._taken)]

    def _may_match(self, part: LinePart) -> bool:
        if isinstance(part, list):
            return True
        return self._missing_count > 0 and packed.may_have_entries(self._indexes, part[1])

    def _cut(self, letters: list[NumberedDeadLetter], rest: WaitingLine) -> None:
        """Each letter keeps its number, by which a target knows that it has it."""
        for first, letter in letters:
            left, cut = _cut_by(self._selected, letter.run)
            number_of_record_0 = first - letter.run[FIRST]
            for run in left:
                rest.add(number_of_record_0 + run[FIRST], letter._replace(run=run))
            for run in cut:
                self._taken.append((number_of_record_0 + run[FIRST], letter._replace(run=run)))
                self._missing_count -= run[COUNT]
