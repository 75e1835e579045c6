"""`warren migrate` from a RabbitMQ of two nodes: nothing is left there, and subscribers miss nothing."""

import os
import queue
import re
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from amqp import Message
from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion

from bench.rabbitmq import RabbitMq
from integration.harness import HOST, Node, wait_for
from integration.migration.manual import (
    MQTT_OFFSET,
    SOON,
    START,
    STOP,
    WAIT_S_MAX,
    Command,
    add_vhost,
    channel_to,
    fill,
    links,
    rabbitmq_pair,
    ready,
)
from integration.mqtt.cluster import MqttCluster
from node.cli.migrate.decisions import RELAY_PURPOSE
from node.cli.migrate.probe import Probe
from node.cli.migrate.relay import RELAY_PREFIX
from node.links.uri import Uri

pytestmark = pytest.mark.long
DELAY_PLUGIN = "rabbitmq_delayed_message_exchange"
HAS_DELAY_PLUGIN = any(
    any(Path(folder).glob(f"{DELAY_PLUGIN}*"))
    for folder in os.environ.get("RABBITMQ_PLUGINS_DIR", "").split(":")
    if folder
)
QUORUM = {"x-queue-type": "quorum"}
Pair = tuple[RabbitMq, list[Node]]


@pytest.fixture(scope="module", params=["statistics", "no_statistics"])
def pair(request: pytest.FixtureRequest) -> Iterator[Pair]:
    is_off = str(request.param == "no_statistics").lower()
    plugins = [DELAY_PLUGIN] if HAS_DELAY_PLUGIN else []
    with rabbitmq_pair(plugins, [f"management_agent.disable_metrics_collector = {is_off}"]) as started:
        yield started


@pytest.fixture
def old(pair: Pair) -> Iterator[Node]:
    """The first node, with the vhost shop."""
    first = pair[1][0]
    add_vhost(first, "shop")
    yield first
    first.api("DELETE", "vhosts/shop")


@pytest.fixture
def new(tmp_path: Path) -> Iterator[Node]:
    with MqttCluster(tmp_path, nodes=1) as cluster:
        yield cluster.nodes[0]


def migrate(old: Node, new: Node, *more: str, line: str = START) -> Command:
    return Command(line, old, new, "--from-amqp", f"amqp://{HOST}:{old.amqp}", *more)


def relay_keys(old: Node) -> set[tuple[str, str]]:
    rows = old.api("GET", "bindings/shop")
    relayed = [row for row in rows if row["source"] and row["destination"].startswith(RELAY_PREFIX)]
    return {(row["source"], row["routing_key"]) for row in relayed}


def queue_names(node: Node) -> list[str]:
    return [row["name"] for row in node.api("GET", "queues/shop")]


@pytest.mark.skipif(not HAS_DELAY_PLUGIN, reason=f"RABBITMQ_PLUGINS_DIR has no {DELAY_PLUGIN}")
def test_end_waits_for_the_delayed_messages_of_the_other_node(pair: Pair, old: Node, new: Node) -> None:
    other = pair[1][1]
    fill(old, "orders", 0)
    with channel_to(other, "shop") as channel:
        delaying = {"x-delayed-type": "fanout"}
        channel.exchange_declare(
            "later", "x-delayed-message", durable=True, auto_delete=False, arguments=delaying
        )
        channel.queue_bind("orders", "later")
        for _ in range(50):
            channel.basic_publish(Message("", application_headers={"x-delay": 20_000}), "later")
    output = migrate(old, new, *SOON, "--from-node", f"http://{HOST}:{other.http}").end()
    assert re.search("delayed messages of the node .*2@localhost: 50", output)
    assert "done: moved 50, doubtful 0, left 0" in output and ready(new, "orders") == [50]


