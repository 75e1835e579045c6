"""A message that matches several filters of a bridge crosses once."""

import itertools
import random

import pytest

from node.broker.topics.filter_trie import FilterTrie
from node.links.interfaces import State
from node.links.mqtt.overlaps import covering_filters
from tests.links.mqtt.sites import Device, Puppet, Sites, topic
from tests.protocols.mqtt import client as wire

TOPICS = (topic("a/+", qos=1), topic("+/b", qos=2), topic("a/b", qos=0))
NAMES = ["a/b", "a/b", "a/x", "x/b"]


def matching(filters, name):
    trie = FilterTrie()
    for each in filters:
        trie.add(each, 0, each)
    return [each[0] for each in trie.matching(name)]


def copies(puppet, *names):
    """One for each subscription, as Mosquitto and EMQX send them."""
    found = [(name, *puppet.filters[each]) for name in names for each in matching(puppet.filters, name)]
    return [
        wire.publish(
            name, b"x", qos=qos, packet_id=at, properties={"subscription_id": number} if number else {}
        )
        for at, (name, qos, number) in enumerate(found, 1)
    ]


def arrived(sites, puppet, packets):
    sites.near.messages.clear()
    puppet.say(*packets)
    sites.wait(0.5)
    return sites.near.topics


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_retained_and_new_messages_cross_once_at_the_highest_qos_of_their_filters(version):
    sites = Sites()
    near, far = Device(sites.a, 2), Device(sites.b, 2)
    near.publish("a/b/out", b"x", qos=2, retain=True)
    far.publish("a/b/in", b"x", qos=2, retain=True)
    sites.start(*[each | {"filter": each["filter"] + "/#"} for each in TOPICS], protocol_version=version)
    for device, name in itertools.product((near, far), [*NAMES, "x/x"]):
        device.publish(name, b"x", qos=2, properties={"content_type": "eleven long"})
    sites.wait(1)
    for device, first in ((near, "a/b/in"), (far, "a/b/out")):
        assert (device.topics, device.payloads) == ([first, *NAMES], [b"x"] * 5)
        assert [each.qos for each in device.messages] == [2, 2, 2, 1, 2]
    assert (sites.status.forwarded, sites.status.dropped) == (10, 0)


def test_a_copy_that_has_waited_is_not_dropped_for_a_filter_that_is_newer():
    sites = Sites()
    puppet = Puppet(sites)
    sites.start(topic("a/+"), topic("+/b"), uri="mqtt://puppet")
    waiting = copies(puppet, "a/x", "x/b")
    sites.start(topic("#"), topic("a/+"), topic("+/b"), uri="mqtt://puppet")
    assert arrived(sites, puppet, waiting) == ["a/x", "x/b"]


@pytest.mark.parametrize("has_identifiers", [True, False])
def test_a_refused_filter_does_not_take_the_messages_of_another(has_identifiers):
    sites = Sites()
    puppet = Puppet(sites, subscription_id_available=has_identifiers)
    puppet.forbidden = ["a/#"]
    sites.start(topic("a/#"), topic("a/b"), uri="mqtt://puppet")
    assert (arrived(sites, puppet, copies(puppet, "a/b")), sites.status.state) == (["a/b"], State.BLOCKED)
    puppet.forbidden = []
    sites.wait(10)
    assert (arrived(sites, puppet, copies(puppet, "a/b")), sites.status.state) == (["a/b"], State.RUNNING)


@pytest.mark.parametrize("hangs_up", [False, True])
def test_a_refused_cover_gives_way_to_its_filters_and_says_so(hangs_up):
    sites = Sites()
    puppet = Puppet(sites, subscription_id_available=0)
    puppet.forbidden = ["+/+"]
    if hangs_up:
        puppet.refuse = lambda _: puppet.end.cut()
    sites.start(topic("a/+", "in"), topic("+/b", "in"), uri="mqtt://puppet", reconnect_delay=0.001)
    assert (list(puppet.filters), sites.status.state) == (["a/+", "+/b"], State.RUNNING)
    assert "refuses '+/+' in place of the filters that overlap" in sites.status.last_error


def test_each_wanted_topic_matches_exactly_one_cover():
    rng = random.Random(1)
    names = [
        "/".join(each) for depth in (1, 2, 3) for each in itertools.product(("a", "b", "$c"), repeat=depth)
    ]
    for _ in range(100):
        levels = [
            [*rng.choices(("a", "b", "$c", "+"), k=rng.randrange(3)), rng.choice("ab+#")] for _ in range(4)
        ]
        filters = list(dict.fromkeys(map("/".join, levels)))
        covers = covering_filters(filters)
        for name in names:
            assert bool(matching(filters, name)) <= len(matching(covers, name)) <= 1, (filters, name)
