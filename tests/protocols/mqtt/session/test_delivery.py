"""Subscription options, flow control, packet ids, and what goes between the nodes."""

import pytest

from cluster.replication.envelope import Health
from node.broker.queues.state.books import Exit
from node.broker.topics.filter_trie import FilterTrie
from node.protocols.mqtt.session.delivery import fan_out, outbound
from node.protocols.mqtt.session.publishing.batch import Batch
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.subscribing import interest, subscriptions
from node.relay import record_cache
from tests.node.parts import context_of, health_of, transients_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Device, Fleet, kinds
from tests.sweeps import sweep

pytestmark = pytest.mark.rotates("device", 1)


@pytest.fixture(params=["clean", "kept"])
def device(request: pytest.FixtureRequest, fleet: Fleet) -> Device:
    properties = {"receive_maximum": 2}
    return (fleet.persistent if request.param == "kept" else fleet.connect)("a", properties=properties)


def burst(topic: str, count: int, qos: int) -> bytes:
    return b"".join(
        wire.publish(topic, b"%d" % number, qos=qos, packet_id=number + 1) for number in range(count)
    )


def test_overlapping_filters_get_one_copy(fleet: Fleet, device: Device) -> None:
    device.subscribe(("a/+", 0), subscription_id=7)
    device.subscribe(("a/#", 1), subscription_id=9)
    fleet.connect(node=2).publish("a/b", qos=2, retain=True)
    (message,) = device.take()
    assert (message.qos, message.retain, sorted(message.get_all("subscription_id"))) == (1, False, [7, 9])


def test_no_local_on_a_shared_subscription_is_a_protocol_error(fleet: Fleet, device: Device) -> None:
    (answer,) = device.send(wire.subscribe(1, ("t", 0), ("$share/g/a", wire.NO_LOCAL)))
    assert (answer.kind, answer.reason, device.socket.is_open) == ("DISCONNECT", 0x82, False)
    assert fleet.queue_names() == []


def test_no_local_and_retain_as_published(fleet: Fleet, device: Device) -> None:
    device.subscribe(("t", wire.NO_LOCAL + wire.RETAIN_AS_PUBLISHED))
    other = fleet.connect()
    for payload in (b"1", b"2"):
        other.publish("t", payload, retain=True)
        assert [(each.payload, each.retain) for each in device.publish("t", b"own")] == [(payload, True)]


def test_an_identifier_of_several_filters_comes_once(fleet: Fleet, device: Device) -> None:
    device.subscribe(("a/+", 0), ("a/#", 0), ("#", 0), subscription_id=7)
    fleet.connect(node=2).publish("a/b")
    assert [each.get_all("subscription_id") for each in device.take()] == [[7]]


def test_receive_maximum_holds_until_pubcomp(fleet: Fleet, device: Device) -> None:
    device.subscribe(("t", 2))
    fleet.connect(node=2).send(burst("t", 4, 2))
    first, second = device.take()
    assert kinds(device.send(wire.ack("PUBREC", first.packet_id))) == [("PUBREL", 0)]
    assert [each.payload for each in device.send(wire.ack("PUBCOMP", first.packet_id))] == [b"2"]
    assert [each.payload for each in device.send(wire.ack("PUBREC", second.packet_id, 0x80))] == [b"3"]


def test_qos_0_needs_no_credit(fleet: Fleet, device: Device) -> None:
    device.subscribe(("t", 1))
    fleet.connect().send(burst("t", 9, 0))
    assert len(device.take()) == 9


def test_waiting_messages_expire(fleet: Fleet, device: Device) -> None:
    device.subscribe(("t", 1))
    publisher = fleet.connect()
    publisher.send(burst("t", 2, 1))
    for seconds in (1, 9):
        publisher.publish("t", qos=1, properties={"message_expiry": seconds})
    fleet.wait(2_100)
    sent = device.send(*[wire.ack("PUBACK", each.packet_id) for each in device.take()])
    assert [each.get("message_expiry") for each in sent] == [7]


def test_unread_socket_gets_the_rest_later(fleet: Fleet, device: Device) -> None:
    device.subscribe(("t", 0))
    device.socket.set_writable(is_writable=False)
    fleet.connect().send(burst("t", 3, 0))
    assert device.take() == []
    device.socket.set_writable(is_writable=True)
    assert len(device.send()) == 3


def test_filters_are_checked_and_limited(device: Device, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subscriptions, "MQTT_SUBSCRIPTIONS_MAX", 2)
    assert device.subscribe(("a/#/b", 0), ("a", 0), ("b", 2), ("c", 0), ("a", 1)) == [0x8F, 0, 2, 0x97, 1]
    assert device.send(wire.unsubscribe(2, "a", "c"))[0].reasons == [0, 0x11]


def test_persistent_session_gets_no_new_filter_while_memory_is_short(fleet: Fleet) -> None:
    device = fleet.persistent("a")
    device.subscribe(("old", 1))
    health_of(fleet.cores[1]).set_shortage(Health.LOW_ON_MEMORY)
    fleet.wait()
    assert device.subscribe(("old", 1)) == [1]
    assert kinds(device.send(wire.subscribe(2, ("new", 1)))) == [("DISCONNECT", 0x89)]


