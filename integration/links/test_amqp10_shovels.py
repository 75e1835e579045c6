"""Shovels over AMQP 1.0 with the real RabbitMQ and the real Artemis. `pytest -s` shows the figures."""

import itertools
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pika
import pytest

from bench.rabbitmq import Missing
from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from integration.links.amqp10_messages import LARGE_BYTES, assert_unchanged, number_of, receive, sample, send
from integration.links.amqp10_peers import SMALL, ArtemisPeer, Peer, RabbitMqPeer, running
from integration.links.numbered_queue import QUEUE
from integration.links.proxy import Proxy
from integration.links.shovels import await_link
from integration.links.under_faults import FAULTS, HEARTBEAT_S, Amqp091Side, Trial, judge
from integration.nothing_lost import connected
from node.protocols.amqp10.wire.sections import (
    Header,
    Message,
    Properties,
    data_body,
    decode_message,
    encode_message,
)

pytestmark = [
    pytest.mark.long,
    pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated"),
]
both_ways = pytest.mark.parametrize("route", ["to", "from"], indirect=True)
pushed = pytest.mark.parametrize("route", ["to"], indirect=True)
pulled = pytest.mark.parametrize("route", ["from"], indirect=True)

_names = itertools.count()


@dataclass
class Route:
    """A queue of one name in both brokers, and the shovel between them."""

    node: Node
    peer: Peer
    name: str
    is_pulled: bool

    @property
    def ends(self) -> list[tuple[int, str]]:
        """The port and the address of the source, and of the destination."""
        near, far = (self.node.amqp, f"/queues/{self.name}"), (self.peer.port, self.peer.address(self.name))
        return [far, near] if self.is_pulled else [near, far]

    def declare(self, arguments: dict[str, object] | None = None) -> None:
        self.node.api("PUT", f"queues/%2F/{self.name}", {"durable": True, "arguments": arguments or {}})
        self.peer.declare(self.name)

    def start(self, uri: str = "", **keys: object) -> None:
        """A key that is None is left out."""
        far, near = ("src", "dest") if self.is_pulled else ("dest", "src")
        value = {
            f"{far}-protocol": "amqp10",
            f"{far}-uri": uri or f"amqp://guest:guest@{HOST}:{self.peer.port}",
            f"{far}-address": self.peer.address(self.name),
            f"{near}-uri": "amqp://",
            f"{near}-queue": self.name,
            "reconnect-delay": 1,
            **{key.replace("_", "-"): each for key, each in keys.items()},
        }
        given = {key: each for key, each in value.items() if each is not None}
        self.node.api("PUT", f"parameters/shovel/%2F/{self.name}", {"value": given})

    def row(self, **fields: object) -> Any:
        return await_link(self.node, self.name, **fields)

    def assert_carries(self, messages: Sequence[bytes]) -> None:
        send(*self.ends[0], messages)
        self.row(forwarded=len(messages))
        for got, sent in zip(receive(*self.ends[1], len(messages)), messages, strict=True):
            assert_unchanged(got, sent)


@pytest.fixture(scope="module", params=[RabbitMqPeer, ArtemisPeer], ids=["rabbitmq", "artemis"])
def peer(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peer]:
    try:
        with running(request.param, tmp_path_factory.mktemp("peer")) as broker:
            yield broker
    except Missing as error:
        pytest.skip(str(error))


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Cluster(tmp_path_factory.mktemp("warren"), nodes=1) as cluster:
        yield cluster.nodes[0]
        assert "Traceback" not in cluster.nodes[0].log()


@pytest.fixture
def route(request: pytest.FixtureRequest, node: Node, peer: Peer) -> Iterator[Route]:
    made = Route(node, peer, f"queue{next(_names)}", is_pulled=request.param == "from")
    made.declare()
    yield made
    for each in node.api("GET", "parameters/shovel"):
        node.api("DELETE", f"parameters/shovel/%2F/{each['name']}")


# -- messages


@both_ways
def test_all_sections_arrive_unchanged(route: Route) -> None:
    route.start()
    route.assert_carries(
        [sample(number, size) for size in (0, 100, 70_000, LARGE_BYTES) for number in range(7)]
    )


