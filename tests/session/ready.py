"""Clients as most tests of sessions begin with them."""

from typing import Any

from node.broker.metadata import changes
from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client
from tests.session.loopback import Loopback


def ready(broker: Loopback, *capabilities: str) -> Client:
    """A client with the durable queue q."""
    client = broker.connect().login(capabilities=capabilities).open()
    client.call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    return client


def ready_count(client: Client) -> int:
    """The ready messages in q, as a passive declare reports them."""
    return client.call(m.QueueDeclare(queue="q", passive=True), m.QueueDeclareOk, channel=9).message_count


def watched(broker: Loopback) -> Client:
    """A client on channel 9 that only observes."""
    return broker.connect().login().open(9)


def publisher(broker: Loopback, *, user: str = "guest", queues: tuple[str, ...] = ("q",)) -> Client:
    """A client with confirms, whose queues their groups know already."""
    client = broker.connect().login(user=user).open()
    for queue in queues:
        client.call(m.QueueDeclare(queue=queue, durable=True), m.QueueDeclareOk)
    client.call(m.ConfirmSelect(), m.ConfirmSelectOk)
    for queue in queues:  # the first message to a queue has its group create it
        client.publish(queue, b"")
        client.send(1, m.BasicGet(queue=queue, no_ack=True))
    client.take()
    broker.commands.clear()
    return client


def declare(broker: Loopback, name: str, arguments: dict[str, Any]) -> None:
    """A queue with arguments, as another node's client would declare it."""
    command = changes.declare_queue(
        0,
        "/",
        name,
        durable=True,
        exclusive=False,
        auto_delete=False,
        arguments=arguments,
        group=broker.place("/", name),
        session=0,
    )
    broker.submit_elsewhere(0, command)
    broker.run()
