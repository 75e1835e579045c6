"""A basic.consume or basic.get that its client never got an answer to delivers nothing, so no delivery has failed."""

import pytest

from cluster.interfaces import RepairPending
from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready

TIMEOUT_MS = 1000
BODIES = [b"%d" % number for number in range(10)]
REQUESTS = [
    m.BasicConsume(queue="q"),
    m.BasicConsume(queue="q", no_ack=True),
    m.BasicGet(queue="q"),
    m.BasicGet(queue="q", no_ack=True),
]


def _ask_in_vain(broker: Loopback, clients: list[Client], request: m.Method, *, leaves: bool = False) -> None:
    """The group has no majority until the requests have timed out, or until the clients have left."""
    group = broker.place("/", "q")
    broker.held[group] = None
    for client in clients:
        client.send(1, request)
        if leaves:
            broker.lose(client)
    if not leaves:
        broker.tick(2 * TIMEOUT_MS)
        assert all(isinstance(client.take_methods()[-1], m.ChannelClose) for client in clients)
    del broker.held[group]
    broker.run()


def _left(broker: Loopback) -> list[tuple[bytes | None, bool]]:
    """The messages in the queue, and whether each is marked as redelivered."""
    client = broker.connect().login().open()
    client.send(1, m.BasicConsume(queue="q", no_wait=True))
    return [(item.body, item.method.redelivered) for item in client.take()]


@pytest.mark.parametrize("leaves", [False, True], ids=["timeout", "the client leaves"])
@pytest.mark.parametrize("request_", REQUESTS, ids=["consume", "consume, no ack", "get", "get, no ack"])
def test_messages_stay_unmarked(request_: m.Method, leaves: bool) -> None:
    broker = Loopback(request_timeout_ms=TIMEOUT_MS)
    client = ready(broker)
    client.publish("q", *BODIES)
    _ask_in_vain(broker, [client], request_, leaves=leaves)
    assert _left(broker) == [(body, False) for body in BODIES]


@pytest.mark.parametrize("request_", [REQUESTS[0], REQUESTS[2]], ids=["consume", "get"])
def test_many_workers_do_not_use_up_the_delivery_limit(request_: m.Method) -> None:
    """The queue dropped messages that no client had ever seen."""
    broker = Loopback(request_timeout_ms=TIMEOUT_MS)
    clients = [broker.connect().login().open() for _ in range(5)]
    clients[0].call(
        m.QueueDeclare(queue="q", durable=True, arguments={"x-delivery-limit": 2}), m.QueueDeclareOk
    )
    clients[0].call(m.QueueDeclare(queue="r"), m.QueueDeclareOk)
    for client in clients:  # each has finished a message of q, and still holds one of r
        for queue in "qr":
            client.publish(queue, b"earlier")
            client.call(m.BasicGet(queue=queue), m.BasicGetOk)
        client.send(1, m.BasicAck(1))
    clients[0].publish("q", *BODIES)
    _ask_in_vain(broker, clients, request_)
    assert _left(broker) == [(body, False) for body in BODIES]


def test_message_that_the_client_got_before_is_marked() -> None:
    broker = Loopback(request_timeout_ms=TIMEOUT_MS)
    client = ready(broker)
    client.publish("q", b"sent")
    client.call(m.BasicGet(queue="q"), m.BasicGetOk)
    client.publish("q", *BODIES)
    _ask_in_vain(broker, [client], m.BasicGet(queue="q"))
    assert _left(broker) == [(b"sent", True), *[(body, False) for body in BODIES]]


def test_message_is_marked_if_its_ack_waited_behind_the_request() -> None:
    """The ack is dropped with the channel. So the message comes again, and a client has had it."""
    broker = Loopback(request_timeout_ms=TIMEOUT_MS)
    client = ready(broker)
    client.publish("q", b"sent")
    client.call(m.BasicGet(queue="q"), m.BasicGetOk)
    broker.held[broker.place("/", "q")] = None
    client.send(1, m.BasicGet(queue="q"), m.BasicAck(1))
    broker.tick(2 * TIMEOUT_MS)
    broker.held.clear()
    assert _left(broker) == [(b"sent", True)]


def test_message_stays_unmarked_if_the_connection_ends_while_its_entry_is_fetched() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"unsent")
    broker.damaged[broker.place("/", "q")] = RepairPending
    client.send(1, m.BasicGet(queue="q"))
    broker.frontend.close(client.conn, "closed by an operator")
    broker.damaged.clear()
    assert _left(broker) == [(b"unsent", False)]
