"""What one user can do to the topics and sessions of another."""

import json
from dataclasses import replace
from typing import Any

import pytest

from node.broker.metadata import changes
from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire.methods import ExchangeBind, ExchangeDeclare, QueueBind, QueueDeclare
from node.protocols.mqtt.session.session import MqttSession
from node.session.access.token_scopes import Identity, read_scopes
from tests.node.parts import context_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet, kinds
from tests.protocols.mqtt.session.permissions import (
    NOT_AUTHORIZED,
    add_user,
    confine_guest,
    is_refused,
    topics,
)
from tests.sweeps import sweep

OWN = r"^phones\.{username}\."
FORGED = "$SYS/broker/uptime"


# Topics


@pytest.mark.parametrize("is_persistent", [False, True])
def test_wildcard_delivers_only_the_topics_of_its_user(fleet: Fleet, is_persistent: bool) -> None:
    ann, publisher, worker = add_user(fleet, "ann", OWN), fleet.connect(node=2), fleet.amqp(3)
    for owner in ("ann.lee", "ann", "bob"):
        publisher.publish(f"phones/{owner}/old", retain=True)
    device = fleet.persistent("a", **ann) if is_persistent else fleet.connect(**ann)
    assert device.subscribe(("#", 1), ("phones/ann.lee/#", 1)) == [1, NOT_AUTHORIZED]
    for owner in ("ann.lee", "ann", "bob"):
        publisher.publish(f"phones/{owner}/live")
        fleet.connect(will=wire.Will(f"phones/{owner}/will", b"x")).drop()
    for owner in ("bob", "ann"):
        worker.amqp.publish(1, "amq.topic", f"phones.{owner}.amqp", b"x")
    fleet.finish(worker)
    assert topics(device) == [f"phones/ann/{each}" for each in ("old", "live", "will", "amqp")]


def test_a_dot_in_a_name_opens_no_way_to_write(fleet: Fleet) -> None:
    ann, lee = add_user(fleet, "ann", OWN), add_user(fleet, "ann.lee", OWN)
    assert kinds(fleet.connect(**lee).publish("phones/ann.lee/x", qos=1, retain=True)) == [("PUBACK", 0x10)]
    assert kinds(fleet.connect(**lee).publish("phones/ann/lee/x", qos=1)) == [("PUBACK", NOT_AUTHORIZED)]
    clearing = fleet.connect(**ann).publish("phones/ann.lee/x", b"", qos=1, retain=True)
    assert kinds(clearing) == [("PUBACK", NOT_AUTHORIZED)]
    assert fleet.connect(will=wire.Will("phones/ann.lee/x"), **ann).connack.reason == NOT_AUTHORIZED
    assert topics(fleet.subscriber("#")) == ["phones/ann.lee/x"]


def test_route_that_another_user_has_taken_permits_nothing(fleet: Fleet) -> None:
    ann, bob = (fleet.connect(**login) for login in [add_user(fleet, name, OWN) for name in ("ann", "bob")])
    watcher = fleet.subscriber("#")
    for device, owner, reason in ((bob, "bob", 0), (ann, "ann", 0), (ann, "bob", NOT_AUTHORIZED)):
        assert kinds(device.publish(f"phones/{owner}/x", qos=1)) == [("PUBACK", reason)]
    assert topics(watcher) == ["phones/bob/x", "phones/ann/x"]


def test_amqp_cannot_name_a_forbidden_topic_in_a_header(fleet: Fleet) -> None:
    watcher = fleet.connect(**add_user(fleet, "watcher"))
    watcher.subscribe(("#", 0))
    confine_guest(fleet, OWN)
    worker = fleet.amqp(2)
    for topic in ("phones/guest/lee.x", "phones/guest.lee/x"):
        worker.amqp.publish(
            1, "amq.topic", "phones.guest.lee.x", b"", BasicProperties(headers={"x-mqtt-topic": topic})
        )
        events = fleet.finish(worker)
    assert is_refused(events) and topics(watcher) == ["phones/guest/lee.x"]


