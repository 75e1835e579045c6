"""Random requests of AMQP 0-9-1. Each channel answers in the order of its requests, and confirms each message once."""

from collections import deque
from dataclasses import dataclass, field
from typing import Any

from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import link_methods as links
from node.protocols.amqp091.wire import methods as m
from tests.contract.random_requests import cluster as c
from tests.contract.random_requests.client import RandomClient
from tests.session.client import Client, Received, content
from tests.sim.clients.random_requests import ARGUMENTS, REPLIES

CHANNELS = (1, 2, 3)
QUEUES = ("q1", "q1", "q2", "q3", "s1", "")
EXCHANGES = ("amq.fanout", "amq.topic", "e1")
KEYS = ("t.a", "t.a", "t.#", "")
CAPABILITIES = ("authentication_failure_close", "connection.blocked", "consumer_cancel_notify")
HEADERS: tuple[Any, ...] = (
    *[None] * 6,
    {"x-dedup-id": "same"},
    {"x-delay": 20},
    {"CC": ["q2"]},
    {"x-stream-filter-value": "a"},
)
STREAM_ARGUMENTS: tuple[dict[str, Any], ...] = (
    {"x-stream-offset": "first"},
    {"x-stream-offset": "first", "x-stream-filter": "a"},
    {"x-stream-consumer": "app"},
    {links.INCARNATIONS_ARGUMENT: True},
)
UNASKED = (m.BasicReturn, m.BasicCancel, links.LinkDeliveries, links.LinkIncarnations, links.LinkUnroutable)


@dataclass
class _Channel:
    """From one channel.open to its close. `expected` has the names of the answers that may come next, in order."""

    number: int
    expected: deque[tuple[str, ...]] = field(default_factory=deque)
    unconfirmed: list[int] = field(default_factory=list)
    next_seq: int = 0
    tags: list[int] = field(default_factory=list)
    consumers: dict[str, bool] = field(default_factory=dict)  # whether each needs acks
    gets: deque[bool] = field(default_factory=deque)  # the same, of those that are not answered
    is_transactional: bool = False
    is_closing: bool = False


