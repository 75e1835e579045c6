"""Acknowledgements, QoS 2, permissions, and messages to and from AMQP."""

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire.methods import BasicReturn, ExchangeBind
from node.protocols.mqtt.session.publishing import publisher
from node.protocols.mqtt.session.retained import RetainedScan
from node.protocols.mqtt.session.service import MqttService
from node.session.pending_requests import Signal
from node.session.publishing.receipt import Receipt
from tests.amqp_client import Received
from tests.node.parts import context_of, host_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet, kinds
from tests.sim.cluster import SimClient


def bound_queue(fleet: Fleet, key: str, arguments: dict | None = None) -> SimClient:
    worker = fleet.amqp(3)
    worker.amqp.declare(1, "q", arguments, durable=True)
    worker.amqp.bind(1, "q", "amq.topic", key)
    fleet.finish(worker)
    return worker


def consumed(fleet: Fleet, worker: SimClient) -> list[tuple[str, bytes]]:
    worker.amqp.consume(1, "q", no_ack=True)
    return [
        (each.method.routing_key, each.body) for each in fleet.finish(worker) if isinstance(each, Received)
    ]


def test_acks_keep_the_order_of_the_publishes(fleet: Fleet) -> None:
    bound_queue(fleet, "stored")
    fleet.subscriber("local")
    topics = ["stored", "local", "nowhere", "stored", "local"]
    packets = [
        wire.publish(each, qos=1 + number % 2, packet_id=number) for number, each in enumerate(topics, 1)
    ]
    acks = fleet.connect().send(b"".join(packets))
    assert [each.packet_id for each in acks] == [1, 2, 3, 4, 5]
    assert kinds(acks) == [("PUBREC", 0), ("PUBACK", 0), ("PUBREC", 0x10), ("PUBACK", 0), ("PUBREC", 0)]


def test_no_puback_without_a_majority(fleet: Fleet) -> None:
    fleet.persistent("a").subscribe(("t", 1))
    publisher = fleet.connect()
    fleet.world.isolate(1)
    assert publisher.publish("t", qos=1) == []


def test_publishes_before_a_disconnect_take_effect(fleet: Fleet) -> None:
    watcher = fleet.subscriber("#", node=2)
    fleet.connect().send(wire.publish("a", b"1", retain=True), wire.publish("b", b"2"), wire.disconnect())
    assert watcher.messages() == [("a", b"1"), ("b", b"2")]


@pytest.mark.parametrize("is_persistent", [False, True])
def test_repeated_qos_2_is_delivered_once_until_its_release(fleet: Fleet, is_persistent: bool) -> None:
    watcher, device = fleet.subscriber("t"), fleet.persistent("a") if is_persistent else fleet.connect()
    first, again = wire.publish("t", b"1", qos=2), wire.publish("t", b"1", qos=2, dup=True)
    assert kinds(device.send(first + again) + device.send(again)) == [("PUBREC", 0)] * 3
    assert kinds(device.send(wire.ack("PUBREL", 1))) == [("PUBCOMP", 0)]
    device.publish("t", b"2", qos=2)
    assert watcher.messages() == [("t", b"1"), ("t", b"2")]


def test_qos_2_is_repeated_at_another_node_after_a_crash(fleet: Fleet) -> None:
    watcher, worker = fleet.subscriber("t"), bound_queue(fleet, "t")
    fleet.persistent("a", node=2).publish("t", qos=2)
    fleet.kill(2)
    assert kinds(fleet.persistent("a", node=3).publish("t", qos=2, dup=True)) == [("PUBREC", 0)]
    assert watcher.messages() == consumed(fleet, worker) == [("t", b"x")]