@pytest.mark.each_choice
@pytest.mark.parametrize("is_direct", [True, False], ids=["queue", "exchange"])
@pytest.mark.parametrize(
    ("pattern", "key", "expected"),
    [
        (OWN, "phones.guest.#", ["phones/guest/lee/x", "phones/guest/v1.2"]),
        (OWN, "phones.guest.lee.x", ["phones/guest/lee/x"]),
        (r"^spBv1\.0\.", "spBv1.0.#", ["spBv1.0/plant/NDATA"]),
        (".*", "phones.guest.lee.*", ["phones/guest.lee/x", "phones/guest/lee/x"]),
    ],
)
def test_a_binding_brings_only_the_topics_that_its_maker_may_read(
    fleet: Fleet, is_direct: bool, pattern: str, key: str, expected: list[str]
) -> None:
    publisher = fleet.connect(node=2, **add_user(fleet, "publisher"))
    confine_guest(fleet, pattern)
    worker = fleet.amqp()
    worker.amqp.send(1, QueueDeclare(queue="q", durable=True))
    if is_direct:
        worker.amqp.send(1, QueueBind(queue="q", exchange="amq.topic", routing_key=key))
    else:
        worker.amqp.send(1, QueueBind(queue="q", exchange="amq.fanout"))
        worker.amqp.send(1, ExchangeBind(destination="amq.fanout", source="amq.topic", routing_key=key))
    worker.amqp.consume(1, "q")
    assert not is_refused(fleet.finish(worker))
    published = ["phones/guest.lee/x", "phones/guest/lee/x", "phones/guest/v1.2", "spBv1.0/plant/NDATA"]
    for topic in published:
        publisher.publish(topic, f"<{topic}>".encode(), qos=1)
    deliveries = repr(fleet.finish(worker))
    assert [topic for topic in published if f"<{topic}>" in deliveries] == expected


def test_a_confined_user_cannot_read_past_its_subscription(fleet: Fleet) -> None:
    confine_guest(fleet, OWN)
    fleet.persistent("a").subscribe(("#", 1))
    worker = fleet.amqp()
    worker.amqp.consume(1, "mqtt-subscription-aqos1")
    assert is_refused(fleet.finish(worker))


def test_a_revoked_right_to_read_holds_at_once_and_for_what_waits(fleet: Fleet) -> None:
    publisher, live, away = (
        fleet.connect(**add_user(fleet, "p")),
        fleet.subscriber("#"),
        fleet.persistent("a"),
    )
    away.subscribe(("#", 1))
    away.drop()
    publisher.send(wire.publish("secret", qos=1), wire.publish("open", qos=1, packet_id=2))
    assert topics(live) == ["secret", "open"]
    confine_guest(fleet, "^open$")
    publisher.send(wire.publish("secret"), wire.publish("open"))
    assert (topics(live), topics(fleet.persistent("a"))) == (["open"], ["open", "open"])


