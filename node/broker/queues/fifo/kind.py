"""The kind of most queues: the oldest message of the highest priority goes to the next consumer with credit."""

from functools import partial
from itertools import chain
from typing import Final

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import GetResult, QueueFlow
from node.broker.queues import read_ahead
from node.broker.queues.commands.consuming import ALL_IDS, FAILED, UNSENT, ReturnAs, range_pairs
from node.broker.queues.engine import Engine
from node.broker.queues.fifo import basic_get
from node.broker.queues.fifo.assignment import assign
from node.broker.queues.handlers import admission
from node.broker.queues.kind import Ranges
from node.broker.queues.replay import feeding
from node.broker.queues.replay.kind import ReplayableKind
from node.broker.queues.state import packed
from node.broker.queues.state.books import Exit
from node.broker.queues.state.consumer import Consumer, ConsumerKey, read_ahead_count
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    ATTEMPTS_MAX,
    COUNT,
    PRIORITY,
    RETURNS_MAX,
    TRAITS,
    Run,
    as_possible_duplicate,
    is_last_attempt,
)
from node.broker.version import Behaviour

_ACKED: Final = Exit.ACKED  # enum attribute access is slow
_AUTO_ACKED: Final = Exit.AUTO_ACKED
_new_tuple: Final = tuple.__new__  # makes a named tuple in a third of the time


