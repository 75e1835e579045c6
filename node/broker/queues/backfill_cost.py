"""What a step of a backfill adds to the memory of each replica, and whether it can wait for that.

A step goes on without room if it reaches the next message of its queue, and that message cannot leave without it. The
step after it has that right only when these messages have left, so a queue grows by one step at most.
"""

from collections.abc import Sequence
from operator import ne
from typing import Final

from node.broker.queue_arguments import Settings
from node.broker.queues.commands import EntryTraits
from node.broker.queues.commands.costs import RUN_BYTES, Urgency, run_bytes
from node.broker.queues.handlers.reconfigure import BackfillRequest, with_current_traits
from node.broker.queues.ordering.key_order import awaits_backfill
from node.broker.queues.ordering.keys import by_key
from node.broker.queues.ordering.kind import KeyedKind
from node.broker.queues.ordering.selection import deliverable_count
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, Run, expiry_of

UNPACKED_RUNS: Final = 256
UNPACKED_RUN_BYTES: Final = 256
"""About so many runs of a step may stay unpacked, at this size. The queues of a fanout no longer share them."""
PARKED_LOW_COUNT: Final = 64
"""With fewer parked messages, a queue needs the next keys."""


def part_count_of(traits: EntryTraits) -> int:
    """Each key, id or time may take as much as a run, and so does each size that differs from the one before."""
    by_size: int = sum(map(ne, traits.sizes, traits.sizes[1:]))
    return max(len(traits.keys), len(traits.unique_ids), len(traits.times[0]) if traits.times else 0, by_size)


def growth_bytes(settings: Settings, *, parts: int, commands: int) -> int:
    unpacked = min(parts + commands, UNPACKED_RUNS)
    return parts * run_bytes(settings) + commands * RUN_BYTES + unpacked * UNPACKED_RUN_BYTES


class StepForecast:
    """What a step would do to its queue. It is small, so that a paused job can keep it in place of the step."""

    __slots__ = ("_counts", "_due_ts", "_last", "_own_urgency")

    def __init__(self, queue: Queue, request: BackfillRequest, entry_traits: Sequence[EntryTraits]) -> None:
        by_command = {(one.index, one.command_offset): one for one in entry_traits}

        def parts_of(run: Run) -> list[Run]:
            if (one := by_command.get(run[:2])) is None:
                return [run]
            parts = with_current_traits(queue, run, one)
            return by_key(parts, one.keys, 0) if len(one.keys) >= run[FIRST] + run[COUNT] else parts

        changes_runs = any(parts_of(run) != [run] for run in request.runs)
        has_new_state = any(
            (one.keys and queue.settings.is_fair) or _has_new_ids(queue, one) for one in entry_traits
        )
        self._own_urgency = Urgency.DEFERRABLE if has_new_state or changes_runs else Urgency.ALWAYS
        expiries = [expiry_of(parts_of(run)[0]) for run in _awaiting_heads(queue) if run[:2] in by_command]
        self._due_ts = min(filter(None, expiries), default=0)
        self._last = request.last
        self._counts = _counts(queue)

    def is_outdated(self, queue: Queue) -> bool:
        return self._counts != _counts(queue)

    def urgency(self, queue: Queue, now: int) -> Urgency:
        """`now` is the time of the log."""
        if 0 < self._due_ts <= now:
            return Urgency.ALWAYS
        heads = _awaiting_heads(queue) if _must_drop_bytes(queue) else []
        if isinstance(kind := queue.kind, KeyedKind) and _needs_keys(queue, kind):
            heads += [
                run
                for lane in queue.in_order
                if (run := lane.peek_undelivered()) and awaits_backfill(queue, run)
            ]
            if not heads and (kind.replay.remaining or not kind.order.is_counting):
                return max(self._own_urgency, Urgency.AWAITED)
        if any(run[LOG_INDEX] <= self._last for run in heads):
            return Urgency.ALWAYS
        return max(self._own_urgency, Urgency.AWAITED) if heads else self._own_urgency


def _counts(queue: Queue) -> tuple[int, ...]:
    history = queue.kind.history
    return (
        queue.ready_count,
        queue.unacked_count,
        queue.delayed.count,
        0 if history is None else history.count,
    )


def _has_new_ids(queue: Queue, traits: EntryTraits) -> bool:
    """The last message of a command leaves last, so it stands for all."""
    digest = next(filter(None, reversed(traits.unique_ids)), b"")
    if not digest or queue.unique_ids is None:
        return False
    return next(queue.unique_ids.holders(digest), (0,))[LOG_INDEX] != traits.index


def _awaiting_heads(queue: Queue) -> list[Run]:
    return [run for each in queue.ready_sources if (run := each.first_run) and awaits_backfill(queue, run)]


def _must_drop_bytes(queue: Queue) -> bool:
    return 0 <= queue.settings.bytes_max < queue.ready_bytes and not queue.settings.rejects_publish


def _needs_keys(queue: Queue, kind: KeyedKind) -> bool:
    """Until a queue counts keys, it delivers as far as it could with one key for all."""
    if kind.order.is_counting:
        return kind.is_rekeying and kind.order.parked.count < PARKED_LOW_COUNT
    return kind.is_rekeying and bool(queue.consumers.by_key) and deliverable_count(queue, kind) <= 0
