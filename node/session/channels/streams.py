"""Scripts for a protocol that works on streams alone: named publishers, stored offsets, and readers of chunks.

Only `read_chunks` checks a permission. For the others, a protocol says which one its request needs.
"""

from collections.abc import Collection, Generator
from contextlib import suppress
from typing import Any, Final

from node.broker.effects import Rejection
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.records import QueueRecord
from node.broker.queues.streams import commands
from node.broker.queues.streams.commands import (
    NAME_BYTES_MAX,
    PARTITION_MAX,
    SEEK_VALUE_MAX,
    Seek,
    StreamFacts,
)
from node.errors import NotFound, PreconditionFailed, ResourceLocked
from node.message.field_types import Table
from node.session.access.access_control import require_access
from node.session.channels.channel import ClientChannel
from node.session.channels.consume import consume
from node.session.channels.consumer_arguments import StreamReadOptions, filter_by
from node.session.channels.holder import ConsumerOptions
from node.session.clients.client import ClientSession
from node.session.clients.sequencer import Sequencer
from node.session.delivery.chunk_reader import ChunkReader, edge_only_filter
from node.session.flow_control.accounting import EVENT_BYTES
from node.session.pending_requests import NoReply, Script, Task
from node.session.publishing.named import NamedPublisher
from node.session.topology.lookup import await_move, find_queue, rejection_error

_PENDING_OFFSET_BYTES: Final = 4 * EVENT_BYTES
"""What an offset counts for until it is stored."""


def find_stream(script: Sequencer[Any], name: str) -> Generator[None, Any, QueueRecord]:
    """Raises 404 unless the queue is a stream."""
    record = None
    with suppress(ResourceLocked):  # no stream is exclusive
        record = yield from find_queue(script, name)
    if record is None or not record.settings.is_stream:
        raise NotFound(f"{resource_name('queue', name, script.session.vhost)} is no stream")
    return record


def query_stream(
    script: Sequencer[Any], record: QueueRecord, name: bytes = b"", place: Seek = commands.NEXT
) -> Generator[None, Any, StreamFacts]:
    """It sees all that was confirmed, and all that this node has submitted."""
    yield from script.session.context.stream_names.await_offset(script, record, name)
    reply = yield from script.session.context.stream_names.query(script, record, name, place)
    if isinstance(reply, Rejection):
        raise rejection_error(script.session, reply, record.name)
    return StreamFacts.unpack(reply)


def store_last_offset(session: ClientSession, record: QueueRecord, name: bytes, offset: int) -> None:
    """Store the offset that a client has processed last. It waits for no answer, so a refusal goes to the log."""
    if 0 < len(name) <= NAME_BYTES_MAX and 0 <= offset < SEEK_VALUE_MAX:
        session.requests.run(_store, session, record, name, offset, session=session)
    else:
        session.log(
            f"offset {offset} of {resource_name('queue', record.name, session.vhost)} is not stored: it must be "
            f"below {SEEK_VALUE_MAX}, and have a name of 1 to {NAME_BYTES_MAX} bytes"
        )


def _store(task: Task, session: ClientSession, record: QueueRecord, name: bytes, offset: int) -> Script:
    latest = yield from session.context.stream_names.admit_offset(task, record, name, offset, session.log)
    if latest is None:
        return
    session.charge(_PENDING_OFFSET_BYTES)
    try:
        group = session.context.moves.group_of(record)  # the next reader of the name must find the offset
        reply = yield from task.ask(group, commands.store_last_offset, record.uid, name, latest)
    except NoReply:
        reply = None
    session.release(_PENDING_OFFSET_BYTES)
    if isinstance(reply, Rejection):
        session.log(f"offset {latest} is not stored: {rejection_error(session, reply, record.name).text}")


def declare_publisher(
    channel: ClientChannel, record: QueueRecord, name: bytes
) -> Generator[None, Any, NamedPublisher]:
    """From now on, the channel publishes under this name."""
    _check_name(name)
    yield from channel.session.context.stream_names.admit(channel, record, name, is_publisher=True)
    record = yield from await_move(channel, record)
    reply = yield from channel.ask(record.group, commands.declare_publisher, record.uid, name)
    if isinstance(reply, Rejection):
        raise rejection_error(channel.session, reply, record.name)
    named = channel.numbering = NamedPublisher(record, name)
    return named


def read_chunks(
    channel: ClientChannel,
    name: str,
    tag: str,
    start: Seek,
    *,
    values: Collection[bytes] = (),
    match_unfiltered: bool = False,
    takes_misses: bool = False,
    group: bytes = b"",
    partition: int = -1,
    arguments: Table | None = None,
) -> Generator[None, Any, ChunkReader]:
    """Like `consume`, for a channel that is a `ChunkWriter`.

    Args:
        values: of a filter; see `filter_by`. Empty: there is none.
        takes_misses: a chunk may have messages that do not match; see `edge_only_filter`.
        group: the name of its group of single active consumers. Empty: it reads by itself.
        partition: the index of the stream in the super stream that the group reads; -1: there is none.
        arguments: are only shown.
    """
    if group:
        _check_name(group)
    if not -1 <= partition <= PARTITION_MAX:
        raise PreconditionFailed(f"the index of a partition must be from 0 to {PARTITION_MAX}")
    yield from require_access(channel, "read", "queue", name)
    yield from find_stream(channel, name)
    record_filter = filter_by(values, match_unfiltered=match_unfiltered) if values else None
    if record_filter and takes_misses:
        record_filter = edge_only_filter(record_filter)
    reading = StreamReadOptions(start, group, record_filter, partition if group else None, in_chunks=True)
    yield from consume(channel, name, tag, ConsumerOptions(arguments or {}, no_ack=True, reading=reading))
    reader = channel.consumers[tag]
    assert isinstance(reader, ChunkReader)
    reader.begin()
    return reader


def _check_name(name: bytes) -> None:
    if not 0 < len(name) <= NAME_BYTES_MAX:
        raise PreconditionFailed(f"a name must have 1 to {NAME_BYTES_MAX} bytes")
