"""Just enough STOMP to show that a port serves it. Bodies have no NUL."""

import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from websockets.sync.client import connect

from integration.harness import ANSWER_S_MAX


class RawStomp:
    def __init__(self, write: Callable[[bytes], object], read: Callable[[], bytes]) -> None:
        self._write, self._read, self._buffer = write, read, b""

    def request(self, *lines: str, body: bytes = b"") -> str:
        """Send a frame, and return the command of the next one that comes."""
        self._write("\n".join(lines).encode() + b"\n\n" + body + b"\0")
        return self.frame().partition(b"\n")[0].decode()

    def login(self, *headers: str) -> str:
        return self.request("CONNECT", "accept-version:1.2", *headers)

    def frame(self) -> bytes:
        while b"\0" not in self._buffer:
            data = self._read()
            if not data:
                raise ConnectionError("the node has closed the connection")
            self._buffer += data
        frame, _, self._buffer = self._buffer.partition(b"\0")
        return frame.lstrip(b"\n")


@contextmanager
def stomp_over(
    sock: socket.socket, *, is_web: bool, tls: Any = None, origin: Any = None
) -> Iterator[RawStomp]:
    """Takes over a socket that is connected to 127.0.0.1."""
    if is_web:
        with connect(f"{'wss' if tls else 'ws'}://127.0.0.1/ws", sock=sock, ssl=tls, origin=origin) as web:
            yield RawStomp(web.send, lambda: web.recv(ANSWER_S_MAX, decode=False))
    else:
        sock.settimeout(ANSWER_S_MAX)
        with tls.wrap_socket(sock, server_hostname="127.0.0.1") if tls else sock as stream:
            yield RawStomp(stream.sendall, lambda: stream.recv(1 << 16))
