"""RabbitMQ's firehose: copies of what the clients of this node publish and are sent go to `amq.rabbitmq.trace`.

The message path only puts the records aside. The copies are made at the next ticks, so no turn gets long.

A copy is never copied, or each delivery of one would make the next. It is known by its headers, because it loses its
exchange when it becomes a dead letter, passes a shovel, or goes to a subscriber of topics.
"""

from collections import deque
from contextlib import suppress
from dataclasses import fields
from typing import Final, NamedTuple

from node.broker.events import OMITTED_HEADERS_KEY, TRACE_EXCHANGE
from node.errors import AmqpError
from node.limits import FRAME_MAX_BYTES_DEFAULT, RUN_BYTES_MAX_DEFAULT
from node.message import codec
from node.message.field_types import FieldValue, Table, cut_to_shortstr
from node.message.properties import AMQP10_ORIGINAL_HEADER, BasicProperties, encode_header
from node.message.records import Record, head_of, read_record, stored_form
from node.session.monitoring.sender import BoundedSender
from node.session.pending_requests import PendingRequests, Script, Task
from node.session.publishing.route_cache import NOWHERE, RoutePlan
from node.session.publishing.router import NoPlanYet
from node.session.worker import Worker

BACKLOG_BYTES_MAX = 16 << 20
"""Messages that wait to be copied. Further ones get no copy."""
COPY_OVERHEAD_BYTES: Final = 400
"""What each of them counts for beside its record."""
COPIES_PER_TICK_MAX: Final = 250
WORK_PER_COPY: Final = 64
"""To make a copy costs about as much as to encode so many values. Those with many count for more than one."""
HEADER_BYTES_MAX: Final = FRAME_MAX_BYTES_DEFAULT - 4096
"""Of a copy. The rest of a frame is for what the broker adds to a message, such as `x-death`."""
_COPY_MARKER_HEADERS: Final = (b"\x0dexchange_nameS", b"\x04nodeS", b"\x0aconnectionS")
"""The encoded names of three headers of a copy. They have strings, which every protocol carries."""


class Client(NamedTuple):
    """Who has published or got a message. The fields are headers of its copy."""

    vhost: str
    connection: str
    channel: int
    user: str


class _PendingCopy(NamedTuple):
    """`detail` is the plan of a publish, or whether a delivery is a redelivery."""

    client: Client
    key: str
    detail: RoutePlan | bool
    record: bytes


class Firehose:
    """That of one node.

    Attributes:
        vhosts: those in which it is on. The message path calls nothing for any other.
    """

    __slots__ = ("_backlog", "_backlog_bytes", "_node", "_worker", "sender", "vhosts")

    def __init__(self, sender: BoundedSender, requests: PendingRequests) -> None:
        self._node = node = requests.node
        self._backlog: deque[_PendingCopy] = deque()
        self._backlog_bytes = 0
        self.sender = sender
        self._worker = Worker(requests)
        self.vhosts = node.metadata.vhosts.traced

    def published(self, client: Client, exchange: str, plan: RoutePlan, packed: bytes) -> None:
        self._enqueue_copy(client, f"publish.{exchange}", plan, packed)

    def delivered(self, client: Client, queue: str, packed: bytes, *, is_redelivered: bool) -> None:
        self._enqueue_copy(client, f"deliver.{queue}", is_redelivered, packed)

    def _enqueue_copy(self, client: Client, key: str, detail: RoutePlan | bool, packed: bytes) -> None:
        key = cut_to_shortstr(key)
        if not self._node.metadata.topology.is_trace_key_bound(client.vhost, key):
            return
        for record in codec.split([packed]):
            if all(map(head_of(record).__contains__, _COPY_MARKER_HEADERS)):
                continue
            if self._backlog_bytes < BACKLOG_BYTES_MAX and not self.sender.is_at_quota(client.vhost):
                self._backlog.append(_PendingCopy(client, key, detail, record))
                self._backlog_bytes += len(record) + COPY_OVERHEAD_BYTES
            else:
                self.sender.drop(1)
        if not self._worker.is_busy:
            self._worker.run(self._copy_all)

    def _copy_all(self, task: Task) -> Script:
        while self._backlog:
            yield from self.sender.await_capacity(task)
            yield from self._copy_batch(task)

    def _copy_batch(self, task: Task) -> Script:
        """Neighbours that go the same way are one command. A message that meets a bug is not tried again."""
        sender, backlog = self.sender, self._backlog
        plan, copies, size_bytes, work = NOWHERE, list[bytes](), 0, 0
        while backlog and work < COPIES_PER_TICK_MAX * WORK_PER_COPY and not sender.is_busy:
            client, key, detail, packed = backlog.popleft()
            self._backlog_bytes -= len(packed) + COPY_OVERHEAD_BYTES
            headers: Table = {"node": self._node.node_name, **client._asdict()}
            if isinstance(detail, RoutePlan):
                headers["routed_queues"] = [queue.name for queue in detail.records]
                work += len(detail.records)
            else:
                headers["redelivered"] = int(detail)
            original, _ = read_record(packed, 0)
            properties, header = _copy_properties(original, headers)
            try:
                following = sender.plan(client.vhost, key, properties)
            except NoPlanYet:
                sender.submit(plan, copies)
                plan, following = (
                    NOWHERE,
                    (yield from sender.await_plan(task, client.vhost, key, properties)),
                )
            if following is not plan or size_bytes >= RUN_BYTES_MAX_DEFAULT:
                sender.submit(plan, copies)
                plan, copies, size_bytes = following, [], 0
            copies.append(stored_form(Record(TRACE_EXCHANGE, key, header, original.body)))
            size_bytes += len(copies[-1])
            work += WORK_PER_COPY + len(original.header) // 32
        sender.submit(plan, copies)


def _copy_properties(original: Record, headers: Table) -> tuple[BasicProperties, bytes]:
    """The properties of a copy, and its content header. `OMITTED_HEADERS_KEY` names what is too large or too deep."""
    amqp = original.properties
    own: Table = {
        each.name: value for each in fields(amqp) if (value := getattr(amqp, each.name)) is not None
    }
    keys: list[FieldValue] = [original.routing_key]
    if amqp.headers is not None:
        amqp.headers.pop(AMQP10_ORIGINAL_HEADER, None)
        if isinstance(more_keys := amqp.headers.get("CC"), list):
            keys += [key for key in more_keys if isinstance(key, str)]
    if amqp.timestamp is not None:
        own["timestamp"] = min(amqp.timestamp, (1 << 63) - 1)  # a header has no unsigned 64 bits
    described: Table = {
        "exchange_name": original.exchange,
        "routing_keys": keys,
        "properties": own,
        **headers,
    }
    properties = BasicProperties(headers=described)
    with suppress(AmqpError, ValueError):
        header = encode_header(len(original.body), properties)
        codec.check_header(header)
        if len(header) <= HEADER_BYTES_MAX:
            return properties, header
    own.pop("headers", None)
    del keys[1:]
    described[OMITTED_HEADERS_KEY] = ["properties.headers"]
    if len(encode_header(0, properties)) > HEADER_BYTES_MAX:
        del described["routed_queues"]
        described[OMITTED_HEADERS_KEY] = ["properties.headers", "routed_queues"]
    return properties, encode_header(len(original.body), properties)
