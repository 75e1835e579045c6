"""Decodes CONNECT (3.1), and recognizes clients of other protocols."""

from typing import Final, NamedTuple

from node.protocols.mqtt.connection.events import Connect, Will
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire import properties
from node.protocols.mqtt.wire.fields import Reader, check_topic
from node.protocols.mqtt.wire.packets import PACKET_BYTES_MAX, PacketType
from node.protocols.mqtt.wire.properties import NO_PROPERTIES, read_properties
from node.protocols.mqtt.wire.reasons import PacketError, Reason, malformed, protocol_error

NEVER_EXPIRES_S: Final = 0xFFFFFFFF

_PROTOCOLS: Final = {(b"MQIsdp", 3), (b"MQTT", 4), (b"MQTT", 5)}
_BRIDGE_BIT: Final = 0x80
"""In the protocol level. No specification has it: Mosquitto sets it (try_private), and other bridges follow."""
_RESERVED_FLAG, _CLEAN_FLAG, _WILL_FLAG, _WILL_QOS_MASK, _WILL_RETAIN_FLAG, _PASSWORD_FLAG, _USER_FLAG = (
    0x01,
    0x02,
    0x04,
    0x18,
    0x20,
    0x40,
    0x80,
)

_HTTP_CLIENT_TEXT = (
    "the client speaks HTTP at a port for plain MQTT; WebSocket and the HTTP API have ports of their own"
)
_WRONG_PROTOCOL_TEXTS: Final = {
    b"AM": "the client speaks AMQP at a port for MQTT; connect it to the port for AMQP",
    b"\x16\x03": "the client speaks TLS at a port without it; connect it to the port for MQTT over TLS",
    **dict.fromkeys(
        (b"PR", b"\r\n"), "the client sends a PROXY header or HTTP/2, and this port expects MQTT"
    ),
    **dict.fromkeys((b"GE", b"PO", b"PU", b"HE", b"OP", b"DE", b"PA", b"CO"), _HTTP_CLIENT_TEXT),
}
"""By their first two bytes."""


class ClientLimits(NamedTuple):
    """What a CONNECT asks of the connection.

    Args:
        wants_reasons: it has set Request Problem Information to 1. Only then are reason strings sent: they are
            optional, and small devices have little space for them.
    """

    keep_alive_s: int
    receive_maximum: int
    packet_bytes_max: int
    aliases_max: int
    wants_reasons: bool


def check_first_bytes(start: bytes) -> None:
    """Raise unless a CONNECT may begin with these two bytes. Its flags are left to the caller."""
    if start in _WRONG_PROTOCOL_TEXTS:
        raise protocol_error(_WRONG_PROTOCOL_TEXTS[start])
    if start[0] >> 4 != PacketType.CONNECT:
        raise protocol_error(f"the first packet is no CONNECT: it begins with 0x{start.hex()}")


def read_version(reader: Reader) -> tuple[int, bool, PacketError | None]:
    """The version in which to answer, whether the client is a bridge, and the error if its version is unknown."""
    name = reader.binary("the protocol name")
    if name not in (b"MQTT", b"MQIsdp"):
        raise protocol_error(f"the protocol name is {name[:20]!r}, not MQTT")
    level = reader.byte("the protocol version")
    version, is_bridge = level & ~_BRIDGE_BIT, level >= _BRIDGE_BIT
    if (name, version) in _PROTOCOLS:
        return version, is_bridge, None
    text = f"{name.decode()} of level {level} is not supported; use MQTT 3.1, 3.1.1 or 5"
    return 5 if version > 4 else 4, is_bridge, PacketError(Reason.UNSUPPORTED_PROTOCOL_VERSION, text)


def read_connect(reader: Reader, version: int) -> tuple[Connect, ClientLimits, PacketError | None]:
    """Read what follows the version. An error that is returned refuses a well-formed packet, on its terms."""
    flags = reader.byte("the byte of connect flags")
    _check_flags(flags, version)
    keep_alive_s = reader.two_bytes("the keep alive")
    values = (
        read_properties(reader, properties.ALLOWED_IN_CONNECT, "CONNECT") if version == 5 else NO_PROPERTIES
    ).values
    client_id = _read_client_id(reader, version)
    will = _read_will(reader, flags, version) if flags & _WILL_FLAG else None
    # In 3.1, the packet may end before a user name or password that its flags announce.
    user = reader.name("the user name") if flags & _USER_FLAG and (version > 3 or reader.has_more) else None
    password = (
        reader.binary("the password") if flags & _PASSWORD_FLAG and (version > 3 or reader.has_more) else None
    )
    reader.finish("CONNECT")
    is_clean = bool(flags & _CLEAN_FLAG)
    expiry_s = values.get(properties.SESSION_EXPIRY, 0 if is_clean or version == 5 else NEVER_EXPIRES_S)
    terms = ClientLimits(
        keep_alive_s,
        values.get(properties.RECEIVE_MAXIMUM, 0xFFFF),
        min(values.get(properties.MAXIMUM_PACKET_SIZE, PACKET_BYTES_MAX), PACKET_BYTES_MAX),
        values.get(properties.TOPIC_ALIAS_MAXIMUM, 0),
        values.get(properties.REQUEST_PROBLEM_INFORMATION) == 1,
    )
    error = None
    if properties.AUTHENTICATION_METHOD in values:
        text = "enhanced authentication is not supported; send a user name and a password or token"
        error = PacketError(Reason.BAD_AUTHENTICATION_METHOD, text)
    elif properties.AUTHENTICATION_DATA in values:
        error = protocol_error("CONNECT has Authentication Data without an Authentication Method")
    elif not client_id and (version == 3 or (version == 4 and not is_clean)):
        text = "an empty client id needs MQTT 5, or 3.1.1 with a clean session"
        error = PacketError(Reason.CLIENT_IDENTIFIER_NOT_VALID, text)
    return Connect(client_id, is_clean, expiry_s, user, password, will), terms, error


def _check_flags(flags: int, version: int) -> None:
    if version > 3 and flags & _RESERVED_FLAG:
        raise malformed("the reserved flag of CONNECT is set")
    if flags & _WILL_QOS_MASK == _WILL_QOS_MASK:
        raise malformed("the will has QoS 3")
    if version > 3 and not flags & _WILL_FLAG and flags & (_WILL_QOS_MASK | _WILL_RETAIN_FLAG):
        raise malformed("CONNECT has no will, but its QoS or retain flag")
    if version < 5 and flags & _PASSWORD_FLAG and not flags & _USER_FLAG:
        raise malformed("CONNECT has a password without a user name")


def _read_client_id(reader: Reader, version: int) -> str:
    try:
        return reader.name("the client id")
    except PacketError as error:
        if version == 5 and reader.offset <= reader.end:  # it is all there
            error.reason = Reason.CLIENT_IDENTIFIER_NOT_VALID
        raise


def _read_will(reader: Reader, flags: int, version: int) -> Will:
    values, _, forwarded = (
        read_properties(reader, properties.ALLOWED_IN_WILL, "the will") if version == 5 else NO_PROPERTIES
    )
    topic = reader.name("the will topic")
    check_topic(topic, "the will topic")
    expiry_s = values.get(properties.MESSAGE_EXPIRY, -1)
    header = Header(topic, flags >> 3 & 3, bool(flags & _WILL_RETAIN_FLAG), forwarded, expiry_s)
    return Will(header, reader.binary("the will payload"), values.get(properties.WILL_DELAY, 0))
