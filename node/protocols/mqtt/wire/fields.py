"""The data types of MQTT (1.5), and the rules on names. Decoding raises nothing but PacketError."""

import re
from typing import Final
from urllib.parse import quote

from node.limits import MQTT_TOPIC_LEVELS_MAX
from node.protocols.mqtt.wire.reasons import malformed, protocol_error

STRING_BYTES_MAX: Final = 0xFFFF
VARINT_MAX: Final = (1 << 28) - 1

_NONCHARACTERS = "".join(chr(plane << 16 | last) for plane in range(17) for last in (0xFFFE, 0xFFFF))
_DISALLOWED_CHARACTERS = re.compile(f"[\x01-\x1f\x7f-\x9f\ufdd0-\ufdef{_NONCHARACTERS}]")
"""What a receiver may refuse (1.5.4). Some clients do, so a string with one of these would disconnect subscribers."""
_ESCAPED_CHARACTERS = re.compile(f"{_DISALLOWED_CHARACTERS.pattern}|\ufeff")
"""The byte order mark is allowed, but paho-mqtt refuses it in a property."""


class Reader:
    """Reads the fields of one packet. Each method takes the name of its field, for the text of an error."""

    __slots__ = ("data", "end", "offset")

    def __init__(self, data: bytes, offset: int, end: int) -> None:
        self.data = data
        self.offset = offset
        self.end = end

    @property
    def has_more(self) -> bool:
        return self.offset < self.end

    def finish(self, packet: str) -> None:
        if self.offset < self.end:
            raise malformed(f"{packet} has {self.end - self.offset} bytes after its last field")

    def take(self, count: int, what: str) -> bytes:
        start = self.offset
        self.offset = end = start + count
        if end > self.end:
            raise malformed(f"{what} is cut off")
        return self.data[start:end]

    def byte(self, what: str) -> int:
        return self.take(1, what)[0]

    def two_bytes(self, what: str) -> int:
        return int.from_bytes(self.take(2, what))

    def four_bytes(self, what: str) -> int:
        return int.from_bytes(self.take(4, what))

    def varint(self, what: str) -> int:
        start = self.offset
        value, self.offset = read_varint(self.data, start, self.end)
        if value < 0:
            raise malformed(f"{what} is cut off")
        if self.offset - start > 1 and not self.data[self.offset - 1]:
            raise malformed(f"{what} has more bytes than it needs")
        return value

    def binary(self, what: str) -> bytes:
        start = self.offset + 2
        self.offset = end = start + int.from_bytes(self.data[self.offset : start])
        if end > self.end:
            raise malformed(f"{what} is cut off")
        return self.data[start:end]

    def string(self, what: str) -> str:
        return decode_string(self.binary(what), what)

    def pair(self, what: str) -> tuple[str, str]:
        return self.string(what), self.string(what)

    def name(self, what: str) -> str:
        return decode_name(self.binary(what), what)

    def packet_id(self) -> int:
        packet_id = self.two_bytes("the packet id")
        if not packet_id:
            raise protocol_error("the packet id is 0")
        return packet_id


def read_varint(data: bytes, offset: int, end: int) -> tuple[int, int]:
    """A variable byte integer and the offset after it. The value is -1 if it does not end before `end`.

    It may have more bytes than it needs: some firmware reserves the length of a packet before it knows the rest.
    """
    value = 0
    for shift in (0, 7, 14, 21):
        if offset >= end:
            return -1, offset
        byte = data[offset]
        offset += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value, offset
    raise malformed("a variable byte integer has more than four bytes")


def decode_string(encoded: bytes, what: str) -> str:
    try:
        text = encoded.decode()
    except UnicodeDecodeError:
        raise malformed(f"{what} is not UTF-8") from None
    if "\0" in text:
        raise malformed(f"{what} contains U+0000")
    return text


def decode_name(encoded: bytes, what: str) -> str:
    """A string without control characters and noncharacters: a topic, a filter, a client id or a user name."""
    text = decode_string(encoded, what)
    if not text.isprintable() and (found := _DISALLOWED_CHARACTERS.search(text)):
        raise malformed(f"{what} contains U+{ord(found[0]):04X}")
    return text


def escape_string(encoded: bytes) -> bytes:
    """Percent-encode what a client may refuse. A string that grows too long by it is cut at a character."""
    escaped = _ESCAPED_CHARACTERS.sub(lambda found: quote(found[0]), encoded.decode()).encode()
    return escaped[:STRING_BYTES_MAX].decode(errors="ignore").encode()


def check_topic(topic: str, what: str) -> None:
    if not topic:
        raise protocol_error(f"{what} is empty")
    if "+" in topic or "#" in topic:
        raise malformed(f"{what} {topic[:100]!r} contains a wildcard")
    check_levels(topic, what)


def check_levels(topic: str, what: str) -> None:
    if topic.count("/") > MQTT_TOPIC_LEVELS_MAX:
        raise malformed(f"{what} has more than {MQTT_TOPIC_LEVELS_MAX} levels below its first")


def encode_varint(value: int) -> bytes:
    if value < 0x80:
        return value.to_bytes()
    if value < 0x4000:
        return bytes((value & 0x7F | 0x80, value >> 7))
    return (value & 0x7F | 0x80).to_bytes() + encode_varint(value >> 7)


def encode_binary(data: bytes) -> bytes:
    return len(data).to_bytes(2) + data
