"""TLS between a socket and the protocol that it serves: the protocol sees a transport as it would without TLS.

Not the TLS of the event loop: that computes handshakes in the loop, where all clients wait for each of them (ADR 36).
"""

import asyncio
import contextlib
import re
import socket
import ssl
from collections.abc import Callable, Iterable
from typing import Any, Final

from node.net.layer import Layer, ProtocolFactory
from node.net.paced_input import PacedInput, paced_input_of
from node.net.proxy_header import PROXY_SIGNATURES, UNTRUSTED_PROXY_TEXT
from node.net.socketless import LOST_SOCKET
from node.net.sockets import has_peer_closed
from node.net.tls.handshakes import HandshakePool, describe
from node.net.unfinished_handshakes import peer_of

TlsWrapper = Callable[[ProtocolFactory], ProtocolFactory]
"""Wraps a protocol factory in TLS."""
RECORD_BYTES = 16 << 10
"""What is encrypted or decrypted at once, the most that a record of TLS holds. A buffer of OpenSSL never shrinks: with
larger pieces, each connection would keep the memory of its largest message."""
CONTROL_REPLY_BYTES_MAX = 1 << 10
"""Limit for TLS's own replies, such as key updates, to a client that does not read."""
HANDSHAKE_RECORD = 0x16
"""Everything that speaks TLS begins with this byte."""

_RECORD_HEAD_BYTES: Final = 5
_SESSION_ID_AT: Final = _RECORD_HEAD_BYTES + 4 + 2 + 32  # behind the head, version and random of ClientHello
_SNI_EXTENSION_TYPE: Final = bytes(2)
_HOST_PATTERN: Final = re.compile(rb"[A-Za-z0-9._-]{1,255}")


