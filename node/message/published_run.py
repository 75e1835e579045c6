"""A run of published messages with one destination: what a protocol hands to its session."""

from typing import Final, NamedTuple

from node.message.field_types import Reader

type PublishedRun = tuple[bytes, int, bytes]
"""Arguments (`exchange | routing key | u8 flags`, as in basic.publish), number of messages, and their records."""

MANDATORY_FLAG: Final = 1
SPECIAL_FLAG: Final = 0x80
"""The properties have directives for the broker; see `is_special`. In a run, all messages are special or none."""


class Destination(NamedTuple):
    """The decoded arguments of a run. `mandatory`: return unroutable messages."""

    exchange: str
    routing_key: str
    mandatory: bool


def parse_destination(args: bytes) -> Destination:
    """Decode the arguments of a run. Raises 501 FrameError if they are malformed. They need not be UTF-8."""
    reader = Reader(args, text_errors="surrogateescape")
    destination = Destination(reader.shortstr(), reader.shortstr(), bool(reader.octet() & MANDATORY_FLAG))
    reader.finish()
    return destination


def exchange_of(args: bytes) -> str:
    return args[1 : 1 + args[0]].decode("utf-8", "surrogateescape")
