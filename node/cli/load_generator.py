"""The clients of `warren bench`: each pair has a queue, a publisher that waits for confirms, and a consumer that acks.

All run in one process, so they show what a cluster does with the load of one program.
"""

import asyncio
import time
from collections import Counter, deque
from typing import Any, Final, NamedTuple

from node.cli.http_client import RequestError
from node.message.properties import BasicProperties, encode_header
from node.protocols.amqp091.wire.codec import scan
from node.protocols.amqp091.wire.methods import (
    BasicAck,
    BasicConsume,
    BasicConsumeOk,
    BasicDeliver,
    BasicPublish,
    BasicQos,
    BasicQosOk,
    ChannelClose,
    ChannelOpen,
    ChannelOpenOk,
    ConfirmSelect,
    ConfirmSelectOk,
    ConnectionClose,
    ConnectionOpen,
    ConnectionOpenOk,
    ConnectionStart,
    ConnectionStartOk,
    ConnectionTune,
    ConnectionTuneOk,
    Method,
    decode_method,
    frame,
    method_frame,
)
from node.protocols.amqp091.wire.scan_items import ACK, BODY, METHOD

PROTOCOL_HEADER: Final = b"AMQP\x00\x00\x09\x01"
CHANNEL: Final = 1
RUN_BYTES_MAX: Final = 1 << 20
TIMESTAMP_BYTES: Final = 8
"""Each body begins with the time when it was sent."""
PREFETCH: Final = 2000
SILENCE_S_MAX: Final = 30.0
"""The test fails if a node is silent for so long."""
DELIVER_METHOD_ID: Final = BasicDeliver.class_id << 16 | BasicDeliver.method_id


class LoadTarget(NamedTuple):
    """Where the clients connect, and as whom."""

    host: str
    port: int
    user: str
    password: str
    vhost: str


class LatencySamples:
    """How long messages took. Those that were sent together and arrived together are one entry."""

    def __init__(self) -> None:
        self._entries: list[tuple[int, int]] = []  # nanoseconds, messages

    def add(self, sent_ns: int, count: int) -> None:
        """Messages that were sent at `sent_ns` have arrived."""
        self._entries.append((time.monotonic_ns() - sent_ns, count))

    def quantile_ms(self, quantile: float) -> float:
        """The time within which this share of the messages arrived."""
        left = quantile * sum([count for _, count in self._entries])
        for wait_ns, count in sorted(self._entries):
            left -= count
            if left <= 0:
                return wait_ns / 1e6
        return 0.0


class LoadClient(asyncio.Protocol):
    """One connection with one channel. It reports confirms and deliveries to its pair."""

    def __init__(self, pair: ClientPair) -> None:
        self._pair = pair
        self._unparsed_input = b""
        self._received_methods: asyncio.Queue[Method | None] = asyncio.Queue()
        self.transport: Any = None

    async def open(self, target: LoadTarget) -> None:
        """Log in and open the channel."""
        self.transport.write(PROTOCOL_HEADER)
        await self.receive(ConnectionStart)
        response = f"\0{target.user}\0{target.password}".encode()
        properties: dict[str, Any] = {
            "product": "warren bench",
            "capabilities": {"authentication_failure_close": True},
        }
        self.send(0, ConnectionStartOk(properties, "PLAIN", response))
        tune = await self.receive(ConnectionTune)
        self.send(0, ConnectionTuneOk(tune.channel_max, tune.frame_max, 0))
        await self.request(0, ConnectionOpen(target.vhost), ConnectionOpenOk)
        await self.request(CHANNEL, ChannelOpen(), ChannelOpenOk)

    def send(self, channel: int, method: Method) -> None:
        self.transport.write(method_frame(channel, method))

    async def request(self, channel: int, method: Method, answer: type[Method]) -> None:
        self.send(channel, method)
        await self.receive(answer)

    async def receive(self, kind: type[Method]) -> Any:
        """The next method of this kind. Raises RequestError if the node closes the connection or is silent."""
        while True:
            try:
                method = await asyncio.wait_for(self._received_methods.get(), SILENCE_S_MAX)
            except TimeoutError:
                raise RequestError(f"the node has not answered for {SILENCE_S_MAX:.0f} s") from None
            if method is None:
                raise RequestError("the node has closed a connection")
            if isinstance(method, ConnectionClose | ChannelClose):
                raise RequestError(f"the node refuses: {method.reply_text}")
            if isinstance(method, kind):
                return method

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - why does not matter
        self._received_methods.put_nowait(None)
        self._pair.end("the node has closed a connection")

    def data_received(self, data: bytes) -> None:
        data = self._unparsed_input + data
        items, consumed = scan(data, 0, RUN_BYTES_MAX)
        self._unparsed_input = data[consumed:]
        confirmed, stamps = 0, []
        for item in items:
            if item[0] == BODY:
                stamps.append(item[2][:TIMESTAMP_BYTES])
            elif item[0] == ACK:
                confirmed = item[3]
            elif item[0] == METHOD and item[2] != DELIVER_METHOD_ID:
                method = decode_method(item[2], item[3])
                if isinstance(method, ConnectionClose | ChannelClose):
                    self._pair.end(f"the node refuses: {method.reply_text}")
                self._received_methods.put_nowait(method)
        if confirmed:
            self._pair.confirmed(confirmed)
        if stamps:
            self._pair.delivered(self, stamps)