def test_full_backlog_drops_qos_0_and_ends_qos_1() -> None:
    fleet = Fleet(1, backlog_bytes_max=1)
    device, publisher = fleet.subscriber("t", 1), fleet.connect()
    device.socket.set_writable(is_writable=False)
    for _ in range(3):
        publisher.publish("t")
    counters = fleet.cores[1].service(MqttService).counters
    assert (counters.dropped, device.socket.is_open) == (2, True)
    publisher.publish("t", qos=1)
    assert (kinds(device.take()), counters.backlog_bytes) == ([("DISCONNECT", 0x97)], 0)


@pytest.mark.parametrize("nodes", sweep([3, 5], sample=[5]))
def test_failover_repeats_each_delivery_where_it_stood(nodes: int) -> None:
    fleet = Fleet(nodes)
    device = fleet.persistent("a", node=2)
    device.subscribe(("t", 2))
    fleet.connect().send(burst("t", 3, 2))
    done, released, unanswered = [each.packet_id for each in device.take()]
    device.send(wire.ack("PUBREC", done), wire.ack("PUBREC", released))
    device.send(wire.ack("PUBCOMP", done))
    fleet.kill(2)
    for node in (1, nodes):
        repeated = [(each.kind, each.packet_id, each.dup) for each in fleet.persistent("a", node=node).take()]
        assert repeated == [("PUBREL", released, False), ("PUBLISH", unanswered, True)]


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_message_that_outlasts_its_filter_keeps_its_qos(qos: int) -> None:
    fleet = Fleet(1)
    device = fleet.persistent("a")
    device.subscribe(("t", qos))
    device.socket.set_writable(is_writable=False)
    fleet.connect().publish("t", qos=2)
    device.send(wire.unsubscribe(2, "t"))
    device.socket.set_writable(is_writable=True)
    assert [each.qos for each in device.send()] == [qos]


def change_qos(device: Device, qos: int | None) -> None:
    """None: unsubscribe."""
    (reply,) = device.send(wire.unsubscribe(2, "t") if qos is None else wire.subscribe(2, ("t", qos)))
    assert reply.kind == ("UNSUBACK" if qos is None else "SUBACK")


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(1, 0, marks=pytest.mark.long),
        (1, 2),
        (1, None),
        (2, 0),
        (2, 1),
        pytest.param(2, None, marks=pytest.mark.long),
    ],
)
def test_delivery_is_repeated_at_the_qos_at_which_it_began(
    fleet: Fleet, before: int, after: int | None
) -> None:
    device, publisher = fleet.persistent("a", node=2), fleet.connect()
    device.subscribe(("t", before))
    publisher.publish("t", qos=2)
    (sent,) = device.take()
    change_qos(device, after)
    fleet.kill(2)
    for node in (1, 3):
        repeated = [(each.packet_id, each.qos, each.dup) for each in fleet.persistent("a", node=node).take()]
        assert repeated == [(sent.packet_id, before, True)]


