"""What RabbitMQ withholds from AMQP 0-9-1 arrives all the same: compressed batches, and the sections of AMQP 1.0."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from decimal import Decimal
from typing import Any

import amqp
import pytest

from integration.harness import ANSWER_S_MAX, Cluster, Node
from integration.helpers.amqp10_client import Amqp10Client
from integration.helpers.raw_stream import RawStream
from integration.migration.manual import START, Command, add_vhost, channel_to, real_rabbitmq
from node.links.rabbitmq.options import NEAR_LIMIT_WARNING, NO_PREVIEW_WARNING
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import (
    Header,
    Message,
    Properties,
    data_body,
    encode_message,
    value_body,
)
from node.protocols.amqp10.wire.types import Described, Symbol, Ulong, Uuid
from tests.protocols.stream import frames

pytestmark = pytest.mark.long
SOON = ("--settle", "1")
QUORUM, STREAM = {"x-queue-type": "quorum"}, {"x-queue-type": "stream"}
SINGLE = {"x-single-active-consumer": True}
FROM_FIRST = {(spec := Symbol("rabbitmq:stream-offset-spec")): Described(spec, "first")}
PROPERTIES = {
    "application_headers": {
        "table": {"a": [1]},
        "list": [None],
        "x-own": {"b": -2},
        "long": "x" * 5000,
        "n": 1.5,
    },
    **dict.fromkeys(("type", "app_id", "cluster_id", "correlation_id", "content_type", "reply_to"), "a b/c"),
    "user_id": "guest",
    "timestamp": 1_700_000_000,
    "delivery_mode": 2,
    "expiration": "900000",
}


@pytest.fixture(scope="module")
def rabbit() -> Iterator[Node]:
    with real_rabbitmq(["rabbitmq_stream"]) as node:
        add_vhost(node, "shop")
        yield node


@pytest.fixture
def old(rabbit: Node) -> Iterator[Node]:
    yield rabbit
    for queue in rabbit.api("GET", "queues"):
        rabbit.api("DELETE", f"queues/%2F/{queue['name']}")


@pytest.fixture
def new(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Cluster(tmp_path_factory.mktemp("new"), nodes=1) as cluster:
        yield cluster.nodes[0]


def rich(number: int) -> Message:
    """Many have the same body."""
    return Message(
        Header(durable=True),
        {Symbol("x-kind"): Symbol("rich")},
        Properties(Ulong(number), to="there", subject=f"s{number}", correlation_id=Uuid(number.to_bytes(16))),
        {"binary": b"text"},
        value_body({"n": 1}) if number % 2 else data_body(b"a") + data_body(b"b"),
        {Symbol("x-sum"): number},
    )


def declare(node: Node, queues: dict[str, Any]) -> None:
    with channel_to(node, "/") as channel:
        for name, arguments in queues.items():
            channel.queue_declare(name, durable=True, auto_delete=False, arguments=arguments)
            channel.queue_bind(name, "amq.topic", "#")


def fill(node: Node, pairs: int) -> None:
    with channel_to(node, "/") as channel, closing(Amqp10Client(node, manages=False)) as client:
        link = client.sender("/exchanges/amq.topic/new")
        for number in range(pairs):
            client.send_message(link, rich(number))
            channel.basic_publish(
                amqp.Message(b"%d" % number, **PROPERTIES if number % 2 else {}), "amq.topic", "old"
            )


def peek(node: Node, queue: str, count: int) -> list[Any]:
    """Over AMQP 0-9-1. The messages go back."""
    got: list[amqp.Message] = []
    with channel_to(node, "/") as channel:
        channel.basic_qos(0, count, False)
        channel.basic_consume(
            queue, callback=got.append, arguments={"x-stream-offset": 0} if queue == "log" else {}
        )
        while len(got) < count:
            channel.connection.drain_events(timeout=ANSWER_S_MAX)
    for each in got:
        headers = each.properties.setdefault("application_headers", {})
        for name in ("x-delivery-count", "x-acquired-count", "x-original-stream-offset"):
            headers.pop(name, None)
    return [
        (each.body, each.delivery_info["exchange"], each.delivery_info["routing_key"], each.properties)
        for each in got
    ]


def assert_rich(node: Node, queue: str, pairs: int) -> None:
    with closing(Amqp10Client(node, manages=False)) as client:
        link = client.receiver(p.Source(f"/queues/{queue}", filter=FROM_FIRST if queue == "log" else None))
        for number, got in enumerate([client.receive(link) for _ in range(2 * pairs)][::2]):
            assert (got.annotations["x-routing-key"], got.header.durable) == ("new", True)
            own = {key: value for key, value in got.annotations.items() if key == "x-kind"}
            assert encode_message(replace(got, header=Header(True), annotations=own)) == encode_message(
                rich(number)
            )


def address(old: Node, options: str) -> tuple[str, str]:
    return "--from-amqp", f"amqp://127.0.0.1:{old.amqp}?{options}"


def test_queues_with_both_kinds_of_message(old: Node, new: Node) -> None:
    pairs = 200
    queues = {
        "classic": {},
        "quorum": QUORUM,
        "single": SINGLE,
        "single-quorum": SINGLE | QUORUM,
        "returned": QUORUM,
    }
    declare(old, queues | {"model": {}})
    fill(old, pairs)
    expected = peek(old, "model", 2 * pairs)[1::2]
    peek(old, "returned", 300)  # more than one window
    output = Command(START, old, new, *SOON, "--skip", "model").end()
    assert "done: moved 2,000, doubtful 300" in output and "only the fields" not in output
    for queue in queues:
        assert peek(new, queue, 2 * pairs)[1::2] == expected
        assert_rich(new, queue, pairs)


@pytest.mark.parametrize("options", ["", "stream_port=0"])
def test_stream_with_both_kinds_of_message_and_a_dead_letter(old: Node, new: Node, options: str) -> None:
    pairs = 200
    declare(old, {"log": STREAM, "dead": {}})
    fill(old, pairs)
    with channel_to(old, "/") as channel:
        channel.queue_declare("dying", exclusive=True, arguments={"x-dead-letter-exchange": "amq.topic"})
        channel.basic_publish(amqp.Message(b"late", expiration="0"), "", "dying")
        expected = {queue: peek(old, queue, 2 * pairs + 1) for queue in ("log", "dead")}
    Command(START, old, new, *SOON, *address(old, options)).end()
    for queue, messages in expected.items():
        got = peek(new, queue, 2 * pairs + 1)
        assert (got[-1], got[1::2]) == (messages[-1], messages[1::2])
    assert_rich(new, "log", pairs)


def test_messages_that_cannot_be_read_twice_arrive_and_are_reported(old: Node, new: Node) -> None:
    declare(old, {"worn": QUORUM | {"x-delivery-limit": 10}})
    fill(old, 2)
    for _ in range(10):
        peek(old, "worn", 1)
    declare(old, {"decimal": QUORUM, "uuid": {}})
    with closing(Amqp10Client(old, manages=False)) as client:
        link = client.sender("/queues/uuid")
        for number in range(300):
            client.send_message(link, replace(rich(number), application_properties={"id": Uuid(bytes(16))}))
    with channel_to(old, "/") as channel:
        for price in (1, Decimal("1.5"), 2):
            channel.basic_publish(amqp.Message(b"", application_headers={"price": price}), "", "decimal")
    output = Command(START, old, new, *SOON).end()
    assert "done: moved 307," in output and NEAR_LIMIT_WARNING in output and NO_PREVIEW_WARNING in output
    assert [each[3]["application_headers"]["price"] for each in peek(new, "decimal", 3)] == [1, 1.5, 2]
    assert_rich(new, "worn", 2)
    assert [int(each[3]["message_id"]) for each in peek(new, "uuid", 300)] == list(range(300))


def test_compressed_batches_are_copied_or_stop_the_copy(old: Node, new: Node) -> None:
    declare(old, {"log": STREAM})
    bodies = []
    with RawStream(old) as client:
        client.call(frames.declare_publisher(9, 0, "log"))
        for number, codec in enumerate([*frames.CODECS, "none"]):
            bodies += (batch := [f"{codec} {at}".encode() for at in range(400)])
            client.publish(0, [(number, frames.sub_entry(list(map(frames.data_message, batch)), codec))])
            client.socket.sendall(frames.store_offset("reader", "log", number))
        with Command(START, old, new, *SOON, *address(old, "stream_port=0")) as command:
            command.wait_until(lambda: "no message for the offsets 400 to" in command.output)
        client.publish(0, [(9, frames.sub_entry([b"not AMQP"], "zstd"))])
    output = Command(START, old, new, *SOON).end()
    assert "done: moved 2,401, doubtful 0, left 0" in output and "NOT copied" not in output
    assert [each[0] for each in peek(new, "log", 2401)] == [*bodies, b"not AMQP"]
