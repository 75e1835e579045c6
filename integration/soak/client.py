"""A minimal synchronous AMQP client, which takes little CPU from the nodes."""

import socket
import struct
from collections import deque
from typing import Any

from integration.soak.tally import CREATED
from node.message.properties import BasicProperties, encode_header
from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.methods import Method, decode_method, method_frame

TIMEOUT_S = 30.0
CHANNEL = 1
_FRAME = struct.Struct(">BHI")
_METHOD, _HEADER, _BODY = 1, 2, 3


class Refused(Exception):
    """The broker has closed the channel or the connection, or the socket."""


def connect(host: str) -> socket.socket:
    name, _, port = host.partition(":")
    connection = socket.create_connection((name, int(port)), TIMEOUT_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    CREATED.add(connections=1)
    return connection


def receive(connection: socket.socket) -> bytes:
    if not (data := connection.recv(1 << 16)):
        raise Refused("the broker has closed the socket")
    return data


class Client:
    """One connection with one channel.

    Attributes:
        tags: of deliveries that came and were not taken.
        confirmed: the highest confirm number that the broker has named.
    """

    def __init__(self, host: str, user: str = "guest", vhost: str = "/") -> None:
        self._socket = connect(host)
        self._buffer = b""
        self.tags: deque[int] = deque()
        self.confirmed = 0
        self._socket.sendall(b"AMQP\x00\x00\x09\x01")
        self.wait(methods.ConnectionStart)
        properties = {"capabilities": {"authentication_failure_close": True}}
        response = f"\0{user}\0{user}".encode()
        self.send(methods.ConnectionStartOk(properties, "PLAIN", response, "en_US"), channel=0)
        self.wait(methods.ConnectionTune)
        self.send(
            methods.ConnectionTuneOk(2047, 131_072, 0), methods.ConnectionOpen(virtual_host=vhost), channel=0
        )
        self.wait(methods.ConnectionOpenOk)
        self.call(methods.ChannelOpen(), methods.ChannelOpenOk)

    def send(self, *sent: Method, channel: int = CHANNEL) -> None:
        """Send methods in one piece."""
        self._socket.sendall(b"".join(method_frame(channel, method) for method in sent))

    def call[M: Method](self, method: Method, answer: type[M]) -> M:
        """Send a method and wait for the answer."""
        self.send(method)
        return self.wait(answer)

    def publish(
        self, routing_key: str, body: bytes, count: int = 1, *, exchange: str = "", **properties: Any
    ) -> None:
        """Publish a message `count` times."""
        publish = method_frame(CHANNEL, methods.BasicPublish(exchange=exchange, routing_key=routing_key))
        header = encode_header(len(body), BasicProperties(**properties))
        frames = publish + _frame(_HEADER, header) + _frame(_BODY, body)
        self._socket.sendall(frames * count)

    def publish_half(self, routing_key: str, body_bytes: int) -> None:
        """Begin a message, and never end it."""
        publish = method_frame(CHANNEL, methods.BasicPublish(routing_key=routing_key))
        self._socket.sendall(publish + _frame(_HEADER, encode_header(body_bytes, BasicProperties())))
        piece = _frame(_BODY, bytes(65_536))
        for _ in range(body_bytes // 2 // 65_536):
            self._socket.sendall(piece)

    def wait[M: Method](self, wanted: type[M]) -> M:
        """The next method of this kind; deliveries and confirms before it are counted."""
        while True:
            method = self._read()
            if isinstance(method, wanted):
                return method

    def take(self, count: int) -> list[int]:
        """The tags of the next deliveries."""
        while len(self.tags) < count:
            self._read()
        return [self.tags.popleft() for _ in range(count)]

    def wait_confirmed(self, number: int) -> None:
        """Wait until the broker has confirmed that many."""
        while self.confirmed < number:
            self._read()

    def close(self) -> None:
        """Close the connection cleanly."""
        self.send(methods.ConnectionClose(200, "bye", 0, 0), channel=0)
        self.wait(methods.ConnectionCloseOk)
        self._socket.close()

    def leave(self) -> None:
        """Go without a word."""
        self._socket.close()

    def _read(self) -> Method | None:
        """The next frame's method; None for a part of a content."""
        kind, payload = self._read_frame()
        if kind != _METHOD:
            return None
        class_id, method_id = struct.unpack_from(">HH", payload)
        method = decode_method(class_id << 16 | method_id, payload[4:])
        if isinstance(method, methods.BasicDeliver):
            self.tags.append(method.delivery_tag)
        elif isinstance(method, methods.BasicAck):
            self.confirmed = method.delivery_tag
        elif isinstance(method, methods.ConnectionClose | methods.ChannelClose):
            raise Refused(method.reply_text)
        return method

    def _read_frame(self) -> tuple[int, bytes]:
        while True:
            if len(self._buffer) >= _FRAME.size:
                kind, _, size = _FRAME.unpack_from(self._buffer)
                end = _FRAME.size + size
                if len(self._buffer) > end:
                    payload, self._buffer = self._buffer[_FRAME.size : end], self._buffer[end + 1 :]
                    return kind, payload
            self._buffer += receive(self._socket)


def _frame(kind: int, payload: bytes) -> bytes:
    return _FRAME.pack(kind, CHANNEL, len(payload)) + payload + b"\xce"
