"""An old connection acts before the new one, however slow its node is."""

import pytest

from cluster.types import METADATA_GROUP
from node.limits import REQUEUE_TIMEOUT_MS
from node.protocols.mqtt.session.service import MqttService
from node.session.pending_requests import Signal
from node.session.topology.request_batcher import ROUND_MS_MAX
from tests.node.parts import context_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import KEPT, Device, Fleet, kinds
from tests.protocols.mqtt.session.succession import WILL, holding_back, home_of


def test_will_is_not_sent_if_the_next_connection_overtakes_the_disconnect(fleet: Fleet) -> None:
    watcher, old = fleet.subscriber("state"), fleet.connect("a", node=2, will=WILL)
    with holding_back(fleet, 2, home_of(fleet, "a")):
        old.socket.hang_up(wire.disconnect())
        new = fleet.connect("a", node=3)
        assert new.connack is None
    assert (kinds(new.take()), watcher.messages()) == ([("CONNACK", 0)], [])


def test_disconnect_counts_that_waits_behind_back_pressure(fleet: Fleet) -> None:
    watcher, old = fleet.subscriber("state"), fleet.connect("a", node=2, will=WILL)
    frontend = fleet.cores[2].frontend
    end_pause = context_of(frontend).gate.pace(*frontend.sessions())
    fleet.world.wake(fleet.world.nodes[2])
    fleet.wait(5)
    old.socket.hang_up(wire.publish("state", b"last"), wire.disconnect())
    new = fleet.connect("a", node=3)
    end_pause()
    fleet.wait(1_000)
    assert (kinds(new.take()), watcher.messages()) == ([("CONNACK", 0)], [("state", b"last")])


def test_old_connection_that_keeps_talking_is_closed(fleet: Fleet) -> None:
    old, new = fleet.connect("a", node=2), Device(fleet, 3, 5)
    new.socket.send(wire.connect("a"))
    for _ in range(150):
        old.socket.send(wire.publish("t", b"x"))
        fleet.wait(10)
    assert (kinds(old.take()), kinds(new.take())) == ([("DISCONNECT", 0x8E)], [("CONNACK", 0)])


def test_publish_of_the_old_connection_precedes_its_will_and_the_new_one(fleet: Fleet) -> None:
    watcher = fleet.persistent("watcher")
    watcher.subscribe(("state", 1))
    name = next(each for each in "abcdefgh" if home_of(fleet, each) != home_of(fleet, "watcher"))
    old = fleet.connect(name, node=2, will=WILL)
    with holding_back(fleet, 2, home_of(fleet, "watcher")):
        old.publish("state", b"old")
        fleet.connect(name, node=3).publish("state", b"new")
    assert [payload for _, payload in watcher.messages()] == [b"old", b"gone", b"new"]


@pytest.mark.each_choice
@pytest.mark.parametrize("has_queue", [True, False])
@pytest.mark.parametrize("delay_ms", [0, REQUEUE_TIMEOUT_MS + 1_000], ids=["in turn", "by force"])
def test_late_subscribe_does_not_beat_an_unsubscribe(fleet: Fleet, delay_ms: int, has_queue: bool) -> None:
    old = fleet.persistent("a", node=2)
    if has_queue:
        old.subscribe(("other", 1))
    with holding_back(fleet, 2, METADATA_GROUP):
        old.send(wire.subscribe(2, ("t", 1)))
        new = fleet.persistent("a", node=3)
        new.send(wire.unsubscribe(3, "t"))
        fleet.wait(delay_ms)
    fleet.connect().publish("t", qos=1)
    assert [each.kind for each in new.take()] == ["CONNACK", "UNSUBACK"]


def test_unsubscribe_makes_no_queue(fleet: Fleet) -> None:
    fleet.persistent("a").drop()
    (unsuback,) = fleet.persistent("a", node=2).send(wire.unsubscribe(1, "t"))
    assert (unsuback.reasons, fleet.queue_names()) == ([0x11], [])


def test_late_first_subscribe_leaves_no_filter_for_later_connections(fleet: Fleet) -> None:
    old = fleet.persistent("a", node=2)
    with holding_back(fleet, 2, METADATA_GROUP):
        old.send(wire.subscribe(2, ("t", 1)))
        new = fleet.persistent("a", node=3)
        new.send(wire.unsubscribe(3, "t"))
        fleet.wait(REQUEUE_TIMEOUT_MS + 1_000)
    fleet.connect().publish("t", qos=1)
    last = fleet.persistent("a")
    assert (last.connack and last.connack.is_present, last.messages()) == (True, [])


def test_late_first_subscribe_leaves_nothing_in_the_queue_of_the_next_connection(fleet: Fleet) -> None:
    old, publisher = fleet.persistent("a", node=2), fleet.connect()
    with holding_back(fleet, 2, METADATA_GROUP):
        old.send(wire.subscribe(2, ("t", 1)))
        new = fleet.persistent("a", node=3)
        new.send(wire.unsubscribe(3, "t"))
        fleet.wait(REQUEUE_TIMEOUT_MS + 1_000)
    publisher.publish("t", qos=1)
    new.take()
    new.subscribe(("u", 1))
    publisher.publish("t")
    publisher.publish("u")
    assert new.messages() == [("u", b"x")]


