"""The events that a `Connection` returns. They are the client's requests, in order.

An event of a channel has the `Channel` itself, and not its number. A client may close channel 1 and open it again at
once, and an answer for the old channel must never reach the new one.

If the session refuses an event of a channel, it calls `event.channel.fail(error)`, and ignores all further events of
this channel. No `ChannelClosing` follows then.

A close or a protocol error of the client is an event too, so that the session first answers all earlier ones.
"""

from dataclasses import dataclass
from enum import Enum
from typing import TYPE_CHECKING, Any, Protocol

from node.errors import AmqpError

if TYPE_CHECKING:
    from node.message.published_run import PublishedRun
    from node.protocols.amqp091.connection.confirms import Confirms
    from node.protocols.amqp091.connection.unacked import UnackedWindow
    from node.protocols.amqp091.wire.methods import Method


class ChannelHandle(Protocol):
    """The session's view of a `Channel`, which documents these members."""

    number: int
    session: Any
    confirms: "Confirms | None"
    unacked: "UnackedWindow"

    def send(self, method: "Method") -> None: ...
    def send_content(self, frames: bytes) -> None: ...
    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None: ...
    def fail(self, error: AmqpError) -> None: ...
    def finish(self) -> None: ...


class Disposition(Enum):
    """What a client has done with deliveries."""

    ACK = "ack"
    REQUEUE = "requeue"  # basic.nack and basic.reject with requeue
    REJECT = "reject"  # basic.nack and basic.reject without requeue: the messages are dropped, or become dead letters


ACKED = Disposition.ACK
"""For the hot path: an enum attribute access costs as much as a function call."""


@dataclass(slots=True)
class Login:
    """The client has sent its credentials (in clear). Answer with `login_accepted` or `login_refused`."""

    mechanism: str
    user: str
    password: str


@dataclass(slots=True)
class NewSecret:
    """The client sends a new token. Answer with connection.update-secret-ok, or with `fail` and NotAllowed."""

    secret: bytes


@dataclass(slots=True)
class Open:
    """The client wants to work in `vhost`. Answer with `open_accepted`, or with `fail` and NotAllowed."""

    vhost: str


@dataclass(slots=True)
class ConnectionClosing:
    """The connection is about to end. Answer with `finish` when all earlier events of all channels are answered.

    `error` is None if the client has closed it. `reason` is for the log. Only `ConnectionClosed` may follow.
    """

    error: AmqpError | None
    reason: str


@dataclass(slots=True)
class ConnectionClosed:
    """The connection was lost, or timed out. No event follows. `reason` is for the log."""

    reason: str


@dataclass(slots=True)
class ChannelOpened:
    """Answer with channel.open-ok once `before` has ended: a closed channel with the same number, if any."""

    channel: ChannelHandle
    before: ChannelHandle | None


@dataclass(slots=True)
class ChannelClosing:
    """A channel is about to end. Answer with `channel.finish` when all its earlier events are answered.

    `error` is None if the client has closed it. Only the event `ChannelClosed` may follow for the channel.
    """

    channel: ChannelHandle
    error: AmqpError | None


@dataclass(slots=True)
class ChannelClosed:
    """A channel has ended, because `ChannelClosing` was not answered in time.

    `channel.unacked` still has its unacknowledged deliveries.
    """

    channel: ChannelHandle


@dataclass(slots=True)
class Publish:
    """A burst: messages that were published on one channel, one after the other, and read together.

    Args:
        runs: (args, count, packed) in order. All messages of a run have the same exchange, routing key and flags.
            `args` are valid arguments for `content.parse_publish`. `packed` has `count` messages, as records of
            `node.message`.
        first_seq: confirm number of the first message. The others follow without gaps. 0: the client wants no confirms.
    """

    channel: ChannelHandle
    runs: "list[PublishedRun]"
    first_seq: int


@dataclass(slots=True)
class Settle:
    """The client has settled deliveries. The protocol core no longer counts them as unacknowledged.

    Args:
        outcome: what the client has done with them. In a transaction, this takes effect with the commit.
        deliveries: (consumer, first_id, last_id), both ends included, in the order of their delivery tags. The session
            gave these ids to `UnackedWindow.record`. Never empty.
    """

    channel: ChannelHandle
    outcome: Disposition
    deliveries: list[tuple[int, int, int]]


@dataclass(slots=True)
class Request:
    """Any other method of a channel: exchange.*, queue.*, basic.qos/consume/cancel/get/recover/recover-async.

    Also confirm.select, tx.*, channel.flow and access.request. The protocol core has already done its part of these.
    But the session must answer them, because their answers must come after the answers to earlier methods.

    The session answers with `channel.send`. A method with no-wait gets no answer.
    """

    channel: ChannelHandle
    method: "Method"


Event = (
    Login
    | NewSecret
    | Open
    | ConnectionClosing
    | ConnectionClosed
    | ChannelOpened
    | ChannelClosing
    | ChannelClosed
    | Publish
    | Settle
    | Request
)
