"""The kind of a queue with x-order-by: a FIFO queue that passes over the messages whose key is busy."""

from cluster.replication.state_machine import Meta
from node.broker.effects import Pending
from node.broker.queues.engine import Engine
from node.broker.queues.fifo import basic_get
from node.broker.queues.fifo.kind import FifoKind
from node.broker.queues.kind import Blocks, Ranges
from node.broker.queues.ordering import dispatch, rows
from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import Run
from node.broker.version import Behaviour
from node.sizes import Holder, Sizes


class KeyedKind(FifoKind):
    HAS_BUSY_KEYS = True

    def __init__(self, before: FifoKind | None = None, *, is_rekeying: bool = False) -> None:
        super().__init__(before)
        self.order = KeyOrder()
        self.order.is_rekeying = is_rekeying
        self.parked = (self.order.parked,)

    def begin_replay(self, replay: Replay) -> None:
        super().begin_replay(replay)
        self.order.begin_replay(replay.started_ts)

    # --- serving ---

    def try_hand_over(self, queue: Queue, engine: Engine, run: Run) -> bool:
        return False

    def serve(self, queue: Queue, engine: Engine, *, allow_read_ahead: bool) -> bool:
        engine.dirty.touched[queue.uid] = None
        self.order.forget_settled(queue.in_order)
        dispatch.serve(queue, self.order, self.replay, engine)
        return True

    def finish(self, queue: Queue) -> bool:
        if not self.order.busy:  # an empty queue may move, and must have no rows of its order
            self.order.forget_settled(queue.in_order)
        return dispatch.is_unfinished(queue, self.order, self.replay)

    def is_unfinished(self, queue: Queue) -> bool:
        return dispatch.is_unfinished(queue, self.order, self.replay)

    def get(
        self, queue: Queue, engine: Engine, holder: Consumer, meta: Meta, *, request_id: int, more: int
    ) -> None:
        """The search for a free key may take several entries."""
        basic_get.wait(queue, holder, request_id, engine)

    @property
    def pending(self) -> Pending:
        """Unless it is rekeying, all their keys are busy."""
        return Pending.COMING if self.order.is_rekeying else Pending.NOTHING

    @property
    def ignores_early_timers(self) -> bool:
        return True

    # --- busy keys ---

    def settle(self, queue: Queue, engine: Engine, consumer: Consumer, ranges: Ranges) -> bool:
        super().settle(queue, engine, consumer, ranges)
        return True

    def on_released(self, runs: list[Run]) -> None:
        self.order.unlock(runs)

    def on_retry(self, run: Run) -> None:
        self.order.lock(run)

    def on_ready_again(self, runs: list[Run]) -> None:
        self.order.returned(runs)

    @property
    def is_rekeying(self) -> bool:
        return self.order.is_rekeying

    def on_backfilled(self, queue: Queue, now: int) -> None:
        """Once all messages have their keys, those that are out make them busy."""
        order = self.order
        if order.is_rekeying and not queue.backfill_pending[1]:
            order.is_rekeying = False
            order.index(queue.outstanding_runs())
            order.since = dict.fromkeys(order.busy, now)
        super().on_backfilled(queue, now)

    # --- checksums and rows ---

    def checksum_numbers(self) -> tuple[int, ...]:
        order = self.order
        own = (len(order.busy), len(order.since), order.parked.count, order.parked.end, order.is_rekeying)
        return super().checksum_numbers() + own

    def blocks(self, version: int) -> Blocks:
        values = rows.values_of(self.order)
        return values | rows.index_of(self.order) if version >= Behaviour.RELEASE_1_0 else values

    def restore_blocks(self, queue: Queue) -> None:
        rows.restore(queue, self.order)

    def count_memory(self, uid: int, sizes: Sizes) -> None:
        super().count_memory(uid, sizes)
        sizes.add(Holder.MESSAGE_INDEX, self.order.memory_bytes, uid=uid)


def order_of(queue: Queue | None) -> KeyOrder | None:
    """None: it is no keyed queue."""
    return queue.kind.order if queue is not None and isinstance(queue.kind, KeyedKind) else None


def rekey(queue: Queue, *, has_messages: bool) -> None:
    """Follow a changed x-order-by. Parked messages go back to the front, and a backfill gives all their new keys."""
    before = queue.kind
    if not isinstance(before, FifoKind):
        return
    if blocks := [block.runs for parked in before.parked for block in parked.all_blocks().values()]:
        next((lane for lane in queue.in_order if not lane.is_empty), queue.base).prepend(blocks)
    queue.kind = KeyedKind(before, is_rekeying=has_messages) if queue.settings.order_by else FifoKind(before)
    queue.list_fronts()
