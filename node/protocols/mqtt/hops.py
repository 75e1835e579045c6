"""The user property in which MQTT bridges record their hops; see node/links/mqtt/topics.py.

It is for bridges alone. An application that never gets it cannot copy it into a message that it publishes on purpose.
"""

from typing import Final

from node.protocols.mqtt.wire.fields import encode_binary
from node.protocols.mqtt.wire.properties import PAYLOAD_FORMAT, USER_PROPERTY

HOPS_PREFIX: Final = USER_PROPERTY.to_bytes() + encode_binary(b"x-bridge-hops")
"""The encoded property, up to its value."""


def split_hops(properties: bytes) -> tuple[bytes, bytes]:
    """Returns the value of the property or b"", and the others. They must be valid ones of `Header.properties`."""
    hops, others, at = b"", b"", 0
    while at < len(properties):
        start, identifier = at, properties[at]
        if identifier == PAYLOAD_FORMAT:
            at += 2
        else:
            at += 3 + int.from_bytes(properties[at + 1 : at + 3])
        if identifier == USER_PROPERTY:
            at += 2 + int.from_bytes(properties[at : at + 2])
        if properties.startswith(HOPS_PREFIX, start):
            hops = properties[start + len(HOPS_PREFIX) + 2 : at]
        else:
            others += properties[start:at]
    return hops, others


def encode_hops(hops: bytes) -> bytes:
    return HOPS_PREFIX + encode_binary(hops)
