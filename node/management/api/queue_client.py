"""The HTTP API's client for queues and exchanges. It runs the scripts of node/session/ with the caller's permissions.

It takes only what AMQP could carry, so that a client of AMQP can name and get all that the API has made.
"""

import asyncio
from collections.abc import Callable, Generator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from node.broker.argument_tables import check_size_and_depth
from node.broker.effects import Refusal
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.changes import strip_name
from node.broker.metadata.records import BindingRecord
from node.connection.lifecycle import ConnectionClosing, Login
from node.errors import PreconditionFailed
from node.management.api.internal_client import InProcessConnection, InternalClient
from node.message import codec
from node.message.channel_events import Deliveries, Disposition, Publish, Request, Settle
from node.message.dumped import DumpedMessage
from node.message.field_types import Reader, encode_shortstr
from node.message.properties import BasicProperties, encode_header
from node.message.published_run import MANDATORY_FLAG
from node.message.records import Record, read_record
from node.protocols.amqp091.connection.content import Assembly, AssemblyBudget
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.protocols.unacked import merge_adjacent
from node.session.access import login
from node.session.channels import consume
from node.session.channels.channel import ClientChannel
from node.session.channels.session import SessionWithChannels
from node.session.clients.client import Handshake
from node.session.flow_control import charges
from node.session.pending_requests import Script, Task
from node.session.publishing import loading
from node.session.publishing.loading import LoadNumbering
from node.session.publishing.publisher import ExplainingPublisher
from node.session.topology import declare

METHOD_OVERHEAD_BYTES: Final = 7
"""What the frame of a declaration has beside its names and its table."""
FRAME_BYTES_MAX: Final = 1 << 20
"""In place of the setting, if that allows frames of any size."""

AnyScript = Callable[..., Generator[None, Any, Any]]


class FetchedMessage(NamedTuple):
    """`remaining`: the messages behind it in its queue. `delivery`: as in a `Settle`."""

    record: Record
    is_redelivered: bool
    remaining: int
    delivery: tuple[int, int, int]

    @property
    def size_bytes(self) -> int:
        return len(self.record.header) + len(self.record.body)


class Published(NamedTuple):
    """`full_queues` has the uids of those that have rejected the message. It is empty if the cause is unknown."""

    is_routed: bool
    is_accepted: bool
    full_queues: Sequence[int]


class QueueClient(InternalClient):
    """Its methods raise AmqpError. `accept` is `Listener.accept`, and `options` has the bounds of sizes."""

    _core: _Connection

    def __init__(
        self, accept: Callable[..., asyncio.Protocol], host: str, options: AmqpOptions, now_ms: int
    ) -> None:
        core = _Connection(now_ms)
        self._frame_max = options.frame_max or FRAME_BYTES_MAX
        self._body_bytes_max = options.message_size_bytes_max
        super().__init__(accept(partial(_Session, core=core)), host, core)

    async def run(self, script: AnyScript, kind: str, name: str, *arguments: Any, **flags: Any) -> Any:
        """Return the result of `script(channel, name, ...)`. It concerns a "queue" or an "exchange", as `kind` says."""
        name, *carried = self._as_wire_values(name, *arguments)
        # An unbind must be able to name any binding that an earlier release has stored.
        if carried and flags.get("change") is not declare.unbind:
            check_size_and_depth(carried[-1])
        name = strip_name(name)
        call = _Call(kind, name, lambda channel: script(channel, name, *carried, **flags))
        return await self.ask(Request(self._core, call))

    def _as_wire_values(self, *values: Any) -> list[Any]:
        """Names and tables as a frame would deliver them."""
        try:
            parts = [
                encode_shortstr(each) if isinstance(each, str) else codec.write_table(each) for each in values
            ]
        except ValueError as error:
            raise PreconditionFailed(f"invalid arguments: {error}") from None
        if METHOD_OVERHEAD_BYTES + sum(map(len, parts)) > self._frame_max:
            raise PreconditionFailed(f"invalid arguments: larger than a frame of {self._frame_max} bytes")
        return [
            Reader(part).shortstr()
            if isinstance(value, str)
            else codec.read_table(part, 0, "surrogateescape")[0]
            for value, part in zip(values, parts, strict=True)
        ]

    async def change_binding(self, change: AnyScript, binding: BindingRecord) -> None:
        """`change` is `declare.bind` or `declare.unbind`."""
        _, source, destination, to_exchange, routing_key, arguments = binding
        kind = "exchange" if to_exchange else "queue"
        fields = (destination, source, routing_key, dict(arguments))
        await self.run(_change_binding, kind, *fields, change=change, to_exchange=to_exchange)

    async def publish(
        self, exchange: str, routing_key: str, properties: BasicProperties, body: bytes
    ) -> Published:
        """Raises ValueError if a name or a property does not fit its field, or the properties do not fit a frame."""
        header = encode_header(len(body), properties)
        if len(header) > self._frame_max:
            raise ValueError(f"the properties have {len(header)} bytes, and a frame has {self._frame_max}")
        args = encode_shortstr(exchange) + encode_shortstr(routing_key) + MANDATORY_FLAG.to_bytes()
        message = Assembly(args, AssemblyBudget(self._body_bytes_max))
        message.add_header(header)
        message.add_body(body)
        self._core.is_routed, self._core.full_queues = True, ()
        is_accepted = await self.ask(Publish(self._core, [message.run()], 1))
        return Published(self._core.is_routed, is_accepted, self._core.full_queues)

    async def load(self, queue: str, sequence: int, first: int, messages: Sequence[DumpedMessage]) -> int:
        """Store messages with the numbers from `first` on. Returns how many of the first the queue has taken."""
        numbering = LoadNumbering(sequence, first, first, queue, lambda _: None, messages=messages)
        await self.ask(Request(self._core, _Call("queue", queue, partial(_begin_load, numbering=numbering))))
        self._core.confirmed_count = 0
        all_answered = _Call("queue", queue, lambda channel: channel.await_confirms(channel))
        await self.ask(Publish(self._core, numbering.runs(), 1), Request(self._core, all_answered))
        return self._core.confirmed_count

    async def get(self, queue: str, *, no_ack: bool = False) -> FetchedMessage | None:
        fetched: FetchedMessage | None = await self.run(_get, "queue", queue, no_ack=no_ack)
        return fetched

    async def get_many(self, queue: str, count: int, bytes_max: int) -> list[FetchedMessage]:
        """Up to `count` messages. Only the last one can exceed `bytes_max`."""
        messages: list[FetchedMessage] = []
        while len(messages) < count and bytes_max > 0 and (message := await self.get(queue)) is not None:
            messages.append(message)
            bytes_max -= message.size_bytes
        return messages

    def settle(self, deliveries: Deliveries, outcome: Disposition) -> None:
        """It takes effect with the next request, or at `log_out`."""
        if deliveries:
            self._core.requests.append(Settle(self._core, outcome, merge_adjacent(deliveries)))

    async def log_out(self) -> None:
        """On return, all earlier requests have taken effect."""
        await self.ask(ConnectionClosing(None))


