"""A connection without a wire, through which the HTTP API acts as a client of its own node.

Requests and answers are objects, which the two ends hand to each other. Only a bell of one byte passes through the
listener and the frontend. So the client waits for the metadata lease and for back-pressure, and its login is checked,
like that of any other.
"""

import asyncio
from copy import copy
from typing import Any, Final

from node.broker.metadata.conditions import ConditionFailed
from node.connection.lifecycle import (
    CLOSED,
    LOGGING_IN,
    OPEN,
    ConnectionClosing,
    EventsOf,
    ProtocolConnection,
)
from node.errors import AmqpError, ConnectionForced, InternalError
from node.net.internal_transport import InternalTransport
from node.session.interfaces import HTTP_API

WAKEUP_BYTE: Final = b"\0"


class InProcessConnection(ProtocolConnection[Any]):
    """The node's end. Its first request is the login.

    Attributes:
        requests: events for the session, which gets them at the next bell.
        replies: for the client, which takes them at the next bell. An AmqpError is a refusal.
    """

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.requests: EventsOf[Any] = []
        self.replies: list[object] = []

    def accept(self, **_details: object) -> None:
        """The client has logged in."""
        if self.state is LOGGING_IN:
            self._enter(OPEN)
            self.answer(None)

    def answer(self, reply: object) -> None:
        if self.state is not CLOSED:
            self.replies.append(reply)
            self._chunks.append(WAKEUP_BYTE)

    def _parse_handshake(self, data: bytes, offset: int, events: EventsOf[Any]) -> int:
        self._enter(LOGGING_IN)
        self._read(data[offset:], events)
        return len(data)

    def _read(self, data: bytes, events: EventsOf[Any]) -> None:
        if data:
            requests, self.requests = self.requests, []
            for request in requests:
                if isinstance(request, ConnectionClosing):
                    self._leave(None, events)
                else:
                    events.append(request)

    def _release(self) -> None:
        self.requests = []  # they name this object as their channel

    def _write_close_frames(self, error: AmqpError | None) -> int:
        self.answer(error and self._error_for_caller(error))
        return 0

    def _error_for_caller(self, error: AmqpError) -> AmqpError:
        """A copy without the session's traceback. A text that is meant for AMQP is cut as for its clients."""
        if isinstance(error, ConditionFailed) or error.explanation is not None:
            return copy(error)
        kind = AmqpError.by_reply_code.get(error.reply_code, InternalError)
        return kind(error.reply_text.removeprefix(f"{kind.reply_name} - "))


class InternalClient(InternalTransport):
    """The API's end. `peer` is the listener's side of a connection whose session has `core`."""

    def __init__(self, peer: asyncio.Protocol, host: str, core: InProcessConnection) -> None:
        self._core = core
        self._replies: asyncio.Queue[object] = asyncio.Queue()
        super().__init__(peer, host, HTTP_API)

    async def ask(self, *events: object) -> Any:
        """Give the session events, of which one gets an answer, and return that. Raises AmqpError."""
        if not (self._is_closed or self._core.closing):
            self._core.requests += events
            self._send(WAKEUP_BYTE)
        if isinstance(reply := await self._replies.get(), AmqpError):
            raise copy(reply)  # `reply` itself would form a cycle with this frame
        return reply

    def writelines(self, _bells: object) -> None:
        for reply in self._core.replies:
            self._replies.put_nowait(reply)
        self._core.replies.clear()

    def _on_abort(self) -> None:
        super()._on_abort()
        self._replies.put_nowait(ConnectionForced("the node has ended the connection"))
