"""What each header and property that the broker acts on does when its message is published a second time.

Consumers, frameworks and links publish what they have received, with all its headers. The names are those of a record,
so the rules hold in every protocol. docs/reference/message-headers.md shows this table to users.
"""

import re
from enum import Enum
from typing import Final

from node.message.content_header import header_fields, is_valid_header, with_header_fields


class Rule(Enum):
    """What a header does in a second publish. The values are the words of the manual."""

    AGAIN = "acts again"
    """It describes the message, so each publish that has it asks for its effect."""
    ONCE = "acts once"
    """The broker removes or changes it as it stores the message; see node/session/publishing/directives.py."""
    ROUTES = "routes again"
    """It belongs to the routing key, and stops acting where a link replaces that: `without_routes`."""
    IDENTIFIES = "identifies"
    """It tells a message that comes once more from a new one; see identity.py, and node/links/ for bridges."""
    REPORTS = "is ignored"
    """The broker writes it for consumers, and does not act on what a publisher sends."""


RULES: Final = {
    "x-dedup-id": Rule.IDENTIFIES,
    "x-dedup-stamp": Rule.IDENTIFIES,
    "x-bridge-hops": Rule.IDENTIFIES,
    "CC": Rule.ROUTES,
    "BCC": Rule.ONCE,
    "x-delay": Rule.ONCE,
    "reply_to": Rule.ONCE,
    "x-amqp10": Rule.ONCE,
    "x-deliver-at": Rule.AGAIN,
    "x-opt-delivery-time": Rule.AGAIN,
    "expiration": Rule.AGAIN,
    "priority": Rule.AGAIN,
    "delivery_mode": Rule.AGAIN,
    "user_id": Rule.AGAIN,
    "x-deduplication-header": Rule.AGAIN,
    "x-stream-filter-value": Rule.AGAIN,
    "x-trace": Rule.AGAIN,
    "traceparent": Rule.AGAIN,
    "x-received-from": Rule.AGAIN,
    "x-death": Rule.REPORTS,
    "x-delivery-count": Rule.REPORTS,
    "x-acquired-count": Rule.REPORTS,
    "x-stream-offset": Rule.REPORTS,
}

PER_DELIVERY_HEADERS: Final = (
    "x-delivery-count",
    "x-acquired-count",
    "x-dedup-stamp",
    "x-shovelled-timestamp",
    "x-opt-shovelled-timestamp",
    "x-received-from",
    "x-opt-locked-until",
    "x-opt-lock-token",
)
"""A broker or a link sets these anew for each delivery, so they can differ between two deliveries of one message."""

ORIGINAL_CC: Final = b"x-original-cc"
SHOVEL_QUEUE_NAME: Final = re.compile(r"shovel\..*\.[0-9a-f]{16}")
"""Of the queue through which a shovel reads an exchange. Only the name tells it: the queue has no argument for that."""


def without_routes(header: bytes) -> bytes:
    """A content header for a link that names the routing key itself. Consumers find CC under another name.

    The default exchange would take its keys for names of queues, which may be the link's own source. And a publisher at
    another broker would choose them, with the permissions of the link.
    """
    fields = header_fields(header) if is_valid_header(header) else []
    names = {name for name, _ in fields}
    if names.isdisjoint((b"CC", b"BCC")):
        return header
    removed = (b"BCC", ORIGINAL_CC) if b"CC" in names else (b"BCC",)
    kept = [(ORIGINAL_CC if name == b"CC" else name, value) for name, value in fields if name not in removed]
    return with_header_fields(header, kept)