@pulled
def test_both_ends_may_be_at_the_peer(route: Route) -> None:
    peer, messages = route.peer, [sample(number) for number in range(28)]
    peer.declare("second")
    uri = f"amqp://guest:guest@{HOST}:{peer.port}"
    route.start(dest_protocol="amqp10", dest_uri=uri, dest_address=peer.address("second"), dest_queue=None)
    send(*route.ends[0], messages)
    for got, sent in zip(receive(peer.port, peer.address("second"), len(messages)), messages, strict=True):
        assert_unchanged(got, sent)


@both_ways
def test_forward_headers_leave_the_bare_message_alone(route: Route) -> None:
    route.start(dest_add_forward_headers=True, dest_add_timestamp_header=True)
    send(*route.ends[0], [sample(0)])
    (got,) = receive(*route.ends[1], 1)
    assert_unchanged(got, sample(0))
    assert any("shovelled" in key for key in decode_message(got).annotations)


@pushed
def test_a_dead_letter_of_amqp091_keeps_its_properties(route: Route) -> None:
    properties = pika.BasicProperties(
        message_id="id", user_id="guest", timestamp=7, priority=3, expiration="0", headers={"n": -5, "t": {}}
    )
    with connected(route.node) as channel:
        arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": route.name}
        channel.queue_declare(f"{route.name}.dying", durable=True, arguments=arguments)
        channel.basic_publish("", f"{route.name}.dying", b"body", properties)
    route.start()
    route.row(forwarded=1)
    got = decode_message(*receive(*route.ends[1], 1))
    assert (got.value, got.header.priority, got.application_properties) == (b"body", 3, {"n": -5})
    assert got.properties == Properties("id", b"guest", creation_time=7000)
    assert got.annotations["x-first-death-reason"] == "expired"


@pulled
def test_an_exchange_routes_by_application_properties(route: Route) -> None:
    """The second message has nothing of which to make a routing key."""
    bare = encode_message(Message(application_properties={"int": -5}, body=data_body(b"bare")))
    with connected(route.node) as channel:
        channel.queue_bind(route.name, "amq.headers", arguments={"int": -5})
        route.start(dest_queue=None, dest_exchange="amq.headers")
        send(*route.ends[0], [sample(0), bare])
        route.row(forwarded=2)
        method, properties, body = channel.basic_get(route.name, auto_ack=True)
    assert (properties.message_id, properties.headers["number"]) == ("id-0", 0)
    assert body == decode_message(sample(0)).value
    assert method.routing_key == ("a.subject" if isinstance(route.peer, ArtemisPeer) else route.name)


@both_ways
@pytest.mark.parametrize("count", [0, 10])
def test_a_shovel_that_deletes_itself_leaves_the_rest(route: Route, count: int) -> None:
    send(*route.ends[0], map(sample, range(30)))
    route.start(src_delete_after=count)
    assert wait_for(lambda: not route.node.api("GET", "parameters/shovel"), ANSWER_S_MAX), route.row()
    send(*route.ends[1], [sample(99)])
    assert list(map(number_of, receive(*route.ends[1], count + 1))) == [*range(count), 99]
    assert list(map(number_of, receive(*route.ends[0], 30 - count))) == [*range(count, 30)]


@pulled
def test_queue_length_moves_what_waits(route: Route) -> None:
    send(*route.ends[0], map(sample, range(30)))
    route.start(src_delete_after="queue-length")
    assert wait_for(lambda: not route.node.api("GET", "parameters/shovel"), ANSWER_S_MAX), route.row()
    assert _checked_numbers(receive(*route.ends[1], 30)) == [*range(30)]
    assert not route.peer.declare(route.name)


@both_ways
def test_sparse_and_odd_messages_arrive_unchanged(route: Route) -> None:
    plain, long = Message(Header(True), body=data_body(b"")), "é" * 300
    messages = [
        plain,
        replace(plain, header=Header(False)),
        replace(plain, properties=Properties(long, None, long, long, long, long, group_id=long)),
        replace(plain, application_properties={long: 1, "CC": "a", "BCC": "b", "wide": "w" * 20_000}),
    ]
    if route.is_pulled and isinstance(route.peer, ArtemisPeer):  # the others check it
        messages.append(replace(plain, properties=Properties(user_id=b"alice")))
    route.start()
    route.assert_carries(list(map(encode_message, messages)))