class ClientPair:
    """A publisher and a consumer of one queue, which must exist and be empty.

    Attributes:
        window: most messages in flight; 0: no new ones are sent.
        consumed: messages that the consumer has got.
        failure: why the test cannot go on; "": it can.
    """

    def __init__(self, queue: str, size_bytes: int) -> None:
        self._queue = queue
        self._size_bytes = size_bytes  # of each body
        self._sent = self._confirmed = 0
        self._unconfirmed: deque[tuple[int, int, int]] = deque()  # last number, when, messages
        self._publisher, self._consumer = LoadClient(self), LoadClient(self)
        self._is_closed = False
        self.window = self.consumed = 0
        self.failure = ""
        self._confirm_latencies, self._delivery_latencies = LatencySamples(), LatencySamples()

    async def open(self, target: LoadTarget) -> None:
        loop = asyncio.get_running_loop()
        for client in (self._publisher, self._consumer):
            try:
                await loop.create_connection(lambda client=client: client, target.host, target.port)  # type: ignore[misc]  # mypy cannot infer a lambda with a default
            except OSError:
                raise RequestError(f"cannot connect to {target.host}:{target.port} for AMQP") from None
            await client.open(target)
        await self._publisher.request(CHANNEL, ConfirmSelect(), ConfirmSelectOk)
        await self._consumer.request(CHANNEL, BasicQos(prefetch_count=PREFETCH), BasicQosOk)
        await self._consumer.request(CHANNEL, BasicConsume(queue=self._queue), BasicConsumeOk)

    def begin(self, window: int, confirms: LatencySamples, deliveries: LatencySamples) -> None:
        """Send messages from now on, and measure how long they take."""
        self.window, self._confirm_latencies, self._delivery_latencies = window, confirms, deliveries
        self._send()

    @property
    def is_idle(self) -> bool:
        """Whether every message is confirmed and consumed."""
        return self._sent == self._confirmed == self.consumed

    def confirmed(self, last: int) -> None:
        """All messages up to this number are confirmed: those to one queue are confirmed in order."""
        self._confirmed = max(self._confirmed, last)
        while self._unconfirmed and self._unconfirmed[0][0] <= last:
            _, sent_ns, count = self._unconfirmed.popleft()
            self._confirm_latencies.add(sent_ns, count)
        self._send()

    def delivered(self, consumer: LoadClient, stamps: list[bytes]) -> None:
        """The consumer has got messages that were sent at these times."""
        self.consumed += len(stamps)
        for stamp, count in Counter(stamps).items():
            self._delivery_latencies.add(int.from_bytes(stamp, "big"), count)
        consumer.send(CHANNEL, BasicAck(self.consumed, multiple=True))
        self._send()

    def end(self, failure: str) -> None:
        """Stop sending, and keep the first failure."""
        if not self._is_closed and not self.failure:
            self.failure = failure
            self.window = 0

    def close(self) -> None:
        self._is_closed, self.window = True, 0
        for client in (self._publisher, self._consumer):
            if client.transport is not None:
                client.send(0, ConnectionClose(200, "done"))
                client.transport.close()

    def _send(self) -> None:
        count = self.window - (self._sent - min(self._confirmed, self.consumed))
        # Half a window at a time: to write single messages takes the client more time than the node.
        if count <= 0 or count * 2 < self.window:
            return
        now_ns = time.monotonic_ns()
        body = now_ns.to_bytes(TIMESTAMP_BYTES, "big").ljust(self._size_bytes, b"\0")
        header = encode_header(self._size_bytes, BasicProperties(delivery_mode=2))
        publish = method_frame(CHANNEL, BasicPublish(routing_key=self._queue))
        self._sent += count
        self._unconfirmed.append((self._sent, now_ns, count))
        message = publish + frame(2, CHANNEL, header) + frame(3, CHANNEL, body)
        self._publisher.transport.write(message * count)
