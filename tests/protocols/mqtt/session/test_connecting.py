"""Sessions, takeovers and wills."""

import pytest

from node.broker.metadata import changes
from node.broker.queues.mqtt.state import MqttState
from tests.node.parts import replica_at
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.client import Will
from tests.protocols.mqtt.session.fleet import Device, Fleet, kinds

WILL = Will("state", b"gone", qos=1)


def user(name: str, vhost: str = "/") -> list[tuple[bytes, ...]]:
    return [changes.add_user(0, name, b"", b""), changes.set_permissions(0, name, vhost, ".*", ".*", ".*")]


def test_clean_sessions_cost_the_metadata_nothing(fleet: Fleet) -> None:
    fleet.connect().drop()
    metadata = replica_at(fleet.cores[1], 0)
    applied = metadata.applied
    for number in range(5):
        device = fleet.connect(will=WILL)
        device.subscribe((f"a/{number}/#", 1))
        device.publish(f"a/{number}", qos=1, retain=True)
        device.drop()
    assert metadata.applied == applied


def test_client_without_an_id_is_given_one(fleet: Fleet) -> None:
    first, second = [fleet.connect("").connack.get("assigned_client_id") for _ in range(2)]
    assert first != second
    assert first


def test_second_connection_takes_over_at_another_node(fleet: Fleet) -> None:
    watcher, old = fleet.subscriber("state", 1), fleet.connect("a", node=2, will=WILL)
    new = fleet.connect("a", node=3)
    new.publish("state", b"back")
    assert kinds(old.take()) == [("DISCONNECT", 0x8E)]
    assert not old.socket.is_open
    assert watcher.messages() == [("state", b"gone"), ("state", b"back")]


def test_persistent_session_without_subscriptions_is_present(fleet: Fleet) -> None:
    assert [fleet.persistent("a", node).connack.is_present for node in (1, 2)] == [False, True]


def test_clean_start_discards_messages_and_filters(fleet: Fleet) -> None:
    device, publisher = fleet.persistent("a"), fleet.connect()
    device.subscribe(("old", 1))
    device.drop()
    publisher.publish("old", qos=1)
    device = fleet.connect("a", node=2, properties={"session_expiry": 60})
    device.subscribe(("new", 1))
    publisher.publish("old", qos=1)
    publisher.publish("new", qos=1)
    assert not device.connack.is_present
    assert device.messages() == [("new", b"x")]


def test_session_expires_with_its_queue_and_its_time_is_limited() -> None:
    fleet = Fleet(session_expiry_s_max=2)
    device = fleet.persistent("a")
    device.subscribe(("t", 1))
    device.drop()
    assert device.connack.get("session_expiry") == 2
    assert fleet.queue_names() == ["mqtt-subscription-aqos1"]
    fleet.wait(2_500)
    assert fleet.queue_names() == []
    assert not fleet.persistent("a").connack.is_present


def test_disconnect_can_end_a_persistent_session(fleet: Fleet) -> None:
    fleet.persistent("a").send(wire.disconnect(0, {"session_expiry": 0}))
    assert not fleet.persistent("a").connack.is_present


def test_deleting_the_queue_ends_the_session(fleet: Fleet) -> None:
    device, operator = fleet.persistent("a"), fleet.amqp(2)
    device.subscribe(("t", 1))
    operator.amqp.delete(1, "mqtt-subscription-aqos1")
    fleet.finish(operator)
    assert kinds(device.take()) == [("DISCONNECT", 0x98)]
    assert not fleet.persistent("a").connack.is_present


def test_nobody_resumes_the_session_of_another_user(fleet: Fleet) -> None:
    fleet.change(*user("eve"))
    owner = fleet.persistent("a")
    assert fleet.persistent("a", node=2, user="eve", password="p").connack.reason == 0x87
    assert owner.socket.is_open


