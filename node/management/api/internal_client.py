"""An in-process AMQP client, through which the HTTP API operates on queues and messages.

It takes the place of a socket, so it authenticates, needs permissions and gets error texts like any other client.
"""

import asyncio
from collections.abc import Iterable
from typing import Any, NamedTuple

from node.errors import AmqpError, InternalError, PreconditionFailed
from node.limits import INITIAL_FRAME_MAX_BYTES
from node.message.properties import BasicProperties, encode_header
from node.net.internal_transport import InternalTransport
from node.protocols.amqp091.wire.codec import scan
from node.protocols.amqp091.wire.methods import (
    BasicAck,
    BasicPublish,
    ChannelClose,
    ChannelOpen,
    ChannelOpenOk,
    ConnectionClose,
    ConnectionCloseOk,
    ConnectionOpen,
    ConnectionStartOk,
    ConnectionTune,
    ConnectionTuneOk,
    Method,
    decode_method,
    frame,
    method_frame,
)
from node.protocols.amqp091.wire.scan_items import ACK, BODY, HEADER, METHOD, Item
from node.session.interfaces import HTTP_API

PROTOCOL = b"AMQP\x00\x00\x09\x01"
RUN_BYTES_MAX = 1 << 20
FRAME_OVERHEAD_BYTES = 8
CHANNEL = 1


class Received(NamedTuple):
    """A method from the node, with its content if it has any."""

    method: Any
    header: bytes = b""
    body: bytes = b""


class InternalClient(InternalTransport):
    """One connection with one channel."""

    def __init__(self, peer: asyncio.Protocol, host: str) -> None:
        self._inbox: asyncio.Queue[Received] = asyncio.Queue()
        self._frame_max = INITIAL_FRAME_MAX_BYTES
        self._buffer = b""
        self._content_method: Method | None = None  # its content has not come yet
        self._content: list[bytes] = []
        self._missing_bytes = 0
        super().__init__(peer, host, HTTP_API)

    # The client's side

    async def open(self, user: str, password: str, vhost: str) -> None:
        """Log in and open the channel. Raises AmqpError."""
        start = ConnectionStartOk(
            {"product": "HTTP API", "capabilities": {"authentication_failure_close": True}},
            "PLAIN",
            f"\0{user}\0{password}".encode(errors="surrogateescape"),
        )
        opening = self._framed(0, ConnectionOpen(vhost))
        self._send(PROTOCOL, self._framed(0, start))
        tune = await self.wait_for(ConnectionTune)
        self._frame_max = tune.frame_max or RUN_BYTES_MAX
        self._send(
            method_frame(0, ConnectionTuneOk(tune.channel_max, tune.frame_max, 0)),
            opening,
            method_frame(CHANNEL, ChannelOpen()),
        )
        await self.wait_for(ChannelOpenOk)

    def send(self, method: Method) -> None:
        """Send without waiting for a reply. Raises 406 for what AMQP cannot encode, such as an overlong name."""
        self._send(self._framed(CHANNEL, method))

    async def request(self, method: Method) -> Received:
        """Send, and return the reply. Raises AmqpError."""
        self.send(method)
        return await self.receive()

    async def receive(self) -> Received:
        """The next method. Raises AmqpError if the node closes the channel or the connection."""
        received = await self._inbox.get()
        if isinstance(received.method, ChannelClose | ConnectionClose):
            kind = AmqpError.by_reply_code.get(received.method.reply_code, InternalError)
            raise kind(received.method.reply_text.removeprefix(f"{kind.reply_name} - "))
        return received

    async def wait_for(self, kind: type[Method]) -> Any:
        """The next method of this kind; others are ignored. Raises AmqpError."""
        while True:
            received = await self.receive()
            if isinstance(received.method, kind):
                return received.method

    def publish(self, method: BasicPublish, properties: BasicProperties, body: bytes) -> None:
        """Raises ValueError if a property does not fit its field, or the header does not fit a frame."""
        header = encode_header(len(body), properties)
        if len(header) > self._frame_max:
            raise ValueError(f"the properties have {len(header)} bytes, and a frame has {self._frame_max}")
        size = self._frame_max - FRAME_OVERHEAD_BYTES
        bodies = [frame(3, CHANNEL, body[at : at + size]) for at in range(0, len(body), size)]
        self._send(method_frame(CHANNEL, method), frame(2, CHANNEL, header), *bodies)

    async def close_connection(self) -> None:
        """Close gracefully. On return, everything sent before has been processed."""
        self._send(method_frame(0, ConnectionClose(200, "Goodbye")))
        await self.wait_for(ConnectionCloseOk)

    def _framed(self, channel: int, method: Method) -> bytes:
        try:
            framed = method_frame(channel, method)
        except ValueError as error:
            raise PreconditionFailed(f"invalid arguments: {error}") from None
        if len(framed) - FRAME_OVERHEAD_BYTES > self._frame_max:
            raise PreconditionFailed(f"invalid arguments: larger than a frame of {self._frame_max} bytes")
        return framed

    # The transport that the node uses

    def writelines(self, list_of_data: Iterable[Any]) -> None:
        self._buffer += b"".join(list_of_data)
        items, consumed = scan(self._buffer, 0, RUN_BYTES_MAX)
        self._buffer = self._buffer[consumed:]
        for item in items:
            self._on_frame(item)

    def _on_abort(self) -> None:
        end = ConnectionClose(InternalError.reply_code, "the node has ended the connection")
        self._inbox.put_nowait(Received(end))

    def _on_frame(self, item: Item) -> None:
        if item[0] == METHOD:
            method = decode_method(item[2], item[3])
            if method.has_content:
                self._content_method, self._content = method, []
            else:
                self._inbox.put_nowait(Received(method))
        elif item[0] == ACK:
            self._inbox.put_nowait(Received(BasicAck(item[3], item[4])))
        elif item[0] in (HEADER, BODY):
            self._on_content(item[2])

    def _on_content(self, payload: bytes) -> None:
        if self._content:
            self._missing_bytes -= len(payload)
        else:
            self._missing_bytes = int.from_bytes(payload[4:12], "big")
        self._content.append(payload)
        if not self._missing_bytes:
            header, *bodies = self._content
            self._inbox.put_nowait(Received(self._content_method, header, b"".join(bodies)))
