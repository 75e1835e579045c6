"""Readers and queues of other protocols, which clients of the stream protocol meet."""

from node.broker.metadata import changes
from node.protocols.amqp091.wire import methods
from tests.contract.broker import VHOST, Broker
from tests.contract.client import Client
from tests.contract.drivers import amqp091, stomp


def amqp091_reader(broker: Broker, name: str) -> Client:
    client = broker.client(dialect=amqp091.DIALECTS[0])
    client.driver._amqp.qos(amqp091.CONSUMING, 10)
    client.driver._amqp.send(
        amqp091.CONSUMING, methods.BasicConsume(queue="s", arguments={"x-stream-consumer": name})
    )
    return client


def stomp_reader(broker: Broker, name: str) -> Client:
    client = broker.client(dialect=stomp.DIALECTS[0])
    headers = {"destination": "/amq/queue/s", "id": "1", "ack": "client", "prefetch-count": 10}
    client.driver._send("SUBSCRIBE", headers | {"x-stream-consumer": name})
    return client


def add_classic_queue(broker: Broker, name: str, *, is_exclusive: bool = False) -> None:
    flags = {"durable": not is_exclusive, "exclusive": is_exclusive, "auto_delete": False}
    broker.change(changes.declare_queue(0, VHOST, name, arguments={}, group=1, session=0, **flags))
