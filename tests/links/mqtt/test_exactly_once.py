"""QoS 2 across a change of the bridge's owner, and brokers that lose their state."""

import copy
from functools import partial

import pytest

from node.broker.version import NEWEST
from node.limits import MQTT_BRIDGE_PACKET_IDS
from node.links.budget import LinkMemory
from node.links.interfaces import State, StopReason
from node.links.mqtt import settings
from node.protocols.mqtt.session.delivery.stale_ids import ATTEMPTS_MAX
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from tests.links import pair
from tests.links.mqtt.sites import Device, Puppet, Sites, carry, numbers, topic
from tests.protocols.mqtt import client as wire


def said(sites, puppet, *packets):
    """What the bridge answers."""
    puppet.say(*packets)
    sites.wait(0.25)
    return [(each.kind, each.packet_id) for each in puppet.take()]


def with_puppet(direction, **keys):
    sites = Sites()
    puppet = Puppet(sites)

    def start(**more):
        sites.start(topic(direction=direction), **{"uri": "mqtt://puppet"} | keys | more)

    start()
    return sites, puppet, start


@pytest.mark.parametrize(("version", "uri"), [("5", "mqtt://b"), ("3.1.1", ["mqtt://nobody", "mqtt://b"])])
def test_the_owner_may_die_after_each_packet(version, uri):
    sites, sent, keys = Sites(), [], {"protocol_version": version, "uri": uri, "reconnect_delay": 0.001}
    sites.start(**keys)
    for count in range(12):
        for is_first in (True, False):  # the first ones end what is left of the last death
            sent += (payloads := [b"%d" % (len(sent) + each) for each in range(3)])
            for device in (sites.near, sites.far):
                device.publish("t", *payloads, qos=2)
            sites.wait(0.25 * is_first)
        carry(sites, count)
        sites.build(**keys)
        sites.wait(1)
        assert sites.near.payloads == sites.far.payloads == sent
        assert sites.status.possible_duplicates == 0


def test_a_restart_while_the_remote_broker_does_not_answer():
    sites = Sites()
    sites.start()
    sites.far.publish("t", b"in", qos=2)
    remote = sites.wire_to("b")
    remote.carry()
    remote.is_deaf = True
    sites.near.publish("t", b"out", qos=2)
    sites.wait(1)
    sites.stop(StopReason.HANDED_OVER, 11)
    sites.start()
    assert (sites.near.payloads, sites.far.payloads) == ([b"in"], [b"out"])


def test_a_bridge_that_stops_reads_the_releases_behind_new_messages():
    sites, puppet, _ = with_puppet("in")
    said(sites, puppet, wire.publish("t", qos=2))
    sites.tickers[0].stop(StopReason.HANDED_OVER)
    said(sites, puppet, wire.publish("t", qos=2, packet_id=2))
    assert said(sites, puppet, wire.ack("PUBREL", 1)) == [("PUBCOMP", 1)]


def test_a_bridge_that_stops_with_a_backlog_leaves_nothing_in_flight():
    sites, puppet, _ = with_puppet("out")
    sites.near.publish("t", *numbers(400))
    sent = said(sites, puppet)
    sites.tickers[0].stop(StopReason.HANDED_OVER)
    for _ in range(4):
        sites.wait(0.75)
        sent = said(sites, puppet, *[wire.ack("PUBACK", packet_id) for _, packet_id in sent])
    assert sent == []


def test_the_packet_ids_at_the_remote_broker_are_few_enough_to_release():
    sites, puppet, _ = with_puppet("out")
    sites.near.publish("t", *numbers(MQTT_BRIDGE_PACKET_IDS), qos=0)
    sites.near.publish("t", b"x", qos=2)
    sites.wait(1)
    assert puppet.take()[-1].packet_id == 1


@pytest.mark.parametrize("has_died", [False, True])
def test_an_id_that_the_remote_broker_has_forgotten_swallows_no_message(has_died):
    sites, puppet, start = with_puppet("in")
    said(sites, puppet, *[wire.publish("t", b"old", qos=2, packet_id=each) for each in (7, 60_000)])
    if has_died:
        start()
    else:
        sites.wire_to("puppet").cut()
        sites.wait(3)
    said(sites, puppet, wire.publish("t", b"new", qos=2, packet_id=7))
    start()
    said(sites, puppet, wire.publish("t", b"newer", qos=2, packet_id=60_000, dup=True))
    assert sites.near.payloads == [b"old", b"old", b"new", b"newer"]


@pytest.mark.parametrize("change", [{"uri": "mqtt://puppet:2"}, {"client_id": "other"}])
def test_the_ids_of_another_remote_session_are_not_inherited(change):
    sites, puppet, start = with_puppet("in")
    said(sites, puppet, wire.publish("t", b"old", qos=2))
    start(**change)
    said(sites, puppet, wire.publish("t", b"new", qos=2, dup=True))
    assert sites.near.payloads == [b"old", b"new"]


