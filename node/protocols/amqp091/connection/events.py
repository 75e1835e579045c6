"""The events that a `Connection` returns. They are the client's requests, in order.

Those of an open channel are in node/message/channel_events.py. Each method but basic.publish, ack, nack and reject is
a `Request`: also where the core has done its part already, because the answers must keep their order.
"""

from dataclasses import dataclass
from typing import Protocol

from node.connection.lifecycle import EventsOf, Login
from node.message.channel_events import ChannelEvent, ChannelHandle
from node.protocols.amqp091.connection.confirms import Confirms
from node.protocols.amqp091.wire.methods import Method
from node.protocols.unacked import UnackedWindow


class AmqpHandle(ChannelHandle, Protocol):
    """The session's view of a `Channel`, which documents these members."""

    confirms: Confirms | None
    unacked: UnackedWindow

    def send(self, method: Method) -> None: ...
    def send_content(self, *frames: bytes | memoryview) -> None: ...


@dataclass(slots=True)
class NewSecret:
    """The client sends a new token. Answer with connection.update-secret-ok, or with `fail` and NotAllowed."""

    secret: bytes


@dataclass(slots=True)
class Open:
    """The client wants to work in `vhost`. Answer with `open_accepted`, or with `fail` and NotAllowed."""

    vhost: str


@dataclass(slots=True)
class ChannelOpened:
    """Answer with channel.open-ok once `before` has ended: a closed channel with the same number, if any."""

    channel: AmqpHandle
    before: AmqpHandle | None


ControlEvent = Login | NewSecret | Open | ChannelOpened
Event = ControlEvent | ChannelEvent
Events = EventsOf[Event]
