"""The events that a `Connection` returns, in the order of the client's frames.

A link is a `ChannelHandle`, so the events of node/message/channel_events.py are about links: `Settle`, `Request` with
a `CreditChange`, `ChannelClosing` and `ChannelClosed`. The core handles sessions by itself.
"""

from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from node.connection.lifecycle import EventsOf, Login
from node.errors import AmqpError
from node.message.channel_events import ChannelEvent, Settle
from node.protocols.amqp10.connection.transactions import Txn


@dataclass(slots=True)
class Opened:
    """Answer with `open_accepted` or `fail`. `vhost` is None if the client names none."""

    vhost: str | None


@dataclass(slots=True)
class MemoryGrew:
    """Sessions and links take so much more memory than ever before. Charge it until the connection ends."""

    size_bytes: int


@dataclass(slots=True)
class Attached[L]:
    """Answer with the link's `accept` or `fail`. Its other events may come before that, except `Transfers`."""

    link: L


@dataclass(slots=True)
class Transfers[L]:
    """Whole encoded messages, with confirm numbers from `first_seq` on. 0: the client has settled them."""

    link: L
    messages: list[bytes]
    first_seq: int
    txn: Txn | None = None


@dataclass(slots=True)
class TransactionalOutcomes[L]:
    """A transaction has outcomes for deliveries of a link. `settle` is None as long as they are provisional."""

    link: L
    txn: Txn
    settle: Settle | None


class TxnAction(Enum):
    DECLARE = auto()
    COMMIT = auto()
    ROLL_BACK = auto()
    REFUSE = auto()  # the message is wrong


@dataclass(slots=True)
class TxnControl[L]:
    """A message to a coordinator. Answer with the link's `settle` for `seq`. It has `txn`, or else `error`."""

    link: L
    seq: int
    verb: TxnAction
    txn: Txn | None = None
    error: AmqpError | None = None


class CreditChange(Enum):
    """The method of a `Request` of an outgoing link."""

    FLOW = auto()  # the client has set the credit, or drains it
    WINDOW = auto()  # the session can send again


ControlEvent = Login | Opened | MemoryGrew | Attached[Any] | TransactionalOutcomes[Any] | TxnControl[Any]
Event = ControlEvent | Transfers[Any] | ChannelEvent
Events = EventsOf[Event]
