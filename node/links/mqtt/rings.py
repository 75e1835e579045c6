"""Ends the way of a message that circles in a ring of bridges.

A user property lists the message's hops. A hop stands for a bridge, a direction and the topic at the source, and the
list begins with a checksum of the payload. Only a message that is about to repeat a hop with the same payload is
dropped. So a chain may have any length, and a reply that has copied the property is a new message.

The first hop only writes `FIRST_HOP`. Most messages have no other, and equal properties let brokers handle them as a
run. In return, a message passes the first bridge of a ring twice.
"""

import zlib
from hashlib import blake2b
from typing import Final

from node.links.mqtt.message import MqttMessage
from node.protocols.mqtt.hops import HOPS_PREFIX, encode_hops, split_hops

FIRST_HOP: Final = encode_hops(b"1")
HOPS_MAX: Final = 32
"""The list keeps the latest. So a ring of more bridges goes unnoticed."""
RING_TEXT: Final = "it has crossed this bridge before: remove one bridge of the ring, or use topic prefixes"


def record_hop(message: MqttMessage, way: str) -> bool:
    """Move the property from `head` to `hops`, with this hop. False: the message has made it before."""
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
