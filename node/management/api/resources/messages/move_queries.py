"""What a move asks of replicas: which of its messages the target has room for, and how far the source has sent them."""

from collections.abc import AsyncIterator, Sequence
from typing import Any, NamedTuple

from node.broker.effects import MessagesSent
from node.broker.metadata.records import NO_MOVE, QueueRecord
from node.broker.queues.handlers.uniqueness import unique_id_of
from node.broker.queues.move_room import Misfit, MoveRoom
from node.broker.queues.state.outbox import DeadLetterOutbox
from node.broker.queues.state.waiting_letters import LineKind
from node.management.api.request import ApiRequest
from node.management.interfaces import UnansweredError
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView
from node.message.records import Record, stored_form
from node.system.cooperative import yield_if_due


class Load(NamedTuple):
    """Messages that count as stored in a queue, although they are not."""

    messages: int = 0
    size_bytes: int = 0


class QueueRoom(ShardQuery, about="queue_room"):
    """`messages` have the bytes of their bodies and of the rest, and the digests of their unique ids in hex.

    The row has a `Misfit` or None for each, up to the first that finds the queue full. From the message
    `delayed_from` on, the queue's delayed messages take room too, or they would push each other out when they are due.
    """

    uid: int
    messages: list[tuple[int, int, str]]
    ahead: tuple[int, int]
    delayed_from: int | None = None


class MoveProgress(ShardQuery, about="move_progress"):
    """The row is the `Progress` of the messages with the numbers `first` to `last` in the outbox of the queue."""

    uid: int
    target_uid: int
    first: int
    last: int


class Progress(NamedTuple):
    """The first number for whose message the target has not answered, and how many messages it has not stored."""

    first_unanswered: int = 0
    taken_back: int = 0


async def room_for(
    request: ApiRequest,
    target: QueueRecord,
    messages: Sequence[tuple[Record, int]],
    *,
    ahead: Load | None = None,
    delayed_from: int | None = None,
    are_its_own: bool = False,
) -> list[Misfit | None]:
    """Why a queue would not store each message now, or None. A message comes with the size of its whole body.

    None overtakes one that finds the queue full. Messages that `are_its_own` are no duplicates of themselves.
    Raises UnansweredError.
    """
    offered, checks_ids = [], target.settings.is_unique and not are_its_own
    for record, body_bytes in messages:
        head = stored_form(record._replace(body=b""))
        offered.append((body_bytes, len(head), unique_id_of(head).hex() if checks_ids else ""))
        await yield_if_due()
    row = await _query(
        request,
        target,
        QueueRoom([_group_of(request, target)], target.uid, offered, ahead or Load(), delayed_from),
    )
    if row is None:  # the target itself will decide
        return [None] * len(messages)
    misfits = [Misfit(each) if each else None for each in row]
    return misfits + [Misfit.FULL] * (len(messages) - len(misfits))


async def progress_of(
    request: ApiRequest, source: QueueRecord, target: QueueRecord, sent: MessagesSent
) -> Progress:
    """Raises UnansweredError."""
    last = sent.first_number + sent.messages - 1
    query = MoveProgress([_group_of(request, source)], source.uid, target.uid, sent.first_number, last)
    return Progress(*await _query(request, source, query) or ())


async def _query(request: ApiRequest, queue: QueueRecord, query: ShardQuery) -> list[Any] | None:
    """None: the shard lacks the queue, which it creates at its first use."""
    rows = await request.node.stats.query_shard(query)
    if not rows and request.metadata.moves.last(queue.uid) is not NO_MOVE:
        raise UnansweredError(f"queue '{queue.name}' is moving to another shard: try again")
    return rows[0] if rows else None


def _group_of(request: ApiRequest, queue: QueueRecord) -> int:
    return (request.metadata.topology.queue_by_uid(queue.uid) or queue).group


async def answer_room(view: NodeView, query: QueueRoom) -> AsyncIterator[list[Any]]:
    (group,) = query.shards
    if (machine := view.shards.get(group)) is None:
        yield [[]]
    elif (queue := machine.stored_queues().get(query.uid)) is None:
        yield [[group]]
    else:
        room, misfits = MoveRoom(queue, view.log_time(group)), []
        room.reserve(*query.ahead)
        for at, (body_bytes, head_bytes, digest) in enumerate(query.messages):
            if at == query.delayed_from:
                room.reserve(queue.delayed.count, queue.delayed.size_bytes)
            misfit = room.take(
                body_bytes=body_bytes,
                head_bytes=head_bytes,
                unique_id=bytes.fromhex(digest),
                is_delayed=False,
            )
            misfits.append(misfit and misfit.value)
            if misfit is Misfit.FULL:
                break
            await yield_if_due()
        yield [[group], misfits]


async def answer_progress(view: NodeView, query: MoveProgress) -> AsyncIterator[list[Any]]:
    (group,) = query.shards
    if (machine := view.shards.get(group)) is None:
        yield [[]]
    elif (queue := machine.stored_queues().get(query.uid)) is None:
        yield [[group]]
    else:
        taken_back = queue.outbox.count_taken_back(query.first, query.last)
        yield [[group], [_first_unanswered(queue.outbox, query.target_uid), taken_back]]


def _first_unanswered(outbox: DeadLetterOutbox, target_uid: int) -> int:
    """Dead letters that wait hold up no move, nor do messages that wait for another target."""
    waiting = outbox.waiting.lines if outbox.waiting is not None else {}
    moved = [
        line.head[0]
        for key, line in waiting.items()
        if key.kind is LineKind.MOVED and target_uid in key.targets
    ]
    return min([outbox.first_due_number, *moved])