@pytest.mark.parametrize("node", sweep([1, 2, 3, 4, 5], sample=[4]))
def test_inherited_delivery_that_waits_for_credit_keeps_its_qos(
    node: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One batch is in flight at two levels when the filter changes again. Two of the nodes have it by the relay."""
    fleet = Fleet(5)
    monkeypatch.setattr(record_cache, "AGE_MS_MAX", 0)
    device = fleet.persistent("a", properties={"receive_maximum": 2})
    device.subscribe(("t", 1))
    fleet.connect().send(burst("t", 4, 2))
    first, _ = device.take()
    change_qos(device, 2)
    assert [each.qos for each in device.send(wire.ack("PUBACK", first.packet_id))] == [2]
    device.drop()
    device = fleet.persistent("a", node=node, properties={"receive_maximum": 1})
    assert device.messages() == [("t", b"1")]
    change_qos(device, 0)
    device.drop()
    repeated = [(each.payload, each.qos) for each in fleet.persistent("a").take()]
    assert repeated == [(b"1", 1), (b"2", 2), (b"3", 0)]


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_message_that_outlasts_its_filter_and_its_connection_keeps_its_qos(fleet: Fleet, qos: int) -> None:
    device = fleet.persistent("a")
    device.subscribe(("t", qos))
    device.socket.set_writable(is_writable=False)
    fleet.connect().publish("t", qos=2)
    device.send(wire.unsubscribe(2, "t"))
    device.drop()
    assert [each.qos for each in fleet.persistent("a", node=2).take()] == [qos]


def test_unsent_messages_are_no_duplicates(fleet: Fleet) -> None:
    device = fleet.persistent("a", properties={"receive_maximum": 1})
    device.subscribe(("t", 1))
    fleet.connect().send(burst("t", 2, 1))
    device.drop()
    assert [(each.payload, each.dup) for each in fleet.persistent("a", node=2).take()] == [
        (b"0", True),
        (b"1", False),
    ]


def test_packet_id_in_use_holds_back_its_next_message(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outbound, "QUEUE_PACKET_ID_MAX", 2)
    device, publisher = fleet.persistent("a"), fleet.connect()
    device.subscribe(("t", 1))
    for _ in range(3):
        publisher.publish("t", qos=1)
    assert [each.packet_id for each in device.send(wire.ack("PUBACK", 2))] == [1, 2]
    assert [each.packet_id for each in device.send(wire.ack("PUBACK", 1))] == [1]


def test_absent_device_keeps_the_newest_messages_and_one_node_counts_the_others() -> None:
    fleet = Fleet(3, session_messages_max=2)
    device = fleet.persistent("a")
    device.subscribe(("t", 1))
    device.drop()
    fleet.connect().send(burst("t", 5, 1))
    assert fleet.persistent("a").messages() == [("t", b"3"), ("t", b"4")]
    fleet.wait(2_000)
    assert sorted(core.exit_counts.of(Exit.MAXLEN) for core in fleet.cores.values()) == [0, 0, 3]


def test_message_goes_only_to_nodes_that_want_it(fleet: Fleet) -> None:
    wanted, _ = fleet.subscriber("a", node=2), fleet.subscriber("b", node=3)
    publisher, links = fleet.connect(), transients_of(fleet.cores[1]).proxies.values()
    before = [link.pipeline.submitted for link in links]
    publisher.publish("a")
    assert [link.pipeline.submitted - count for link, count in zip(links, before, strict=True)] == [1, 0]
    assert len(wanted.messages()) == 1


def test_restarted_node_loses_nothing_while_it_learns_the_filters(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(interest, "PAGE_FILTERS_MAX", 1)
    device = fleet.connect(node=2)
    device.subscribe(*[(f"t/{number}", 0) for number in range(80)])
    fleet.kill(1)
    fleet.world.start(1)
    fleet.wait(1_000)
    publisher, routes = fleet.connect(), context_of(fleet.cores[1]).topics
    for is_complete in (False, True):
        assert (len(routes.remote[2]["/"]) == 80) == is_complete
        publisher.send(*[wire.publish(f"t/{number}") for number in range(80)])
        assert len(device.messages()) == 80
        fleet.wait(4_000)
    assert kinds(publisher.publish("other", qos=1)) == [("PUBACK", 0x10)]


def test_dead_node_holds_up_neither_subscribers_nor_publishers(fleet: Fleet) -> None:
    fleet.subscriber("t", node=3)
    fleet.kill(3)
    fleet.subscriber("t", node=2)
    assert kinds(fleet.connect().publish("t", qos=1)) == [("PUBACK", 0)]


def test_large_fan_out_is_spread_over_turns_in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fan_out, "STEP_SUBSCRIBERS", 2)
    monkeypatch.setattr(fan_out, "TURN_SOCKETS_MAX", 2)
    fleet = Fleet(1)
    devices, publisher = [fleet.subscriber("t/#") for _ in range(9)], fleet.connect()
    writes: list[int] = []
    fleet.world.on_turn.append(lambda _, turn: writes.append(len(turn.outputs)))
    publisher.send(wire.publish("t/1") + wire.publish("t/2"))
    assert [[topic for topic, _ in each.messages()] for each in devices] == [["t/1", "t/2"]] * 9
    assert 0 < max(writes) <= 4
    assert fleet.cores[1].frontend.pending_bytes == 0


def test_pubcomp_in_place_of_pubrec_is_a_protocol_error(fleet: Fleet) -> None:
    device = fleet.subscriber("t", 2)
    fleet.connect().publish("t", qos=2)
    (delivery,) = device.take()
    assert kinds(device.send(wire.ack("PUBCOMP", delivery.packet_id))) == [("DISCONNECT", 0x82)]


def test_known_topic_follows_each_change_of_its_subscribers() -> None:
    """The second subscriber of a filter changes no plan, and neither does the first that leaves it."""
    fleet = Fleet(1)
    first, publisher = fleet.subscriber("t/+"), fleet.connect()
    publisher.publish("t/a", b"1")
    second = fleet.subscriber("t/+")
    publisher.publish("t/a", b"2")
    third = fleet.subscriber("+/a")
    publisher.publish("t/a", b"3")
    assert [payload for _, payload in first.messages()] == [b"1", b"2", b"3"]
    assert [payload for _, payload in third.messages()] == [b"3"]
    for device, topic_filter in ((first, "t/+"), (third, "+/a")):
        device.send(wire.unsubscribe(2, topic_filter))
    publisher.publish("t/a", b"4")
    assert [payload for _, payload in second.messages()] == [b"2", b"3", b"4"]
    assert first.messages() == third.messages() == []


def test_changing_topics_need_neither_a_batch_nor_a_match(monkeypatch: pytest.MonkeyPatch) -> None:
    fleet = Fleet(1)
    device, publisher = fleet.subscriber("t/+"), fleet.connect()
    packets = wire.publish("t/a") + wire.publish("t/b")
    publisher.send(packets)
    monkeypatch.delattr(Batch, "add")
    monkeypatch.delattr(FilterTrie, "matching")
    publisher.send(packets)
    assert [topic for topic, _ in device.messages()] == ["t/a", "t/b"] * 2