def test_vhost_is_chosen_by_the_user_name_or_the_port(fleet: Fleet) -> None:
    by_port = changes.set_parameter(0, "", "", "mqtt_port_to_vhost_mapping", {"0": "a:b"})
    fleet.change(changes.add_vhost(0, "a:b"), *user("ann", "a:b"))
    outsider, named = fleet.subscriber("#"), fleet.connect("same", user="a:b:ann", password="p")
    named.subscribe(("#", 0))
    assert fleet.connect(user="ann", password="p").connack.reason == 0x87
    assert fleet.connect(user="none:ann", password="p", version=4).connack.reason == 4
    fleet.change(by_port)
    fleet.connect(user="ann", password="p", node=2).publish("t")
    assert (named.messages(), outsider.messages()) == ([("t", b"x")], [])


def test_anonymous_clients_can_be_refused() -> None:
    assert Fleet(1, anonymous_login=None).connect(version=4).connack.reason == 5


def test_packets_before_a_refused_login_have_no_effect(fleet: Fleet) -> None:
    watcher = fleet.subscriber("#")
    for name, expected in (("nobody", []), ("guest", [("t", b"x")])):
        Device(fleet, 1, 5).send(wire.connect("a", user=name, password="p") + wire.publish("t", b"x"))
        assert watcher.messages() == expected


def test_deleted_vhost_leaves_nothing(fleet: Fleet) -> None:
    fleet.change(changes.add_vhost(0, "v"), *user("ann", "v"))
    device = fleet.persistent("a", user="v:ann", password="p", will=WILL)
    device.subscribe(("t", 1))
    device.publish("r", retain=True)
    fleet.change(changes.delete_vhost(0, "v"))
    fleet.wait(2_000)
    assert not device.socket.is_open
    assert not any(list(shard.state_of(MqttState).vhosts()) for shard in fleet.cores[1].shards.values())


@pytest.mark.parametrize(
    ("ending", "wills"), [(wire.disconnect(), 0), (wire.disconnect(4), 1), (b"\xff\x00", 1)]
)
def test_will_follows_any_end_but_a_normal_disconnect(fleet: Fleet, ending: bytes, wills: int) -> None:
    watcher = fleet.subscriber("state", node=2)
    fleet.connect(will=WILL).send(ending)
    assert len(watcher.messages()) == wills


def test_will_follows_silence(fleet: Fleet) -> None:
    watcher, device = fleet.subscriber("state"), fleet.connect(will=WILL, keep_alive_s=1)
    fleet.wait(1_300)
    assert watcher.messages() == []
    fleet.wait(400)
    assert (kinds(device.take()), len(watcher.messages())) == ([("DISCONNECT", 0x8D)], 1)


def test_will_is_sent_once_and_retained_when_the_node_dies(fleet: Fleet) -> None:
    watcher = fleet.subscriber("state/+")
    for number in range(6):
        fleet.connect(node=2, will=Will(f"state/{number}", b"gone", retain=True))
    fleet.kill(2)
    expected = [(f"state/{number}", b"gone") for number in range(6)]
    assert sorted(watcher.messages()) == expected
    assert fleet.subscriber("state/+", node=3).messages() == expected


@pytest.mark.parametrize("is_retired", [False, True])
def test_retirement_treats_wills_and_sessions_as_a_stop_does(fleet: Fleet, is_retired: bool) -> None:
    delayed = Will("state/a", b"gone", retain=True, properties={"will_delay": 3})
    fleet.persistent("a", will=delayed)
    fleet.connect(will=Will("state/b", b"gone", retain=True))
    core = fleet.cores[1]
    if is_retired:
        core.submit(0, changes.retire_cluster(0, "west", is_final=False))
    else:
        core.frontend.close_all("shutdown")
    fleet.world.wake(fleet.world.nodes[1])
    fleet.wait(600)
    core.submit(0, changes.clear_retirement(0))
    fleet.world.wake(fleet.world.nodes[1])
    fleet.wait(200)
    fleet.persistent("a", node=2, will=delayed)
    fleet.wait(3_000)
    assert fleet.subscriber("state/+").messages() == [("state/b", b"gone")]


def test_delayed_will_is_cancelled_by_a_resume(fleet: Fleet) -> None:
    watcher, will = fleet.subscriber("state"), Will("state", b"gone", properties={"will_delay": 1})
    fleet.persistent("a", will=will).drop()
    device = fleet.persistent("a", node=2, will=will)
    fleet.wait(1_500)
    device.drop()
    assert watcher.messages() == []
    fleet.wait(1_100)
    assert len(watcher.messages()) == 1
