"""A message between the MQTT ends of a link."""

from dataclasses import dataclass

from node.links.ends import Message
from node.protocols.mqtt.message import Header


@dataclass(slots=True, eq=False)
class DeliveryProgress:
    """What is known of a delivery at QoS 1 or 2.

    Attributes:
        checksum: a broker that has lost some of its state gives a packet id to another message. This tells them apart.
        has_pubrec: the destination has answered with PUBREC.
        is_forwarded: the link is done with the message.
        is_released: the source has sent PUBREL, so it will not repeat the message.
        is_lost: nor will it if it has forgotten the delivery. Then its packet id may name another message there.
    """

    qos: int
    checksum: int
    has_pubrec: bool = False
    is_forwarded: bool = False
    is_released: bool = False
    is_lost: bool = False


@dataclass(slots=True, eq=False, kw_only=True)
class MqttMessage(Message):
    """`tag` is its packet id at the source, and `header` serves only to count its size."""

    head: Header
    identifiers: tuple[int, ...] = ()  # of the subscriptions for which it has come
    receipt: DeliveryProgress | None = None
    hops: bytes = b""  # an encoded property, which is sent if it fits; see `record_hop`

    @property
    def title(self) -> str:
        return f"a message of topic {self.head.topic[:100]!r}"