def test_qos_2_goes_nowhere_before_its_number_is_committed(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    publisher, core, late = fleet.persistent("p"), fleet.cores[1], []
    publisher.publish("first", qos=2, packet_id=1)
    subscriber, home, submit = (
        fleet.subscriber("t", 2),
        core.service(MqttService).shard_of("/", "p"),
        core.submit,
    )
    with monkeypatch.context() as patch:
        patch.setattr(
            core, "submit", lambda to, parts: late.append(parts) if to == home else submit(to, parts)
        )
        assert publisher.publish("t", qos=2, packet_id=2) == subscriber.take() == []
    submit(home, *late)
    assert (kinds(publisher.send()), subscriber.messages()) == ([("PUBREC", 0)], [("t", b"x")])


def test_refused_repetition_frees_its_packet_id(fleet: Fleet) -> None:
    watcher, device = fleet.subscriber("#"), fleet.persistent("a")
    device.publish("old", qos=2)
    fleet.change(changes.set_topic_permission(0, "guest", "/", "amq.topic", "new", ".*"))
    assert kinds(device.publish("old", qos=2, dup=True)) == [("PUBREC", 0x87)]
    fleet.persistent("a", node=2).publish("new", qos=2)
    assert [topic for topic, _ in watcher.messages()] == ["old", "new"]


def test_full_queue_refuses_by_a_code_or_by_closing(fleet: Fleet) -> None:
    bound_queue(fleet, "t", {"x-max-length": 1, "x-overflow": "reject-publish"})
    device, old = fleet.connect(), fleet.connect(version=4)
    acks = device.send(wire.publish("t", qos=1) + wire.publish("t", qos=1, packet_id=2))
    assert kinds(acks) == [("PUBACK", 0), ("PUBACK", 0x83)]
    assert old.publish("t", qos=1) == []
    assert not old.socket.is_open


def test_full_queue_can_refuse_with_the_code_of_rabbitmq_4_3() -> None:
    fleet = Fleet(3, refuses_as_quota=True)
    bound_queue(fleet, "t", {"x-max-length": 1, "x-overflow": "reject-publish"})
    acks = fleet.connect().send(wire.publish("t", qos=1) + wire.publish("t", qos=1, packet_id=2))
    assert kinds(acks) == [("PUBACK", 0), ("PUBACK", 0x97)]


def test_topic_permission_is_checked_for_each_client_id(fleet: Fleet) -> None:
    own = r"^d\.{client_id}\."
    fleet.change(changes.set_topic_permission(0, "guest", "/", "amq.topic", own, own))
    a, b = fleet.connect("a"), fleet.connect("b")
    assert a.subscribe(("d/a/#", 0), ("d/b/+", 0), ("$share/g/d/b/x", 0)) == [0, 0x87, 0x87]
    assert kinds(a.publish("d/a/x", qos=1)) == [("PUBLISH", 0), ("PUBACK", 0)]
    assert kinds(b.publish("d/a/x", qos=1, retain=True)) == [("PUBACK", 0x87)]
    assert kinds(b.publish("d/a/x")) == [("DISCONNECT", 0x87)]
    assert fleet.connect("b", will=wire.Will("d/a/x")).connack.reason == 0x87
    assert a.take() == []


def test_aliased_long_topics_wait_for_the_groups(fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publisher, "SUBMITTED_BYTES_MAX", 300_000)
    worker, device, alias = bound_queue(fleet, "#"), fleet.connect(), {"topic_alias": 1}
    sizes, submit = [], host_of(fleet.cores[1]).submit

    def recorded(group: int, parts: tuple[bytes, ...], **options: bool) -> None:
        sizes.append((fleet.world.now_ms, sum(map(len, parts))))
        submit(group, parts, **options)

    monkeypatch.setattr(host_of(fleet.cores[1]), "submit", recorded)
    device.send(wire.publish("t" * 20_000, properties=alias) + wire.publish("", properties=alias) * 99)
    assert sum(size for ms, size in sizes if ms == sizes[0][0]) < 600_000
    assert len(consumed(fleet, worker)) == 100


def test_amqp_gets_dotted_keys_and_mqtt_the_true_topics(fleet: Fleet) -> None:
    worker, watcher = bound_queue(fleet, "s.#"), fleet.subscriber("s/+", node=2)
    fleet.connect().publish("s/1.2")
    assert (consumed(fleet, worker), watcher.messages()) == ([("s.1.2", b"x")], [("s/1.2", b"x")])


def test_amqp_publisher_follows_the_subscribers_as_they_come_and_go(fleet: Fleet) -> None:
    publisher = fleet.amqp(2)
    bound_queue(fleet, "other")

    def is_routed() -> bool:
        publisher.amqp.publish(1, "amq.topic", "a.b", b"x", mandatory=True)
        return not any(
            isinstance(getattr(each, "method", None), BasicReturn) for each in fleet.finish(publisher)
        )

    assert not is_routed()
    for device in (fleet.connect(node=1), fleet.connect(node=2), fleet.persistent("k", node=3)):
        device.subscribe(("a/+", 1))
        assert is_routed()
        assert [(each.topic, each.qos) for each in device.take()] == [("a/b", 1)]
        device.send(wire.unsubscribe(2, "a/+"))
        assert not is_routed()


def test_cached_plan_of_an_amqp_publisher_gains_a_new_subscriber(fleet: Fleet) -> None:
    publisher, watchers = bound_queue(fleet, "a.b"), []
    for node in (1, 2, 3):
        publisher.amqp.publish(1, "amq.topic", "a.b", b"x")
        fleet.finish(publisher)
        watchers.append(fleet.subscriber("a/#", node=node))
    publisher.amqp.publish(1, "amq.topic", "a.b", b"x")
    fleet.finish(publisher)
    assert [len(each.messages()) for each in watchers] == [3, 2, 1]


def test_subscribing_devices_leave_other_plans_in_the_cache(fleet: Fleet) -> None:
    fleet.connect()
    publisher = bound_queue(fleet, "a.b")
    fleet.subscriber("first", node=3)
    for exchange, key in (("", "q"), ("amq.topic", "a.b")):
        publisher.amqp.publish(1, exchange, key, b"x")
    fleet.finish(publisher)
    fleet.subscriber("b/#", node=1).drop()
    fleet.subscriber("+/c", node=3)
    fleet.persistent("k").subscribe(("c", 1))
    core = fleet.cores[3]
    assert len(context_of(core).router.shared_plans("/", "guest").known(core.metadata.routes_version)) == 2


def test_other_exchanges_and_dead_letters_reach_devices(fleet: Fleet) -> None:
    watcher, client = fleet.subscriber("#", node=2), fleet.amqp()
    client.amqp.send(1, ExchangeBind(destination="amq.topic", source="amq.fanout", routing_key=""))
    client.amqp.declare_exchange(1, "spare", "direct")
    client.amqp.declare(1, "late", {"x-dead-letter-exchange": "amq.topic"})
    fleet.finish(client)
    client.amqp.publish(1, "amq.fanout", "a.b", b"bound")
    client.amqp.publish(1, "spare", "a.b", b"not bound")
    client.amqp.publish(1, "", "late", b"dead", BasicProperties(expiration="1"))
    fleet.finish(client)
    fleet.wait(500)
    assert watcher.messages() == [("a/b", b"bound"), ("late", b"dead")]


def test_a_repeated_topic_follows_new_routes_and_permissions(fleet: Fleet) -> None:
    """From its second message on, a topic with only local subscribers needs no script."""
    near, device = fleet.subscriber("t", qos=1), fleet.connect()

    def publish_twice() -> list[tuple[str, int]]:
        return kinds(device.publish("t", qos=1) + device.publish("t", qos=1))

    assert publish_twice() == [("PUBACK", 0)] * 2
    far = fleet.subscriber("t", node=2)
    assert publish_twice() == [("PUBACK", 0)] * 2
    assert (len(near.messages()), len(far.messages())) == (4, 2)
    far.drop()
    publish_twice()
    assert fleet.cores[1].frontend.counters.vhost("/").publish_confirm == 6
    near.take()
    fleet.change(changes.set_topic_permission(0, "guest", "/", "amq.topic", "^other", ".*"))
    assert publish_twice() == [("PUBACK", 0x87)] * 2
    assert near.take() == []


@pytest.mark.parametrize("is_persistent", [False, True])
def test_a_later_pubrel_does_not_excuse_too_many_messages(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, is_persistent: bool
) -> None:
    def publishes(*packet_ids: int) -> bytes:
        return b"".join(wire.publish("t", qos=2, packet_id=each) for each in packet_ids)

    monkeypatch.setattr(publisher, "MQTT_RECEIVE_MAX", 2)
    device = fleet.persistent("a") if is_persistent else fleet.connect()
    device.send(publishes(1))
    answers = device.send(publishes(2, 1) + wire.ack("PUBREL", 1))
    assert sorted(each.kind for each in answers) == ["PUBCOMP", "PUBREC", "PUBREC"], (
        "a repetition counts once"
    )
    assert kinds(device.send(publishes(3, 4) + wire.ack("PUBREL", 2))) == [("DISCONNECT", 0x93)]


def test_reply_to_a_temporary_topic_of_jms_reaches_no_wildcard(fleet: Fleet) -> None:
    kept = fleet.persistent("a")
    kept.subscribe(("#", 1))
    watchers = [kept, fleet.subscriber("amq/#"), fleet.subscriber("#", node=2)]
    worker, responder = bound_queue(fleet, "amq.dyn-topic.x"), fleet.connect()
    for topic in ("amq/dyn-topic/x", "amq/other"):
        responder.publish(topic, qos=1)
    assert [each.messages() for each in watchers] == [[("amq/other", b"x")]] * 3
    assert len(consumed(fleet, worker)) == 1


@pytest.mark.each_choice
@pytest.mark.parametrize("is_persistent", [False, True])
@pytest.mark.parametrize("is_in_flight", [False, True])
def test_repeated_qos_2_does_not_follow_a_newer_message_to_a_new_subscriber(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, is_persistent: bool, is_in_flight: bool
) -> None:
    old, device, held = fleet.subscriber("t", node=3), fleet.persistent("p"), []
    new = fleet.persistent("new", node=2) if is_persistent else fleet.connect(node=2)
    first, second = (wire.publish("t", b"%d" % each, qos=2, packet_id=each) for each in (1, 2))
    with monkeypatch.context() as patch:
        if is_in_flight:
            patch.setattr(Receipt, "answered", lambda *reply: held.append(reply))
        device.send(first)
    new.subscribe(("t", 0))
    device.send(second)
    for reply in held:
        Receipt.answered(*reply)
    device.drop()
    assert kinds(fleet.persistent("p", node=3).send(first, second)) == [("PUBREC", 0)] * 2
    assert (old.messages(), new.messages()) == ([("t", b"1"), ("t", b"2")], [("t", b"2")])


def test_qos_2_that_a_full_queue_has_refused_is_taken_behind_a_newer_message(fleet: Fleet) -> None:
    worker, device = fleet.amqp(), fleet.persistent("p")
    worker.amqp.declare(1, "q", {"x-max-length-bytes": 4, "x-overflow": "reject-publish"}, durable=True)
    worker.amqp.bind(1, "q", "amq.topic", "t")
    fleet.finish(worker)
    device.publish("t", b"full", qos=1)
    packets = [wire.publish("t", b"%d" % each, qos=2, packet_id=each) for each in (1, 2)]
    device.send(*packets)
    assert not device.socket.is_open
    worker.amqp.purge(1, "q")
    fleet.finish(worker)
    device = fleet.persistent("p")
    assert kinds(device.send(packets[1]) + device.send(packets[0])) == [("PUBREC", 0)] * 2
    assert consumed(fleet, worker) == [("t", b"2"), ("t", b"1")]


@pytest.mark.each_choice
@pytest.mark.parametrize("is_persistent", [False, True])
@pytest.mark.parametrize("reads", [1, 3])
def test_repeated_qos_2_does_not_follow_a_newer_retained_value(
    fleet: Fleet, is_persistent: bool, reads: int
) -> None:
    old, device = fleet.subscriber("t", node=3), fleet.persistent("p")
    packets = [wire.publish("t", b"%d" % each, qos=2, packet_id=each, retain=each > 1) for each in (1, 2, 3)]
    for read in [packets] if reads == 1 else [[each] for each in packets]:
        device.socket.send(*read)
        fleet.wait(400)
    assert kinds(device.take()) == [("PUBREC", 0)] * 3
    device.drop()
    new = fleet.persistent("new", node=2) if is_persistent else fleet.connect(node=2)
    new.subscribe(("t", 0))
    assert kinds(fleet.persistent("p", node=3).send(*packets)) == [("PUBREC", 0)] * 3
    assert old.messages() == [("t", b"1"), ("t", b"2"), ("t", b"3")]
    assert set(new.messages()) == {("t", b"3")}


def test_retained_qos_2_waits_for_the_confirms_of_its_own_topic_only(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    fleet.subscriber("#", node=3)
    device, held = fleet.persistent("p"), []
    packets = [
        wire.publish(topic, b"%d" % each, qos=2, packet_id=each, retain=True)
        for each, topic in enumerate("aba", 1)
    ]
    with monkeypatch.context() as patch:
        patch.setattr(Receipt, "answered", lambda *reply: held.append(reply))
        device.send(*packets)
    new = fleet.subscriber("#", node=2)
    assert new.messages() == [("a", b"1"), ("b", b"2")]
    for reply in held:
        Receipt.answered(*reply)
    assert (kinds(device.send(wire.PINGREQ)).count(("PUBREC", 0)), new.messages()) == (3, [("a", b"3")])


@pytest.mark.parametrize(("first", "retained"), [(b"1", [b"1"]), (b"", [])])
def test_retained_value_is_not_newer_than_the_messages_that_wait_behind_it(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, first: bytes, retained: list[bytes]
) -> None:
    device, resumed, read_page = fleet.connect(), Signal(), RetainedScan.read_page

    def read_late(scan, script, **options):
        yield from script.wait(resumed)
        return (yield from read_page(scan, script, **options))

    device.publish("t", b"0", retain=True)
    with monkeypatch.context() as patch:
        patch.setattr(RetainedScan, "read_page", read_late)
        new = fleet.subscriber("t", node=2)
    for payload in (first, b"2"):
        device.publish("t", payload, retain=True)
    resumed.fire()
    got = [(each.payload, each.retain) for each in new.send(wire.PINGREQ) if each.kind == "PUBLISH"]
    assert got == [*[(each, True) for each in retained], (first, False), (b"2", False)]


@pytest.mark.parametrize(
    ("is_persistent", "topic_filter"), [(False, "t"), (True, "t"), (False, "$share/g/t")]
)
def test_message_behind_a_suback_arrives_from_a_node_that_lags(
    fleet: Fleet, is_persistent: bool, topic_filter: str
) -> None:
    lagging = 3 if fleet.cores[2].leads(METADATA_GROUP) else 2
    sender, device = fleet.connect(node=lagging), fleet.persistent("a") if is_persistent else fleet.connect()
    for (_, target), rule in fleet.world.rules.items():
        if target == lagging:
            rule.delay_ms = (100, 100)
    device.socket.send(wire.subscribe(1, (topic_filter, 0)))
    for _ in range(2_000):
        if not device.socket.packets:
            fleet.wait(1)
    assert [each.kind for each in device.take()] == ["SUBACK"]
    sender.publish("t")
    fleet.wait(500)
    assert device.messages() == [("t", b"x")]