def _change_binding(
    channel: ClientChannel, destination: str, source: str, *rest: Any, change: AnyScript, to_exchange: bool
) -> Script:
    return change(
        channel, BindingRecord(channel.session.vhost, strip_name(source), destination, to_exchange, *rest)
    )


def _begin_load(channel: ClientChannel, numbering: LoadNumbering) -> Script:
    loading.prepare_session(channel.session)
    channel.numbering = numbering
    yield from ()


def _get(channel: ClientChannel, queue: str, *, no_ack: bool) -> Generator[None, Any, FetchedMessage | None]:
    if (got := (yield from consume.get(channel, queue, no_ack=no_ack))) is None:
        return None
    holder, result, data, offset = got
    record, end = read_record(data, offset)
    channel.count_output(end - offset)
    return FetchedMessage(
        record, bool(result.slice.redelivery), result.remaining, (holder, *result.slice.ids)
    )


# The node's side


class _Call(NamedTuple):
    kind: str
    name: str
    start: AnyScript


class _Connection(InProcessConnection):
    """It is also the `ChannelHandle` of its only channel."""

    number = 1
    session: Any = None
    is_routed = True
    full_queues: Sequence[int] = ()
    confirmed_count: int | None = None
    """Of a load. None: a confirm answers the only message."""

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        if self.confirmed_count is None:
            self.answer(ok)
        elif ok:
            self.confirmed_count += sum([last - first + 1 for first, last in ranges])


class _Channel(ClientChannel, ExplainingPublisher):
    wire: _Connection

    def start(self, call: _Call) -> None:
        self.run(self._execute(call))

    def _execute(self, call: _Call) -> Script:
        self.wire.answer((yield from call.start(self)))
        self.session.touch()

    def _subject(self) -> str:
        return resource_name(self.method.kind, self.method.name, self.session.vhost)

    def send_returned(self, count: int, packed: bytes) -> None:  # noqa: ARG002 - the caller has the message
        self.wire.is_routed = False

    def note_refusals(self, refusals: Sequence[Refusal]) -> None:
        if all(uid and is_full for _, _, uid, is_full in refusals):
            self.wire.full_queues = sorted({uid for _, _, uid, _ in refusals})

    def refused_by(self, ranges: list[tuple[int, int]], uid: int, *, is_full: bool) -> None:  # noqa: ARG002 - noted
        self.confirm(ranges, ok=False)


class _Session(SessionWithChannels[_Channel, Login]):
    core: _Connection
    protocol = "HTTP API"
    handshake = Handshake(protocol, "PLAIN", {}, timeout_s=0)

    def _control(self, event: Login) -> None:
        self.log_in(partial(self._authenticate, credentials=event), self._open)

    def _authenticate(self, task: Task, credentials: Login) -> Script:
        """An authentication backend is asked as at the login to the API, without a vhost."""
        yield from login.authenticate(task, self, credentials._replace(vhost=""), charges.LOGIN)
        yield from self.enter(task, credentials.vhost)
        if error := self.admit_channel():
            raise error

    def _open(self) -> None:
        self.add_channel(_Channel(self, self.core, _Channel.start, self.channel_closed))
        self.core.accept()
