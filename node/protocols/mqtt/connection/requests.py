"""Decodes the packets of a client that are neither CONNECT nor PUBLISH (3.4 to 3.14).

Firmware that speaks 3.x was often tested only against Mosquitto, and cannot be changed. So in those versions, what
Mosquitto 2.0.11 overlooks passes here too, if its meaning is clear.
"""

from node.limits import MQTT_FILTERS_MAX
from node.protocols.mqtt.connection.events import Acks, Disconnect, FilterRequest, Subscribe, Unsubscribe
from node.protocols.mqtt.wire import properties
from node.protocols.mqtt.wire.fields import Reader, check_levels
from node.protocols.mqtt.wire.packets import FIRST_BYTES, PacketType
from node.protocols.mqtt.wire.properties import NO_PROPERTIES, read_properties
from node.protocols.mqtt.wire.reasons import (
    DISCONNECT_REASONS,
    PUBACK_REASONS,
    PUBREL_REASONS,
    PacketError,
    Reason,
    malformed,
    protocol_error,
)

_TYPES = tuple(PacketType)
_V311_ANY_FLAGS_TYPES = (
    PacketType.PUBACK,
    PacketType.PUBREC,
    PacketType.PUBCOMP,
    PacketType.PINGREQ,
    PacketType.PINGRESP,
)


def type_of(first: int, version: int) -> PacketType:
    """The type in a first byte whose flags are right, or do not matter. 3.1 prescribes none."""
    kind = _TYPES[first >> 4]
    if first != FIRST_BYTES[kind] and version != 3 and not (version == 4 and kind in _V311_ANY_FLAGS_TYPES):
        raise malformed(f"{kind.name} has the flags {first & 15:04b}")
    return kind


def read_ack(reader: Reader, kind: PacketType, version: int) -> Acks:
    packet_id = reader.packet_id()
    reason = 0
    if version == 5 and reader.has_more:
        reason = reader.byte("the reason code")
        if reason not in (PUBACK_REASONS if kind <= PacketType.PUBREC else PUBREL_REASONS):
            raise protocol_error(f"{kind.name} must not have the reason code 0x{reason:02X}")
        if reader.has_more:
            read_properties(reader, properties.ALLOWED_IN_ACK, kind.name)
        reader.finish(kind.name)
    return Acks(kind, [packet_id], reason)


def read_subscribe(reader: Reader, version: int) -> Subscribe:
    """What a filter means, and which options suit it, is for the session to judge."""
    packet_id = reader.packet_id()
    found = (
        read_properties(reader, properties.ALLOWED_IN_SUBSCRIBE, "SUBSCRIBE")
        if version == 5
        else NO_PROPERTIES
    )
    requests: list[FilterRequest] = []
    while reader.has_more or not (requests or version == 3):
        topic_filter = _read_filter(reader, len(requests))
        options = reader.byte("the byte of subscription options")
        if options & (0xC0 if version == 5 else 0xFC):
            raise malformed("reserved bits of the subscription options are set")
        request = FilterRequest(topic_filter, options & 3, bool(options & 4), bool(options & 8), options >> 4)
        if request.qos == 3 or request.retain_handling == 3:
            raise protocol_error("a subscription has QoS 3 or Retain Handling 3")
        requests.append(request)
    return Subscribe(packet_id, requests, found.values.get(properties.SUBSCRIPTION_ID, 0))


def read_unsubscribe(reader: Reader, version: int) -> Unsubscribe:
    packet_id = reader.packet_id()
    if version == 5:
        read_properties(reader, properties.ALLOWED_IN_UNSUBSCRIBE, "UNSUBSCRIBE")
    filters: list[str] = []
    while reader.has_more or not (filters or version == 3):
        filters.append(_read_filter(reader, len(filters)))
    return Unsubscribe(packet_id, filters)


def read_disconnect(reader: Reader, version: int, *, is_persistent: bool) -> Disconnect:
    """`is_persistent`: the CONNECT had a session expiry."""
    reason, expiry_s = 0, None
    if version == 5 and reader.has_more:
        reason = reader.byte("the reason code")
        if reason not in DISCONNECT_REASONS:
            raise protocol_error(f"DISCONNECT must not have the reason code 0x{reason:02X}")
        if reader.has_more:
            values = read_properties(reader, properties.ALLOWED_IN_DISCONNECT, "DISCONNECT").values
            expiry_s = values.get(properties.SESSION_EXPIRY)
    reader.finish("DISCONNECT")
    if expiry_s and not is_persistent:
        raise protocol_error("DISCONNECT must not set a session expiry if that of CONNECT was 0")
    return Disconnect(reason != Reason.SUCCESS, expiry_s)


def _read_filter(reader: Reader, count: int) -> str:
    """`count`: the filters before it."""
    if not reader.has_more:
        raise protocol_error("the packet has no topic filter")
    if count == MQTT_FILTERS_MAX:
        text = f"the packet has more than {MQTT_FILTERS_MAX} topic filters; send them in several"
        raise PacketError(Reason.QUOTA_EXCEEDED, text)
    topic_filter = reader.name("a topic filter")
    check_levels(topic_filter, "a topic filter")
    return topic_filter