def test_queue_that_answers_late_is_not_empty(pair: Pair, old: Node, new: Node) -> None:
    cluster, (_, other) = pair
    fill(other, "orders", 100, QUORUM)
    assert wait_for(lambda: totals(old)["orders"] == 100, WAIT_S_MAX)
    leader = cluster.pids()[1]
    with migrate(old, new, *SOON) as command:
        for _ in range(15):
            os.kill(leader, signal.SIGSTOP)
            try:
                wait_for(lambda: command.process.poll() is not None, 1.5)
            finally:
                os.kill(leader, signal.SIGCONT)
            wait_for(lambda: command.process.poll() is not None, 0.05, every_s=0.05)
        assert "done: moved 100" in command.end()
    assert ready(new, "orders") == [100]


def test_leader_confirms_that_a_queue_is_empty_and_keeps_its_messages(old: Node) -> None:
    fill(old, "empty", 0, QUORUM)
    fill(old, "orders", 2, QUORUM)
    probe = Probe(Uri("amqp", HOST, old.amqp, "shop", "guest", "guest"))
    answers = [probe.has_message(name) for name in ("orders", "empty", "orders")]
    assert answers == [True, False, True]
    assert wait_for(lambda: ready(old, "orders") == [2], WAIT_S_MAX)
    probe.close()


def totals(node: Node) -> dict[str, int]:
    rows = node.api("GET", "queues/shop?disable_stats=true&enable_queue_totals=true")
    return {row["name"]: row["messages"] for row in rows}


def test_end_waits_for_dead_letters_and_names_an_expiring_queue(pair: Pair, old: Node, new: Node) -> None:
    keeping = {
        "x-message-ttl": 1,
        "x-overflow": "reject-publish",
        "x-dead-letter-strategy": "at-least-once",
        "x-dead-letter-exchange": "",
        "x-dead-letter-routing-key": "missing",
    }
    fill(pair[1][1], "dying", 7, QUORUM | keeping)
    fill(pair[1][1], "expiring", 3, {"x-expires": 900_000})
    assert wait_for(lambda: totals(old)["dying"] == 7, WAIT_S_MAX)
    with migrate(old, new, *SOON) as command:
        command.wait_until(lambda: "to move 10" in command.output)
        assert re.search("dying +7 ", command.output) and re.search(
            "expiring +3 .*it would expire", command.output
        )
        old.api("DELETE", "queues/shop/expiring")
        command.wait_until(lambda: "to move 7" in command.output)
    assert "left 7" in migrate(old, new, *SOON, "--skip", "dying").end()


@contextmanager
def device(port: int, name: str, *, is_clean: bool = True) -> Iterator[tuple[Client, queue.Queue[Any]]]:
    """With the payloads that it gets, once it has subscribed to `home/+/lamp`."""
    client = Client(CallbackAPIVersion.VERSION2, name, clean_session=is_clean)
    events: queue.Queue[Any] = queue.Queue()
    client.on_subscribe = lambda *_: events.put("subscribed")
    client.on_message = lambda _client, _data, message: events.put(message.payload.decode())
    client.username_pw_set("shop:guest", "guest")
    client.connect(HOST, port)
    client.loop_start()
    try:
        client.subscribe("home/+/lamp", qos=1)
        assert events.get(timeout=WAIT_S_MAX) == "subscribed"
        yield client, events
    finally:
        client.disconnect()
        client.loop_stop()


