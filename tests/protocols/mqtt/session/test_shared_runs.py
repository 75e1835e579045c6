"""Messages that different clients send in one turn travel together, and arrive as if each had travelled alone."""

import random
from collections.abc import Callable
from typing import Any

import pytest

from cluster.replication.envelope import Health
from node.broker.events import TRACE_EXCHANGE
from node.broker.metadata import changes
from node.broker.metadata.records import Scope
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.publishing.permit import Permit
from node.protocols.mqtt.session.publishing.publisher import Publishing
from tests.amqp_client import Received
from tests.node.parts import context_of, health_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet, kinds
from tests.protocols.mqtt.session.permissions import NOT_AUTHORIZED, add_user, confine_guest, topics
from tests.sweeps import sweep


@pytest.fixture
def fleet() -> Fleet:
    return Fleet(1)


def results_of(monkeypatch: pytest.MonkeyPatch, owner: type, name: str) -> list[Any]:
    """What each call of a method returns from now on."""
    method, results = getattr(owner, name), []

    def note(*arguments: Any, **keywords: Any) -> Any:
        results.append(method(*arguments, **keywords))
        return results[-1]

    monkeypatch.setattr(owner, name, note)
    return results


def in_one_turn(fleet: Fleet, *reads: tuple[Device, bytes]) -> None:
    for device, data in reads:
        device.socket.send(data)
    fleet.wait()


def reporting(fleet: Fleet, topic: str, **login: Any) -> Device:
    """A device that has repeated its topic often enough for a permit. Its messages are empty."""
    device = fleet.connect(**login)
    for _ in range(2):
        device.publish(topic, b"")
    return device


def news(device: Device) -> list[tuple[str, bytes]]:
    return [each for each in device.messages() if each[1]]


@pytest.mark.parametrize(("is_persistent", "write_count"), [(False, 1), (True, 3)])
@pytest.mark.parametrize("node", [1, 2])
def test_messages_of_many_devices_are_written_together(
    monkeypatch: pytest.MonkeyPatch, node: int, is_persistent: bool, write_count: int
) -> None:
    """The first two messages for a queue do not wait for the others."""
    fleet = Fleet(node)
    subscriber = fleet.persistent("s", node) if is_persistent else fleet.connect(node=node)
    subscriber.subscribe(("d/+", 1))
    sent = {fleet.connect(): (f"d/{number}", b"x" * 40 * number) for number in range(8)}
    writes = results_of(monkeypatch, Outbound, "write")
    in_one_turn(fleet, *[(device, wire.publish(*message, qos=1)) for device, message in sent.items()])
    got = subscriber.take()
    assert [(each.topic, each.payload) for each in got] == list(sent.values())
    assert (len({each.packet_id for each in got}), len(writes) <= write_count) == (8, True)
    assert [kinds(device.take()) for device in sent] == [[("PUBACK", 0)]] * 8


@pytest.mark.parametrize("is_persistent", [False, True])
def test_each_subscriber_gets_a_run_on_its_own_terms(fleet: Fleet, is_persistent: bool) -> None:
    def subscriber(name: str, **options: Any) -> Device:
        device = (fleet.persistent if is_persistent else fleet.connect)(name, **options)
        device.subscribe(("d/+", 1))
        return device

    confined = subscriber("confined", **add_user(fleet, "ann", r"^d\.[13]$"))
    narrow = subscriber("narrow", properties={"receive_maximum": 3})
    small = subscriber("small", properties={"maximum_packet_size": 100})
    aliased = subscriber("aliased", properties={"topic_alias_maximum": 2})
    sent = [(f"d/{number % 4}", b"x" * (200 if number == 2 else number)) for number in range(6)]
    in_one_turn(fleet, *[(fleet.connect(), wire.publish(*each, qos=1)) for each in sent])
    assert confined.messages() == sent[1::2]
    assert small.messages() == sent[:2] + sent[3:]
    named = [((each.topic, each.payload), each.get("topic_alias")) for each in aliased.take()]
    assert named == list(zip(sent, [1, 2, None, None, 1, 2], strict=True))
    first = narrow.take()
    rest = narrow.send(*[wire.ack("PUBACK", each.packet_id) for each in first])
    assert (len(first), [(each.topic, each.payload) for each in first + rest]) == (3, sent)