def test_a_session_that_drops_what_it_may_not_read_says_so_once(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    lines: list[str] = []
    monkeypatch.setattr(MqttSession, "log", lambda _, line: lines.append(line))
    publisher, device = fleet.connect(**add_user(fleet, "p")), fleet.persistent("a")
    device.subscribe(("orders", 1))
    confine_guest(fleet, "^other$")
    for _ in range(2):
        publisher.publish("orders", qos=1)
    assert (topics(device), ["'orders'" in line for line in lines]) == ([], [True])


def test_messages_wait_while_a_user_is_locked_out(fleet: Fleet) -> None:
    ann = add_user(fleet, "ann")
    device = fleet.persistent("a", **ann)
    device.subscribe(("t", 1))
    fleet.change(changes.clear_permissions(0, "ann", "/"))
    fleet.connect().publish("t", qos=1)
    assert kinds(device.take()) == [("DISCONNECT", NOT_AUTHORIZED)]
    assert topics(fleet.persistent("a", **add_user(fleet, "ann"))) == ["t"]


@pytest.mark.parametrize("qos", sweep([0, 1, 2], sample=[1]))
def test_a_share_keeps_for_the_others_what_a_member_may_not_read(fleet: Fleet, qos: int) -> None:
    shallow = fleet.connect(properties={"receive_maximum": 1}, **add_user(fleet, "ann", r"^rooms\.[^.]+$"))
    assert shallow.subscribe(("$share/g/rooms/#", qos)) == [qos]
    away = fleet.persistent("k")
    away.subscribe(("$share/g/rooms/#", qos))
    away.drop()
    deep = [f"rooms/hall/{number}" for number in range(20)]
    fleet.connect().send(
        *[wire.publish(each, qos=qos, packet_id=at) for at, each in enumerate([*deep, "rooms/a"], 1)]
    )
    fleet.wait(1_000)
    assert topics(shallow) == ["rooms/a"]
    shallow.send(*[wire.ack(kind, 1) for kind in ((), ("PUBACK",), ("PUBREC", "PUBCOMP"))[qos]])
    other = fleet.subscriber("$share/g/rooms/#", qos, node=2)
    fleet.wait(3_000)
    assert (sorted(topics(other)), topics(shallow)) == (sorted(deep), [])


def test_a_member_that_leaves_returns_what_it_may_not_read(fleet: Fleet) -> None:
    away = fleet.persistent("k")
    away.subscribe(("$share/g/rooms/#", 0))
    away.drop()
    shallow = fleet.connect(**add_user(fleet, "ann", r"^rooms\.[^.]+$"))
    shallow.subscribe(("$share/g/rooms/#", 0))
    fleet.connect().publish("rooms/hall/door")
    shallow.drop()
    assert topics(fleet.persistent("k")) == ["rooms/hall/door"]


@pytest.mark.parametrize("end", ["drop", "node"])
def test_a_will_needs_the_permission_when_it_is_due(fleet: Fleet, end: str) -> None:
    watcher, ann = fleet.subscriber("#"), add_user(fleet, "ann")
    devices = [fleet.connect(node=2, will=wire.Will(topic, b"x"), **ann) for topic in ("secret", "open")]
    add_user(fleet, "ann", "^open$")
    if end == "node":
        fleet.kill(2)
    for device in devices if end == "drop" else ():
        device.drop()
    assert topics(watcher) == ["open"]


@pytest.mark.each_choice
@pytest.mark.parametrize("name", ["mqtt-subscription-x", "mqtt-share-x"])
@pytest.mark.parametrize("way", ["binding", "alternate", "dead letter"])
@pytest.mark.parametrize(
    ("write", "read"), [(OWN, OWN), (OWN, ".*"), ("(*MQTT) phones/guest/#",) * 2, (".*", ".*")]
)
def test_names_of_subscriptions_are_no_way_around_a_topic_permission(
    fleet: Fleet, name: str, way: str, write: str, read: str
) -> None:
    watcher = fleet.connect(**add_user(fleet, "watcher"))
    watcher.subscribe(("phones/bob/#", 0))
    own = "^mqtt-(subscription|share)-"
    fleet.change(
        changes.set_permissions(0, "guest", "/", own, *[f"{own}|^amq[.]topic$"] * 2),
        changes.set_topic_permission(0, "guest", "/", "amq.topic", write, read),
    )
    worker = fleet.amqp()
    if way == "dead letter":
        route = {"x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": "phones.bob.x"}
        worker.amqp.send(1, QueueDeclare(queue=name, arguments={"x-max-length": 0, **route}))
        worker.amqp.bind(1, name, "amq.topic", "phones.guest.x")
        worker.amqp.publish(1, "amq.topic", "phones.guest.x", b"x")
    else:
        arguments: Table = {"alternate-exchange": "amq.topic"} if way == "alternate" else {}
        worker.amqp.send(1, ExchangeDeclare(exchange=name, type="fanout", arguments=arguments))
        if way == "binding":
            worker.amqp.send(1, ExchangeBind(destination="amq.topic", source=name, routing_key=""))
        worker.amqp.publish(1, name, "phones.bob.x", b"x")
    events = fleet.finish(worker)
    fleet.wait(1_000)
    assert (is_refused(events), topics(watcher)) == (
        (False, ["phones/bob/x"]) if write == ".*" else (True, [])
    )


@pytest.mark.each_choice
@pytest.mark.parametrize("header", ["x-mqtt-replay-id", "x-mqtt-share"])
@pytest.mark.parametrize("qos", [0, 1])
def test_no_header_gives_a_delivery_more_than_its_subscription(fleet: Fleet, header: str, qos: int) -> None:
    devices, worker = [fleet.persistent("kept"), fleet.connect()], fleet.amqp()
    for device in devices:
        device.subscribe(("t", qos), ("$share/g/other", qos))
    share = next(each for each in fleet.cores[1].metadata.topology.queues("/") if "share" in each.name)
    for value in (share.uid, 77_777):
        properties = BasicProperties(delivery_mode=2, headers={"x-mqtt-qos": 2, header: value})
        worker.amqp.publish(1, "amq.topic", "t", b"x", properties)
    fleet.finish(worker)
    fleet.wait()
    for device in devices:
        assert [(each.qos, list(each.properties)) for each in device.take()] == [(qos, [])] * 2


def test_no_client_speaks_for_the_broker(fleet: Fleet) -> None:
    watcher, kept, worker = fleet.subscriber("$SYS/#"), fleet.persistent("a"), fleet.amqp(2)
    kept.subscribe(("$SYS/#", 1))
    assert topics(watcher) == topics(kept) != []  # the broker's own
    assert kinds(fleet.connect().publish(FORGED, qos=1, retain=True)) == [("PUBACK", NOT_AUTHORIZED)]
    assert kinds(fleet.connect().publish(FORGED)) == [("DISCONNECT", NOT_AUTHORIZED)]
    assert fleet.connect(will=wire.Will(FORGED)).connack.reason == NOT_AUTHORIZED
    worker.amqp.bind(1, "mqtt-subscription-aqos1", "amq.fanout", "")
    worker.amqp.send(1, ExchangeBind(destination="amq.topic", source="amq.fanout", routing_key=""))
    worker.amqp.publish(1, "amq.fanout", "$SYS.broker.uptime", b"x")
    assert not is_refused(fleet.finish(worker))
    for key in (FORGED, "$SYS.broker.uptime"):
        worker = fleet.amqp()
        worker.amqp.publish(1, "amq.topic", key, b"x")
        assert is_refused(fleet.finish(worker))
    bridge = "$SYS/broker/connection/edge/state"
    fleet.connect(will=wire.Will(bridge, b"0")).drop()
    assert topics(watcher) == topics(kept) == [bridge]


# Sessions


def with_backlog(fleet: Fleet, login: dict[str, Any]) -> None:
    """The session `a` has a message, and a will that waits."""
    will = wire.Will("will", b"x", properties={"will_delay": 5})
    device = fleet.persistent("a", will=will, **login)
    device.subscribe(("t", 1))
    device.drop()
    fleet.connect().publish("t", qos=1)


@pytest.mark.parametrize("allowed", ["", ".*"])
def test_another_user_neither_ends_a_session_nor_touches_its_will(fleet: Fleet, allowed: str) -> None:
    ann, eve, watcher = (
        add_user(fleet, "ann"),
        add_user(fleet, "eve", allowed=allowed),
        fleet.subscriber("will"),
    )
    live = fleet.connect("b", will=wire.Will("will", b"x"), **ann)
    with_backlog(fleet, ann)
    for client_id in ("a", "b"):
        assert fleet.connect(client_id, node=2, **eve).connack.reason == NOT_AUTHORIZED
        assert fleet.connect(client_id, version=4, **eve).connack.reason == 5
        assert fleet.connect(client_id, clean=False, **eve).connack.reason == NOT_AUTHORIZED
    assert live.socket.is_open and topics(watcher) == []
    fleet.wait(6_000)
    assert (topics(watcher), topics(fleet.persistent("a", **ann))) == (["will"], ["t"])


def test_an_administrator_ends_it_by_clean_start_only(fleet: Fleet) -> None:
    with_backlog(fleet, add_user(fleet, "ann"))
    assert fleet.persistent("a").connack.reason == NOT_AUTHORIZED
    assert fleet.connect("a").connack.reason == 0
    fleet.wait(1_000)
    outboxes = fleet.cores[1].metadata.audit.outboxes.by_stream.values()
    records = [json.loads(row.text) for outbox in outboxes for row in outbox.values()]
    ends = {
        (each["kind"], each.get("user"), each.get("messages"))
        for each in records
        if each["action"] == "deleted"
    }
    assert ends == {("mqtt_session", "guest", None), ("queue", None, 1)}


@pytest.mark.parametrize(
    "change",
    [
        changes.delete_user(0, "old"),
        pytest.param(changes.clear_permissions(0, "old", "/"), marks=pytest.mark.long),
    ],
)
def test_the_session_of_a_former_user_locks_no_device_out(fleet: Fleet, change: tuple[bytes, ...]) -> None:
    with_backlog(fleet, add_user(fleet, "old"))
    new, nobody = add_user(fleet, "new"), add_user(fleet, "nobody", allowed="")
    fleet.change(change)
    assert fleet.connect("a", **nobody).connack.reason == NOT_AUTHORIZED
    device = fleet.persistent("a", node=2, **new)
    assert (device.connack.reason, device.connack.is_present, topics(device)) == (0, False, [])


def test_a_user_without_permissions_cannot_occupy_a_client_id(fleet: Fleet) -> None:
    fleet.persistent("a", **add_user(fleet, "nobody", allowed=""))
    assert fleet.persistent("a", **add_user(fleet, "ann")).connack.reason == 0


@pytest.mark.parametrize("has_namesake", [False, True])
def test_the_user_of_a_token_is_not_taken_for_a_deleted_one(fleet: Fleet, has_namesake: bool) -> None:
    if has_namesake:
        add_user(fleet, "ann", allowed="")
    context, eve = context_of(fleet.cores[1]), add_user(fleet, "eve")
    context.options = replace(context.options, takes_tokens=True)
    grant = read_scopes(["configure:*/*", "write:*/*/*", "read:*/*/*"], "", 1 << 40)
    fleet.cluster._login = lambda sim, core, login: (
        core.frontend.login_result(login.conn, Identity(login.user, None if login.user == "eve" else grant)),
        fleet.world.wake(sim),
    )
    owner = fleet.persistent("a", user="ann", password="p")
    owner.subscribe(("t", 1))
    assert fleet.connect("a", **eve).connack.reason == NOT_AUTHORIZED
    owner.drop()
    for login in (eve, {"user": "bob", "password": "p"}):
        assert fleet.connect("a", **login).connack.reason == NOT_AUTHORIZED
        assert fleet.persistent("a", **login).connack.reason == NOT_AUTHORIZED
    assert fleet.persistent("a", user="ann", password="p").connack.is_present
