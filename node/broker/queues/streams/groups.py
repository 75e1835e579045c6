"""Groups of single active consumers: readers of one name that say themselves where they begin.

    WAITING -> STARTING -> ACTIVE -> STOPPING -> WAITING

The group moves a member to STARTING or STOPPING, and its answer moves it on. Invariant: after each follow-up, exactly
one member of a group is not WAITING. So the next one starts only when its predecessor has stopped or is gone, and finds
the offset that this has stored. A member that does not answer in time is cancelled.

The groups share their log with the ends of sessions and nodes, so there is no coordinator that could miss one.
"""

from typing import Final

from node.broker.effects import ActiveConsumerChanged
from node.broker.queues.commands.consuming import ALL_IDS
from node.broker.queues.engine import Engine
from node.broker.queues.state.consumer import ActivationState, Consumer, Member
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import readers
from node.broker.queues.streams.commands import Seek
from node.broker.queues.streams.stream import Stream

ANSWER_TIMEOUT_MS: Final = 60_000


def can_join(queue: Queue, name: bytes, partition: int | None) -> bool:
    """Whether a new reader takes turns by the same rule as the others of its name. None: it is no member."""
    other = next((each for each in queue.consumers.by_name.get(name, ()) if each.attached), None)
    return other is None or (other.member.partition if other.member else None) == partition


def join(queue: Queue, reader: Consumer, name: bytes, partition: int) -> None:
    """Prepare a reader that is about to be attached. It takes the name from cancelled readers of the other kind."""
    named = queue.consumers.by_name.get(name, [])
    if named and named[0].member is None:
        for other in list(named):
            readers.stop_offset_tracking(queue, other)
    reader.name, reader.member, reader.is_standby = name, Member(partition), True


def advance_activations(queue: Queue, stream: Stream, engine: Engine) -> None:
    """Cancel silent members, and take the next step in each changed group. The other names are left to `promote`."""
    consumers = queue.consumers
    if stream.activation_deadlines and min(stream.activation_deadlines.values()) <= engine.now:
        for name in sorted(
            [name for name, due_ts in stream.activation_deadlines.items() if due_ts <= engine.now]
        ):
            for reader in [
                each for each in consumers.by_name.get(name, ()) if each.member and each.member.due_ts
            ]:
                engine.time_out(reader, queue)
    for name in sorted(consumers.changed_names):
        stream.activation_deadlines.pop(name, None)
        if name in consumers.by_name and consumers.by_name[name][0].member is not None:
            del consumers.changed_names[name]
            _choose_active_member(queue, stream, engine, name)


def _choose_active_member(queue: Queue, stream: Stream, engine: Engine, name: bytes) -> None:
    for reader in [each for each in queue.consumers.by_name[name] if not each.attached]:
        readers.stop_offset_tracking(queue, reader)
    if not (members := queue.consumers.by_name.get(name)):
        return
    chosen = members[max(_member(members[0]).partition, 0) % len(members)]
    holder = next((each for each in members if each.member and each.member.turn), None)
    if holder is None:
        _request_activation_change(queue, engine, holder := chosen, ActivationState.STARTING)
    elif holder is not chosen and _member(holder).turn is ActivationState.ACTIVE:
        queue.consumers.stand_by(holder)
        queue.gone += engine.release(holder, queue, (1, ALL_IDS))
        _request_activation_change(queue, engine, holder, ActivationState.STOPPING)
    if due_ts := _member(holder).due_ts:
        stream.activation_deadlines[name] = due_ts


def _request_activation_change(queue: Queue, engine: Engine, reader: Consumer, turn: ActivationState) -> None:
    reader.member = Member(_member(reader).partition, turn, engine.now + ANSWER_TIMEOUT_MS)
    queue.consumers.dirty[reader.key] = engine.retimed[queue.uid] = None
    queue.is_timed = True
    engine.effects.add(
        reader.key[0], ActiveConsumerChanged(reader.key[1], is_active=turn is ActivationState.STARTING)
    )


def apply_activation_answer(queue: Queue, stream: Stream, reader: Consumer, start: Seek, now: int) -> None:
    """Take the answer of a member that is asked. `start` counts if it is to begin. Follow up next.

    An offset beyond the end means the next message, as in RabbitMQ: programs answer 1 for a stream that is still empty.
    """
    partition, turn, _ = _member(reader)
    reader.member = Member(
        partition, ActivationState.ACTIVE if turn is ActivationState.STARTING else ActivationState.WAITING
    )
    queue.consumers.dirty[reader.key] = None
    queue.consumers.changed_names |= {reader.name: None}
    if turn is ActivationState.STARTING:
        reader.rewind_next_id(min(readers.offset_of(stream.history, start, now), stream.history.end) + 1)
        reader.is_standby = False
        queue.consumers.serve(reader)


def rebuild_answer_deadlines(queue: Queue, stream: Stream) -> None:
    """Build what is not stored, after a restore."""
    for reader in queue.consumers.by_key.values():
        if reader.member is not None and reader.member.due_ts:
            stream.activation_deadlines[reader.name] = reader.member.due_ts
            queue.is_timed = True


def _member(reader: Consumer) -> Member:
    assert reader.member is not None, "`can_join` and `join` keep other readers from the name of a group"
    return reader.member