# -- what only one of the brokers has


def _only(kind: type[Peer], route: Route) -> Any:
    if not isinstance(route.peer, kind):
        pytest.skip(f"only for {kind.name}")
    return route.peer


@pulled
def test_a_topic_keeps_its_messages_for_a_paused_shovel(route: Route) -> None:
    _only(ArtemisPeer, route)
    route.name = f"topic.{route.name}"
    route.declare()
    route.start()
    route.row(state="running")
    route.node.api("PUT", f"links/%2F/shovel/{route.name}/pause")
    route.row(state="paused")
    send(*route.ends[0], map(sample, range(5)))
    route.node.api("DELETE", f"links/%2F/shovel/{route.name}/pause")
    route.row(forwarded=5)


@pulled
def test_a_selector_leaves_the_other_messages(route: Route) -> None:
    _only(ArtemisPeer, route)
    send(*route.ends[0], map(sample, range(5)))
    route.start(src_consumer_args={"apache.org:selector-filter:string": "number > 2"})
    assert _checked_numbers(receive(*route.ends[1], 2)) == [3, 4]
    assert wait_for(lambda: route.peer.declare(route.name) == 3, ANSWER_S_MAX)


@pushed
def test_an_address_that_artemis_creates_by_itself_has_a_queue(route: Route) -> None:
    peer = _only(ArtemisPeer, route)
    route.start(dest_address="automatic.orders")
    send(*route.ends[0], [sample(0)])
    route.row(forwarded=1)
    assert peer.declare("automatic.orders") == 1


@pushed
@pytest.mark.parametrize("capability", [None, "topic", "none"])
@pytest.mark.parametrize("prefix", ["topic.", "automatic.topic."])
def test_the_subscribers_of_a_topic_get_its_messages(
    route: Route, prefix: str, capability: str | None
) -> None:
    peer, topic = _only(ArtemisPeer, route), prefix + route.name
    peer.declare(topic)
    route.start(dest_address=topic, dest_capability=capability)
    send(*route.ends[0], [sample(0)])
    assert not route.row(forwarded=1)["last_error"]
    assert peer.declare(topic) == 1


@pulled
def test_a_subscription_is_read_by_its_full_name(route: Route) -> None:
    peer, topic = _only(ArtemisPeer, route), f"topic.{route.name}"
    peer.declare(topic)
    send(peer.port, topic, [sample(0)])
    route.start(src_address=f"{topic}::{topic}")
    route.row(forwarded=1)


