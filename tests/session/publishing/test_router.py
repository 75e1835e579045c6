"""The router gives the same guarantees to each sender: an AMQP client, an MQTT client, a queue and the node."""

from collections.abc import Callable

import pytest

from cluster.types import METADATA_GROUP
from node.broker.events import EVENT_EXCHANGE
from node.broker.metadata import changes
from node.broker.metadata.records import MoveReason
from node.protocols.amqp091.wire import methods as m
from tests.protocols.mqtt.session.fleet import Fleet
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.monitoring.listeners import Audit

KEY = "consumer.created"
DYING = {"x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": KEY}


def senders(fleet: Fleet) -> dict[str, Callable[[], object]]:
    """Each sends one message with `KEY` through `amq.topic` at node 1. The queue `all` is bound there."""
    fleet.change(
        changes.add_user(0, "guest", b"", b"", ("administrator",)),
        changes.set_permissions(0, "guest", "/", ".*", ".*", ".*"),
        changes.bind_exchange(0, "/", "amq.topic", EVENT_EXCHANGE, KEY, {}),
    )
    client, device = fleet.amqp(), fleet.connect()
    client.amqp.declare(1, "dying", DYING, durable=True)
    client.amqp.declare(1, "all", durable=True)
    client.amqp.bind(1, "all", "amq.topic", "#")
    fleet.finish(client)

    def publish(exchange: str, key: str) -> None:
        client.amqp.publish(1, exchange, key, b"")
        fleet.finish(client)

    def consume() -> None:
        client.amqp.consume(1, "dying")
        fleet.finish(client)

    return {
        "amqp": lambda: publish("amq.topic", KEY),
        "mqtt": lambda: device.publish("consumer/created", b""),
        "dead letter": lambda: publish("", "dying"),
        "event": consume,
    }


def test_each_sender_reaches_the_subscribers_of_its_topic() -> None:
    fleet = Fleet()
    sending, kept = senders(fleet), fleet.persistent("k", node=3)
    kept.subscribe(("consumer/+", 0))
    devices = [kept, fleet.subscriber("consumer/#"), fleet.subscriber("#", node=2)]
    for name, send in sending.items():
        send()
        fleet.wait()
        assert [each.messages() for each in devices] == [[("consumer/created", b"")]] * 3, name


@pytest.mark.parametrize(
    "send",
    [
        lambda client: client.publish("target", b""),
        lambda client: client.publish("dying", b""),
        lambda client: client.call(m.ExchangeDeclare(exchange="x", type="direct"), m.ExchangeDeclareOk),
    ],
    ids=["publish", "dead letter", "event"],
)
def test_sender_does_not_create_a_queue_that_moves(send: Callable[[Client], object]) -> None:
    audit = Audit()
    broker: Loopback = audit.broker
    client, arguments = (
        audit.client(),
        DYING | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "target"},
    )
    client.call(m.QueueDeclare(queue="dying", durable=True, arguments=arguments), m.QueueDeclareOk)
    client.call(m.QueueDeclare(queue="target", durable=True), m.QueueDeclareOk)
    audit.change(changes.bind_queue(0, "/", "target", EVENT_EXCHANGE, "exchange.*", {}, 0))
    record = broker.metadata.topology.queue("/", "target")
    assert record is not None
    places = {"source": record.group, "target": 3 - record.group}
    audit.change(changes.plan_move(0, record.uid, **places, reason=MoveReason.OPERATOR))
    audit.change(changes.begin_queue_cutover(0, record.uid, **places))
    send(client)
    broker.tick(50)
    assert not broker.machines[record.group].has_queue(record.uid)
    broker.submit(METADATA_GROUP, changes.end_move(0, record.uid, broker.metadata.moves.last(record.uid).id))
    broker.run()
    broker.frontend.moves.step()
    broker.tick(50)
    assert broker.machines[record.group].counts(record.uid)[0] == 1
