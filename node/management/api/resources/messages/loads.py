"""`.../loads`: the node's side of `warren load`.

A load is a sequence of numbered messages, like that of a link, so its queue takes each once and in order. The queue's
`SequenceWindow` is all that is remembered of it. Each *round* loads the whole file, under numbers of its own.
"""

from collections.abc import AsyncIterator
from hashlib import sha256
from typing import Any, Final

from pydantic import Field

from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import EXPIRY_MS_MAX
from node.broker.queues import commands
from node.broker.queues.commands.links import sequence_of, skip_numbers
from node.broker.queues.death_headers import queues_of_deaths
from node.broker.queues.move_room import takes_every_move
from node.errors import AccessRefused
from node.limits import DELIVER_AT_MS_MAX
from node.management.api import errors
from node.management.api.parsing.models import ExactModel, LongCount, Model, Size, takes
from node.management.api.queue_client import FRAME_BYTES_MAX
from node.management.api.request import ApiRequest, Tag
from node.management.api.resource import Resource
from node.management.api.resources.messages.browse import authorized_queue
from node.management.api.resources.messages.move_queries import Load, room_for
from node.management.interfaces import UnansweredError
from node.management.stats.shard_queries import ShardQuery
from node.management.view.node import NodeView
from node.message import codec
from node.message.dumped import BATCH_MESSAGES_MAX, DumpedMessage, unpack_messages
from node.message.loadable import LoadLimits
from node.message.properties import decode_only_headers
from node.message.records import Record, raw_fields_of, read_truncated
from node.session.publishing.numbering import NUMBER_MAX
from node.system.cooperative import yield_if_due

ROUND_NUMBERS: Final = 1 << 40
DEATHS_BYTES: Final = 8 << 10
"""A message that has filled a frame may have got an x-death since."""


class RoundBody(ExactModel):
    round: LongCount = Field(description="As the state of the load has it.")


class BatchParams(Model):
    round: LongCount = Field(description="As the state of the load has it.")
    first: LongCount = Field(description="How many messages of the file come before these.")


class PreviewParams(Model):
    ahead_messages: LongCount = Field(0, description="As the response for the previous messages has it.")
    ahead_bytes: Size = Field(0, description="The same.")


class NextNumber(ShardQuery, about="next_number"):
    """The row has the first number of a sequence that the queue has not taken."""

    uid: int
    sequence: int


async def answer_next_number(view: NodeView, query: NextNumber) -> AsyncIterator[list[Any]]:
    (group,) = query.shards
    if (machine := view.shards.get(group)) is None:
        yield [[]]
        return
    queue = machine.stored_queues().get(query.uid)
    window = None if queue is None else queue.sources.get(query.sequence)
    yield [[group], [0 if window is None else window.next_number]]


class QueueLoads(Resource, path="queues/{vhost}/{queue}/loads"):
    """What `warren load` may store in a queue or stream."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get the limits of a message. `user_id` is the only one that it may name, and null if it may name any.

        With `checks_deaths`, the caller needs the permission to write to each queue in the x-death of a dead letter.
        """
        record = await authorized_queue(request, action="write")
        return {
            **_limits_of(request)._asdict(),
            "takes_all": takes_every_move(record.settings),
            "checks_deaths": _checks_deaths(request),
        }