def test_a_release_by_a_broker_that_has_gone_back_frees_the_id_here():
    sites, puppet, start = with_puppet("in")
    said(sites, puppet, wire.publish("t", b"same", qos=2))
    start()
    assert said(sites, puppet, wire.ack("PUBREL", 1)) == [("PUBCOMP", 1)]
    start()
    said(sites, puppet, wire.publish("t", b"same", qos=2, dup=True))
    assert sites.near.payloads == [b"same"] * 2


def test_a_message_that_is_lost_with_the_remote_session_before_its_release_is_sent_again():
    sites, puppet, _ = with_puppet("out")
    sites.near.publish("t", b"x", qos=2)
    assert said(sites, puppet) == [("PUBLISH", 1)]
    assert said(sites, puppet, wire.ack("PUBREC", 1)) == [("PUBREL", 1)]
    puppet.connections = 0
    sites.wire_to("puppet").cut()
    sites.wait(3)
    assert said(sites, puppet) == [("PUBLISH", 1)]


def test_without_a_kept_remote_session_a_message_stays_here_until_it_is_complete():
    sites, puppet, start = with_puppet("out", session_expiry=0)
    sites.near.publish("t", b"x", qos=2)
    said(sites, puppet)
    assert said(sites, puppet, wire.ack("PUBREC", 1)) == [("PUBREL", 1)]
    puppet.connections = 0
    start()
    assert said(sites, puppet) == [("PUBLISH", 1)]


def test_open_ids_leave_room_for_a_repeat_at_qos_1_that_holds_up_their_release(monkeypatch):
    """Mosquitto sends more than its limit, but after its restart it repeats only the first few."""
    monkeypatch.setitem(settings.DEFAULT_IN_FLIGHT, settings.V5, 3)
    sites, puppet, _ = with_puppet("in")
    said(
        sites,
        puppet,
        wire.publish("1", qos=1),
        *[wire.publish("2", qos=2, packet_id=at) for at in range(2, 7)],
    )
    sites.wire_to("puppet").cut()
    sites.wait(3)
    assert ("PUBACK", 1) in said(sites, puppet, wire.publish("1", qos=1, dup=True))
    said(sites, puppet, *[wire.publish("2", qos=2, packet_id=at, dup=True) for at in range(2, 7)])
    assert sites.near.topics.count("2") == 5


def test_a_message_that_comes_again_while_its_release_is_passed_on_is_a_repeat():
    sites, puppet, _ = with_puppet("in")
    said(sites, puppet, wire.publish("t", b"x", qos=2))
    puppet.say(wire.ack("PUBREL", 1))
    sites.wire_to("puppet").carry()
    sites.wire_to("puppet").cut()
    sites.wire_to("puppet").carry()
    sites.wait(3)
    assert said(sites, puppet, wire.publish("t", b"x", qos=2, dup=True)) == [("PUBREC", 1)]
    assert sites.near.payloads == [b"x"]


def test_after_a_restore_no_id_that_is_open_at_the_remote_broker_swallows_a_message():
    sites = Sites()
    here = sites.a
    sites.start()
    backup = copy.deepcopy(here.disk)
    sites.wire_to("b").is_deaf = True
    sites.near.publish("t", b"old", qos=2)
    sites.wait(1)
    sites.build()
    sites.settle()
    here.disk, sites.b.is_down = backup, True
    here.start(NEWEST)
    here.core.queues[1].rolled_back(here.now_ms)
    here.sessions["mqtt"] = partial(MqttSession, service=here.core.service(MqttService))
    Device(here).publish("t", b"new", qos=2)
    for _ in range(ATTEMPTS_MAX + 2):
        sites.start()
    sites.b.is_down = False
    sites.start()
    assert sites.far.payloads == [b"old", b"new"]


def test_a_message_behind_a_refused_one_is_completed():
    sites, puppet, _ = with_puppet("out")
    sites.near.publish("t", *numbers(3), qos=2)
    said(sites, puppet)
    said(sites, puppet, wire.ack("PUBREC", 1))
    assert said(sites, puppet, wire.ack("PUBCOMP", 1)) == [("PUBLISH", 2), ("PUBLISH", 3)]
    assert said(sites, puppet, wire.ack("PUBREC", 2, 0x97), wire.ack("PUBREC", 3)) == [("PUBREL", 3)]
    assert said(sites, puppet, wire.ack("PUBCOMP", 3)) == [("PUBLISH", 2)]


def test_a_release_behind_a_large_message_that_has_no_room_is_reached(monkeypatch):
    monkeypatch.setattr(pair, "READ_BYTES_MAX", 50_000)
    sites, sent = Sites(), numbers(8, 100_000)
    sites.context = sites.a.context(budget=LinkMemory(150_000, lambda _: False))
    sites.start()
    sites.near.publish("t", *sent, qos=2)
    sites.wait(15)
    assert (len(sites.far.payloads), sites.status.state) == (len(sent), State.RUNNING)
    assert sites.far.payloads == sent