class TlsTransport(Layer):
    """`name_of` finds the user whom the client's certificate names."""

    __slots__ = (
        "_certified_user_of",
        "_context",
        "_handshake_waited_s",
        "_handshakes",
        "_has_eof",
        "_has_rest",
        "_incoming",
        "_is_step_pending",
        "_outgoing",
        "_paced",
        "_partial_hello",
        "_server_name",
        "_ticket_bytes",
        "_tls",
        "_user",
    )

    def __init__(
        self,
        factory: ProtocolFactory,
        context: ssl.SSLContext,
        name_of: Callable[[ssl.SSLObject], str],
        handshakes: HandshakePool,
    ) -> None:
        super().__init__(factory, handshakes.unfinished)
        self._context = context
        self._certified_user_of = name_of
        self._handshakes = handshakes
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls: ssl.SSLObject | None = None  # made as late as possible: it takes much memory
        self._user = ""
        self._is_step_pending = False  # a step of the handshake waits for a thread, or has one
        self._has_eof = False  # it came during that step
        self._paced: PacedInput | None = None
        self._has_rest = False  # of a record that is passed on in slices
        self._partial_hello = b""  # what has come of the first record, until that is whole
        self._server_name: str | None = None
        self._ticket_bytes = 0  # in `_outgoing`, which wait for the first write
        self._handshake_waited_s = 0.0  # for the client, in the steps of the handshake so far

    # asyncio.Protocol, towards the socket

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._handshakes.connections += 1
        self._paced = paced_input_of(transport)
        super().connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if self._has_ended:
            return
        if self._client is not None:
            if self._paced is None or self._paced.sliced is None:
                self._read(self._client, data)
            else:
                self._read_slices(data)
        elif self._socket is not LOST_SOCKET:
            waited_s = self._unfinished.remove(self)
            if self._tls is not None:  # before its first step, the client may have waited to be admitted
                self._handshake_waited_s += waited_s
            if self._tls is None and data[0] != HANDSHAKE_RECORD:
                without = "it speaks without TLS, and this port is for TLS only"
                self._refuse(UNTRUSTED_PROXY_TEXT if data.startswith(PROXY_SIGNATURES) else without)
                return
            if self._server_name is None:
                self._server_name = server_name(hello := self._partial_hello + data)
                self._partial_hello = hello if self._server_name is None else b""
            self._socket.pause_reading()  # nobody else may touch `_incoming` while a thread reads it
            self._incoming.write(data)
            self._is_step_pending = True
            self._handshakes.schedule_step(peer_of(self).host, self)

    def eof_received(self) -> bool:
        """Many clients close without a close_notify."""
        self._read_rest()
        if self._client is not None:
            self._client.eof_received()
        self._has_eof = True
        return self._is_step_pending

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is not None:
            self._read_rest()
        super().connection_lost(exc)

    def _on_lost(self) -> None:
        self._paced = None
        self._handshakes.connections -= 1
        self._handshakes.discard(self)

    # The handshake

    def is_bare_handshake(self, _data: bytes, /) -> bool:
        """The node takes no early data, so nothing can come before its answer to the hello."""
        return True

    def is_abandoned(self) -> bool:
        """Only the first step counts, which is the dear one. Behind the last, a client may send a message and close."""
        raw = self._socket.get_extra_info("socket") if self._tls is None and not self.is_closing() else None
        if raw is not None and has_peer_closed(raw.fileno()):
            self.abort()
        return self.is_closing()

    def compute_step(self) -> bool | Exception:
        try:
            if self._tls is None:
                self._tls = self._context.wrap_bio(self._incoming, self._outgoing, server_side=True)
            self._tls.do_handshake()
            self._user = self._certified_user_of(self._tls)
        except ssl.SSLWantReadError:
            return False
        except Exception as error:  # noqa: BLE001 - it is raised in the event loop
            return error
        return True

    def on_step_done(self, result: bool | Exception) -> None:
        self._is_step_pending = False
        if self._socket is LOST_SOCKET:
            return
        match result:
            case ssl.SSLError():
                self._flush()  # the alert tells the client
                self._refuse(describe(result))
                return
            case Exception():
                self.abort()  # nothing else would ever end it
                raise result
        if not (result and self._defer_tickets()):
            self._flush()
        if not self._has_eof:
            self._socket.resume_reading()
        if result:
            self._read(self._serve(), b"")  # the client may have sent more with its last step
        else:
            self._unfinished.add(self, self._handshake_waited_s)
            self._unfinished.note_partly_received(self)
        if self._has_eof and not self.is_closing():
            self.eof_received()
            self._socket.close()

    def _defer_tickets(self) -> bool:
        """Keep the session tickets that end a handshake of TLS 1.3 for the first write. Returns whether they wait.

        A client that sends and closes without reading would close with unread bytes. Its system then resets the
        connection, and drops what Nagle's algorithm still holds. A bare ACK takes the place of the tickets, or that
        algorithm would hold the client's first packet until the delayed ACK.
        """
        assert self._tls is not None, "the handshake is done"
        raw = self.get_extra_info("socket")
        if self._tls.version() != "TLSv1.3" or raw is None or not hasattr(socket, "TCP_QUICKACK"):
            return False
        with contextlib.suppress(OSError):  # the client has gone
            raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
        self._ticket_bytes = self._outgoing.pending
        return True

    def _refuse(self, reason: str) -> None:
        self._unfinished.log(self, reason)
        self._socket.close()

    # Bytes

    def _read_slices(self, data: bytes = b"") -> None:
        """A record can only be decrypted as a whole. What follows a pause stays in OpenSSL's buffer for it."""
        sliced = self._paced.sliced if self._paced is not None else None
        while sliced is not None and self._client is not None and not (self._has_ended or self.is_closing()):
            if not data and (self._is_paused or not self._has_rest):
                return
            self._read(self._client, data, sliced.slice_bytes)
            sliced.end_slice()
            data = b""

    def _read_rest(self) -> None:
        if self._has_rest and self._client is not None and not self._has_ended:
            self._read(self._client, b"")

    def _read(self, client: asyncio.Protocol, data: bytes, slice_bytes: int = 0) -> None:
        """Pass all that can be decrypted to the protocol, or one slice of it, in one call."""
        tls = self._tls
        assert tls is not None, "the handshake is done"
        chunks: list[bytes] = []
        encrypted, has_ended = memoryview(data), False
        try:
            for start in range(0, len(data) or 1, RECORD_BYTES):
                self._incoming.write(encrypted[start : start + RECORD_BYTES])
                has_ended = self._decrypt(tls, chunks, slice_bytes)
                if has_ended:
                    break
        except ssl.SSLError as error:
            self._refuse(describe(error))
            return
        # TLS itself may have answered: "no" to a renegotiation, or with new keys.
        answer_bytes = self._outgoing.pending - self._ticket_bytes
        if answer_bytes and not self.get_write_buffer_size():
            self._flush()
        elif answer_bytes > CONTROL_REPLY_BYTES_MAX:
            self._refuse("it asks for new keys again and again, and does not read the answers")
            return
        if chunks:
            client.data_received(chunks[0] if len(chunks) == 1 else b"".join(chunks))
        if has_ended and not self._has_ended:
            client.eof_received()
            self.close()

    def _decrypt(self, tls: ssl.SSLObject, chunks: list[bytes], slice_bytes: int) -> bool:
        """Add what is in `_incoming` to `chunks`. Returns whether the client has sent close_notify."""
        self._has_rest = False
        try:
            while self._incoming.pending or tls.pending():
                if slice_bytes and chunks:
                    self._has_rest = True
                    break
                chunk = tls.read(slice_bytes or RECORD_BYTES)
                if not chunk:
                    return True
                chunks.append(chunk)
        except ssl.SSLWantReadError:
            pass  # the rest of a record is on its way
        return False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._tls is None or self._has_ended:
            return
        left = memoryview(data)
        try:
            while left:
                left = left[self._tls.write(left[:RECORD_BYTES]) :]
                self._flush()
        except ssl.SSLError:
            self.abort()

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        """Encrypt and send, in as few records as possible."""
        self.write(b"".join(list_of_data))

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._ticket_bytes = 0
            self._socket.write(self._outgoing.read())

    # asyncio.Transport, towards the client's protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """As of any transport, and two that may be "".

        `certified_user` is the user whom the client's certificate names, and `server_name` the host that it dialled.
        """
        own = {
            "ssl_object": self._tls,
            "sslcontext": self._context,
            "certified_user": self._user,
            "server_name": self._server_name,
        }
        if name in own:
            return own[name]
        return self._socket.get_extra_info(name, default)

    def resume_reading(self) -> None:
        super().resume_reading()
        if self._has_rest:
            asyncio.get_running_loop().call_soon(self._read_slices)

    def write_eof(self) -> None:
        """Send close_notify and FIN. Further input is dropped."""
        if not self._has_ended:
            self._send_close_notify()
            self._socket.write_eof()

    def close(self) -> None:
        self._send_close_notify()
        self._socket.close()

    def _send_close_notify(self) -> None:
        if self._client is None or self._tls is None or self._has_ended:
            return
        self._has_ended = True
        with contextlib.suppress(ssl.SSLError):  # the client has not answered yet, and need not
            self._tls.unwrap()
        self._flush()


def server_name(received: bytes) -> str | None:
    """Finds the host name that a client of TLS has dialled (SNI, RFC 6066) in its first record.

    `ssl` tells the name only to a callback. With one, a name that is not ASCII fails, and prints a traceback.

    None: the first record is not whole yet. "": it names no host.
    """
    if len(received) < _RECORD_HEAD_BYTES + int.from_bytes(received[3:_RECORD_HEAD_BYTES]):
        return None
    at = _SESSION_ID_AT
    for length_bytes in (1, 2, 1):  # the session id, the cipher suites, the compression methods
        _, at = _read_vector(received, at, length_bytes)
    extensions, at = _read_vector(received, at, 2)[0], 0
    while at < len(extensions):
        kind, (content, at) = extensions[at : at + 2], _read_vector(extensions, at + 2, 2)
        if kind == _SNI_EXTENSION_TYPE:
            name, _ = _read_vector(
                content, 3, 2
            )  # behind the length of the list, and the type of its one name
            return name.decode() if _HOST_PATTERN.fullmatch(name) else ""
    return ""


def _read_vector(data: bytes, at: int, length_bytes: int) -> tuple[bytes, int]:
    """The bytes behind a length, and where they end. One that is cut off is empty."""
    start = at + length_bytes
    end = start + int.from_bytes(data[at:start])
    return data[start:end] if end <= len(data) else b"", end
