"""What a `Connection` tells its session. Each event is valid by the rules of the client's version."""

from dataclasses import dataclass, field
from typing import NamedTuple

from node.connection.lifecycle import EventsOf
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire.packets import PacketType
from node.protocols.mqtt.wire.reasons import Reason


class Will(NamedTuple):
    header: Header
    payload: bytes
    delay_s: int


@dataclass(slots=True, frozen=True)
class Connect:
    """Answer with `accept` or `refuse`. In 3.x, `session_expiry_s` is 0 for a clean session, else 0xFFFFFFFF."""

    client_id: str
    clean_start: bool
    session_expiry_s: int
    user: str | None
    password: bytes | None = field(repr=False)
    will: Will | None


class Publish(NamedTuple):
    """Consecutive messages with an equal header, in which aliases are resolved. At QoS 0 there are no packet ids."""

    header: Header
    payloads: list[bytes]
    packet_ids: list[int]


class Acks(NamedTuple):
    """Consecutive packets of one kind and reason: PUBACK, PUBREC, PUBREL or PUBCOMP."""

    kind: PacketType
    packet_ids: list[int]
    reason: int


class FilterRequest(NamedTuple):
    """One filter of a SUBSCRIBE. The session checks its syntax."""

    filter: str
    qos: int
    no_local: bool = False
    retain_as_published: bool = False
    retain_handling: int = 0


class Subscribe(NamedTuple):
    """Answer with `send_suback`. `subscription_id` is 0 if there is none."""

    packet_id: int
    requests: list[FilterRequest]
    subscription_id: int


class Unsubscribe(NamedTuple):
    """Answer with `send_unsuback`."""

    packet_id: int
    filters: list[str]


class Disconnect(NamedTuple):
    """The client has said that it leaves, and the connection is closing. `has_will`: its will is to be published."""

    has_will: bool
    session_expiry_s: int | None


class Closed(NamedTuple):
    """The client has broken a rule, or was silent. It has been told if its version allows; the connection closes."""

    reason: Reason
    text: str


type Event = Connect | Publish | Acks | Subscribe | Unsubscribe | Disconnect | Closed
type Events = EventsOf[Event]
