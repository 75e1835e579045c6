"""The kind of a queue with keys or delivery limits: a FIFO queue that holds some messages back."""

from itertools import chain, islice

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import PendingSupply, QueueFlow
from node.broker.queue_arguments import Settings
from node.broker.queues.commands.consuming import UNSENT, ReturnAs
from node.broker.queues.engine import Engine
from node.broker.queues.fifo import basic_get
from node.broker.queues.fifo.kind import FifoKind
from node.broker.queues.kind import Blocks, Ranges
from node.broker.queues.ordering import dispatch, rows, selection
from node.broker.queues.ordering.fair_order import FairOrder
from node.broker.queues.ordering.key_order import KeyBackfill, KeyOrder, awaits_backfill
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.parked import ParkedRuns
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import Run
from node.broker.version import Behaviour


class KeyedKind(FifoKind):
    HAS_BUSY_KEYS = True

    def __init__(self, settings: Settings, before: FifoKind | None = None) -> None:
        super().__init__(before)
        self.limits: Limits = before.limits if isinstance(before, KeyedKind) else Limits(settings)
        is_ordered = bool(settings.order_by)
        is_fair = settings.fair_by or settings.key_delivery_rate
        self.order = (
            FairOrder(self.limits, is_ordered=is_ordered) if is_fair else KeyOrder(is_ordered=is_ordered)
        )
        self.order.is_counting = bool(settings.key_by)
        self.parked = (self.order.parked,)

    def begin_replay(self, replay: Replay) -> None:
        super().begin_replay(replay)
        self.order.begin_replay(replay.started_ts)

    # --- serving ---

    def try_deliver_directly(self, queue: Queue, engine: Engine, run: Run) -> bool:
        return False

    def serve(self, queue: Queue, engine: Engine, *, allow_read_ahead: bool) -> bool:
        engine.dirty.touched[queue.uid] = None
        if self.limits.rate or self.limits.key_rate:
            self.limits.advance(engine.now)
            engine.unsaved_runs += self.limits.buckets.evicted_count
            self.limits.buckets.evicted_count = 0
        self.order.refresh(queue)
        dispatch.serve(queue, self, engine)
        if queue.consumers.reading_ahead and engine.version >= Behaviour.RELEASE_1_3:
            engine.starved_queues[queue.uid] = None
        return True

    def is_starved(self, queue: Queue) -> bool:
        """Whatever is ready, credit that the dispatch has left is of use only for a message that comes back."""
        return bool(queue.consumers.with_credit) and not self.is_unfinished(queue)

    def finish(self, queue: Queue) -> bool:
        if not self.order.busy:  # an empty queue may move, and must have no rows of its order
            self.order.refresh(queue)
        return selection.has_dispatch_work(queue, self)

    def is_unfinished(self, queue: Queue) -> bool:
        return selection.has_dispatch_work(queue, self)

    def next_due(self, queue: Queue) -> int:
        due = super().next_due(queue)
        refill_ts = selection.next_refill_ts(queue, self) if self.limits.served_ts else 0
        return refill_ts if refill_ts and not 0 < due < refill_ts else due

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
        """The search for a free key may take several entries."""
        basic_get.defer_reply(queue, holder, request_id, engine)

    @property
    def pending(self) -> PendingSupply:
        """Unless it is rekeying, busy keys or limits hold them back."""
        return PendingSupply.COMING if self.order.is_rekeying else PendingSupply.NOTHING

    @property
    def ignores_early_timers(self) -> bool:
        return True

    def reserved_bytes(self, queue: Queue) -> int:
        """Messages that are due wait in their lanes for a while, because an entry parks only some."""
        if not isinstance(order := self.order, FairOrder):
            return 0
        returned = sum([lane.returned.run_count for lane in queue.in_order])
        return order.parking_bytes(queue.delayed.count + queue.ready_count - order.parked.count - returned)

    def flow(self, queue: Queue, settled: int) -> QueueFlow | None:
        """Only a fair queue without limits has one: its backlog waits for nothing but the consumers."""
        if self.replay.remaining or not queue.settings.is_fifo_but_for_fairness:
            return None
        return QueueFlow(settled, queue.ready_count, bool(queue.consumers.with_credit))

    # --- busy keys ---

    def settle(self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges) -> bool:
        super().settle(queue, engine, consumer, ranges)
        return True

    def requeue(
        self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges, how: ReturnAs, *, due_ms: int
    ) -> None:
        """A message that leaves a busy client keeps its turn of the rate, as it would if it waited there."""
        held = consumer.unacked
        super().requeue(queue, engine, consumer, ranges, how, due_ms=due_ms)
        is_closed = consumer.attached and not consumer.window
        if (
            how is UNSENT
            and is_closed
            and consumer.unacked < held
            and engine.version >= Behaviour.RELEASE_1_3
        ):
            self.limits.refund()

    def on_released(self, runs: list[Run]) -> None:
        self.order.unlock(runs)

    def on_retry(self, run: Run) -> None:
        if self.order.is_ordered:
            self.order.lock(run)

    def on_retry_ended(self, run: Run) -> None:
        if self.order.is_ordered:
            self.order.unlock([run])

    def on_ready_again(self, runs: list[Run]) -> None:
        self.order.returned(runs)

    @property
    def is_rekeying(self) -> bool:
        return self.order.is_rekeying

    def on_backfilled(self, queue: Queue, now: int) -> None:
        order = self.order
        if not queue.backfill_pending[1]:
            order.rekeying = KeyBackfill.DONE
        elif order.rekeying is KeyBackfill.AS_ONE_KEY and _knows_next_keys(queue):
            order.rekeying = KeyBackfill.AHEAD
        if not order.is_counting:
            self.count_keys(queue, now)
        super().on_backfilled(queue, now)

    def count_keys(self, queue: Queue, now: int) -> None:
        """Once the messages that are out have their keys, they make them busy."""
        self._begin_counting(queue)
        if self.order.is_ordered:
            for key in self.order.busy:
                self.order.since.setdefault(key, now)

    def _begin_counting(self, queue: Queue) -> None:
        self.order.is_counting = False
        if queue.settings.key_by and self.order.rekeying in (KeyBackfill.DONE, KeyBackfill.AHEAD):
            self.order.begin_counting(queue)

    def reindex(self, queue: Queue) -> Steps[None]:
        return self.order.reindex(queue)

    def unpark(self, queue: Queue) -> None:
        """Put the parked messages back into their lane. `reindex` must follow."""
        if self.order.parked.count:
            _prepend_to_lanes(queue, self.order.parked)
            self.order.parked.clear()
            self.order.must_reindex = self.order.is_counting

    def inherit_key_state(self, before: KeyOrder) -> None:
        order = self.order
        order.parked, order.rekeying, self.parked = before.parked, before.rekeying, (before.parked,)
        order.since = before.since if order.is_ordered else {}

    # --- checksums and rows ---

    def checksum_numbers(self) -> tuple[int, ...]:
        order, limits = self.order, self.limits
        own = [len(order.busy), len(order.since), order.parked.count, order.parked.end, order.rekeying]
        if limits.served_ts:
            own += (limits.now_ns, limits.state, len(limits.buckets.states))
        return (*super().checksum_numbers(), *own, *order.cursors.values())

    def blocks(self, version: int) -> Blocks:
        values = rows.state_blocks(self.order, self.limits)
        return values | rows.key_index_blocks(self.order) if version >= Behaviour.RELEASE_1_0 else values

    def restore_blocks(self, queue: Queue) -> Steps[None]:
        yield from rows.restore(queue, self.order, self.limits)
        self._begin_counting(queue)
        yield from self.reindex(queue)


