"""`.../readers`, `.../tracking`, `.../truncate`: what only a stream has.

Whoever may read can move an offset, as it could by reading under that name. To remove messages, it must configure.
"""

from collections.abc import Callable
from functools import partial
from typing import Annotated, Any, Final

from pydantic import Field, PlainValidator, WithJsonSchema

from node.broker.effects import Rejection
from node.broker.metadata.records import QueueRecord
from node.broker.queues.streams import commands as streams
from node.broker.queues.streams.commands import NAME_BYTES_MAX, SEEK_VALUE_MAX, Seek, Whence
from node.management.api import errors
from node.management.api.parsing.models import ExactModel, LongCount, Model, check_unicode, takes
from node.management.api.request import ApiRequest
from node.management.api.resource import Resource
from node.management.api.resources.messages.browse import authorized_queue
from node.management.api.resources.topology.queues import find_queue_after_cutover
from node.management.api.responses.pagination import Listing, rows_needed, search_text
from node.management.interfaces import Command
from node.management.partial_results import require_shards
from node.management.queries import read_row
from node.management.stats.queue_reader import read_queues
from node.management.stats.replicas import IDLE_QUEUE_STATS, ShardPublishers, ShardReaders
from node.management.stats.streams import ReaderStats, StreamStats
from node.message.field_types import shown_text
from node.system.cooperative import yield_if_due

LISTABLE_NAMES_MIN = 10_000
"""So many names can always be listed, and more if the node has `ROW_MEMORY_BYTES` free for each."""
ROW_MEMORY_BYTES: Final = 1_024
WHENCE_BY_NAME: Final = {"first": Whence.FIRST, "last": Whence.LAST, "next": Whence.NEXT}


def _parse_seek(value: Any) -> Seek:
    if isinstance(value, str) and value in WHENCE_BY_NAME:
        return Seek(WHENCE_BY_NAME[value])
    if type(value) is not int or not 0 <= value <= SEEK_VALUE_MAX:
        raise ValueError("an offset, first, last or next")
    return Seek(Whence.OFFSET, value)


SeekField = Annotated[
    Any,
    PlainValidator(_parse_seek),
    WithJsonSchema({"oneOf": [{"type": "integer", "minimum": 0}, {"enum": list(WHENCE_BY_NAME)}]}),
]
"""Parsed into a `Seek`."""


class ReaderBody(Model):
    may_be_empty = False
    offset: SeekField = None
    since_ms: LongCount | None = Field(None, description="In milliseconds since the epoch.")


class TruncateBody(ExactModel):
    may_be_empty = False
    before_offset: SeekField = None
    before_ms: LongCount | None = Field(None, description="In milliseconds since the epoch.")


class TrackingParams(Model):
    type: str = Field("", description="`offset` or `writer`: only that part.")


class StreamReaders(Resource, path="queues/{vhost}/{queue}/readers"):
    """The named readers of a stream."""

    async def get(self, request: ApiRequest) -> Listing[Any]:
        """List them, each with its stored `offset`, its `lag`, and whether it is `attached`."""
        query = request.query
        first = None if query.get("name") or search_text(query) else rows_needed(query)
        rows = await _readers(request, first=first)
        omitted = rows.pop() if rows and isinstance(rows[-1], int) else 0
        return Listing(rows, _show_reader, lambda row: ("", row[0]), omitted=(omitted, 0))


class StreamReader(Resource, path="queues/{vhost}/{queue}/readers/{name}"):
    """One named reader of a stream. It can be changed only while no consumer has its name."""

    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get its stored offset and its lag."""
        rows = await _readers(request, request["name"])
        if not rows:
            raise _unknown_reader_error(request)
        return _show_reader(rows[0])

    @takes(ReaderBody)
    async def put(self, request: ApiRequest) -> dict[str, Any]:
        """Store where it goes on: at an `offset`, or at the first message `since_ms`. Returns the offset."""
        record = await authorized_queue(request)
        name, body = _name(request), request.body(ReaderBody)
        place = _offset_or_time_seek(body.offset, body.since_ms, "offset or since_ms")
        await _check_not_past_end(request, _require_stream(record), place)
        await request.node.changes.admit_stream_name(record, name)
        offset = await _submit(
            request,
            record,
            f"set reader {request['name']!r} to {_describe_seek(place)}",
            lambda request_id: streams.store_offset(request_id, record.uid, name, place),
        )
        return {"offset": offset}

    async def delete(self, request: ApiRequest) -> None:
        """Delete its stored offset."""
        record = _require_stream(await authorized_queue(request))
        name, text = _name(request), f"delete the offset of reader {request['name']!r}"
        if not await _submit(
            request, record, text, lambda request_id: streams.delete_offset(request_id, record.uid, name)
        ):
            raise _unknown_reader_error(request)


class StreamTracking(Resource, path="stream/{vhost}/{queue}/tracking"):
    """What a stream remembers of its clients, in the form of RabbitMQ's plugin."""

    @takes(query=TrackingParams)
    async def get(self, request: ApiRequest) -> dict[str, Any]:
        """Get, by name, the last offset that readers have stored (`offsets`), and the highest id of `writers`."""
        record, kind = (
            _require_stream(await find_queue_after_cutover(request)),
            request.params(TrackingParams).type,
        )
        await request.node.changes.queue_barrier(record)
        shown = {}
        if kind != "writer":
            rows = await _query_name_rows(request, partial(ShardReaders, [record.group], record.uid, None))
            shown["offsets"] = await _numbers_by_name(rows, shift=-1)
        if kind != "offset":
            rows = await _query_name_rows(request, partial(ShardPublishers, [record.group], record.uid))
            shown["writers"] = await _numbers_by_name(rows)
        request.node.changes.check_not_moved(record)
        return shown


