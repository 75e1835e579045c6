"""The packets of MQTT 3.1.1 that a fleet needs, and a publisher. Each packet is so short that its length is a byte."""

import socket

from bench.generator import LoadError
from bench.wide.sockets import dial

CONNACK, PUBLISH, PUBACK, SUBACK = 2, 3, 4, 9
TO_ALL = "fleet/all"
KEEP_ALIVE_S = 3600
PAYLOAD_BYTES = 100
PACKET_ID_AT = 4 + len(TO_ALL)
"""In a PUBLISH to all. The payload follows it, and each of its bytes is the number of the message."""


def connect(client_id: str, *, is_persistent: bool) -> bytes:
    flags = bytes([4, 0xC0 if is_persistent else 0xC2]) + KEEP_ALIVE_S.to_bytes(2)
    return _packet(0x10, _text("MQTT"), flags, _text(client_id), _text("guest"), _text("guest"))


def subscribe(device: int) -> bytes:
    return _packet(0x82, b"\0\1", _text(f"fleet/{device}/#"), b"\1", _text(TO_ALL), b"\1")


class Publisher:
    """It waits for each PUBACK."""

    def __init__(self, host: str, client_id: str) -> None:
        self._socket = dial(host)
        self._expect(connect(client_id, is_persistent=False), b"\x20\2\0\0")

    def publish(self, topic: str, number: int = 0) -> None:
        self._expect(_packet(0x32, _text(topic), b"\0\1", bytes([number]) * PAYLOAD_BYTES), b"\x40\2\0\1")

    def close(self) -> None:
        self._socket.close()

    def _expect(self, request: bytes, expected: bytes) -> None:
        self._socket.sendall(request)
        if (answer := self._socket.recv(len(expected), socket.MSG_WAITALL)) != expected:
            raise LoadError(f"an MQTT publisher got {answer!r} instead of {expected!r}")


def _packet(first: int, *fields: bytes) -> bytes:
    body = b"".join(fields)
    assert len(body) < 0x80
    return bytes([first, len(body)]) + body


def _text(text: str) -> bytes:
    return len(text).to_bytes(2) + text.encode()
