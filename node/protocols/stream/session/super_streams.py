"""Requests about super streams. One is an exchange with bindings to streams, its partitions, and has no other state.

A creation or a deletion takes many commands, and its connection may end between two. To repeat it completes it.
"""

from collections.abc import Generator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from node.broker.argument_tables import decode_table
from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata.records import BindingRecord, QueueRecord
from node.errors import NotFound, PreconditionFailed
from node.message.properties import BasicProperties
from node.protocols.stream.session.streams import (
    LEADER_LOCATOR_ARGUMENT,
    Answer,
    check_name,
    declare_stream,
    queue_arguments,
)
from node.protocols.stream.wire import requests
from node.protocols.stream.wire.codes import Code
from node.session.access.access_control import require_access, require_any_access
from node.session.channels.channel import ClientChannel
from node.session.clients.client import ClientSession
from node.session.pending_requests import Script
from node.session.topology import declare
from node.session.topology.lookup import await_metadata

MARKER_ARGUMENT: Final = "x-super-stream"
ORDER_ARGUMENT: Final = "x-stream-partition-order"
PARTITIONS_MAX: Final = 1_000
DEFAULT_PARTITION_ORDER: Final = 1 << 31
"""The order of a binding that names none. It comes last."""


class Partition(NamedTuple):
    order: int
    stream: str
    key: str


def partitions_of(session: ClientSession, name: str) -> list[Partition]:
    """In their order, by the local metadata. Whoever makes a super stream over AMQP may give the order as text."""
    found = []
    for binding in session.node.metadata.topology.bindings_from(session.vhost, name).values():
        record, order = binding.destination.record, DEFAULT_PARTITION_ORDER
        if isinstance(record, QueueRecord) and record.settings.is_stream:
            with suppress(ValueError):
                order = min(
                    max(int(str(decode_table(binding.arguments).get(ORDER_ARGUMENT))), 0),
                    DEFAULT_PARTITION_ORDER,
                )
            found.append(Partition(order, record.name, binding.routing_key))
    return sorted(found)


def index_of(channel: ClientChannel, name: str, stream: str) -> Generator[None, Any, int]:
    """The index of a stream in a super stream. -1: it is no partition of that."""
    yield from await_metadata(channel)
    for position, partition in enumerate(partitions_of(channel.session, name)):
        if partition.stream == stream:
            return position if partition.order == DEFAULT_PARTITION_ORDER else partition.order
    return -1


def create(channel: ClientChannel, request: requests.CreateSuperStream) -> Answer:
    session, name = channel.session, request.name
    wanted = _requested_partitions(request)
    arguments = queue_arguments({LEADER_LOCATOR_ARGUMENT: "balanced"} | request.arguments)
    yield from require_access(channel, "configure", "exchange", name)
    yield from _require_partition_access(channel, name, wanted)
    yield from await_metadata(channel)
    topology = session.node.metadata.topology
    exchange = topology.exchange(session.vhost, name)
    if exchange is not None and not (
        MARKER_ARGUMENT in exchange.arguments and _is_half_made(session, name, wanted)
    ):
        return (Code.STREAM_EXISTS,)
    # Queues that exist come first: if one of them differs, nothing is made.
    for each in sorted(wanted, key=lambda each: topology.queue(session.vhost, each.stream) is None):
        yield from declare_stream(channel, each.stream, arguments)
    yield from declare.declare_exchange(
        channel, name, "direct", {MARKER_ARGUMENT: True}, durable=True, auto_delete=False, internal=False
    )
    for order, stream, key in reversed(wanted):
        yield from declare.bind(
            channel, BindingRecord(session.vhost, name, stream, False, key, {ORDER_ARGUMENT: order})
        )
    return (Code.OK,)


def _requested_partitions(request: requests.CreateSuperStream) -> list[Partition]:
    streams, keys = request.partitions, request.binding_keys
    if not 0 < len(streams) <= PARTITIONS_MAX or not len(streams) == len(set(streams)) == len(keys):
        raise PreconditionFailed(
            f"a super stream needs 1 to {PARTITIONS_MAX} different partitions, and a binding key for each"
        )
    for name in (request.name, *streams):
        check_name(name)
    return [Partition(order, *pair) for order, pair in enumerate(zip(streams, keys, strict=True))]


def _is_half_made(session: ClientSession, name: str, wanted: list[Partition]) -> bool:
    """The last partition is bound first. So a whole super stream never grows, which would move the clients' keys."""
    present = set(partitions_of(session, name))
    return not present or (wanted[-1] in present and present < set(wanted))


def _require_partition_access(channel: ClientChannel, name: str, parts: list[Partition]) -> Script:
    """The permissions to declare and bind all partitions, before anything changes."""
    yield from require_access(channel, "read", "exchange", name)
    for each in parts:
        yield from require_access(channel, "configure", "queue", each.stream)
        yield from require_access(channel, "write", "queue", each.stream)


def _require_exchange(channel: ClientChannel, name: str) -> Script:
    session = channel.session
    yield from await_metadata(channel)
    if not name or session.node.metadata.topology.exchange(session.vhost, name) is None:
        raise NotFound(f"no super stream '{name}' in vhost '{session.vhost}'")


def delete(channel: ClientChannel, request: requests.DeleteSuperStream) -> Answer:
    """The exchange goes last, because only it names the partitions."""
    name = request.name
    yield from require_access(channel, "configure", "exchange", name)
    yield from _require_exchange(channel, name)
    check_name(name)
    parts = partitions_of(channel.session, name)
    yield from _require_partition_access(channel, name, parts)
    for each in parts:
        yield from declare.delete_queue(channel, each.stream, if_unused=False, if_empty=False)
    yield from declare.delete_exchange(channel, name, if_unused=False)
    return (Code.OK,)


def partitions(channel: ClientChannel, request: requests.Partitions) -> Answer:
    name = request.super_stream
    yield from require_any_access(channel, "exchange", name)
    yield from _require_exchange(channel, name)
    streams = [each.stream for each in partitions_of(channel.session, name)]
    for stream in streams:
        yield from require_any_access(channel, "queue", stream)
    return Code.OK, streams


def route(channel: ClientChannel, request: requests.Route) -> Answer:
    session, name = channel.session, request.super_stream
    yield from require_access(channel, "write", "exchange", name)
    yield from _require_exchange(channel, name)
    message = DecodedMessage(BasicProperties(), session.node.random_bytes)
    queues = session.node.metadata.topology.route(session.vhost, name, request.routing_key, message) or ()
    streams = [each.name for each in queues if each.settings.is_stream]
    for stream in streams:
        yield from require_access(channel, "write", "queue", stream)
    return Code.OK, streams
