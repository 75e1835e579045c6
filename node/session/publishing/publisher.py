"""What the message path needs to know of a publisher. An AMQP channel is one; other protocols can add theirs."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Protocol

from cluster.token_bucket import TokenBucket
from node.broker.effects import Refusal
from node.session.clients.client import ClientSession
from node.session.monitoring.counters import Traffic
from node.session.publishing.bundle import Bundle
from node.session.publishing.fanout_window import FanoutWindow


class Transaction(Protocol):
    def keep(self, bundles: list[Bundle], size_bytes: int) -> None: ...


class Publisher(Protocol):
    """Publishes messages, and gets their confirms and returns.

    Attributes:
        in_flight: number of its receipts and requests that still wait for a group.
        free_rate: see `PacedPublisher`.
        traffic: counts its messages.
    """

    in_flight: int
    free_rate: TokenBucket | None
    traffic: Traffic
    fanout_window: FanoutWindow | None

    @property
    def session(self) -> ClientSession:
        """Its connection, which is charged for what it publishes."""

    @property
    def channel_number(self) -> int:
        """0 in a protocol without channels."""

    @property
    def reply_to(self) -> str:
        """Where direct replies to its messages go; "": it cannot take any."""

    @property
    def transaction(self) -> Transaction | None:
        """None: it is not in transaction mode."""

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        """All queues have the messages with these numbers, or (not `ok`) one of them has refused them."""

    def return_unroutable(self, count: int, packed: bytes) -> None:
        """Return mandatory messages that no queue takes."""

    def answer_received(self) -> None:
        """One reply that was `in_flight` has come."""


def fanout_window_of(publisher: Publisher) -> FanoutWindow:
    if publisher.fanout_window is None:
        publisher.fanout_window = FanoutWindow(publisher.session)
    return publisher.fanout_window


class ExplainingPublisher(ABC):
    """A `Publisher` whose protocol can say which queue has refused a message."""

    __slots__ = ()

    @abstractmethod
    def refused_by(self, ranges: list[tuple[int, int]], uid: int, *, is_full: bool) -> None:
        """In place of a `confirm` that is not `ok`. A queue that is not full has moved away. Uid 0: it is unknown."""

    def note_refusals(self, refusals: Sequence[Refusal]) -> None:  # noqa: B027 - most need only one queue
        """All that the groups have reported of a bundle. `refused_by` follows, with one queue for each message."""