@pytest.mark.parametrize(("allowed", "expected"), [("[12]", ["d/1", "d/2"]), ("[02]", ["d/2"])])
def test_the_waiting_rest_of_a_run_obeys_a_new_permission(
    fleet: Fleet, allowed: str, expected: list[str]
) -> None:
    subscriber = fleet.connect(properties={"receive_maximum": 1})
    subscriber.subscribe(("d/+", 1))
    in_one_turn(fleet, *[(fleet.connect(), wire.publish(f"d/{number}", qos=1)) for number in range(3)])
    confine_guest(fleet, rf"^d\.{allowed}$")
    got, seen = subscriber.take(), []
    while got := subscriber.send(wire.ack("PUBACK", got[0].packet_id)):
        seen.append(got[0].topic)
    assert seen == expected


@pytest.mark.parametrize("is_persistent", [False, True])
def test_a_message_overtakes_no_earlier_one_of_its_sender(fleet: Fleet, is_persistent: bool) -> None:
    """`a` and `b` go different ways, which meet at one subscriber."""
    connect = fleet.persistent if is_persistent else fleet.connect
    both, one = connect("both"), connect("one")
    both.subscribe(("+", 0))
    one.subscribe(("b", 0))
    others, sender = [reporting(fleet, "a") for _ in range(2)], reporting(fleet, "b")
    sent = [(topic, b"%d" % number) for number, topic in enumerate("bbaba", 1)]
    reads = [(sender, wire.publish(*each)) for each in sent]
    in_one_turn(fleet, *[(other, wire.publish("a")) for other in others], *reads)
    assert news(both) == sent


def test_no_local_spares_only_the_own_messages(fleet: Fleet) -> None:
    member, other = fleet.connect(), fleet.connect()
    member.subscribe(("d/+", 4))
    in_one_turn(
        fleet,
        *[(each, wire.publish(topic)) for each, topic in ((other, "d/1"), (member, "d/2"), (other, "d/3"))],
    )
    assert topics(member) == ["d/1", "d/3"]


def test_a_change_of_filters_divides_a_run(fleet: Fleet) -> None:
    leaving, coming = fleet.subscriber("d/+"), fleet.connect()
    staying, device = fleet.subscriber("d/+"), reporting(fleet, "d/1")
    leaving.take()
    in_one_turn(
        fleet,
        (device, wire.publish("d/1", b"1")),
        (leaving, wire.unsubscribe(2, "d/+")),
        (coming, wire.subscribe(1, ("d/+", 0))),
        (device, wire.publish("d/1", b"2")),
    )
    assert [each.payload if each.kind == "PUBLISH" else each.kind for each in leaving.take()] == [
        b"1",
        "UNSUBACK",
    ]
    assert (news(coming), news(staying)) == ([("d/1", b"2")], [("d/1", b"1"), ("d/1", b"2")])


# Permits


def test_a_permit_ends_with_the_permission(fleet: Fleet) -> None:
    subscriber, device = fleet.subscriber("t"), fleet.connect(**add_user(fleet, "ann"))
    assert [kinds(device.publish("t", b"", qos=1)) for _ in range(3)] == [[("PUBACK", 0)]] * 3
    fleet.change(changes.set_topic_permission(0, "ann", "/", "amq.topic", "^$", "^$"))
    assert (kinds(device.publish("t", qos=1)), news(subscriber)) == ([("PUBACK", NOT_AUTHORIZED)], [])


@pytest.mark.parametrize(("is_persistent", "node"), [(False, 1), (True, 1), (False, 2)])
def test_a_permit_keeps_nothing_from_a_new_subscriber(is_persistent: bool, node: int) -> None:
    fleet = Fleet(node)
    fleet.subscriber("t")
    fleet.persistent("other").subscribe(("u", 0))
    device = reporting(fleet, "t")
    late = fleet.persistent("late", node) if is_persistent else fleet.connect(node=node)
    late.subscribe(("#", 0))
    device.publish("t")
    assert late.messages() == [("t", b"x")]


def _raise_alarm(fleet: Fleet) -> None:
    health_of(fleet.cores[1]).set_shortage(Health.LOW_ON_DISK)
    fleet.wait()


