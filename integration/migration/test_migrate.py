"""`warren migrate` by the manual: from another Warren, and from RabbitMQ where that is installed."""

import re
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from amqp import Message

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from integration.migration.manual import (
    BACK,
    EVERYTHING,
    INSPECT,
    PASSWORD,
    SOON,
    START,
    STOP,
    Command,
    add_vhost,
    channel_to,
    fill,
    links,
    ready,
    real_rabbitmq,
)
from node.cli.migrate.probe import PIPELINED_MAX, Probe
from node.links.uri import Uri

STREAM = {"x-queue-type": "stream"}
PROPERTIES = {
    "user_id": "anna",
    "priority": 3,
    "expiration": "900000",
    "application_headers": {"CC": ["copy"], "n": 1},
}


@pytest.fixture(scope="module", params=["warren", pytest.param("rabbitmq", marks=pytest.mark.long)])
def old(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    if request.param == "rabbitmq":
        with real_rabbitmq(["rabbitmq_shovel"]) as node:
            yield node
    else:
        with Cluster(tmp_path_factory.mktemp("old"), nodes=1, name="old") as cluster:
            yield cluster.nodes[0]


@pytest.fixture
def new(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Cluster(tmp_path_factory.mktemp("new"), nodes=1) as cluster:
        yield cluster.nodes[0]
        assert "hunter2" not in cluster.nodes[0].log()


@pytest.fixture
def shop(old: Node) -> Iterator[None]:
    add_vhost(old, "shop")
    yield
    old.api("DELETE", "vhosts/shop")


def test_steps_of_the_manual(old: Node, new: Node, shop: None) -> None:
    old.api("PUT", "users/anna", {"password": "anna", "tags": ""})
    old.api("PUT", "permissions/shop/anna", EVERYTHING)
    old.api("PUT", "users/former", {"password": "former", "tags": ""})
    with channel_to(old, "shop", "anna") as channel:
        for queue in ("orders", "copy"):
            fill(old, queue, 0)
            channel.queue_bind(queue, "amq.topic", "order.*")
        for number in range(20):
            channel.basic_publish(Message(str(number), **PROPERTIES), "amq.topic", f"order.{number}")
        channel.basic_qos(0, 1, False)
        channel.basic_consume("orders", callback=lambda _: None)

        before = new.api("GET", "definitions")
        assert re.search("orders .* waits: it has consumers", Command(INSPECT, old, new).end())
        assert new.api("GET", "definitions") == before
        with Command(START, old, new) as killed:
            killed.wait_until(lambda: links(new, "forwarded") == {"copy": 20})
    new.api("DELETE", "users/former")
    fill(old, "late", 2)
    assert "moving the other way" in Command(BACK, old, new).end(1)
    assert "done: moved 42, doubtful 1, left 0" in Command(START, old, new, *SOON).end()

    assert new.api("GET", "parameters") == []
    assert "former" not in [user["name"] for user in new.api("GET", "users")]
    assert (ready(old, "orders", "copy"), ready(new, "orders", "copy")) == ([0, 0], [20, 20])
    with channel_to(new, "shop", "anna" if old.name == "rabbit" else "guest") as channel:
        for number in range(19):
            message = channel.basic_get("orders", no_ack=True)
            address = message.delivery_info["exchange"], message.delivery_info["routing_key"]
            assert (message.body, *address) == (str(number), "amq.topic", f"order.{number}")
            assert message.properties == {**PROPERTIES, "content_encoding": "utf-8"}

    fill(new, "newer", 3)
    Command(STOP, old, new).end()
    assert "done: moved 26, doubtful 0, left 0" in Command(BACK, old, new, *SOON).end()
    assert ready(old, "orders", "copy", "late", "newer") == [1, 20, 2, 3]


def settings(node: Node, queue: str) -> dict[str, Any]:
    return {key: each["value"] for key, each in node.api("GET", f"queues/shop/{queue}")["settings"].items()}


def test_queue_with_other_settings_stops_it(old: Node, new: Node, shop: None) -> None:
    new.api("PUT", "vhosts/shop", {})
    new.api("PUT", "policies/shop/own", {"pattern": "^orders", "definition": {"message-ttl": 1}})
    for queue in ("orders", "mail"):
        fill(old, queue, 3)
    assert re.search("orders .* differs: message-ttl", Command(INSPECT, old, new).end())
    output = Command(START, old, new, *SOON).end(1)
    assert "stopped: moved 3, doubtful 0, left 3" in output and "done:" not in output
    assert (ready(old, "orders", "mail"), new.api("GET", "parameters")) == ([3, 0], [])
    new.api("DELETE", "policies/shop/own")
    assert "done: moved 3, doubtful 0, left 0" in Command(START, old, new, *SOON).end()


def test_tenant_moves_its_virtual_host_both_ways(old: Node, new: Node, shop: None) -> None:
    old.api("PUT", "users/tenant", {"password": PASSWORD, "tags": "policymaker,impersonator"})
    old.api("PUT", "permissions/shop/tenant", EVERYTHING)
    old.api("PUT", "policies/shop/short", {"pattern": "^orders", "definition": {"max-length": 9}})
    old.api("PUT", "operator-policies/shop/cap", {"pattern": "^orders", "definition": {"max-length": 8}})
    old.api("PUT", "exchanges/shop/sales", {"type": "topic", "durable": True})
    fill(old, "orders", 3)
    old.api("POST", "bindings/shop/e/sales/q/orders", {"routing_key": "#"})
    start, back = [line.replace("admin@", "tenant@") for line in (START, BACK)]
    assert "--vhost" in Command(start, old, new).end(1)
    options = (*SOON, "--vhost", "shop", "--from-amqp", f"amqp://{HOST}:{old.amqp}")
    output = Command(start, old, new, *options).end()
    assert "done: moved 3, doubtful 0, left 0" in output and "users and permissions are not copied" in output
    assert settings(new, "orders")["max-length"] == 8
    assert len(new.api("GET", "bindings/shop/e/sales/q/orders")) == 1

    fill(new, "newer", 2)
    new.api("POST", "bindings/shop/e/sales/q/newer", {"routing_key": "#"})
    assert "done: moved 5, doubtful 0, left 0" in Command(back, old, new, *options).end()
    assert len(old.api("GET", "bindings/shop/e/sales/q/newer")) == 1


def test_counts_are_asked_for_in_few_round_trips(old: Node, shop: None) -> None:
    """A queue that is gone ends the channel, and with it the questions behind."""
    for count, queue in enumerate("abc"):
        fill(old, queue, count)
    names = ["gone", "a", "gone", "gone", "b", *["c"] * (2 * PIPELINED_MAX), "gone"]
    probe = Probe(Uri("amqp", HOST, old.amqp, "shop", "guest", "guest"))
    with closing(probe), patch.object(probe, "write", wraps=probe.write) as write:
        counts = [each and each.message_count for each in probe.count(names)]
    assert counts == [None, 0, None, None, 1, *[2] * (2 * PIPELINED_MAX), None]
    assert write.call_count < 20


@pytest.mark.long
def test_queues_get_the_settings_that_they_have_on_rabbitmq(old: Node, new: Node, shop: None) -> None:
    if old.name != "rabbit":
        pytest.skip("Warren skips no policy")
    for name, key in (
        ("lazy", {"queue-mode": "lazy"}),
        ("poison", {"delivery-limit": 3}),
        ("aged", {"max-age": "1s"}),
    ):
        old.api(
            "PUT", f"policies/shop/{name}", {"pattern": f"^{name}", "definition": key | {"message-ttl": 1}}
        )
    old.api(
        "PUT",
        "operator-policies/shop/cap",
        {"pattern": "^poison", "definition": {"delivery-limit": 2, "max-length": 1}},
    )
    fill(old, "lazy", 5, {"x-queue-type": "quorum"})
    for queue in ("poison", "aged"):
        fill(old, queue, 5)
    fill(old, "lazy.classic", 0)
    assert "differs" not in Command(INSPECT, old, new).end()
    output = Command(START, old, new, *SOON).end()
    assert "done: moved 15, doubtful 0, left 0" in output and "RabbitMQ skips it for quorum_queues" in output
    assert ready(new, "lazy", "poison", "aged") == [5, 5, 5]
    assert (settings(new, "lazy")["delivery-limit"], settings(new, "lazy.classic")["message-ttl"]) == (20, 1)


def read_stream(node: Node, name: str) -> list[Message]:
    (count,), messages = ready(node, name), []
    with channel_to(node, "shop") as channel:
        channel.basic_consume(name, no_ack=True, callback=messages.append, arguments={"x-stream-offset": 0})
        while len(messages) < count:
            channel.connection.drain_events(timeout=ANSWER_S_MAX)
    return messages


def test_stream_is_copied_once_by_several_runs(old: Node, new: Node, shop: None) -> None:
    fill(old, "empty", 0, STREAM)
    for count in (5, 3):
        fill(old, "audit", count, STREAM)
        output = Command(START, old, new, *SOON).end()
        assert f"done: moved {count}, doubtful 0, left 0" in output and "new offsets" in output
    copies = read_stream(new, "audit")
    assert "".join(each.body for each in copies) == "01234012"
    assert [each.headers["x-original-stream-offset"] for each in copies] == list(range(8))
    assert "stays: a stream" in Command(BACK, old, new, "--dry-run").end()


@pytest.mark.long
def test_stream_is_copied_once_through_kills(old: Node, shop: None, tmp_path: Path) -> None:
    count = 100_000
    fill(old, "audit", 0, STREAM)
    with channel_to(old, "shop", confirms=False) as channel:
        for number in range(count):
            channel.basic_publish(Message(str(number)), "", "audit")
            if number % 1000 == 0:  # this client gives up on a socket that is not read for a second
                channel.queue_declare("audit", passive=True)
        assert wait_for(lambda: ready(old, "audit") == [count], ANSWER_S_MAX, 1)
    with Cluster(tmp_path) as cluster:
        first = cluster.nodes[0]
        with Command(START, old, first) as killed:
            killed.wait_until(lambda: links(first, "forwarded").get("audit", 0) > 5_000)
        (row,) = first.api("GET", "links")
        (owner,) = [node for node in cluster.nodes if node.name == row["node"].rpartition("@")[2]]
        owner.kill()
        assert row["forwarded"] < count
        cluster.restart(owner)
        assert f"done: moved {count:,}, doubtful 0, left 0" in Command(START, old, first, *SOON).end()
        assert [int(each.body) for each in read_stream(first, "audit")] == list(range(count))


@pytest.mark.long
def test_queues_that_could_lose_messages_wait_or_stay(old: Node, new: Node, shop: None) -> None:
    odd = "a/b %2F?#ü" + "x" * 240
    new.api("PUT", "vhosts/shop", {})
    fill(new, "short", 4)
    new.api("PATCH", "queues/shop/short", {"arguments": {"x-max-length": 8}})
    for queue in ("short", "skipped", odd):
        fill(old, queue, 5)
    fill(old, "reply", 5, auto_delete=True)
    fill(old, "expiring", 5, {"x-expires": 900_000})
    fill(old, "delay", 5, {"x-message-ttl": 900_000, "x-dead-letter-exchange": "amq.topic"})
    options = (*SOON, "--skip", "^skip", "--vhost", "shop")
    with Command(START, old, new, *options) as command:
        command.wait_until(lambda: list(links(new, "forwarded").values()) == [5])
        assert ready(old, "short", "expiring", "delay") == [5, 5, 5]
        new.api("PATCH", "queues/shop/short", {"arguments": {"x-max-length": 9}})
        command.wait_until(lambda: links(new, "forwarded").get("short") == 5)
        assert "stopped: moved 10" in Command(STOP, old, new).end()
        assert "another command has ended" in command.end(1)
    assert new.api("GET", "parameters") == []
    assert "done: moved 10, doubtful 0, left 10" in Command(START, old, new, *options, "--force", ".").end()
    assert ready(new, "short", "expiring", "delay", odd) == [9, 5, 5, 5]
    assert ready(old, "reply", "skipped") == [5, 5]


@pytest.mark.long
def test_shovel_yields_to_consumers_and_to_the_operator(old: Node, new: Node, shop: None) -> None:
    for queue in ("orders", "held", "from"):
        fill(old, queue, 1)
    value = {"src-uri": "amqp:///shop", "src-queue": "from", "dest-uri": "amqp:///shop", "dest-queue": "held"}
    old.api("PUT", "parameters/shovel/shop/own", {"value": value})
    with Command(START, old, new, "--skip", "from") as command, channel_to(old, "shop") as channel:
        command.wait_until(lambda: links(new) == {"orders": "running", "held": "running", "own": "paused"})
        new.api("PUT", "links/shop/shovel/migrate:held/pause", {})
        tag = channel.basic_consume("orders", callback=lambda _: None)
        command.wait_until(lambda: set(links(new).values()) == {"paused"})
        channel.basic_cancel(tag)
        fill(old, "late", 1)
        command.wait_until(lambda: links(new).get("late") == links(new)["orders"] == "running")
        assert links(new)["held"] == "paused"
    Command(STOP, old, new).end()
    assert [each["name"] for each in new.api("GET", "parameters")] == ["own"]


@pytest.mark.long
def test_mistakes_change_nothing(old: Node, new: Node, shop: None) -> None:
    before = new.api("GET", "definitions")
    assert "WARREN_FROM_PASSWORD" in Command(START, old, new, password="hunter2").end(1)
    assert "no virtual host 'shoq'" in Command(START, old, new, "--vhost", "shoq").end(1)
    assert "itself" in Command(START, old, new, "--from-amqp", f"amqp://guest:guest@{HOST}:{new.amqp}").end(1)
    old.api("DELETE", "permissions/shop/admin")
    assert "no permissions in the virtual host 'shop'" in Command(START, old, new).end(1)
    assert new.api("GET", "definitions") == before


@pytest.mark.long
@pytest.mark.parametrize(
    "setting", ["collect_statistics_interval = 3600000", "management_agent.disable_metrics_collector = true"]
)
def test_end_needs_no_statistics(new: Node, setting: str) -> None:
    with real_rabbitmq(settings=[setting]) as old:
        add_vhost(old, "shop")
        fill(old, "audit", 3, STREAM)
        fill(old, "orders", 5, {"x-queue-type": "quorum"})
        fill(
            old,
            "delay",
            5,
            {"x-message-ttl": 15_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "orders"},
        )
        output = Command(
            START, old, new, *SOON, "--from-amqp", f"amqp://{HOST}:{old.amqp}?stream_port=0"
        ).end()
        assert "done: moved 13, doubtful 0, left 0" in output
        assert ready(new, "orders", "delay", "audit") == [10, 0, 3]