def order_of(queue: Queue | None) -> KeyOrder | None:
    """None: the queue has no keys."""
    if queue is None or not isinstance(queue.kind, KeyedKind):
        return None
    return queue.kind.order if queue.settings.key_by else None


def _prepend_to_lanes(queue: Queue, parked: ParkedRuns) -> None:
    if blocks := [block.runs for block in parked.all_blocks().values()]:
        next((lane for lane in queue.in_order if not lane.is_empty), queue.base).prepend(blocks)


def _knows_next_keys(queue: Queue) -> bool:
    """Whether the backfill has passed the head of each lane, and all messages that were ever delivered."""
    heads = [run for lane in queue.in_order if (run := lane.peek_undelivered())]
    pending = (queue.backfill_pending[0], 0, 0)
    returned = [islice(lane.returned.runs_from(pending), 1) for lane in queue.in_order]
    runs = chain(heads, *returned, queue.outstanding_runs())
    return not any(awaits_backfill(queue, run) for run in runs)


def apply_ordering_change(
    queue: Queue, before: Settings, now: int, version: int, *, has_messages: bool
) -> None:
    """Follow a changed `Settings.schedule`.

    Under another key, parked messages go back to the front, and a backfill gives all their new keys.
    """
    old, settings = queue.kind, queue.settings
    if not isinstance(old, FifoKind):
        return
    has_same_keys = settings.key_by == before.key_by
    if isinstance(old, KeyedKind):
        old.limits.follow(settings, has_same_keys=has_same_keys)
        if settings.has_keys_or_throttles and settings.key_settings == before.key_settings:
            return
    for parked in () if has_same_keys else old.parked:
        _prepend_to_lanes(queue, parked)
    if settings.has_keys_or_throttles:
        queue.kind = new = KeyedKind(settings, old)
        if isinstance(old, KeyedKind) and has_same_keys:
            new.inherit_key_state(old.order)
        elif settings.key_by and has_messages:
            new.order.rekeying = (
                KeyBackfill.AS_ONE_KEY if version >= Behaviour.RELEASE_1_1 else KeyBackfill.PAUSED
            )
        new.count_keys(queue, now)
    else:
        queue.kind = FifoKind(old)
    queue.refresh_ready_sources()
