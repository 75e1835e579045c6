"""What a protocol hands to its session for one channel: messages, settlements, other requests, and the end.

An event has the channel itself, and not its number. A client may close channel 1 and open it again at once, and an
answer for the old channel must never reach the new one.

A close or a protocol error of the client is an event too, so that the session first answers all earlier ones.
"""

from dataclasses import dataclass
from enum import Enum
from typing import Any, NamedTuple, Protocol

from node.errors import AmqpError
from node.message.published_run import PublishedRun


class ChannelHandle(Protocol):
    """A channel in the protocol core. `session` is its `ClientChannel`; None: its events are ignored."""

    number: int
    session: Any

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        """Tell the client that the messages with these numbers are stored, or (not `ok`) refused."""

    def fail(self, error: AmqpError) -> None:
        """Close the channel, because an event is refused. No `ChannelClosing` follows."""

    def finish(self) -> None:
        """The answer to `ChannelClosing`: all earlier events are answered."""


class Disposition(Enum):
    """What a client has done with deliveries."""

    ACK = "ack"
    REQUEUE = "requeue"  # the deliveries have failed
    NACK = "nack"  # as RELEASE in a queue with x-unlimited-returns, and else as REQUEUE
    RELEASE = "release"  # a requeue that counts as no failed delivery
    UNSENT = "unsent"  # they have reached nobody, and go back as they were
    REJECT = "reject"  # the messages are dropped, or become dead letters


ACKED = Disposition.ACK
"""For the hot path: an enum attribute access costs as much as a function call."""

Deliveries = list[tuple[int, int, int]]
"""The id of a holder, and a first and a last delivery id, both included."""


class Publish(NamedTuple):
    """A burst: messages that were published on one channel, one after the other, and read together.

    `first_seq` is the confirm number of the first. The others follow without gaps. 0: the client wants no confirms.
    """

    channel: ChannelHandle
    runs: list[PublishedRun]
    first_seq: int
    details: Any = None  # only its protocol knows what they are


class Settle(NamedTuple):
    """The client has settled at least one delivery. They are in the order in which it got them."""

    channel: ChannelHandle
    outcome: Disposition
    deliveries: Deliveries
    due_ms: int = 0  # of REQUEUE and RELEASE: the earliest time of the next delivery, in ms since 1970


class GapsLeft(NamedTuple):
    """The client has settled deliveries between unsettled ones, and so made `run_count` more runs of these."""

    channel: ChannelHandle
    run_count: int


@dataclass(slots=True)
class Request:
    """Anything else that the client asks for. Only its protocol knows what `method` is."""

    channel: ChannelHandle
    method: Any


@dataclass(slots=True)
class ChannelClosing:
    """A channel is about to end. `error` is None if the client has closed it. Only `ChannelClosed` may follow."""

    channel: ChannelHandle
    error: AmqpError | None


@dataclass(slots=True)
class ChannelClosed:
    """A channel has ended, and nobody waits for its answers."""

    channel: ChannelHandle


ChannelEvent = Publish | Settle | GapsLeft | Request | ChannelClosing | ChannelClosed
