"""Which consumer gets which ready messages. The decision follows from state alone, so every replica decides the same.

Consumers with a higher priority come first. Consumers that have the same priority and credit share each run: of n
messages, each of m consumers gets up to ceil(n / m), in turn. If none has credit, a fast consumer may get the message
as read-ahead; see `read_ahead`. bench/micro/queue.py measures this module.

Messages that differ in their expiry or size are runs of their own. Those of one command are shared and delivered
together all the same, as adjacent runs (`Lane.adjacent_count`).
"""

from collections.abc import Callable

from node.broker.queues.effect_buffer import EffectBuffer
from node.broker.queues.read_ahead import EXPIRY_MS_MIN, may_read_ahead
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, TRAITS, Run, first_part

OnAssigned = Callable[[Consumer, Run, int, int], None]
"""Called for each assignment with: the consumer, the run, its first delivery id, and `Settings.attempts_mask`."""


def assign(
    queue: Queue,
    slices_max: int,
    now: int,
    assigned: OnAssigned,
    *,
    allow_read_ahead: bool,
    joins_adjacent: bool,
    effects: EffectBuffer,
) -> int:
    """Give ready messages to consumers until one of both runs out. Returns the number of runs given.

    Args:
        queue: if it still has ready messages and consumers with credit afterwards, `slices_max` was reached.
        slices_max: stop after about so many runs. Without it, a long backlog would block the node.
        now: time of the entry. Messages that have expired by then are discarded.
        assigned: called once for each slice, in order.
        joins_adjacent: the group is at `Behaviour.RELEASE_0_5`.
        effects: is told of the runs that share a slice.
    """
    slice_count = 0
    with_credit, with_read_ahead_credit = queue.consumers.with_credit, queue.consumers.with_read_ahead_credit
    attempts_mask = queue.settings.attempts_mask
    is_cut_by_size = queue.counts_bytes or not queue.books.since_ms
    while queue.ready_count and slice_count < slices_max:
        is_read_ahead = not with_credit
        if is_read_ahead and not (allow_read_ahead and with_read_ahead_credit and may_read_ahead(queue, now)):
            break
        rotations = with_read_ahead_credit if is_read_ahead else with_credit
        priority = max(rotations)
        rotation = rotations[priority]
        lane = queue.top()
        run = lane.next_run()
        assert run is not None
        left = run_count = run[COUNT]
        rank, expires_at, size = run[TRAITS]
        if (
            (rank or expires_at or (size and is_cut_by_size))
            and joins_adjacent
            and not lane.returned.run_count
        ):
            left = _adjacent_count(lane, rotation, now, is_read_ahead=is_read_ahead)
        spans_runs, share = left > run_count, -(-left // len(rotation))
        while left and rotation:
            consumer = rotation[0]
            credit = consumer.window - consumer.unacked + (consumer.read_ahead if is_read_ahead else 0)
            count = min(share, left, credit)
            if spans_runs:
                runs = queue.take_adjacent(lane, count)
                run, first_id = first_part(runs[0], count), consumer.hold_all(runs)
                slice_count += len(runs)
                effects.note_joined_runs(consumer, len(runs) - 1)
            else:
                run = queue.take_from(lane, count)
                first_id = consumer.hold(run)
                slice_count += 1
            left -= count
            queue.unacked_count += count
            if consumer.timeout_ms:
                consumer.note_assigned(first_id, now)
            if queue.unique_ids is not None:
                queue.hand_out(consumer, (run,))
            assigned(consumer, run, first_id, attempts_mask)
            queue.consumers.dirty[consumer.key] = None
            del rotation[0]
            if count < credit:
                rotation.append(consumer)
            elif is_read_ahead:
                consumer.has_read_ahead_credit = False
            else:
                consumer.has_credit = False
            if is_read_ahead:
                queue.consumers.reading_ahead |= {consumer.key: consumer}
        if not rotation:
            del rotations[priority]
        if queue.is_timed:
            queue.expire(now, is_served=False)
    return slice_count


def _adjacent_count(lane: Lane, rotation: list[Consumer], now: int, *, is_read_ahead: bool) -> int:
    """The messages to share. Looking further than the first consumer's credit reaches would not change its share."""
    first = rotation[0]
    credit = first.window - first.unacked + (first.read_ahead if is_read_ahead else 0)
    return lane.adjacent_count(credit * len(rotation), now + EXPIRY_MS_MIN if is_read_ahead else now)
