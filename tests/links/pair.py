"""Single nodes in one process, and a dialer between them. Nothing moves until `Network.wait` or `settle`.

network = Network()
a, b = network.broker("a"), network.broker("b")  # amqp://a, mqtt://b; a local URI leads to the dialing one
network.tickers.append(Link(a.context(), ...))
network.wait(1)
"""

import itertools
import random
from functools import partial

from cluster.cluster_time import TICK_MS
from cluster.timeouts import ELECTION_TIMEOUT_MS
from node.broker.version import NEWEST
from node.links.interfaces import LinkContext
from node.protocols.amqp091.session.session import AmqpSession
from node.protocols.amqp091.wire import methods
from node.protocols.amqp10.connection.handshake import Amqp10Options
from node.protocols.amqp10.session.session import Amqp10Session
from node.protocols.amqp10.wire.frames import AMQP_HEADER, SASL_HEADER
from node.session.access.token_scopes import Identity
from node.session.interfaces import (
    LINK,
    NETWORK,
    Abort,
    CheckLogin,
    Close,
    Fault,
    PauseReading,
    ResumeReading,
    Write,
)
from tests.node.single_node import SingleNode
from tests.session.client import Client

AMQP10_OPTIONS = Amqp10Options(properties={"product": "RabbitMQ"})
READ_BYTES_MAX = 1 << 40
"""What a link gets of its socket in one step."""


class Wire:
    """A `Socket`. With `is_deaf` it carries nothing to the link, and with `is_mute` nothing to the broker."""

    def __init__(self, broker, uri, receiver):
        self.broker, self.uri, self.receiver = broker, uri, receiver
        self.conn = 0
        self.outgoing, self.incoming = [], []
        self.is_reading = True
        self.is_closed = self.is_deaf = self.is_mute = self.is_paused = False
        self.error = ""
        self.written_bytes = self.read_bytes = 0

    def write(self, data):
        if not self.error:
            self.outgoing.append(data)
        self.written_bytes += len(data)

    def set_reading(self, *, is_reading):
        self.is_reading = is_reading

    def close(self):
        self.is_closed = True

    def feed(self, chunks):
        if not self.error:
            self.incoming += chunks

    def cut(self):
        """What is under way is lost."""
        self.outgoing, self.incoming, self.error = [], [], "the connection was reset"

    def carry(self):
        """Returns whether anything has moved."""
        has_moved = False
        if not self.conn and (self.broker is None or self.broker.is_down):
            self.outgoing, self.error = [], "the connection was refused"
        elif not self.conn:
            protocol = "amqp10" if self.outgoing[:1] in ([SASL_HEADER], [AMQP_HEADER]) else self.uri.protocol
            self.conn = self.broker.accept(self, protocol, is_local=self.uri.is_local)
        if self.outgoing and not (self.is_mute or self.is_paused):
            data, self.outgoing, has_moved = b"".join(self.outgoing), [], True
            self.broker.receive(self.conn, data)
        if self.incoming and self.is_reading and not (self.is_deaf or self.is_closed):
            data, self.incoming, has_moved = b"".join(self.incoming), [], True
            if rest := data[READ_BYTES_MAX:]:
                data, self.incoming = data[:READ_BYTES_MAX], [rest]
            self.read_bytes += len(data)
            self.receiver.received(data)
        if self.error and not self.is_closed:
            self.is_closed = has_moved = True
            self.receiver.lost(self.error)
        return has_moved


