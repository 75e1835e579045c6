"""basic.get: a client takes one message. If it polls again and again, it gets read-ahead."""

from node.broker.effects import GetResult, Reply, Slice
from node.broker.queues.engine import Engine
from node.broker.queues.read_ahead import may_read_ahead
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, Run, slice_of
from node.broker.version import Behaviour


def take(queue: Queue, holder: Consumer, more: int, engine: Engine) -> tuple[Slice, tuple[Slice, ...]]:
    """Take the next message, and up to `more` as the holder's read-ahead. The queue must have a ready message."""
    if engine.version >= Behaviour.RELEASE_1_2:
        holder.window = 0  # or its acks of older messages would count against the read-ahead
    elif more or holder.read_ahead:
        holder.window = holder.unacked
    first = hold(queue, holder, queue.take(1), engine.version)
    ahead: list[Slice] = []
    while more and queue.is_plain_fifo and may_read_ahead(queue, engine.now):
        ahead.append(hold(queue, holder, queue.take(more), engine.version))
        more -= ahead[-1].count
    holder.read_ahead = sum([piece.count for piece in ahead])
    queue.consumers.update_reading_ahead(holder)
    queue.consumers.dirty[holder.key] = None
    return first, tuple(ahead)


def hold(queue: Queue, holder: Consumer, run: Run, version: int) -> Slice:
    queue.unacked_count += run[COUNT]
    first_id = holder.hold(run)
    if queue.unique_ids is not None:
        queue.hand_out(holder, (run,))
    if queue.uid in queue.observer.traced:
        queue.observer.assigned(holder, run, first_id)
    return slice_of(run, first_id, queue.settings.attempts_mask, version)


def defer_reply(queue: Queue, holder: Consumer, request_id: int, engine: Engine) -> None:
    """Leave the answer to a follow-up."""
    holder.request_id = request_id
    queue.consumers.pending_gets |= {holder.key: holder}
    queue.consumers.dirty[holder.key] = None
    engine.follow_up(queue)


def answer(queue: Queue, holder: Consumer, result: GetResult | None, engine: Engine) -> None:
    """Reply to one of the `pending_gets`."""
    engine.effects.add(holder.key[0], Reply(holder.request_id, result))
    holder.request_id = 0
    del queue.consumers.pending_gets[holder.key]
    queue.consumers.dirty[holder.key] = None
    if not holder.unacked:
        engine.consumers.remove(holder, queue)