def _limit_rate(fleet: Fleet) -> None:
    fleet.change(changes.set_limits(0, Scope.VHOST, "/", {"max-publish-rate": 1}))


@pytest.mark.parametrize("slow_down", [_raise_alarm, _limit_rate])
def test_a_permit_passes_no_flow_control(fleet: Fleet, slow_down: Callable[[Fleet], None]) -> None:
    subscriber, device = fleet.subscriber("t"), reporting(fleet, "t")
    slow_down(fleet)
    for _ in range(6):
        device.publish("t")
    assert 1 <= len(news(subscriber)) <= 3


def test_a_permit_hides_nothing_from_the_firehose(fleet: Fleet) -> None:
    fleet.subscriber("d/+")
    worker = fleet.amqp()
    worker.amqp.declare(1, "trace")
    worker.amqp.bind(1, "trace", TRACE_EXCHANGE, "#")
    worker.amqp.consume(1, "trace", "c")
    fleet.finish(worker)
    fleet.change(changes.set_tracing(0, "/", is_on=True))
    devices = {name: reporting(fleet, name) for name in ("d/1", "d/2")}
    fleet.finish(worker)
    in_one_turn(fleet, *[(device, wire.publish(name, name.encode())) for name, device in devices.items()])
    bodies = [each.body for each in fleet.finish(worker) if isinstance(each, Received)]
    assert sorted(bodies) == [b"d/1", b"d/1", b"d/2", b"d/2"]


def _random_reads(rng: random.Random, version: int) -> list[bytes]:
    """Mostly repeats. The sizes lie around those at which a packet's length takes another byte."""
    reads: list[bytes] = []
    topic, qos, properties = "d/1", 1, {}
    for _ in range(150):
        if rng.random() < 0.15:
            topic, qos = rng.choice(("d/1", "d/2")), rng.choice((0, 1))
            properties = rng.choice(({}, {"content_type": "a"}, {"content_type": "b"}, {"topic_alias": 1}))
        size = rng.choice((0, 3, 3, rng.randint(110, 125), rng.randint(16_368, 16_380)))
        packet = wire.publish(
            topic,
            rng.randbytes(size),
            version=version,
            qos=qos,
            packet_id=rng.randint(1, 65_535),
            properties=properties,
        )
        cut = rng.randrange(1, len(packet))
        reads += rng.choice(
            [[packet]] * 9
            + [[packet * 2], [packet[:cut], packet[cut:]], [packet + packet[:cut], packet[cut:]]]
        )
    repeat = wire.publish("d/1", b"x", version=version, qos=1)
    return [*reads, repeat, repeat, wire.publish("d/1", b"x", version=version, qos=1, packet_id=0), repeat]


@pytest.mark.parametrize("version", [4, 5])
@pytest.mark.parametrize("seed", sweep(range(1, 9), sample=[1]))
def test_permits_change_no_packet_and_no_counter(
    monkeypatch: pytest.MonkeyPatch, seed: int, version: int
) -> None:
    def outcome() -> tuple[object, ...]:
        fleet = Fleet(1)
        subscriber, device = fleet.subscriber("d/+", 1), fleet.connect(version=version)
        for data in _random_reads(random.Random(seed), version):
            device.socket.send(data)
            fleet.wait(3)
        counters = fleet.cores[1].frontend.counters
        traffic = counters.vhost("/")
        return (
            subscriber.send(),
            device.send(),
            device.socket.is_open,
            traffic.read(traffic),
            counters.sizes.counts,
        )

    taken = results_of(monkeypatch, Permit, "take")
    with_permits = outcome()
    monkeypatch.setattr(Publishing, "permit_for", lambda *_: None)
    assert (with_permits == outcome(), sum(taken) > 30) == (True, True)


def test_a_permit_keeps_its_connection_alive_and_counts_after_an_eviction(fleet: Fleet) -> None:
    fleet.subscriber("t")
    device, frontend = reporting(fleet, "t", keep_alive_s=1), fleet.cores[1].frontend
    for number in range(20):
        if number == 2:
            context_of(frontend).router.evict_all()
        device.publish("t")
    assert (device.socket.is_open, frontend.counters.vhost("/").publish) == (True, 22)