def test_late_unsubscribe_of_a_connection_that_was_given_up_is_void(fleet: Fleet) -> None:
    old = fleet.persistent("a", node=2)
    old.subscribe(("t", 1))
    with holding_back(fleet, 2, METADATA_GROUP):
        old.send(wire.unsubscribe(2, "t"))
        new = fleet.persistent("a", node=3)
        new.send(wire.subscribe(3, ("t", 1)))
        fleet.wait(REQUEUE_TIMEOUT_MS + 1_000)
    fleet.connect().publish("t")
    assert new.messages() == [("t", b"x")]


def test_connections_of_one_sensor_keep_their_order(fleet: Fleet) -> None:
    watcher, readings = fleet.subscriber("t", node=2), [b"%d" % number for number in range(20)]
    for reading in readings:
        Device(fleet, 1, 5).socket.hang_up(wire.connect("a"), wire.publish("t", reading), wire.disconnect())
        fleet.wait(1)
    fleet.wait(2_000)
    assert [payload for _, payload in watcher.messages()] == readings


@pytest.mark.each_choice
@pytest.mark.parametrize(("qos", "count"), [(1, 1), (2, 0)])
@pytest.mark.parametrize("is_crowded", [False, True])
def test_client_that_has_hung_up_leaves_its_next_connection_alone(
    fleet: Fleet, monkeypatch: pytest.MonkeyPatch, qos: int, count: int, is_crowded: bool
) -> None:
    """At QoS 2, the next one repeats the message."""
    watcher = fleet.subscriber("state")
    fleet.connect(node=2)
    with holding_back(fleet, 2, home_of(fleet, "a")):
        hello = wire.connect("a", clean=False, properties=KEPT, will=WILL)
        with pytest.MonkeyPatch.context() as patch:
            logins: list[tuple[object, ...]] = []
            patch.setattr(fleet.cluster, "_login", lambda *login: logins.append(login))
            Device(fleet, 2, 5).socket.hang_up(hello, wire.publish("state", b"21", qos=qos))
            fleet.wait()
        new = fleet.persistent("a", node=3)
        if is_crowded:  # the owner vouches while the second attempt waits for its round
            monkeypatch.setattr(fleet.cores[2], "hurry", lambda _: None)
        fleet.cluster._login(*logins[0])
    if is_crowded:
        fleet.wait(10 * ROUND_MS_MAX)
    assert (new.socket.is_open, watcher.messages()) == (True, [("state", b"21")] * count)


@pytest.mark.each_choice
@pytest.mark.parametrize("qos", [1, 2])
@pytest.mark.parametrize("is_killed", [False, True])
def test_inherited_retained_copy_does_not_follow_a_newer_value(
    fleet: Fleet, qos: int, is_killed: bool
) -> None:
    writer, reader = fleet.connect(), fleet.persistent("a", node=2, properties={"receive_maximum": 1})
    writer.publish("t/other", b"stays", qos=qos, retain=True)
    writer.publish("t/value", b"old", qos=qos, packet_id=2, retain=True)
    reader.subscribe(("u", 1))
    reads = fleet.cores[2].service(MqttService).retained_reads
    read = reads.read

    def read_and_be_overtaken(script, shard, command):
        page = yield from read(script, shard, command)
        writer.socket.send(wire.publish("t/value", b"new", qos=qos, packet_id=3, retain=True))
        late = Signal()
        fleet.world.after(60, late.fire)
        yield from script.wait(late)
        return page

    reads.read = read_and_be_overtaken
    reader.send(wire.subscribe(2, ("t/#", qos)))
    fleet.wait(300)
    fleet.kill(2) if is_killed else reader.drop()
    assert [each.payload for each in fleet.persistent("a", node=3).take() if each.kind == "PUBLISH"] == [
        b"new",
        b"stays",
    ]


def test_no_local_holds_for_the_will_of_a_persistent_session(fleet: Fleet) -> None:
    other, device = fleet.persistent("b"), fleet.persistent("a", will=WILL)
    for each in (other, device):
        each.subscribe(("state", 1 | wire.NO_LOCAL))
    device.drop()
    assert (other.messages(), fleet.persistent("a", node=2).messages()) == ([("state", b"gone")], [])


def test_shared_subscription_repeats_with_dup(fleet: Fleet) -> None:
    member, publisher = fleet.persistent("a", properties={"receive_maximum": 1}), fleet.connect()
    member.subscribe(("$share/g/t", 1))
    for payload in (b"sent", b"waits"):
        publisher.publish("t", payload, qos=1)
    assert [(each.payload, each.dup) for each in member.take()] == [(b"sent", False)]
    member.drop()
    assert [(each.payload, each.dup) for each in fleet.persistent("a", node=2).take()] == [
        (b"sent", True),
        (b"waits", False),
    ]


@pytest.mark.parametrize("has_given_up", [True, False])
def test_login_that_was_overtaken_takes_over_only_if_its_client_is_still_there(
    fleet: Fleet, has_given_up: bool
) -> None:
    fleet.connect(node=2)
    with holding_back(fleet, 2, home_of(fleet, "a")):
        old = Device(fleet, 2, 5)
        old.socket.send(wire.connect("a", clean=False, properties=KEPT))
        fleet.wait(1_500)
        if has_given_up:
            old.socket.drop()
        new = fleet.persistent("a", node=3)
    fleet.wait(1_000)
    assert (old.socket.is_open, new.socket.is_open) == (not has_given_up, has_given_up)