@pulled
@pytest.mark.parametrize(
    ("protocol", "declaration"),
    [
        ("amqp10", {"durable": True, "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 3}}),
        ("amqp091", {"durable": True, "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 3}}),
        ("amqp091", {"durable": True, "auto_delete": True}),
        ("amqp091", {"durable": False, "auto_delete": True}),
    ],
)
def test_pauses_of_a_blocked_shovel_lose_nothing(route: Route, protocol: str, declaration: Any) -> None:
    peer, node, source = _only(RabbitMqPeer, route), route.node, f"{route.name}.source"
    with pika.BlockingConnection(pika.ConnectionParameters(HOST, peer.port)) as connection:
        connection.channel().queue_declare(source, **declaration)
    bodies = [b"%d" % number for number in range(50)]
    messages = [encode_message(Message(Header(True), body=data_body(body))) for body in bodies]
    send(peer.port, peer.address(source), messages)
    full = {"pattern": f"^{route.name}$", "definition": {"max-length": 0, "overflow": "reject-publish"}}
    node.api("PUT", f"policies/%2F/{route.name}", full)
    if protocol == "amqp10":
        route.start(src_address=peer.address(source))
    else:
        route.start(src_protocol=protocol, src_address=None, src_queue=source)
    for _ in range(6):
        route.row(state="blocked")
        node.api("PUT", f"links/%2F/shovel/{route.name}/pause")
        route.row(state="paused")
        node.api("DELETE", f"links/%2F/shovel/{route.name}/pause")
    node.api("DELETE", f"policies/%2F/{route.name}")
    route.row(forwarded=50)
    assert [decode_message(each).value for each in receive(*route.ends[1], 50)] == bodies


@pulled
def test_a_shovel_keeps_the_order_while_its_prefetch_grows(route: Route) -> None:
    """After a pause the prefetch doubles, and each doubling cancels a consumer of the returned messages."""
    _only(RabbitMqPeer, route)
    node = route.node
    bodies = [b"%d" % number for number in range(600)]
    send(*route.ends[0], [encode_message(Message(Header(True), body=data_body(body))) for body in bodies])
    full = {"pattern": f"^{route.name}$", "definition": {"max-length": 0, "overflow": "reject-publish"}}
    node.api("PUT", f"policies/%2F/{route.name}", full)
    route.start(src_protocol="amqp091", src_address=None, src_queue=route.name)
    route.row(state="blocked")
    node.api("PUT", f"links/%2F/shovel/{route.name}/pause")
    route.row(state="paused")
    node.api("DELETE", f"policies/%2F/{route.name}")
    node.api("DELETE", f"links/%2F/shovel/{route.name}/pause")
    route.row(forwarded=600)
    assert [decode_message(each).value for each in receive(*route.ends[1], 600)] == bodies


@pulled
def test_a_stream_is_read_from_its_offset_with_whole_messages(route: Route) -> None:
    peer = _only(RabbitMqPeer, route)
    route.name += ".stream"
    with pika.BlockingConnection(pika.ConnectionParameters(HOST, peer.port)) as connection:
        connection.channel().queue_declare(route.name, durable=True, arguments={"x-queue-type": "stream"})
    route.start(src_consumer_args={"rabbitmq:stream-offset-spec": "first"})
    route.assert_carries(list(map(sample, range(7))))
    route.node.api("PUT", f"links/%2F/shovel/{route.name}/pause")
    route.row(state="paused")
    send(*route.ends[0], map(sample, range(7, 600)))
    route.node.api("DELETE", f"links/%2F/shovel/{route.name}/pause")
    assert not route.row(forwarded=600, backlog=0)["last_error"]


@pushed
def test_a_queue_is_declared_in_the_vhost_of_the_uri(route: Route) -> None:
    peer = _only(RabbitMqPeer, route)
    peer.control("add_vhost", "paris")
    peer.control("set_permissions", "-p", "paris", "guest", ".*", ".*", ".*")
    route.start(uri := f"amqp://guest:guest@{HOST}:{peer.port}/paris")
    send(*route.ends[0], [sample(0)])
    route.row(forwarded=1)
    with pika.BlockingConnection(pika.URLParameters(uri)) as connection:
        assert connection.channel().queue_declare(route.name, passive=True).method.message_count == 1


@pushed
def test_an_unroutable_message_waits_for_a_binding(route: Route) -> None:
    peer = _only(RabbitMqPeer, route)
    route.start(dest_address="/exchanges/amq.direct/key")
    send(*route.ends[0], map(sample, range(5)))
    assert "bind" in route.row(state="blocked")["reason"]
    with pika.BlockingConnection(pika.ConnectionParameters(HOST, peer.port)) as connection:
        connection.channel().queue_bind(route.name, "amq.direct", "key")
    assert _checked_numbers(receive(*route.ends[1], 5)) == [*range(5)]


# -- connections


@both_ways
def test_tls_is_verified(route: Route) -> None:
    uri = f"amqps://guest:guest@{HOST}:{route.peer.tls_port}"
    route.start(uri)
    assert "certificate" in route.row(state="failed")["reason"]
    route.start(f"{uri}?cacertfile={route.peer.ca.file}&fail_if_no_peer_cert=true")
    route.assert_carries([sample(0), sample(1, LARGE_BYTES)])


@both_ways
@pytest.mark.parametrize("sasl", ["anon", "none", "external"])
def test_a_login_without_a_password_works_or_says_why_not(route: Route, sasl: str) -> None:
    peer = route.peer
    certificate, key = peer.ca.make("guest")
    files = f"cacertfile={peer.ca.file}&certfile={certificate}&keyfile={key}"
    route.start(f"amqps://{HOST}:{peer.tls_port}?sasl={sasl}&{files}")
    if (peer.name, sasl) in (("RabbitMQ", "none"), ("Artemis", "external")):
        print(reason := route.row(state="failed")["reason"])
        assert "sasl" in reason.lower()
    else:
        route.assert_carries([sample(0)])


@both_ways
def test_a_wrong_password_is_named_but_not_shown(route: Route) -> None:
    route.start(f"amqp://guest:hush@{HOST}:{route.peer.port}")
    print(reason := route.row(state="failed")["reason"])
    assert "password" in reason
    assert "hush" not in f"{route.row()}{route.node.api('GET', 'shovels')}{route.node.log()}"


@both_ways
def test_a_missing_address_is_tried_until_it_exists(route: Route) -> None:
    route.name += ".late"
    route.start(**{"src_predeclared" if route.is_pulled else "dest_predeclared": True})
    print(reason := route.row(state="failed")["reason"])
    assert "not-found" in reason
    route.declare()
    route.assert_carries([sample(0)])


@pulled
def test_heartbeats_keep_an_idle_shovel_connected(route: Route) -> None:
    route.start(f"amqp://guest:guest@{HOST}:{route.peer.port}?idle_time_out=2000")
    route.row(state="running")
    time.sleep(5)
    route.assert_carries([sample(0)])
    assert not route.row()["last_error"]


@both_ways
def test_a_full_destination_blocks_the_shovel_and_loses_nothing(route: Route) -> None:
    """Artemis lets a sender use up its 1,000 credits."""
    count, numbers = 300, []
    if route.is_pulled:
        route.node.change_queue(route.name, {"x-max-length": 100, "x-overflow": "reject-publish"})
    else:
        route.name = SMALL + route.name
        route.declare()
        count = 2_500 if isinstance(route.peer, ArtemisPeer) else count
    send(*route.ends[0], map(sample, range(count)))
    route.start()
    reason = route.row(state="blocked")["reason"]
    while missing := count - len(set(numbers)):
        numbers += _checked_numbers(receive(*route.ends[1], missing))
    print(reason, found := judge(numbers, count))
    assert (found.lost, found.twice) == (0, 0) and "full" in reason
    route.row(state="running", forwarded=count)


# -- faults


class WarrenSide(Amqp091Side):
    """Its clients speak AMQP 1.0."""

    def fill(self, count: int) -> None:
        send(self.port, f"/queues/{QUEUE}", map(sample, range(count)))

    def drain(self) -> Sequence[int]:
        return _checked_numbers(receive(self.port, f"/queues/{QUEUE}", self.declare()))


@dataclass(frozen=True)
class PeerSide:
    broker: Peer
    queue: str

    def end(self, ports: Sequence[int]) -> dict[str, object]:
        uris = [f"amqp://guest:guest@{HOST}:{port}?idle_time_out={2_000 * HEARTBEAT_S}" for port in ports]
        return {"protocol": "amqp10", "uri": uris, "address": self.broker.address(self.queue)}

    def declare(self) -> int:
        return self.broker.declare(self.queue)

    def fill(self, count: int) -> None:
        send(self.broker.port, self.broker.address(self.queue), map(sample, range(count)))

    def drain(self) -> Sequence[int]:
        return _checked_numbers(receive(self.broker.port, self.broker.address(self.queue), self.declare()))

    def is_empty(self) -> bool:
        return self.broker.is_empty(self.queue)


@pytest.mark.parametrize("direction", ["to", "from"])
def test_kills_on_both_sides_lose_nothing_and_keep_the_order(
    peer: Peer, direction: str, tmp_path: Path
) -> None:
    faults, count = FAULTS[:5], 6_000
    with Proxy([peer.port], delay_s=0.005) as proxy, Cluster(tmp_path) as cluster:
        trial = Trial(WarrenSide(cluster), PeerSide(peer, direction), proxy, is_pulled=direction == "from")
        found = trial.run(count, faults, 20, print)
    print(f"{direction} {peer.name}, {count:,} messages, all unchanged: {found}")
    assert (found.lost, found.overtaken, found.faults) == (0, 0, len(faults))


def _checked_numbers(messages: Sequence[bytes]) -> list[int]:
    numbers = list(map(number_of, messages))
    for message, number in zip(messages, numbers, strict=True):
        assert_unchanged(message, sample(number))
    return numbers
