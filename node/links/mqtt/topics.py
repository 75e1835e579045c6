"""Which topics cross a bridge in one direction, and their names on the other side."""

import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final

from node.broker.topics.filter_trie import FilterTrie
from node.limits import MQTT_TOPIC_LEVELS_MAX
from node.links.ends import Message
from node.links.mqtt.message import MqttMessage
from node.links.mqtt.notices import REMEDY_TEXT, Notices
from node.links.mqtt.subscriptions import Subscriptions
from node.protocols.mqtt.hops import HOPS_PREFIX, encode_hops, split_hops
from node.protocols.mqtt.wire.fields import STRING_BYTES_MAX

FIRST_HOP: Final = encode_hops(b"1")
HOPS_MAX: Final = 32
"""The list keeps the latest. So a ring of more bridges goes unnoticed."""
RING_TEXT: Final = "it has crossed this bridge before: remove one bridge of the ring, or use topic prefixes"


@dataclass(slots=True, frozen=True)
class Rule:
    """A topic that matches `source_filter` gets the other prefix in place of its own, and at most this QoS."""

    pattern: str
    qos: int
    source_prefix: str
    destination_prefix: str

    @property
    def source_filter(self) -> str:
        return self.source_prefix + self.pattern

    @property
    def destination_filter(self) -> str:
        return self.destination_prefix + self.pattern

    def rename(self, topic: str) -> str:
        if len(topic) < len(self.source_prefix):  # `a/#` also matches `a`
            return self.destination_prefix.removesuffix("/")
        return self.destination_prefix + topic[len(self.source_prefix) :]


class TopicMapper:
    """The `Rewrite` of one direction. The first rule that matches gives the name, and the highest gives the QoS.

    Args:
        former_rules: for the messages that match no other.
        way: tells this bridge and direction from all others. "": its version of MQTT cannot record hops.
    """

    def __init__(
        self,
        rules: Sequence[Rule],
        source: Subscriptions,
        notices: Notices,
        *,
        former_rules: Sequence[Rule],
        drops_refused: bool,
        way: str,
    ) -> None:
        self._way = way
        self._subscriptions = source
        self._drops_refused = drops_refused
        self._rules = [*rules, *former_rules]
        self._notices = notices
        self._rule_index_trie: FilterTrie[int, int] = FilterTrie()
        for position, rule in enumerate(rules):
            self._rule_index_trie.add(rule.source_filter, 0, position)
        self._former_index_trie: FilterTrie[int, int] = FilterTrie()
        for position, rule in enumerate(former_rules, len(rules)):
            self._former_index_trie.add(rule.source_filter, 0, position)

    def __call__(self, message: Message) -> bool:
        assert isinstance(message, MqttMessage)
        old = message.head.topic
        positions = [matched[0] for matched in self._rule_index_trie.matching(old)]
        if not (positions or self._subscriptions.covers(old)):
            positions = [matched[0] for matched in self._former_index_trie.matching(old)]
        if not positions:
            if not self._subscriptions.covers(old):
                self._notices.drop(message, "the bridge no longer has a filter for it")
                if not message.fault:
                    self._subscriptions.note_stray(old)
            return False
        if message.identifiers and self._subscriptions.precedence.is_duplicate(old, message.identifiers):
            return False
        if message.head.qos > self._rules[positions[0]].qos:
            qos = max([self._rules[each].qos for each in positions])
            message.head = message.head._replace(qos=min(message.head.qos, qos))
        if message.fault and (self._drops_refused or not message.head.qos):
            self._notices.drop(message, message.fault)
            return False
        if message.fault:
            message.fault = f"{message.title} cannot be forwarded: {message.fault}; {REMEDY_TEXT}"
        elif self._way and not record_hop(message, self._way):
            self._notices.drop(message, RING_TEXT)
            return False
        topic = self._rules[min(positions)].rename(old)
        if topic == old:
            return True
        if not 0 < len(topic.encode()) <= STRING_BYTES_MAX or topic.count("/") > MQTT_TOPIC_LEVELS_MAX:
            self._notices.drop(message, "with the other prefix, its topic would be empty or too long")
            return False
        message.head = message.head._replace(topic=topic)
        return True


def record_hop(message: MqttMessage, way: str) -> bool:
    """Ends the way of a message that circles in a ring of bridges.

    A user property lists the message's hops. A hop stands for a bridge, a direction and the topic at the source, and
    the list begins with a checksum of the payload. Only a message that is about to repeat a hop with the same payload
    is dropped. So a chain may have any length, and a reply that has copied the property is a new message.

    The first hop only writes `FIRST_HOP`. Most messages have no other, and equal properties let brokers handle them as
    a run. In return, a message passes the first bridge of a ring twice.

    Move the property from `head` to `hops`, with this hop. False: the message has made it before.
    """
    head, earlier = message.head, b""
    if HOPS_PREFIX in head.properties:
        earlier, others = split_hops(head.properties)
        message.head = head._replace(properties=others)
    if not earlier:
        message.hops = FIRST_HOP
        return True
    checksum = b"%08x" % zlib.crc32(message.body)
    claimed, *hops = earlier.split(b" ")
    hops = [each[:16] for each in hops[-HOPS_MAX:] if each.isalnum()] if claimed == checksum else []
    hop = blake2b(f"{way} {head.topic}".encode(), digest_size=8).hexdigest().encode()
    message.hops = encode_hops(b" ".join([checksum, *hops[1 - HOPS_MAX :], hop]))
    return hop not in hops
