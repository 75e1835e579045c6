"""How a message goes to one client: the options of its subscriptions, and what it counts for."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.message import Header

MESSAGE_OVERHEAD_BYTES: Final = 64
"""Each message counts for so many bytes more than its topic, properties and payload."""


class Options(NamedTuple):
    """Like a `Subscription`, but it may stand for several that match the same message."""

    qos: int
    no_local: bool = False
    retain_as_published: bool = False
    identifier: int | tuple[int, ...] = 0


def merged(one: Subscription | Options, other: Subscription) -> Options:
    """Overlapping filters get one copy, with their highest QoS and all their identifiers (MQTT 5, 3.3.4).

    An identifier that several have comes once: libmosquitto refuses a packet with two.
    """
    known = identifiers(one.identifier)
    return Options(
        max(one.qos, other.qos),
        retain_as_published=one.retain_as_published or other.retain_as_published,
        identifier=known if other.identifier in known else known + identifiers(other.identifier),
    )


def identifiers(identifier: int | tuple[int, ...]) -> tuple[int, ...]:
    if isinstance(identifier, tuple):
        return identifier
    return (identifier,) if identifier else ()


def size_of(header: Header, payloads: list[bytes], topics: Sequence[str] = ()) -> int:
    """The topic counts for each message: an alias makes it short only on its way in."""
    count = len(payloads)
    payload_bytes = len(payloads[0]) if count == 1 else sum(map(len, payloads))
    topic_bytes = sum(map(len, topics)) if topics else count * len(header.topic)
    return payload_bytes + topic_bytes + count * (MESSAGE_OVERHEAD_BYTES + len(header.properties))
