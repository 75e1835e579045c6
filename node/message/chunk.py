"""The unit in which the stream protocol delivers messages."""

from typing import NamedTuple


class Chunk(NamedTuple):
    """Messages in the form of the stream protocol, with their number and their checksum."""

    entries: bytes
    message_count: int
    crc: int