def test_subscribers_get_each_message_once_and_so_do_durable_queues(pair: Pair, old: Node, new: Node) -> None:
    other, numbers = pair[1][1], [str(each) for each in range(100)]
    (mqtt_port,) = [
        each["port"] for each in new.api("GET", "overview")["listeners"] if each["protocol"] == "mqtt"
    ]
    fill(old, "durable", 0)
    with ExitStack() as on_new, ExitStack() as on_old:
        publisher = on_old.enter_context(channel_to(other, "shop"))
        publisher.queue_bind("durable", "amq.topic", "#")
        publisher.queue_bind("durable", "amq.direct", "eur")
        with channel_to(old, "shop") as before:
            before.queue_declare("mine", exclusive=True)
            before.queue_bind("mine", "amq.direct", "eur")
            command = on_new.enter_context(migrate(old, new, *SOON))
            command.wait_until(lambda: list(links(new).values()) == ["running"] * 2)
        # RabbitMQ deletes the queue after the connection has closed, and meanwhile may nack what is routed to it.
        command.wait_until(lambda: "mine" not in queue_names(other))
        after = on_new.enter_context(channel_to(new, "shop"))
        after.queue_declare("mine", exclusive=True)
        after.queue_bind("mine", "amq.direct", "eur")
        for number in numbers:  # at once: the relay has the subscriber's binding from the old broker
            publisher.basic_publish(Message(number, user_id="guest"), "amq.direct", "eur")

        after.exchange_declare("private", "fanout")
        after.exchange_bind("private", "amq.match", arguments={"x-match": "all", "kind": "price"})
        after.queue_declare("fleeting", auto_delete=True)
        after.queue_bind("fleeting", "private")
        devices = [
            on_new.enter_context(device(mqtt_port, name, is_clean=name == "clean"))
            for name in ("clean", "kept")
        ]
        command.wait_until(lambda: relay_keys(old) >= {("amq.topic", "home.*.lamp"), ("amq.match", "")})
        sensor, _ = on_old.enter_context(device(other.amqp + MQTT_OFFSET, "sensor"))
        for number in numbers:
            publisher.basic_publish(Message(number, application_headers={"kind": "price"}), "amq.match")
            sensor.publish("home/hall/lamp", number, qos=1).wait_for_publish(WAIT_S_MAX)
        on_old.close()

        assert "left 0" in command.end()
        assert ready(new, "durable") == [200]
        for name in ("mine", "fleeting"):
            assert after.queue_declare(name, passive=True).message_count == 100
            assert [after.basic_get(name, no_ack=True).body for _ in numbers] == numbers
        for _, events in devices:
            assert [events.get(timeout=WAIT_S_MAX) for _ in numbers] == numbers and events.empty()
    assert queue_names(old) == ["durable"] and new.api("GET", "parameters") == []
    assert not any(name.startswith(RELAY_PREFIX) for name in queue_names(new))


def test_relay_drops_the_binding_that_would_starve_an_alternate_exchange(old: Node, new: Node) -> None:
    fill(old, "rest", 0)
    keys = ["", "a~b", "typed", "a/b %2F#ü", ".."]
    with channel_to(old, "shop") as channel:
        arguments = {"alternate-exchange": "amq.fanout"}
        channel.exchange_declare("prices", "direct", durable=True, auto_delete=False, arguments=arguments)
        channel.queue_bind("rest", "amq.fanout")
        channel.queue_declare("mine", exclusive=True)
        for key in keys:
            channel.queue_bind("mine", "prices", key, arguments={"n": 1} if key == "typed" else None)
        with migrate(old, new) as command:
            command.wait_until(lambda: relay_keys(old) == {("prices", key) for key in keys})
            channel.queue_delete("mine")
            command.wait_until(lambda: not relay_keys(old))
            channel.basic_publish(Message("unwanted"), "prices", "")
            command.wait_until(lambda: links(new, "forwarded").get("rest") == 1)


def test_relay_of_a_killed_command_is_bounded_and_goes_with_stop(old: Node, new: Node) -> None:
    with channel_to(old, "shop") as channel:
        channel.queue_declare("mine", exclusive=True)
        channel.queue_bind("mine", "amq.fanout")
        with migrate(old, new) as killed:
            killed.wait_until(lambda: list(links(new).values()) == ["running"])
        (relay,) = [
            row for row in old.api("GET", "queues/shop") if RELAY_PURPOSE in row["arguments"].values()
        ]
        assert relay["arguments"].keys() >= {"x-expires", "x-max-length", "x-max-length-bytes"}
        migrate(old, new, line=STOP).end()
        assert queue_names(old) == ["mine"] and new.api("GET", "parameters") == []