class AmqpClient(RandomClient):
    protocol = "amqp091"

    def log_in(self, vhost: str) -> None:
        self._reader = Client(self.conn, lambda *_: None)
        self._channels = {number: deque[_Channel]() for number in CHANNELS}  # oldest first
        self._own = _Channel(0)
        self._addresses: list[str] = []
        self._tag_count = 0
        self._is_closed = False
        properties: Any = {"capabilities": dict.fromkeys(CAPABILITIES, True)}
        self.output.append(b"AMQP\x00\x00\x09\x01")
        self._own.expected += [("ConnectionStart",), ("ConnectionTune",)]
        response = f"\0{self.user}\0{self.password}".encode()
        self._write(0, m.ConnectionStartOk(properties, "PLAIN", response, "en_US"))
        self._write(0, m.ConnectionTuneOk(2047, 131_072, 0))
        self._ask(self._own, m.ConnectionOpen(vhost))

    def say_goodbye(self) -> None:
        self._ask(self._own, m.ConnectionClose(200))

    def unanswered(self) -> list[Any]:
        channels = [self._own, *(each for lives in self._channels.values() for each in lives)]
        owed = [(each.number, *each.expected, *each.unconfirmed) for each in channels]
        return [] if self._is_closed else [each for each in owed if len(each) > 1]

    @property
    def may_end_unannounced(self) -> bool:
        """A node that is short of memory turns a client away before the handshake."""
        return self._is_closed or (
            self.cluster.has_refused_all and ("ConnectionStart",) in self._own.expected
        )

    # Answers

    def read(self, data: bytes) -> None:
        self._reader.feed([data])
        for received in self._reader.take():
            self.note("gets", received.channel, received.method)
            if not received.channel:
                self._read_own(received.method)
            elif received.channel in self._channels:
                self.require(self._channels[received.channel], "a frame on a closed channel", received)
                self._read_channel(self._channels[received.channel][0], received)
            elif isinstance(received.method, m.ChannelClose):
                self._write(received.channel, m.ChannelCloseOk())

    def _read_own(self, method: m.Method) -> None:
        if isinstance(method, m.ConnectionClose):
            self.require_no_internal_error(method.reply_code == 541, method)
            self._write(0, m.ConnectionCloseOk())
            self._is_closed = self.is_leaving = True
        elif isinstance(method, m.ConnectionCloseOk):
            self.require(("ConnectionCloseOk",) in self._own.expected, "an answer without a request", method)
            self._is_closed = True
        elif not isinstance(method, m.ConnectionBlocked | m.ConnectionUnblocked):
            self._take_answer(self._own, method)

    def _read_channel(self, channel: _Channel, received: Received) -> None:
        match method := received.method:
            case m.ChannelClose():
                self._channel_failed(channel)
            case m.BasicAck() | m.BasicNack():
                tag = method.delivery_tag
                self.require(tag in channel.unconfirmed, "a confirm without a message", method)
                channel.unconfirmed = [
                    seq for seq in channel.unconfirmed if seq > tag or (seq < tag and not method.multiple)
                ]
            case m.BasicDeliver():
                self.require(
                    method.consumer_tag in channel.consumers, "a delivery without a consumer", method
                )
                channel.tags += [method.delivery_tag] * channel.consumers[method.consumer_tag]
                self._addresses += filter(None, [received.properties.reply_to])
            case _ if not isinstance(method, UNASKED):
                self._take_answer(channel, method)

    def _take_answer(self, channel: _Channel, method: m.Method) -> None:
        expected = channel.expected.popleft() if channel.expected else ()
        self.require(type(method).__name__ in expected, "an answer out of turn", method, "for", expected)
        match method:
            case m.ChannelCloseOk():
                self._channels[channel.number].popleft()
            case m.BasicCancelOk():
                channel.consumers.pop(method.consumer_tag, None)
            case m.BasicGetOk() | m.BasicGetEmpty():
                if channel.gets.popleft() and isinstance(method, m.BasicGetOk):
                    channel.tags.append(method.delivery_tag)
            case m.BasicRecoverOk():
                channel.tags.clear()

    def _channel_failed(self, channel: _Channel) -> None:
        lives = self._channels[channel.number]
        self._write(channel.number, m.ChannelCloseOk())
        if len(lives) > 1:  # it cannot know whether the node has dropped the next channel.open
            del self._channels[channel.number]
        elif channel.is_closing:
            channel.expected, channel.unconfirmed = deque([("ChannelCloseOk",)]), []
        else:
            lives.popleft()

    # Requests

    def _write(self, number: int, method: m.Method) -> None:
        self.note("sends", number, method)
        self.output.append(m.method_frame(number, method))

    def _ask(self, channel: _Channel, method: m.Method, *answers: str) -> None:
        if not getattr(method, "no_wait", False):
            channel.expected.append(answers or (f"{type(method).__name__}Ok",))
        self._write(channel.number, method)

    def _channel(self) -> _Channel:
        """Any. It is opened if need be, also right behind its own close."""
        if not self._channels:
            self._channels[CHANNELS[-1] + self._new_number()] = deque()
        number = self.rng.choice(list(self._channels))
        lives = self._channels[number]
        if not lives or lives[-1].is_closing:
            lives.append(_Channel(number))
            self._ask(lives[-1], m.ChannelOpen())
        return lives[-1]

    def _new_number(self) -> int:
        self._tag_count += 1
        return self._tag_count

    def _flags(self, *names: str) -> dict[str, Any]:
        return {name: self.chance(0.15) for name in names}

    def declare_queue(self) -> None:
        name, channel = self.new_name(*QUEUES), self._channel()
        if name in c.QUEUES and not self.is_odd():
            fields = {"durable": True, "arguments": c.QUEUES[name]}
        elif name and not self.is_odd():
            fields = {"auto_delete": True}
        else:
            fields = {"exclusive": self.chance(), "auto_delete": True, "arguments": self.pick(ARGUMENTS)}
        self._ask(channel, m.QueueDeclare(queue=name, **fields, **self._flags("no_wait")))
        if self.chance():
            self._ask(channel, m.QueueBind(exchange="amq.fanout"))
            self._consume(channel, name)

    def change_queue(self) -> None:
        queue, exchange, key = self.name(*QUEUES), self.name(*EXCHANGES), self.name(*KEYS)
        methods = (
            m.QueueDeclare(queue=queue, passive=True),
            m.QueueBind(queue=queue, exchange=exchange, routing_key=key, **self._flags("no_wait")),
            m.QueueUnbind(queue=queue, exchange=exchange, routing_key=key),
            m.QueuePurge(queue=queue, **self._flags("no_wait")),
            m.QueueDelete(queue=queue, **self._flags("if_unused", "if_empty", "no_wait")),
        )
        self._ask(self._channel(), self.pick(methods))

    def change_exchange(self) -> None:
        name, kind = self.new_name("e1"), self.pick(("topic",), ("fanout", "headers", "x-consistent-hash"))
        ends = {"source": self.name(*EXCHANGES), "destination": self.name(*EXCHANGES), "routing_key": "t.a"}
        methods = (
            *[m.ExchangeDeclare(exchange=name, type=kind, auto_delete=self.is_odd())] * 2,
            m.ExchangeDeclare(exchange="e2", arguments={"alternate-exchange": self.name(*EXCHANGES)}),
            m.ExchangeDeclare(exchange=self.name(*EXCHANGES), passive=True, **self._flags("no_wait")),
            m.ExchangeDelete(exchange=self.name("e1"), **self._flags("if_unused", "no_wait")),
            m.ExchangeBind(**ends, **self._flags("no_wait")),
            m.ExchangeUnbind(**ends, **self._flags("no_wait")),
        )
        self._ask(self._channel(), self.pick(methods))

    def consume(self) -> None:
        self._consume(self._channel(), self.name(*QUEUES))

    def _consume(self, channel: _Channel, queue: str) -> None:
        tag, no_ack = f"c{self._new_number()}", queue == REPLIES or self.chance(0.3)
        arguments = self.pick(({}, {}, {"x-priority": 1}, {links.LINK_ARGUMENT: 7}))
        if queue == "s1":
            self._ask(channel, m.BasicQos(prefetch_count=2))
            arguments, no_ack = self.pick(STREAM_ARGUMENTS), self.is_odd()
        no_ack &= links.LINK_ARGUMENT not in arguments or queue == REPLIES
        channel.consumers[tag] = not no_ack
        flags = {"no_ack": no_ack, "exclusive": self.is_odd(), **self._flags("no_wait")}
        self._ask(channel, m.BasicConsume(queue=queue, consumer_tag=tag, arguments=arguments, **flags))

    def cancel(self) -> None:
        channel = self._channel()
        tag = self.pick(list(channel.consumers) or [c.MISSING])
        self._ask(channel, m.BasicCancel(tag, **self._flags("no_wait")))

    def get(self) -> None:
        channel, queue, no_ack = self._channel(), self.name("q1", "q1", "q2", "q3"), self.chance()
        for _ in range(self.pick((1, 1, 5))):
            channel.gets.append(not no_ack)
            self._ask(channel, m.BasicGet(queue=queue, no_ack=no_ack), "BasicGetOk", "BasicGetEmpty")

    def publish(self) -> None:
        self._publish(self._channel())

    def _publish(self, channel: _Channel, key: str = "", reply_to: str | None = None) -> None:
        exchange = "" if key else self.name("", "", "", "amq.fanout", "amq.topic")
        key = key or (self.name(*KEYS) if exchange else self.name(*QUEUES))
        properties = BasicProperties(
            headers=self.pick(HEADERS), reply_to=reply_to, expiration=self.pick((None,), ("0", "5"))
        )
        for _ in range(self.pick((1, 1, 4))):
            self.note("publishes", channel.number, repr(exchange), key, properties.headers)
            options = {"exchange": exchange, "mandatory": self.chance(0.3), "properties": properties}
            self.output.append(content(channel.number, key, self.body(), **options))
            if channel.next_seq:
                channel.unconfirmed.append(channel.next_seq)
                channel.next_seq += 1

    def call(self) -> None:
        """Publish with an address for direct replies, or answer to one that may be gone."""
        channel = self._channel()
        if self._addresses and self.chance():
            address = self.pick(self._addresses)
            if self.chance():
                self._ask(channel, m.QueueDeclare(queue=address, passive=True))
            self._publish(channel, address)
        else:
            self._consume(channel, REPLIES)
            self._publish(channel, "q1", REPLIES)

    def settle(self) -> None:
        self._settle(self._channel())

    def _settle(self, channel: _Channel) -> None:
        if channel.tags:
            tag, is_multiple, requeue = self.pick(channel.tags), self.chance(0.3), self.chance()
            methods = (m.BasicAck(tag, is_multiple), m.BasicNack(tag, is_multiple, requeue))
            self._write(channel.number, self.pick(methods if is_multiple else (*methods, m.BasicReject(tag))))
            channel.tags = [each for each in channel.tags if each > tag or (each < tag and not is_multiple)]

    def confirm(self) -> None:
        channel = self._channel()
        if not channel.is_transactional:
            channel.next_seq = channel.next_seq or 1
            self._ask(channel, m.ConfirmSelect(**self._flags("no_wait")))
            if self.chance(0.2):
                first, queue = self.pick((1, 5)), self.pick(("", "q1"))
                self._write(channel.number, links.LinkPublishes(sequence=7, first=first, low=1, queue=queue))
            self._publish(channel)

    def transact(self) -> None:
        channel = self._channel()
        if not channel.next_seq:
            channel.is_transactional = True
            self._ask(channel, m.TxSelect())
            for _ in range(self.pick((0, 1, 2))):
                self._settle(channel)
                self._publish(channel)
            self._ask(channel, self.pick((m.TxCommit(), m.TxCommit(), m.TxRollback())))

    def tune_channel(self) -> None:
        channel = self._channel()
        qos = m.BasicQos(prefetch_count=self.pick((0, 1, 3)), global_=self.chance())
        self._ask(
            channel, self.pick((qos, qos, m.BasicRecover(True), m.ChannelFlow(True), m.AccessRequest()))
        )
        if self.chance(0.2):
            channel.tags.clear()
            self._write(channel.number, m.BasicRecoverAsync(requeue=True))
        elif self.chance(0.2):
            self._write(channel.number, links.LinkRelease(self.name("q1"), 7))

    def close_channel(self) -> None:
        channel = self._channel()
        channel.is_closing = True
        self._ask(channel, m.ChannelClose(200))

    def update_secret(self) -> None:
        if not self._own.expected or self.is_odd():
            self._ask(self._own, m.ConnectionUpdateSecret(self.new_secret().encode(), "renewed"))

    requests = {  # noqa: RUF012 - a class variable of the base
        declare_queue: 3, change_queue: 3, change_exchange: 2, consume: 3, cancel: 2, get: 2, publish: 5, call: 1,
        settle: 5, confirm: 2, transact: 2, tune_channel: 2, close_channel: 1, update_secret: 1,
    }  # fmt: skip


CLIENT = AmqpClient
