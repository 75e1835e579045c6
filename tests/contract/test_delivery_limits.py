"""The limits and the fairness of a queue reach the subscribers of every protocol, also those that are there already."""

import pytest

from node.broker.metadata import changes
from tests.contract.broker import VHOST, WITNESS, Broker
from tests.contract.drivers import amqp10
from tests.contract.fixtures import subscriber_under
from tests.contract.situations import TRANSACTIONAL

pytestmark = pytest.mark.rotates("dialect", 2)

__all__ = ["subscriber_under"]


def test_rate_spaces_the_deliveries(broker: Broker, subscriber_under, sees) -> None:
    subscriber = subscriber_under({"delivery-rate": "1/s"})
    broker.client(WITNESS).publish(count=5)
    for count in (1, 2, 3):
        assert len(subscriber.messages) == count
        broker.wait(1_000)
    sees("`x-delivery-rate` holds messages back", subscriber)


def test_rules_of_quorum_queues_let_plain_messages_pass(broker: Broker, subscriber_under) -> None:
    subscriber = subscriber_under(
        {
            "quorum-priorities": True,
            "consumer-timeout-action": "release",
            "consumer-disconnected-timeout": 60_000,
        }
    )
    broker.client(WITNESS).publish(count=3)
    assert len(subscriber.messages) == 3


def test_acks_make_room_within_the_limit(broker: Broker, subscriber_under, sees) -> None:
    subscriber = subscriber_under({"max-unacked": 2})
    broker.client(WITNESS).publish(count=5)
    for count in (2, 4, 5):
        assert len(subscriber.messages) == count
        subscriber.ack()
    sees("`x-max-unacked` holds messages back", subscriber)


@TRANSACTIONAL
def test_consumer_timeout_fails_only_the_oldest_delivery(broker: Broker) -> None:
    route = {"dead-letter-exchange": "amq.topic", "dead-letter-routing-key": "t"}
    definition = {"consumer-timeout": 2_000, "delivery-limit": 0, **route}
    store = broker.add_store()
    broker.change(changes.set_policy(0, VHOST, "limits", pattern="", definition=definition))
    worker = broker.subscriber("orders")
    broker.client(WITNESS).publish("orders", count=3)
    broker.wait(2_500)
    assert (len(worker.messages), broker.cores[1].shards[1].counts(store.uid)[0]) == (3, 1)


@pytest.mark.each_choice
@pytest.mark.parametrize("limit", [{"key-max-unacked": 1}, {"key-delivery-rate": "1/m"}], ids=str)
def test_key_at_its_limit_lets_others_pass(broker: Broker, subscriber_under, sees, limit) -> None:
    has_headers = broker.dialect.column != "MQTT 3.1.1" and broker.dialect.protocol != "toy"
    subscriber = subscriber_under({"fair-by": "header:tenant" if has_headers else "routing-key", **limit})
    if not has_headers:
        subscriber.subscribe("u")
    publisher = broker.client(WITNESS)
    publisher.publish(body=b"busy", count=5, headers={"tenant": "a"})
    publisher.publish("t" if has_headers else "u", b"quiet", headers={"tenant": "b"})
    assert subscriber.bodies == [b"busy", b"quiet"]
    sees("another key is at its limit", subscriber, with_messages=True)


@TRANSACTIONAL
def test_unlimited_returns_use_up_no_delivery_limit(broker: Broker, subscriber_under, sees) -> None:
    subscriber = subscriber_under({"unlimited-returns": True, "delivery-limit": 0})
    broker.client(WITNESS).publish()
    for count in (1, 2):
        subscriber.give_back()
        headers = subscriber.messages[count].headers
        if broker.dialect.column != "AMQP 1.0":  # there it is an annotation
            assert int(headers["x-acquired-count"]) == count and "x-delivery-count" not in headers
    sees("it returns a message, with `x-unlimited-returns`", subscriber, with_messages=True)


def test_only_a_future_delivery_time_holds_a_message_back(broker: Broker, sees) -> None:
    if not broker.dialect.has_topics or broker.dialect.variant == "clean":
        pytest.skip("the subscription has no queue")
    subscriber, publisher = broker.subscriber(), broker.client(WITNESS, dialect=amqp10.DIALECTS[0])
    for body, wait_ms in ((b"future", 2_000), (b"now", 0), (b"past", -2_000)):
        publisher.publish(body=body, headers={"x-opt-delivery-time": str(broker.world.now_ms + wait_ms)})
    assert subscriber.bodies == [b"now", b"past"]
    broker.wait(2_000)
    assert subscriber.bodies == [b"now", b"past", b"future"]
    sees("the `x-opt-delivery-time` of a message has come", subscriber, with_messages=True)


def test_delivery_time_of_an_mqtt_publisher_delays_nothing(broker: Broker) -> None:
    if broker.dialect.column != "MQTT 5":
        pytest.skip("it has no user properties")
    subscriber, headers = broker.subscriber(), {"x-opt-delivery-time": str(broker.world.now_ms + 60_000)}
    broker.client(WITNESS).publish(headers=headers)
    assert [each.headers for each in subscriber.messages] == [headers]
