"""Deletes, moves, redrives or delays selected messages of a queue: the command `message_op`.

A message is selected by log index, command offset and record. It is skipped if it has left the queue since it was
browsed, or if a consumer holds it.

This scans all blocks of the queue, and unpacks those that may match. So one command should select many messages.
"""

from collections.abc import Iterable, MutableSequence, Sequence

from node.broker.queues.commands import MessageAction, MessageRange, Range
from node.broker.queues.state import columns, packed
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.delayed import DueRun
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
    expiry_of,
    first_part,
    last_part,
    size_of,
)

SelectedRanges = dict[tuple[int, int], list[Range]]
"""By log index and command offset: ranges of records, ascending."""


def apply_action(
    queue: Queue, action: MessageAction, value: int, selection: Sequence[MessageRange], now: int
) -> int:
    """Apply an action to the selected messages that are in the queue. Returns their number; see `message_op`."""
    items = _take_delayed(queue, selection) if action in (MessageAction.DELETE, MessageAction.DELAY) else []
    items += [(now, run) for run in _take_ready(queue, _ranges_by_command(selection))]
    runs = [run for _, run in items]
    match action:
        case MessageAction.DELETE:
            queue.drop(runs, Exit.REMOVED)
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
            queue.send(
                runs, DeathReason.MOVED if action == MessageAction.MOVE else DeathReason.REDRIVEN, value, now
            )
    return sum([run[COUNT] for run in runs])


def _ranges_by_command(selection: Iterable[MessageRange]) -> SelectedRanges:
    selected: SelectedRanges = {}
    for index, command_offset, first, count, _ in sorted(selection):
        selected.setdefault((index, command_offset), []).append((first, first + count - 1))
    return selected


def _postpone_expiry(run: Run, ms: int) -> Run:
    """A message with a time to live lives as long after its new time as it would have lived after the old one."""
    priority, expires_at, size = run[TRAITS]
    return (*run[:6], (priority, min(max(expires_at + ms, 1), TIME_MAX), size)) if expiry_of(run) else run


# --- ready messages ----------------------------------------------------------------------------------


def _take_ready(queue: Queue, selected: SelectedRanges) -> list[Run]:
    taken = [run for lane in queue.in_order for run in _take_from_lane(lane, selected)]
    for parked in queue.kind.parked:
        returned = [run for run in taken if run[RETURNS]]
        taken = returned + _take_parked(parked, selected) + [run for run in taken if not run[RETURNS]]
    queue.ready_count -= sum([run[COUNT] for run in taken])
    queue.ready_bytes -= size_of(taken)
    return taken


def _take_parked(parked: ParkedRuns, selected: SelectedRanges) -> list[Run]:
    items = parked.items(may_match=_Extractor(selected, 0).may_match)
    positions = [position for position, run in items if cut_out_records(run, selected.get(run[:2], ()))[1]]
    return [parked.take_at(position) for position in positions]


def _take_from_lane(lane: Lane, selected: SelectedRanges) -> list[Run]:
    """Take the selected messages out of a lane. Returns their runs in the order of the lane."""
    from_returned = _Extractor(selected, 0)
    lane.returned.rewrite(from_returned.extract, from_returned.may_match)
    from_new, end = _Extractor(selected, lane.head), lane.end
    _extract_in_place(lane.ready, from_new)
    if lane.packed:
        blocks = []
        for number, block in lane.packed:
            if not from_new.may_match(block):
                from_new.position += columns.record_count(block)
                blocks.append((number, block))
            elif rest := from_new.extract(packed.unpack(block)):
                blocks.append((number, packed.pack(rest)))
        _extract_in_place(lane.tail, from_new)
        lane.repack(blocks)
    if from_new.changed >= 0:
        lane.record_removal(from_new.changed, from_new.last_changed_position, end - lane.end)
    return from_returned.taken + from_new.taken


def _extract_in_place(runs: MutableSequence[Run], extractor: "_Extractor") -> None:
    before = len(extractor.taken)
    rest = extractor.extract(runs)
    if len(extractor.taken) > before:
        runs.clear()
        runs.extend(rest)


class _Extractor:
    """Takes selected messages out of the runs of a lane, which pass it in their order.

    Attributes:
        position: of the next run.
        changed, last_changed_position: positions of the first and the last run of which something was taken; -1: there
        is none.
    """

    __slots__ = (
        "_indexes",
        "_selected",
        "_sorted_indexes",
        "changed",
        "last_changed_position",
        "position",
        "taken",
    )

    def __init__(self, selected: SelectedRanges, position: int) -> None:
        self.taken: list[Run] = []
        self.position = position
        self.changed = self.last_changed_position = -1
        self._selected = selected
        # Never iterated unsorted: its order differs between replicas.
        self._indexes = {index for index, _ in selected}
        self._sorted_indexes = sorted(self._indexes)

    def may_match(self, block: bytes) -> bool:
        """Whether a block may have a selected message."""
        return packed.may_have_entries(self._sorted_indexes, block)

    def extract(self, runs: Iterable[Run]) -> list[Run]:
        """Return what is left of the runs."""
        indexes = self._indexes
        all_runs = list(runs)
        kept: list[Run] = []
        begin = 0  # of the runs that are not in `kept` yet
        for at in [at for at, run in enumerate(all_runs) if run[LOG_INDEX] in indexes]:
            left, cut = cut_out_records(all_runs[at], self._selected.get(all_runs[at][:2], ()))
            if cut:
                kept += all_runs[begin:at] + left
                begin = at + 1
                self.taken += cut
                self.last_changed_position = self.position + at
                self.changed = self.last_changed_position if self.changed < 0 else self.changed
        self.position += len(all_runs)
        return kept + all_runs[begin:]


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


def _take_delayed(queue: Queue, selection: Sequence[MessageRange]) -> list[DueRun]:
    by_due: dict[int, list[MessageRange]] = {}
    for message_range in selection:
        if message_range.due_ms:
            by_due.setdefault(message_range.due_ms, []).append(message_range)
    taken: list[DueRun] = []
    indexes = sorted({message_range[LOG_INDEX] for selected in by_due.values() for message_range in selected})
    for due, run in queue.delayed.take_runs_of_entries(indexes, by_due) if indexes else ():
        left, cut = cut_out_records(run, _ranges_by_command(by_due.get(due, ())).get(run[:2], ()))
        if not cut:
            queue.delayed.add(due, run)
            continue
        queue.mark_undelayed(run, due)
        for part in left:
            queue.delay(part, due)
        taken += [(due, part) for part in cut]
    return sorted(taken)