class TruncateStream(Resource, path="queues/{vhost}/{queue}/truncate"):
    """The oldest messages of a stream."""

    @takes(TruncateBody)
    async def post(self, request: ApiRequest) -> dict[str, Any]:
        """Delete those `before_offset`, or those stored `before_ms`. Returns how many they were."""
        record = await authorized_queue(request, action="configure")
        body = request.body(TruncateBody)
        place = _offset_or_time_seek(body.before_offset, body.before_ms, "before_offset or before_ms")
        await _check_not_past_end(request, _require_stream(record), place)
        deleted = await _submit(
            request,
            record,
            f"truncate before {_describe_seek(place)}",
            lambda request_id: streams.truncate(request_id, record.uid, place),
            action="truncated",
            count=int,
        )
        return {"deleted": deleted}


def _require_stream(record: QueueRecord) -> QueueRecord:
    if not record.settings.is_stream:
        raise errors.bad_request(f"queue '{record.name}' is not a stream")
    return record


async def _readers(request: ApiRequest, name: str | None = None, first: int | None = None) -> list[Any]:
    record = _require_stream(await find_queue_after_cutover(request))
    await request.node.changes.queue_barrier(record)
    rows = await _query_name_rows(request, partial(ShardReaders, [record.group], record.uid, name), first)
    request.node.changes.check_not_moved(record)
    return rows


async def _query_name_rows(
    request: ApiRequest, query: Callable[[int], ShardReaders | ShardPublishers], first: int | None = None
) -> list[Any]:
    """The rows of the `first` names, or of all. They take more memory than the names, which may have filled it."""
    count_max = max(request.view.free_memory_bytes() // ROW_MEMORY_BYTES, LISTABLE_NAMES_MIN)
    if first and first <= count_max:
        return await request.node.stats.query_shard(query(first))
    rows = await request.node.stats.query_shard(query(count_max + 1))
    if len(rows) > count_max:
        raise errors.bad_request(
            f"the node has no memory to list more than {count_max} names: ask for one reader or an unsorted page, "
            "or drop unused names with `warren streams forget-offsets STREAM --before TIME`, "
            "or likewise with `forget-publishers`"
        )
    return rows


async def _numbers_by_name(rows: list[Any], shift: int = 0) -> dict[str, int]:
    """Each row begins with a name and a number. A name that has stored nothing yet is left out."""
    numbers = {}
    for name, number, *_ in rows:
        if number + shift >= 0:
            numbers[shown_text(name)] = number + shift
        await yield_if_due()
    return numbers


def _show_reader(row: Any) -> dict[str, Any]:
    reader = read_row(ReaderStats, row)
    return reader._asdict() | {"name": shown_text(reader.name), "attached": reader.consumers > 0}


def _unknown_reader_error(request: ApiRequest) -> errors.ApiError:
    return errors.ApiError(404, "not_found", f"stream '{request['queue']}' has no reader '{request['name']}'")


def _name(request: ApiRequest) -> bytes:
    name = check_unicode("the name", request["name"])
    if not 0 < len(name) <= NAME_BYTES_MAX:
        raise errors.bad_request(f"the name of a reader has 1 to {NAME_BYTES_MAX} bytes")
    return name


def _offset_or_time_seek(place: Seek | None, at_ms: int | None, fields: str) -> Seek:
    if (place is None) == (at_ms is None):
        raise errors.bad_request(f"give either {fields}")
    return place or Seek(Whence.TIME, at_ms or 0)


async def _check_not_past_end(request: ApiRequest, record: QueueRecord, place: Seek) -> None:
    """A mistyped offset would delete all messages, or make a reader skip those to come."""
    if place.whence == Whence.OFFSET:
        reader = await read_queues(request.node.stats, [record])
        request.node.changes.check_not_moved(record)
        require_shards(reader.unreachable)
        end = read_row(StreamStats, (reader.queue_stats(record) or IDLE_QUEUE_STATS).stream).end
        if place.value > end:
            raise errors.bad_request(f"offset {place.value} is beyond the stream, whose next offset is {end}")


def _describe_seek(place: Seek) -> str:
    word = place.whence.name.lower()
    return word if word in WHENCE_BY_NAME else f"{word} {place.value}"


async def _submit(
    request: ApiRequest,
    record: QueueRecord,
    text: str,
    command: Command,
    *,
    action: str = "reader_changed",
    count: Callable[[Any], int] | None = None,
) -> object:
    text = f"stream {record.name!r} in vhost {record.vhost!r}: {text}"
    reply = await request.node.changes.submit_to_queue(
        request.caller, text, record, command, action=action, count=count
    )
    if reply is Rejection.IN_USE:
        raise errors.bad_request(f"reader '{request['name']}' is attached: stop its consumers first")
    if isinstance(reply, Rejection):
        raise errors.not_found()  # it was deleted at the same time
    return reply