class PreviewLoad(Resource, path="dry-run/queues/{vhost}/{queue}/loads", serves_retired=True):
    """What a queue with limits would take of a load."""

    @takes(query=PreviewParams, has_messages=True)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Count the messages that fit, and say in `misfit` why the next does not. The rest is for the next request."""
        record, params = await authorized_queue(request, action="write"), request.params(PreviewParams)
        messages, now_ms = await _checked_messages(request), request.view.log_time(record.group)
        # No limit counts a delayed message.
        ready = {at: _offered(each) for at, each in enumerate(messages) if each.deliver_at_ms <= now_ms}
        ahead = Load(params.ahead_messages, params.ahead_bytes)
        misfits = await room_for(request, record, list(ready.values()), ahead=ahead)
        for at, misfit in zip(ready, misfits, strict=True):
            if misfit is not None:
                return {"fitting": at, "misfit": misfit.value}
        return {
            "fitting": len(messages),
            "ahead_messages": params.ahead_messages + len(ready),
            "ahead_bytes": params.ahead_bytes + sum([body_bytes for _, body_bytes in ready.values()]),
        }


class QueueLoad(Resource, path="queues/{vhost}/{queue}/loads/{load}"):
    """A load, which is named by a digest of its messages."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its state: `round` counts how often it has ended, and `stored` the messages since then."""
        return _state(await _next_number(request, await authorized_queue(request, action="write")))

    @takes(query=BatchParams, has_messages=True)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Store the next messages, each once and in order. The body has the internal form of `warren load`.

        Returns the state. If none was stored for lack of room, `misfit` says why.
        """
        record = await authorized_queue(request, action="write")
        params = request.params(BatchParams)
        first = _first_number(params.round) + min(params.first, ROUND_NUMBERS - 1)
        messages = await _checked_messages(request)
        # After a gap, the queue would take the missing messages for duplicates.
        if (next_number := await _next_number(request, record)) != first:
            return _state(next_number)
        async with request.client() as client:
            stored = await client.load(record.name, _sequence(request), first, messages)
        if stored:
            return _state(first + stored)
        (misfit,) = await room_for(request, record, [_offered(messages[0])])
        if misfit is None:
            raise UnansweredError(f"queue '{record.name}' has changed meanwhile: repeat the request")
        return {**_state(first), "misfit": misfit.value}


class EndLoad(Resource, path="queues/{vhost}/{queue}/loads/{load}/end"):
    """The end of a load, which tells a second load of a file from the rest of an interrupted one."""

    @takes(RoundBody)
    async def post(self, request: ApiRequest) -> None:
        """End a `round`, unless it has ended."""
        record = await authorized_queue(request, action="write")
        first = _first_number(request.body(RoundBody).round)
        if not 0 < (count := await _next_number(request, record) - first) < ROUND_NUMBERS:
            return
        skip = skip_numbers(record.uid, _sequence(request), first + ROUND_NUMBERS)
        await request.node.changes.submit_to_queue(
            request.caller,
            f"queue {record.name!r} in vhost {record.vhost!r}: load {count} messages",
            record,
            lambda request_id: skip + commands.sync_point(request_id),
            action="load_messages",
            count=lambda _: count,
        )


def _limits_of(request: ApiRequest) -> LoadLimits:
    """An administrator could take the tag impersonator, and may store messages verbatim over a link too."""
    options = request.node.amqp_options
    may_name_others = "impersonator" in request.caller.tags or request.has_tag(Tag.ADMINISTRATOR)
    return LoadLimits(
        body_bytes_max=options.message_size_bytes_max,
        properties_bytes_max=(options.frame_max or FRAME_BYTES_MAX) + DEATHS_BYTES,
        expiration_ms_max=EXPIRY_MS_MAX,
        user_id=None if may_name_others else request.caller.name,
    )


def _checks_deaths(request: ApiRequest) -> bool:
    """An administrator could take the permission for any queue."""
    return not request.has_tag(Tag.ADMINISTRATOR)


def _offered(message: DumpedMessage) -> tuple[Record, int]:
    """As `room_for` takes it."""
    return read_truncated(message.record, 0, 0)[:2]


def _sequence(request: ApiRequest) -> int:
    return sequence_of(int.from_bytes(sha256(request["load"].encode(errors="surrogateescape")).digest()))


def _first_number(round_number: int) -> int:
    if round_number >= NUMBER_MAX // ROUND_NUMBERS - 1:
        raise errors.bad_request("round must be that of an earlier response")
    return round_number * ROUND_NUMBERS


def _state(next_number: int) -> dict[str, Any]:
    round_number, stored = divmod(next_number, ROUND_NUMBERS)
    return {"round": round_number, "stored": stored}


async def _next_number(request: ApiRequest, record: QueueRecord) -> int:
    """It follows `authorized_queue`, so the replica has all earlier batches."""
    query = NextNumber([record.group], record.uid, _sequence(request))
    ((number,),) = await request.node.stats.query_shard(query)
    request.node.changes.check_not_moved(record)
    return int(number)


async def _checked_messages(request: ApiRequest) -> list[DumpedMessage]:
    """Those of the body. Raises 400, or 401."""
    limits, messages, allowed = _limits_of(request), list[DumpedMessage](), set[str]()
    try:
        for message in unpack_messages(request.content or b""):
            if len(messages) == BATCH_MESSAGES_MAX:
                raise ValueError(f"the body has more than {BATCH_MESSAGES_MAX} messages")
            record = message.record
            if not codec.are_records(record, 0, 1, len(record)) or message.deliver_at_ms > DELIVER_AT_MS_MAX:
                raise ValueError("a message is malformed")
            if refusal := limits.refusal_of(record):
                raise ValueError(refusal)
            if message.is_dead_letter:
                message = await _checked_dead_letter(request, message, allowed)
            messages.append(message)
            await yield_if_due()
    except ValueError as error:
        raise errors.bad_request(str(error)) from None
    if not messages:
        raise errors.bad_request("the body has no message")
    return messages


async def _checked_dead_letter(
    request: ApiRequest, message: DumpedMessage, allowed: set[str]
) -> DumpedMessage:
    """A redrive follows its x-death with the rights of another user, and after a move it may follow any entry.

    An x-death that no broker could have written is a client's. `allowed` collects the queues that were checked.
    """
    queues = queues_of_deaths(decode_only_headers(raw_fields_of(message.record)[1]))
    if queues is None:
        return message._replace(is_dead_letter=False)
    for name in queues:
        if name not in allowed and _checks_deaths(request):
            try:
                await request.require_access("write", "queue", name)
            except AccessRefused:
                raise errors.not_allowed(
                    f"the x-death of a dead letter names queue {name!r}, to which a redrive could send it: "
                    "get the permission to write to that queue, or delete the field dead_letter"
                ) from None
            allowed.add(name)
    return message
