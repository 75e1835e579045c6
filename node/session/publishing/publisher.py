"""What the message path needs to know of a publisher. An AMQP channel is one; other protocols can add theirs."""

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from node.rate_limit import TokenBucket
    from node.session.client import ClientSession
    from node.session.counters import Traffic
    from node.session.publishing.bundle import Bundle


class Keeper(Protocol):
    """Keeps messages until they are committed."""

    def keep(self, bundles: "list[Bundle]", size_bytes: int) -> None:
        """Keep messages that go to queues."""


class Publisher(Protocol):
    """Hands in messages, and is told what became of them.

    Attributes:
        in_flight: how often a group still has to answer for its messages.
        free_rate: see `PacedPublisher`.
        traffic: counts its messages.
    """

    in_flight: int
    free_rate: "TokenBucket | None"
    traffic: "Traffic"

    @property
    def session(self) -> "ClientSession":
        """Its connection, which is charged for what it hands in."""

    @property
    def reply_to(self) -> str:
        """Where direct replies to its messages go; "": it cannot take any."""

    @property
    def transaction(self) -> Keeper | None:
        """Keeps what it publishes; None: all is sent at once."""

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        """All queues have the messages with these numbers, or (not `ok`) one of them has refused them."""

    def return_unroutable(self, count: int, packed: bytes) -> None:
        """No queue takes these messages, and the publisher wants to know."""

    def answer_received(self) -> None:
        """One answer that was `in_flight` has come."""
