"""A note: one thing that has happened to one message, as a node has seen it. It never has the body."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, Literal, NamedTuple

from node.message.ids import MessageIds

LOSSES: Final = frozenset((
    "expired", "rejected", "maxlen", "delivery_limit", "purged", "deleted", "duplicate", "refused", "unroutable",
    "dead_letter_unroutable",
))  # fmt: skip
"""The events by which a message leaves, or never enters, a queue without an ack."""

Details = Mapping[str, str | int | bool]
NO_DETAILS: Final[Details] = MappingProxyType({})


class Span(NamedTuple):
    """The time from `since_ms` to the note that has it. `id` has 8 bytes, and is the same on every node."""

    kind: Literal["publish", "wait", "delivery"]
    id: bytes
    since_ms: int


class Note(NamedTuple):
    """Notes are in no replicated state. All replicas of a queue make the same ones, as they apply the same log.

    Args:
        at_ms: by the cluster's time.
        queue: "": the message is at its publisher's node, and the note belongs to its exchange.
        name: the uid of the queue, log index, command offset and record.
        order: the place in the timeline of a followed message: its token, how often it was dead-lettered, and the
            step in its queue. Empty: it is not followed.
        span: what this event ends, if this is the one node that exports it.
    """

    event: str
    at_ms: int
    ids: MessageIds
    vhost: str
    queue: str = ""
    details: Details = NO_DETAILS
    name: tuple[int, ...] = ()
    order: tuple[int, ...] = ()
    span: Span | None = None

    @property
    def is_loss(self) -> bool:
        return self.event in LOSSES