class FifoKind(ReplayableKind):
    __slots__ = ()

    admit = staticmethod(admission.admit)

    def try_deliver_directly(self, queue: Queue, engine: Engine, run: Run) -> bool:
        """The consumer whose turn it is must get all of the run. The result is that of `Queue.put` and `assign`."""
        consumers, rotations, count = queue.consumers, queue.consumers.with_credit, run[COUNT]
        if queue.ready_count or self.replay.remaining or not rotations or engine.slices_left <= 0:
            return False
        if consumers.reading_ahead or consumers.pending_gets or queue.gone:  # work for a follow-up
            return False
        rotation = rotations[max(rotations)]
        consumer = rotation[0]
        credit = consumer.window - consumer.unacked
        if count > credit or (count > 1 and len(rotation) > 1):
            return False
        lane = queue.lane(run[TRAITS][PRIORITY]) if run[TRAITS][PRIORITY] else queue.base
        lane.head += 1
        lane.is_head_taken = True
        queue.unacked_count += count
        first_id = consumer.hold(run)
        if consumer.timeout_ms:
            consumer.note_assigned(first_id, engine.now)
        engine.effects.deliver(consumer, run, first_id, 0)
        consumers.dirty[consumer.key] = None
        if count == credit:
            del rotation[0]
            consumer.has_credit = False
            if not rotation:
                del rotations[consumer.priority]
        elif rotation[-1] is not consumer:
            del rotation[0]
            rotation.append(consumer)
        engine.slices_left -= 1
        if queue.is_timed:
            engine.retimed[queue.uid] = None
        return True

    # --- serving ---

    def serve(self, queue: Queue, engine: Engine, *, allow_read_ahead: bool) -> bool:
        consumers, replay = queue.consumers, self.replay
        if consumers.pending_gets:
            self._answer_gets(queue, engine)
        if replay.remaining:
            engine.dirty.touched[queue.uid] = None
            feeding.serve(queue, replay, engine, allow_read_ahead=allow_read_ahead)
        if queue.ready_count and (consumers.with_credit or consumers.with_read_ahead_credit):
            engine.dirty.touched[queue.uid] = None
            if engine.slices_left > 0 and not replay.remaining:
                deliver = engine.effects.deliver
                engine.slices_left -= assign(
                    queue,
                    engine.slices_left,
                    engine.now,
                    deliver if queue.unique_ids is None else partial(deliver, is_ordered=True),
                    allow_read_ahead=allow_read_ahead and read_ahead.is_worthwhile(queue, queue.ready_count),
                    joins_adjacent=engine.version >= Behaviour.RELEASE_0_5,
                    effects=engine.effects,
                )
        if (
            consumers.reading_ahead
            and not queue.ready_count
            and (consumers.with_credit or consumers.pending_gets)
        ):
            engine.starved_queues[queue.uid] = None
        return bool((queue.ready_count or replay.remaining) and consumers.with_credit)

    def is_unfinished(self, queue: Queue) -> bool:
        return bool((queue.ready_count or self.replay.remaining) and queue.consumers.with_credit)

    def is_starved(self, queue: Queue) -> bool:
        consumers = queue.consumers
        is_wanted = consumers.pending_gets or (consumers.with_credit and not self.replay.remaining)
        return bool(is_wanted and not queue.ready_count)

    def can_get(self, queue: Queue, key: ConsumerKey) -> bool:
        holders = queue.consumers.reading_ahead
        return bool(queue.ready_count or self.replay.remaining) or any(other != key for other in holders)

    def get(
        self,
        queue: Queue,
        engine: Engine,
        holder: Consumer,
        meta: ApplyContext,
        *,
        request_id: int,
        more: int,
    ) -> None:
        if self.replay.remaining:
            more = feeding.feed_for_basic_get(queue, self.replay, more)
        # The queue is empty only if the read-ahead of all others was sent, so recall it.
        if not queue.ready_count:
            basic_get.defer_reply(queue, holder, request_id, engine)
            return
        first, ahead = basic_get.take(queue, holder, more, engine)
        engine.follow_up(queue)  # expired messages behind this one are next now. They go, and are not counted
        engine.effects.reply(
            meta, request_id, GetResult(first, self.counts(queue)[0] - holder.read_ahead, ahead)
        )

    def _answer_gets(self, queue: Queue, engine: Engine) -> None:
        """Answer the basic.gets that wait for the read-ahead of others, if a message came back or none is left."""
        consumers = queue.consumers
        for key, holder in sorted(consumers.pending_gets.items()):
            if self.replay.remaining:
                feeding.feed_for_basic_get(queue, self.replay, 0)
            if consumers.pause is not None:
                result = None
            elif queue.ready_count:
                result = GetResult(basic_get.take(queue, holder, 0, engine)[0], self.counts(queue)[0])
            elif any(other != key for other in consumers.reading_ahead):
                break
            else:
                result = None
            basic_get.answer(queue, holder, result, engine)

    # --- acks and returns ---

    def settle(self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges) -> bool:
        has_backlog, consumers = queue.ready_count or self.replay.remaining, queue.consumers
        if has_backlog and queue.is_plain_fifo and read_ahead.needs_more_read_ahead(consumer):
            engine.effects.late = consumer
        held = consumer.unacked
        runs = engine.release(consumer, queue, ranges)
        count = held - consumer.unacked
        queue.count_exit(_AUTO_ACKED if consumer.no_ack else _ACKED, count, runs)
        engine.settled[queue.uid] += count
        if runs and (queue.keeps_acked or self.former_retention_ms):
            self.keep(queue, runs, engine.now)
            return True
        engine.refcounts.release(queue, runs)
        return bool(
            has_backlog or consumers.reading_ahead or consumers.pending_gets or queue.is_timed or queue.gone
        )

    def discard(self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges) -> None:
        queue.dead_letter(engine.release(consumer, queue, ranges), DeathReason.REJECTED, engine.now)

    def requeue(
        self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges, how: ReturnAs, *, due_ms: int
    ) -> None:
        if how is not UNSENT:
            runs = engine.release(consumer, queue, ranges)
            _requeue(queue, engine, runs, failed=how is FAILED, due_ms=due_ms)
            return
        if consumer.purged:
            purged = [(first, min(last, consumer.purged)) for first, last in range_pairs(ranges)]
            queue.drop(engine.release(consumer, queue, tuple(chain(*purged))), Exit.PURGED)
        queue.consumers.drop_read_ahead(consumer)
        engine.dirty.touch(queue.uid)
        as_redelivered = engine.version < Behaviour.RELEASE_0_3
        queue.undo(engine.release(consumer, queue, ranges), engine.now, as_redelivered=as_redelivered)
        queue.consumers.activate_next(engine)
        if ranges[-1:] == (ALL_IDS,):
            engine.effects.rewound(consumer.key)

    def take_back(self, queue: Queue, engine: Engine, runs: list[Run], *, failed: bool) -> None:
        if engine.version >= Behaviour.RELEASE_1_2 and (spent := list(filter(is_last_attempt, runs))):
            queue.dead_letter(spent, DeathReason.DELIVERY_LIMIT, engine.now)
            runs = [run for run in runs if not is_last_attempt(run)]
        if not failed and engine.version >= Behaviour.RELEASE_1_1:
            runs = [as_possible_duplicate(run) for run in runs]
        _requeue(queue, engine, runs, failed=failed)

    def purge(self, queue: Queue) -> None:
        self.replay.end()
        queue.drop_ready()
        for _, consumer in sorted(queue.consumers.reading_ahead.items()):
            _purge_read_ahead(queue, consumer)

    def purge_before(self, queue: Queue, end: int, count_max: int) -> int:
        left = count_max
        for _, consumer in sorted(queue.consumers.reading_ahead.items()):
            ahead = read_ahead_count([consumer])
            if ahead <= left and packed.are_before(end, consumer.held_runs(1, consumer.next_id - 1)):
                _purge_read_ahead(queue, consumer)
                left -= ahead
        if self.replay.remaining <= left:
            left -= self.replay.remaining
            self.replay.end()
        left -= queue.drop_ready_before(end, left)
        return count_max - left

    # --- counts ---

    def counts(self, queue: Queue) -> tuple[int, int]:
        """Read-ahead counts as ready, and so does what a replay has yet to deliver."""
        holders = queue.consumers.reading_ahead
        ahead = read_ahead_count(holders.values()) if holders else 0
        return queue.ready_count + self.replay.remaining + ahead, queue.unacked_count - ahead

    def flow(self, queue: Queue, settled: int) -> QueueFlow | None:
        """None with priorities, keys or a length limit, where a new message need not wait for all others.

        Also during a replay, which publishers have not caused.
        """
        if self.replay.remaining or not queue.is_plain_fifo:
            return None
        return _new_tuple(QueueFlow, (settled, self.counts(queue)[0], bool(queue.consumers.with_credit)))


def _purge_read_ahead(queue: Queue, consumer: Consumer) -> None:
    if read_ahead_count([consumer]):
        consumer.purged = consumer.next_id - 1
        queue.consumers.dirty[consumer.key] = None


def _requeue(queue: Queue, engine: Engine, runs: list[Run], *, failed: bool, due_ms: int = 0) -> None:
    returns_max = RETURNS_MAX if engine.version >= Behaviour.RELEASE_1_1 else ATTEMPTS_MAX
    may_reorder = engine.version >= Behaviour.RELEASE_1_3
    queue.requeue(
        runs, failed=failed, now=engine.now, returns_max=returns_max, due_ms=due_ms, may_reorder=may_reorder
    )
