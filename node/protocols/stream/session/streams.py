"""Requests about one stream. Each script returns the value of its answer, or raises what the client is refused with."""

import re
from collections.abc import Generator
from typing import Any, Final

from node.broker.metadata.records import RESERVED_PREFIX, QueueRecord
from node.broker.queues.streams.commands import SEEK_VALUE_MAX, Seek, StreamFacts, Whence
from node.errors import AccessRefused, PreconditionFailed
from node.message.field_types import LONG_MAX, Table
from node.protocols.stream.wire import requests
from node.protocols.stream.wire.codes import Code
from node.protocols.stream.wire.requests import OffsetKind, OffsetSpec
from node.session.access.access_control import require_access, require_any_access
from node.session.channels.channel import ClientChannel
from node.session.channels.streams import find_stream, query_stream, store_last_offset
from node.session.pending_requests import Script
from node.session.topology import declare
from node.session.topology.lookup import await_metadata
from node.units import has_unit

Answer = Generator[None, Any, tuple[Any, ...]]
"""A script that returns a code, and the value of the answer if that has one."""

LEADER_LOCATOR_ARGUMENT: Final = "queue-leader-locator"
TEXT_ARGUMENTS: Final = ("max-age", LEADER_LOCATOR_ARGUMENT)
NUMBER_ARGUMENTS: Final = (
    "max-length-bytes", "stream-max-segment-size-bytes", "initial-cluster-size", "stream-filter-size-bytes",
    "stream-initial-offset",
)  # fmt: skip
"""With `x-` before them, these are arguments of the queue. Any other is ignored, as in RabbitMQ."""
_NUMBER: Final = re.compile(r"[+-]?[0-9]{1,19}")
_WHENCE_BY_OFFSET_KIND: Final = {
    OffsetKind.FIRST: Whence.FIRST,
    OffsetKind.LAST: Whence.LAST,
    OffsetKind.NEXT: Whence.NEXT,
    OffsetKind.OFFSET: Whence.OFFSET,
    OffsetKind.TIMESTAMP: Whence.TIME,
}


def seek_of(start: OffsetSpec) -> Seek:
    return Seek(_WHENCE_BY_OFFSET_KIND.get(start.kind, Whence.NEXT), min(max(start.value, 0), SEEK_VALUE_MAX))


def check_name(name: str) -> None:
    if not name or name.startswith(RESERVED_PREFIX):
        raise PreconditionFailed(f"a stream needs a name that does not begin with '{RESERVED_PREFIX}'")


def queue_arguments(arguments: dict[str, str]) -> Table:
    table: Table = {"x-queue-type": "stream"}
    for key, value in arguments.items():
        is_size = key in NUMBER_ARGUMENTS and key.endswith("-bytes")
        if key in TEXT_ARGUMENTS or (is_size and has_unit(value)):
            table[f"x-{key}"] = value
        elif key in NUMBER_ARGUMENTS:
            if not _NUMBER.fullmatch(value) or abs(int(value)) > LONG_MAX:
                raise PreconditionFailed(f"the argument '{key}' of a stream must be an integer of 64 bits")
            table[f"x-{key}"] = int(value)
    return table


def declare_stream(channel: ClientChannel, name: str, arguments: Table) -> Script:
    yield from declare.declare_queue(
        channel, name, arguments, durable=True, exclusive=False, auto_delete=False
    )


def permitted_stream(channel: ClientChannel, action: str, name: str) -> Generator[None, Any, QueueRecord]:
    yield from require_access(channel, action, "queue", name)
    return (yield from find_stream(channel, name))


def create(channel: ClientChannel, request: requests.Create) -> Answer:
    session, name = channel.session, request.stream
    check_name(name)
    yield from await_metadata(channel)
    before = session.node.metadata.topology.queue(session.vhost, name)
    yield from declare_stream(channel, name, queue_arguments(request.arguments))
    is_old = before is not None and session.node.metadata.topology.queue_by_uid(before.uid) is not None
    return (Code.STREAM_EXISTS if is_old else Code.OK,)


def delete(channel: ClientChannel, request: requests.Delete) -> Answer:
    yield from permitted_stream(channel, "configure", request.stream)
    yield from declare.delete_queue(channel, request.stream, if_unused=False, if_empty=False)
    return (Code.OK,)


def metadata_codes(channel: ClientChannel, names: list[str]) -> Generator[None, Any, dict[str, Code]]:
    """For Metadata. A user without any right to a name does not learn whether it exists."""
    session, codes = channel.session, dict.fromkeys(names, Code.NO_STREAM)
    yield from await_metadata(channel)
    for name in codes:
        try:
            yield from require_any_access(channel, "queue", name)
        except AccessRefused as error:
            error.drop_traceback()
            codes[name] = Code.ACCESS_REFUSED
            continue
        record = session.node.metadata.topology.queue(session.vhost, name)
        if record is not None and record.settings.is_stream:
            codes[name] = Code.OK
    return codes


def _query_facts(
    channel: ClientChannel, stream: str, reference: str = ""
) -> Generator[None, Any, StreamFacts]:
    record = yield from permitted_stream(channel, "read", stream)
    return (yield from query_stream(channel, record, reference.encode()))


def stats(channel: ClientChannel, request: requests.StreamStats) -> Answer:
    """Any message may begin a chunk, so the id of the last chunk is the last offset."""
    facts = yield from _query_facts(channel, request.stream)
    first, last = (facts.start, facts.end - 1) if facts.start < facts.end else (-1, -1)
    ends = dict.fromkeys(("last_chunk_id", "committed_chunk_id", "committed_offset"), last)
    return Code.OK, {"first_chunk_id": first, **ends}


def query_sequence(channel: ClientChannel, request: requests.QueryPublisherSequence) -> Answer:
    facts = yield from _query_facts(channel, request.stream, request.reference)
    return Code.OK, facts.last_id or 0


def query_offset(channel: ClientChannel, request: requests.QueryOffset) -> Answer:
    facts = yield from _query_facts(channel, request.stream, request.reference)
    return (Code.NO_OFFSET,) if facts.last_offset is None else (Code.OK, facts.last_offset)


def resolve(channel: ClientChannel, request: requests.ResolveOffsetSpec) -> Answer:
    """The offset at which a subscription would begin."""
    record = yield from permitted_stream(channel, "read", request.stream)
    facts = yield from query_stream(channel, record, place=seek_of(request.start))
    return Code.OK, facts.offset


def store_offset(channel: ClientChannel, request: requests.StoreOffset) -> Script:
    record = yield from permitted_stream(channel, "read", request.stream)
    session = channel.session
    yield from session.context.stream_names.await_lookups(channel, session.conn, record)
    store_last_offset(session, record, request.reference.encode(), request.offset)
