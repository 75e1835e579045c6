"""What a connection held is free as soon as it has ended, however it ends: nothing of it waits for the GC.

A client that sends half of a large message and leaves, again and again, would fill the node's memory otherwise.
"""

import struct
from collections.abc import Callable

import pytest

from node.message.properties import BasicProperties, encode_header
from node.protocols.amqp091.wire import methods as m
from node.protocols.amqp091.wire.methods import Method, method_frame
from tests.leftovers import nothing_left_of
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready

OF_CONNECTIONS = (
    "node.connection",
    "node.protocols.amqp091.connection",
    "node.protocols.amqp091.wire",
    "node.session",
)
CONNECTIONS = 3
SHARDS = (1, 2)
PIECE = bytes(5000)
LONG_MS = 40_000
"""Longer than anything here waits."""

End = Callable[[Loopback, Client], None]


def _lose(*before: Method) -> End:
    """The client sends a method on its channel, and then the socket breaks."""

    def end(broker: Loopback, client: Client) -> None:
        for method in before:
            client.send(1, method)
        broker.lose(client)

    return end


def _close_cleanly(broker: Loopback, client: Client) -> None:
    client.publish("q", b"a")
    client.send(0, m.ConnectionClose(200, "bye", 0, 0))


def _begin_message(client: Client) -> None:
    header = encode_header(100_000, BasicProperties())
    frames = [(2, header), (3, PIECE), (3, PIECE)]
    client.write(
        method_frame(1, m.BasicPublish(routing_key="q"))
        + b"".join(struct.pack(">BHI", kind, 1, len(data)) + data + b"\xce" for kind, data in frames)
        + b"\x03\x00\x01"
    )


def _leave_amid_a_message(broker: Loopback, client: Client) -> None:
    _begin_message(client)
    broker.lose(client)


def _fall_silent(broker: Loopback, client: Client) -> None:
    _begin_message(client)
    for _ in range(4):
        broker.tick(LONG_MS)


def _break_the_framing(broker: Loopback, client: Client) -> None:
    client.write(b"\x09" * 100)
    broker.tick(LONG_MS)


def _publish_wrongly(broker: Loopback, client: Client) -> None:
    client.publish("q", b"a", b"b", properties=BasicProperties(expiration="soon"))
    broker.lose(client)


def _leave_with_unanswered_questions(broker: Loopback, client: Client) -> None:
    broker.held.update(dict.fromkeys((0, *SHARDS)))
    client.publish("q", b"a")
    client.send(1, m.QueueDeclare(queue="other"))
    client.publish("other", b"b")
    broker.lose(client)
    broker.held.clear()
    broker.run()


def _wait_in_vain(broker: Loopback, client: Client) -> None:
    broker.held[0] = None
    client.send(1, m.QueueDeclare(queue="other"))
    broker.tick(LONG_MS)
    broker.lose(client)
    broker.held.clear()
    broker.run()


def _read_too_slowly(broker: Loopback, client: Client) -> None:
    client.send(1, m.BasicConsume(queue="q"))
    broker.writable(client, is_writable=False)
    client.publish("q", b"a", b"b")
    broker.lose(client)


def _be_thrown_out(broker: Loopback, client: Client) -> None:
    broker.frontend.close_all("the node stops")
    broker.tick(LONG_MS)


def _in_a_transaction(broker: Loopback, client: Client) -> None:
    client.send(1, m.TxSelect())
    client.publish("q", b"a", b"b")
    client.send(1, m.TxCommit())
    client.publish("q", b"c")
    broker.lose(client)


def _close_all_at_once(broker: Loopback, client: Client) -> None:
    closing = method_frame(1, m.ChannelClose(200, "", 0, 0)) + method_frame(1, m.ChannelOpen())
    client.write(closing * 3 + method_frame(0, m.ConnectionClose(200, "", 0, 0)))


ENDS: dict[str, End] = {
    "a goodbye": _close_cleanly,
    "a lost socket": _lose(),
    "half a message": _leave_amid_a_message,
    "silence": _fall_silent,
    "wrong frames": _break_the_framing,
    "a wrong property": _publish_wrongly,
    "unanswered questions": _leave_with_unanswered_questions,
    "a question that timed out": _wait_in_vain,
    "unread deliveries": _read_too_slowly,
    "a shutdown": _be_thrown_out,
    "a transaction": _in_a_transaction,
    "channels that come and go": _close_all_at_once,
    "a missing queue": _lose(m.QueueDeclare(queue="nowhere", passive=True)),
    "a deletion of nothing": _lose(m.QueueDelete(queue="nowhere")),
    "a missing exchange": _lose(m.ExchangeDeclare(exchange="nowhere", passive=True)),
    "an unknown delivery": _lose(m.BasicAck(delivery_tag=7)),
    "a tag that is taken": _lose(*[m.BasicConsume(queue="q", consumer_tag="t")] * 2),
    "consumers under a limit": _lose(
        m.BasicQos(prefetch_count=9, global_=True),
        m.BasicConsume(queue="q"),
        m.BasicConsume(queue="q", no_ack=True),
    ),
    "an exclusive queue": _lose(m.QueueDeclare(queue="mine", exclusive=True), m.BasicConsume(queue="mine")),
    "a reply queue": _lose(m.BasicConsume(queue="amq.rabbitmq.reply-to", no_ack=True)),
}


@pytest.mark.parametrize("end", ENDS.values(), ids=ENDS.keys())
def test_connection_leaves_nothing_when_it_ends_with(end: End) -> None:
    broker = Loopback()
    first = ready(broker)
    first.publish("q", b"a queue keeps its latencies from its first delivery on")
    first.send(1, m.BasicGet(queue="q"), m.BasicReject(delivery_tag=1, requeue=False))
    broker.lose(first)
    end(broker, broker.connect().login().open())  # what is made once and kept is made here
    with nothing_left_of(*OF_CONNECTIONS):
        for _ in range(CONNECTIONS):
            end(broker, broker.connect().login().open())
        broker.tick(LONG_MS)  # counters of queues that are gone stay for some seconds


@pytest.mark.parametrize("capabilities", [(), ("authentication_failure_close",)])
def test_connection_leaves_nothing_when_its_login_is_refused(capabilities: tuple[str, ...]) -> None:
    broker = Loopback()
    broker.lose(broker.connect())
    with nothing_left_of(*OF_CONNECTIONS):
        for _ in range(CONNECTIONS):
            broker.connect().login(user="nobody", capabilities=capabilities)
        broker.tick(LONG_MS)


def test_connection_leaves_nothing_when_it_speaks_no_amqp() -> None:
    broker = Loopback()
    broker.lose(broker.connect())
    with nothing_left_of(*OF_CONNECTIONS):
        for _ in range(CONNECTIONS):
            broker.connect().write(b"GET / HTTP/1.1\r\n\r\n")
