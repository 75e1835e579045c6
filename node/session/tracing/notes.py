"""A note: one thing that has happened to one message, as a node has seen it. It never has the body."""

from collections.abc import Mapping
from hashlib import blake2b
from types import MappingProxyType
from typing import Final, Literal, NamedTuple

from node.broker.queues.observer import ALWAYS_TRACED_EXITS
from node.message.ids import MessageIds
from node.session.clients.connection import ClientConnection

DROP_EVENTS: Final = frozenset((*ALWAYS_TRACED_EXITS.values(), "unroutable")) - {"moved", "taken_back"}
"""The events by which a message leaves, or never enters, a queue without an ack."""

Details = Mapping[str, str | int | bool]
NO_DETAILS: Final[Details] = MappingProxyType({})


class Span(NamedTuple):
    """The time from `since_ms` to the note that has it. `id` has 8 bytes, and is the same on every node."""

    kind: Literal["publish", "wait", "delivery"]
    id: bytes
    since_ms: int


class TraceNote(NamedTuple):
    """Notes are in no replicated state. All replicas of a queue make the same ones, as they apply the same log.

    Args:
        at_ms: by the cluster's time.
        queue: "": the message is at its publisher's node, and the note belongs to its exchange.
        name: with the event, it is the same for all notes of one fact. Empty: there is no other.
        order: the place in the timeline of a traced message: its token, its hop, its name in the queue, and its
            step there. Empty: it is not traced.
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
    def is_drop(self) -> bool:
        return self.event in DROP_EVENTS

    @property
    def is_loss(self) -> bool:
        """Whether somebody may miss the message. Nobody misses a duplicate, or one that was only for listeners."""
        return self.is_drop and self.event != "duplicate" and "for_listeners" not in self.details


def span_of(kind: Literal["publish", "wait", "delivery"], order: tuple[int, ...], since_ms: int) -> Span:
    return Span(kind, blake2b(repr((kind, order)).encode(), digest_size=8).digest(), since_ms)


def client_details(session: ClientConnection) -> dict[str, str | int | bool]:
    return {"user": session.user, "connection": session.peer}