class Broker(SingleNode):
    """Also the `Dialer` of its links. A user's password is its name. `sessions` makes them, by protocol."""

    election_ticks = ELECTION_TIMEOUT_MS // TICK_MS  # with fewer, it would sleep less

    def __init__(self, network, name):
        self.network, self.name = network, name
        self.sessions = {"amqp": AmqpSession, "amqp10": partial(Amqp10Session, options=AMQP10_OPTIONS)}
        self.is_down = False  # it refuses connections
        self._ends = {}
        self._numbers = itertools.count(1)
        super().__init__(NEWEST, draw_bytes=network.rng.randbytes)

    def wait(self, ticks):
        """Like the product's driver, it makes no turn without work, and sleeps while it is idle."""
        core, end_ms = self.core, self.now_ms + ticks * TICK_MS
        while True:
            if core.has_pending_work():
                self.turn()
            due_ms = max(core.plan_tick(self.now_ms, may_sleep=True), self.now_ms + TICK_MS)
            if due_ms > end_ms:
                break
            self.now_ms = due_ms
            core.tick(due_ms)
        self.now_ms = end_ms
        core.set_clock(end_ms)

    def dial(self, uri, receiver):
        wire = Wire(self if uri.is_local else self.network.brokers.get(uri.host), uri, receiver)
        self.network.wires.append(wire)
        return wire

    def context(self, key=1, **more):
        draw = self.network.rng.randbytes
        return LinkContext(
            key, "link", self.name, self, lambda: self.now_ms, draw, lambda: ("guest",) * 2, **more
        )

    def accept(self, end, protocol="amqp", *, is_local=False):
        conn = next(self._numbers)
        self._ends[conn] = end
        self.core.frontend.connect(
            self.sessions[protocol],
            conn,
            "link:0" if is_local else f"127.0.0.1:{conn}",
            loopback=True,
            kind=LINK if is_local else NETWORK,
        )
        return conn

    def receive(self, conn, data):
        self.core.frontend.receive(conn, data)
        self.turn()

    def disconnect(self, conn):
        self.core.frontend.disconnect(conn)
        self.turn()

    def carry_out(self, outputs):
        for output in outputs:
            if isinstance(output, Write):
                self._ends[output.conn].feed(output.chunks)
            elif isinstance(output, CheckLogin):
                answer = Identity(output.user, None) if output.password == output.user else "wrong password"
                self.core.frontend.login_result(output.conn, answer)
            elif isinstance(output, Close | Abort):
                self._ends[output.conn].error = "the broker has closed the connection"
            elif isinstance(output, PauseReading | ResumeReading):
                self._ends[output.conn].is_paused = isinstance(output, PauseReading)
            elif isinstance(output, Fault):
                raise output.error

    # -- as a user

    def client(self, **login):
        """With channel 1 open."""
        client = Client(0, lambda client, data: self.receive(client.conn, data))
        client.conn = self.accept(client)
        return client.login(**login).open()

    def queue(self, name, *bodies, **arguments):
        """Declare it, with `max_length` for x-max-length, and publish to it."""
        client = self.client()
        table = {f"x-{key.replace('_', '-')}": value for key, value in arguments.items()}
        client.call(methods.QueueDeclare(queue=name, durable=True, arguments=table), methods.QueueDeclareOk)
        client.publish(name, *bodies)
        return client

    def counts(self, name, vhost="/"):
        """Ready, unacked, consumers."""
        record = self.core.metadata.topology.queue(vhost, name)
        return self.core.queues[record.group].counts(record.uid)

    def take(self, name, count_max=1 << 30, **login):
        """Remove ready messages, and return them."""
        client, taken = self.client(**login), []
        while len(taken) < count_max:
            client.send(1, methods.BasicGet(queue=name, no_ack=True))
            (got,) = client.take()
            if got.body is None:
                break
            taken.append(got)
        client.send(0, methods.ConnectionClose(200))
        return taken

    def bodies(self, name, count_max=1 << 30, **login):
        return [got.body for got in self.take(name, count_max, **login)]


class Network:
    """`tickers` are links or their managers."""

    def __init__(self, seed=1):
        self.rng = random.Random(seed)
        self.brokers, self.wires, self.tickers = {}, [], []

    def broker(self, name):
        self.brokers[name] = Broker(self, name)
        return self.brokers[name]

    def wire_to(self, host):
        """The newest one; "" for a local end."""
        return next(wire for wire in reversed(self.wires) if wire.uri.host == host)

    def step(self):
        """Each wire carries what waits. Returns whether any had something."""
        has_moved = False
        for wire in list(self.wires):
            was_closed = wire.is_closed
            has_moved |= wire.carry()
            if was_closed and not wire.is_mute:
                self.wires.remove(wire)
                if wire.conn:
                    wire.broker.disconnect(wire.conn)
        return has_moved

    def settle(self):
        for _ in range(100_000):
            if not self.step():
                return
        raise AssertionError("a link spins")

    def tick(self):
        """A quarter of a second passes."""
        for broker in self.brokers.values():
            broker.wait(5)
        for ticker in list(self.tickers):
            ticker.tick()

    def wait(self, seconds):
        for _ in range(int(seconds * 4)):
            self.tick()
            self.settle()
