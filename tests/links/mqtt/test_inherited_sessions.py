"""A new bridge finds a session under its client id. It takes the messages that wait there, but not the filters."""

import pytest

from node.broker.metadata import changes
from node.links.interfaces import State
from node.links.manager import LinkManager, ManagerOptions
from node.links.mqtt import subscriptions
from node.management.links import LinkChanges
from node.management.view.node import NodeView
from tests.links.mqtt.sites import Puppet, Sites, change, kept_filters, numbers, topic
from tests.protocols.mqtt import client as wire

VERSIONS = pytest.mark.parametrize("version", ["5", "3.1.1"])


@pytest.mark.each_choice
@VERSIONS
@pytest.mark.parametrize("name", ["old", "new"])
@pytest.mark.parametrize("is_reachable", [True, False])
def test_a_deleted_bridge_removes_the_filters_that_its_successor_lacks(version, name, is_reachable):
    sites = Sites()
    sites.tickers = [LinkManager(sites.a.core, sites.a, ManagerOptions("a"), lambda _: None)]
    links, old = LinkChanges(NodeView(sites.a.core), None), ("/", "mqtt-bridge", "old")

    def value(*filters):
        topics = [topic(each, "in") for each in filters]
        return {"uri": "mqtt://b", "client-id": "edge", "protocol-version": version, "topics": topics}

    change(sites.a, links.set(old, value("gone/#", "kept", "wider/x"))(0))
    sites.wait(3)
    if not is_reachable:
        sites.b.is_down = True
        sites.wire_to("b").cut()
    change(
        sites.a, changes.clear_parameter(0, *old), links.set((*old[:2], name), value("kept", "wider/#"))(0)
    )
    for payload in numbers(20):
        sites.tick()
        sites.far.publish("kept", payload)
        sites.settle()
    sites.b.is_down = False
    sites.wait(20)
    assert list(dict.fromkeys(sites.near.payloads)) == numbers(20)
    assert kept_filters(sites.b) == [["kept", "wider/#"]]


@VERSIONS
def test_unknown_filters_go_with_their_first_message_and_waiting_messages_arrive(version):
    sites, keys = Sites(), {"client_id": "edge", "protocol_version": version}
    unknown = {"a/#": "a", "b": "b", "+/c/+": "x/c/y", "d/+/e/+/f/+/+/g": "d/1/e/2/f/3/4/g"}
    sites.start(*[topic(each, "in") for each in ("kept", *unknown)], **keys)
    sites.stop()
    sites.tickers = []  # the next bridge gets no checkpoint
    for name in (*unknown.values(), "kept"):
        sites.far.publish(name, b"x")
    sites.start(topic("kept", "in"), **keys)
    assert (sites.near.topics, kept_filters(sites.b)) == (["kept"], [["kept"]])
    for name in unknown.values():
        sites.far.publish(name, b"x")
    sites.wait(1)
    assert (sites.status.state, sites.status.dropped) == (State.RUNNING, len(unknown))


def test_a_stray_message_removes_no_filter_of_the_bridge():
    sites = Sites()
    puppet = Puppet(sites)
    sites.start(topic(direction="in"), uri="mqtt://puppet")
    puppet.filters["$old/+"] = (0, None)
    puppet.say(wire.publish("$" * 65_535, b"x"), wire.publish("$old/t", b"x"))
    sites.wait(1)
    assert list(puppet.filters) == ["#"]


def test_the_guesses_are_bounded_if_a_filter_cannot_be_removed():
    guesser, deep = subscriptions.FilterGuesser(), "/x" * 100
    rounds = [
        sum(
            len(each)
            for at in range(3)
            for each in guesser.guess(f"{number}/{at}{deep}", number * subscriptions.ROUND_MS)
        )
        for number in range(10)
    ]
    assert 0 < max(rounds) <= subscriptions.ROUND_BYTES_MAX
    assert (sum(rounds) <= subscriptions.TOTAL_BYTES_MAX, rounds[-1]) == (True, 0)
