"""What a bridge's parameter may not be."""

import itertools
import re

import pytest

from node.broker.topics.names import is_valid_filter, matches
from node.links.mqtt.overlaps import overlap
from node.links.mqtt.settings import parse_bridge
from tests.links.mqtt.sites import topic


@pytest.mark.parametrize(
    ("keys", "text"),
    [
        ({"uri": None}, "uri is required"),
        ({"uri": "tcp://ann:hunter2@b"}, "the scheme must be mqtt or mqtts"),
        ({"uri": "mqtt://"}, "needs a host, or another vhost"),
        ({"uri": "mqtt:///%2F"}, "needs a host, or another vhost"),
        ({"uri": "mqtt:///other", "client-id": "door"}, "chooses its client-id itself"),
        ({"uri": "mqtt://b/other"}, "needs a user"),
        ({"client_id": "x"}, "did you mean client-id?"),
        ({"client-id": "a\0"}, "client-id contains U+0000"),
        ({"protocol-version": [3]}, 'must be "5" or "3.1.1"'),
        ({"protocol-version": "3.1.1", "try-private": False}, "would echo"),
        ({"max-in-flight": 0}, "from 1 to 1024"),
        ({"topics": []}, "topics is required"),
        ({"topics": [topic(str(each)) for each in range(101)]}, "up to 100"),
        ({"topics": ["# both 1"]}, "topics[0]: it must be an object"),
        ({"topics": [topic("", local="a")]}, "filter is required"),
        ({"topics": [topic("a/#/b")]}, "must be whole levels"),
        ({"topics": [topic("/" * 201)]}, "more than 200 levels"),
        ({"topics": [topic(qos=3)]}, "qos must be"),
        ({"topics": [topic(direction="up")]}, "one of out, in, both"),
        ({"topics": [topic(local="site")]}, "must end with /"),
        ({"topics": [topic(remote="a/+/")]}, "remote-prefix must have no wildcard"),
        ({"topics": [topic("$share/g/a")]}, "leave out $share"),
        ({"topics": [topic("$SYS/#", "in")]}, "another local-prefix"),
        ({"topics": [topic("a/#"), topic("#", "in", remote="a/")]}, "topics[1]: an earlier entry"),
    ],
)
def test_a_mistake_is_named(keys, text):
    with pytest.raises(ValueError, match=re.escape(text)) as raised:
        parse_bridge("/", {"uri": "mqtt://ann:hunter2@b", "topics": [topic()]} | keys)
    assert "hunter2" not in str(raised.value)


def test_filters_overlap_if_a_topic_matches_both():
    def words(*levels):
        return ["/".join(each) for count in (1, 2, 3) for each in itertools.product(levels, repeat=count)]

    filters = filter(is_valid_filter, words("a", "$b", "+", "#"))
    matched = {each: {name for name in words("a", "$b") if matches(each, name)} for each in filters}
    for one, other in itertools.product(matched, repeat=2):
        assert overlap(one, other) == bool(matched[one] & matched[other]), (one, other)
