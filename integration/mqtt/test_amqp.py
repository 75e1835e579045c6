"""The same messages in MQTT and AMQP, through `amq.topic`, with RabbitMQ's mapping."""

import time
from collections.abc import Iterator
from typing import Any

import pika
import pytest

from integration.clients.blocking import Channel
from integration.harness import ANSWER_S_MAX, wait_for
from integration.mqtt.cluster import MqttCluster
from integration.mqtt.device import Device
from integration.nothing_lost import connected

sessions = pytest.mark.parametrize("is_persistent", [False, True], ids=["clean", "kept"])


@pytest.fixture
def channel(cluster: MqttCluster) -> Iterator[Channel]:
    with connected(cluster.nodes[2]) as opened:
        opened.confirm_delivery()
        yield opened


def bind(channel: Channel, queue: str, key: str, **arguments: Any) -> None:
    channel.queue_declare(queue, durable=True, arguments=arguments)
    channel.queue_bind(queue, "amq.topic", key)


def take(channel: Channel, queue: str) -> Any:
    def get() -> Any:
        found = channel.basic_get(queue, auto_ack=True)
        return found if found[0] else None

    return wait_for(get, ANSWER_S_MAX)


@pytest.mark.parametrize(("qos", "delivery_mode"), [(0, 1), (1, 2), (2, 2)])
def test_mqtt_to_amqp(cluster: MqttCluster, channel: Channel, qos: int, delivery_mode: int) -> None:
    bind(channel, f"up-{qos}", f"up.{qos}.*")
    with Device(cluster.nodes[0], f"up-{qos}", is_persistent=True) as device:
        device.publish(
            f"up/{qos}/heat",
            b"21.5",
            qos,
            ContentType="text/plain",
            CorrelationData=b"request-1",
            ResponseTopic="down/heat",
            MessageExpiryInterval=60,
            UserProperty=[("unit", "C"), ("unit", "F")],
        )
        method, got, body = take(channel, f"up-{qos}")
    assert (method.exchange, method.routing_key, body) == ("amq.topic", f"up.{qos}.heat", b"21.5")
    assert (got.delivery_mode, got.content_type, got.correlation_id) == (
        delivery_mode,
        "text/plain",
        "request-1",
    )
    assert (got.headers["unit"], got.headers["x-reply-to-topic"]) == ("C", "down.heat")
    assert got.expiration == "60000"
    assert got.timestamp == pytest.approx(time.time(), abs=2 * ANSWER_S_MAX)


@sessions
@pytest.mark.parametrize("delivery_mode", [None, 1, 2])
def test_amqp_to_mqtt(
    cluster: MqttCluster, channel: Channel, delivery_mode: int | None, is_persistent: bool
) -> None:
    name = f"down-{delivery_mode}-{is_persistent}"
    headers = {"x-reply-to-topic": "up.valve", "text": "a", "number": 5, "flag": True, "list": [1]}
    sent = pika.BasicProperties(
        delivery_mode=delivery_mode, content_type="text/plain", correlation_id="request-2", headers=headers
    )
    with Device(cluster.nodes[0], name, is_persistent=is_persistent) as device:
        device.subscribe(f"{name}/+")
        channel.basic_publish("amq.topic", f"{name}.valve", b"open", sent, mandatory=True)
        message = device.message()
    assert (message.topic, message.qos, message.payload) == (f"{name}/valve", 1, b"open")
    got = message.properties
    assert (got.ContentType, got.CorrelationData, got.ResponseTopic) == (
        "text/plain",
        b"request-2",
        "up/valve",
    )
    assert dict(got.UserProperty) == {"text": "a", "number": "5", "flag": "true"}


@sessions
def test_dead_letter_reaches_a_device(cluster: MqttCluster, channel: Channel, is_persistent: bool) -> None:
    name = f"late-{is_persistent}"
    channel.queue_declare(
        name, durable=True, arguments={"x-message-ttl": 0, "x-dead-letter-exchange": "amq.topic"}
    )
    with Device(cluster.nodes[0], name, is_persistent=is_persistent) as device:
        device.subscribe(name)
        channel.basic_publish("", name, b"expired", pika.BasicProperties(delivery_mode=2))
        assert device.message().payload == b"expired"


@sessions
def test_device_gets_no_dead_letter_from_before_it_subscribed(
    cluster: MqttCluster, channel: Channel, is_persistent: bool
) -> None:
    """The expired command is dropped, and the rejected one waits for a queue that lasts."""
    name = f"door-{is_persistent}"
    channel.queue_declare(name, durable=True, arguments={"x-dead-letter-exchange": "amq.topic"})
    channel.basic_publish("", name, b"expired", pika.BasicProperties(expiration="0"))
    channel.basic_publish("", name, b"rejected")
    delivery = wait_for(lambda: channel.basic_get(name)[0], ANSWER_S_MAX)
    channel.basic_reject(delivery.delivery_tag, requeue=False)
    assert wait_for(
        lambda: "waiting_dead_letters" in cluster.nodes[0].api("GET", f"queues/%2F/{name}"), ANSWER_S_MAX
    )
    with Device(cluster.nodes[0], name, is_persistent=is_persistent) as device:
        device.subscribe(name)
        bind(channel, f"{name}.failed", name)
        assert take(channel, f"{name}.failed")[2] == b"rejected"
        channel.basic_publish("amq.topic", name, b"new")
        assert device.message().payload == b"new"


def test_will_reaches_a_queue(cluster: MqttCluster, channel: Channel) -> None:
    bind(channel, "wills", "wills.#")
    with (
        Device(cluster.nodes[0], "mortal", will=("wills/mortal", b"gone")),
        Device(cluster.nodes[1], "mortal"),
    ):
        method, _, body = take(channel, "wills")
    assert (method.routing_key, body) == ("wills.mortal", b"gone")


def test_puback_says_what_became_of_the_message(cluster: MqttCluster, channel: Channel) -> None:
    bind(channel, "narrow", "narrow", **{"x-max-length": 1, "x-overflow": "reject-publish"})
    with Device(cluster.nodes[0]) as device:
        reasons = [device.publish(topic, b"x") for topic in ("nobody", "narrow", "narrow")]
    assert reasons == ["No matching subscribers", "Success", "Implementation specific error"]


def test_topic_too_long_for_a_routing_key_does_not_harm_a_consumer(
    cluster: MqttCluster, channel: Channel
) -> None:
    bind(channel, "lengthy", "lengthy.#")
    with Device(cluster.nodes[0]) as device:
        device.publish("lengthy/" + "é" * 300, b"whole")
    method, _, body = take(channel, "lengthy")
    assert method.routing_key.startswith("lengthy.éé")
    assert body == b"whole"
