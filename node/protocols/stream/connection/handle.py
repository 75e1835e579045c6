"""What publishers and subscriptions share: an id that the client has chosen, and the answers that open and end them."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from node.connection.lifecycle import Chunks, EventsOf
from node.errors import AmqpError
from node.message.channel_events import ChannelClosed, ChannelClosing, ChannelEvent
from node.protocols.stream.wire import frames
from node.protocols.stream.wire.codes import Code, code_of


@dataclass(slots=True, eq=False, repr=False)
class SharedConnectionState[EventT]:
    """The part of a connection that its handles use.

    Attributes:
        chunks: the output of the connection.
        errors: how many frames were sent with each code but OK. The session puts the node's counter here.
        events: for the session, in order.
        gathered: the handles whose `write_gathered` has work.
        handles: all that have not ended.
        held_bytes: of chunks that wait for credit.
        consumer_update_count: how often ConsumerUpdate was sent.
    """

    chunks: Chunks
    frame_max: int
    handles: dict[Handle, None] = field(default_factory=dict)
    events: EventsOf[EventT | ChannelEvent] = field(default_factory=list)
    gathered: dict[Handle, None] = field(default_factory=dict)
    deliver_version: int = 1
    held_bytes: int = 0
    consumer_update_count: int = 0
    errors: Counter[int] = field(default_factory=Counter)

    def send(self, code: Code, *coded: bytes) -> None:
        """Write frames that have this code."""
        self.chunks += coded
        if code is not Code.OK:
            self.errors[code] += len(coded)


class Handle:
    """A `ChannelHandle`. It is in its table from the request that opens it until the one that closes it is read.

    Attributes:
        is_ended: nothing more is sent for it.
    """

    __slots__ = (
        "_closing",
        "_handles_by_id",
        "_opening_request",
        "_shared",
        "is_ended",
        "number",
        "session",
        "stream",
    )

    def __init__(
        self, shared: SharedConnectionState[Any], table: dict[int, Any], number: int, opening: Any
    ) -> None:
        self._shared = shared
        self._handles_by_id = table
        self._opening_request = opening  # None: it is answered
        self._closing: Any = None
        self.number = number
        self.stream: str = opening.stream
        self.session: Any = None
        self.is_ended = False
        table[number] = self
        shared.handles[self] = None

    @property
    def is_open(self) -> bool:
        return self._handles_by_id.get(self.number) is self

    def accept(self) -> None:
        """Answer the request that has opened it, unless that is done."""
        self._answer_opening(Code.OK)

    def leave(self, closing: Any) -> None:
        """The client has asked for its end. `finish` answers that."""
        self._closing = closing
        del self._handles_by_id[self.number]
        self._shared.events.append(ChannelClosing(self, None))

    def finish(self) -> None:
        self._end(Code.UNAVAILABLE)

    def fail(self, error: AmqpError) -> None:
        """Refuse it, or else tell the client that its stream is gone: the protocol has no other way to end it.

        The client then drops all that it has of this stream, and uses their ids again. So they end here too.
        """
        is_unexpected = self.is_open and self._opening_request is None
        self._end(code_of(error))
        if not is_unexpected:
            return
        for other in list(self._shared.handles):
            if other.stream == self.stream and other.is_open and other._opening_request is None:
                other.write_gathered()
                other.release()
                self._shared.events.append(ChannelClosed(other))
        self._shared.send(Code.UNAVAILABLE, frames.metadata_update(self.stream))

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        """Only a publisher has messages."""
        raise NotImplementedError

    def write_gathered(self) -> None:
        """Write the answers that it has gathered in this turn."""

    def release(self) -> None:
        """End it without a word."""
        self.is_ended = True
        self._shared.gathered.pop(self, None)
        self._shared.handles.pop(self, None)
        if self.is_open:
            del self._handles_by_id[self.number]

    def _refuse_unanswered(self, code: Code) -> None:
        """Give this code to whatever else the client still waits for."""

    def _end(self, code: Code) -> None:
        if self.is_ended:
            return
        self._answer_opening(code)
        self._refuse_unanswered(code)
        self.write_gathered()
        if self._closing is not None:
            self._shared.chunks.append(frames.response(self._closing, Code.OK))
        self.release()

    def _answer_opening(self, code: Code) -> None:
        if self._opening_request is not None and not self.is_ended:
            self._shared.send(code, frames.response(self._opening_request, code))
            self._opening_request = None
