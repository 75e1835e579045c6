"""What FIFO and keyed queues share: a history of their acknowledged messages, and its last replay.

A message in the history keeps its reference to its entry, and its share of `Queue.stored_bytes`.
"""

import struct
from typing import Any, Final

from node.broker.queue_arguments import Settings
from node.broker.queues import retention
from node.broker.queues.engine import Engine
from node.broker.queues.kind import Kind
from node.broker.queues.replay.replay import NO_REPLAY, Replay
from node.broker.queues.state.history import ACKED_MEASURE, History
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.rewrite import BackfillStep
from node.broker.queues.state.runs import (
    EXPIRES_AT,
    PLAIN_TRAITS,
    REPLAY_RANK_RANGE,
    RUN_MEMORY_BYTES,
    TRAITS,
    Run,
    join_adjacent,
)
from node.sizes import PAIR_BYTES, Holder, Sizes, shallow_bytes

_REPLAY_LAYOUT: Final = struct.Struct(">6Q")
"""In the head of the history, if there was a replay. Its user follows."""


class ReplayableKind(Kind[Queue, Engine]):
    """The history begins with the first message that it keeps.

    Attributes:
        former_retention_ms: how long the history keeps its messages since x-retain-acked was removed. 0: they go at
            once.
    """

    __slots__ = ("former_retention_ms", "history", "replay")

    def __init__(self, before: ReplayableKind | None = None) -> None:
        """`before`: the kind that the queue has had so far."""
        self.history = before.history if before else None
        self.replay: Replay = before.replay if before else NO_REPLAY
        self.former_retention_ms: int = before.former_retention_ms if before else 0

    def keep(self, queue: Queue, runs: list[Run], now: int) -> None:
        """Take acknowledged runs. Without x-retain-acked, it takes back only those that it has replayed."""
        if self.history is None:
            self.history = History()
        for run in runs:
            if queue.keeps_acked or run[TRAITS][EXPIRES_AT] in REPLAY_RANK_RANGE:
                self.history.append_joined(as_history_run(run), now)
            else:
                queue.gone += (run,)
        if queue.counts_bytes:
            self._enforce_history_size(queue)

    def begin_replay(self, replay: Replay) -> None:
        self.replay = replay

    def truncate(self, queue: Queue, history: History, position: int) -> int:
        """Drop the messages before a position, and return their number."""
        self.replay.discount_dropped_before(position)
        count = retention.truncate(queue, history, position, None)
        if not history.count:
            self.former_retention_ms = 0
        return count

    def _enforce_history_size(self, queue: Queue) -> None:
        """The limit does not wait for a replay, which loses messages. Or a tenant could hold it off."""
        history, bytes_max = self.history, queue.settings.history_bytes_max
        if history is not None and 0 <= bytes_max < history.acked_bytes and not queue.awaits_size_backfill:
            self.truncate(
                queue, history, history.position_after_bytes(history.acked_bytes - bytes_max, ACKED_MEASURE)
            )

    def count_memory(self, uid: int, sizes: Sizes) -> None:
        if (replay := self.replay) is not NO_REPLAY:
            upcoming_bytes = (RUN_MEMORY_BYTES + PAIR_BYTES) * len(replay.upcoming)
            sizes.add(Holder.ACKED_MESSAGES, shallow_bytes(replay) + upcoming_bytes, uid=uid)

    # --- time: the messages of a running replay stay whatever their age ---

    def next_due(self, queue: Queue) -> int:
        if self.history is None:
            return 0
        end = self.replay.start if self.replay.remaining else self.history.end
        return retention.next_due(self.history, queue.settings.retention_ms or self.former_retention_ms, end)

    def on_timer(self, queue: Queue, now: int) -> None:
        if (history := self.history) is not None:
            end = self.replay.start if self.replay.remaining else history.end
            if position := retention.expired_end_position(
                history, queue.settings.retention_ms or self.former_retention_ms, end, now
            ):
                self.truncate(queue, history, position)

    # --- changed settings ---

    def follow_settings(self, queue: Queue, before: Settings) -> None:
        """The history outlives its setting: another policy may have displaced that by accident."""
        if queue.settings.retain_acked:
            self.former_retention_ms = 0
        elif before.retain_acked and self.keeps_messages:
            self.former_retention_ms = before.retention_ms
        self._enforce_history_size(queue)

    def rewrite(self, step: BackfillStep) -> None:
        if self.history is not None:
            self.history.rewrite(
                step._replace(change=lambda run: join_adjacent([*map(as_history_run, step.change(run))]))
            )

    def on_backfilled(self, queue: Queue, now: int) -> None:
        self._enforce_history_size(queue)

    # --- checksums and rows ---

    def checksum_numbers(self) -> tuple[int, ...]:
        replay = self.replay
        return (replay.start, replay.stop, replay.remaining) if replay.remaining else ()

    def history_head(self) -> tuple[tuple[int, int], bytes]:
        replay = self.replay
        numbers = (
            replay.token,
            replay.start,
            replay.stop,
            replay.total,
            replay.undelivered,
            replay.started_ts,
        )
        rest = _REPLAY_LAYOUT.pack(*numbers) + replay.by if replay is not NO_REPLAY else b""
        return (self.former_retention_ms, replay.is_ranked), rest

    def read_history_head(self, queue: Queue, extension: tuple[int, int], rest: bytes) -> None:
        queue.is_timed = True  # without x-retain-acked too: its timer drops what is left
        self.former_retention_ms, is_ranked = extension
        if rest:
            fields: tuple[Any, ...] = (
                self.history,
                *_REPLAY_LAYOUT.unpack_from(rest),
                rest[_REPLAY_LAYOUT.size :],
                bool(is_ranked),
            )
            self.replay = Replay(*fields)
            if self.replay.start >= self.replay.stop:
                self.replay.end()


def as_history_run(run: Run) -> Run:
    """A run as a replay delivers it: redelivered, without failures, and without its time of expiry."""
    index, offset, first, count, _, _, (priority, stamp, size) = run
    stamp = stamp if stamp in REPLAY_RANK_RANGE else 0
    return (
        index,
        offset,
        first,
        count,
        1,
        0,
        (priority, stamp, size) if priority or stamp or size else PLAIN_TRAITS,
    )
