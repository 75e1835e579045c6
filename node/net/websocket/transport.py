"""WebSocket between a socket and the protocol that it serves: the protocol sees a stream of bytes, as with TCP."""

import asyncio
import struct
from collections.abc import Iterable
from http import HTTPStatus
from time import perf_counter
from typing import Any, Final, cast

from websockets.frames import DATA_OPCODES, CloseCode, Frame, Opcode
from websockets.protocol import Protocol, Side, State

from node.auth.failed_logins import RejectionLog
from node.net.client_socket import LINGER_S
from node.net.layer import Layer, ProtocolFactory
from node.net.proxy_header import PROXY_SIGNATURES, UNTRUSTED_PROXY_TEXT
from node.net.tls.transport import HANDSHAKE_RECORD
from node.net.unfinished_handshakes import UnfinishedHandshakes
from node.net.websocket.endpoint import Endpoint
from node.net.websocket.library import LIBRARY_LOG, dispose
from node.net.websocket.upgrade import Answer, answer, refuse

REQUEST_BYTES_MAX: Final = 32 << 10
"""A browser sends all cookies of the host, and those of a single sign-on are large."""
FRAME_BYTES_MAX: Final = 64 << 10
"""Of the frames that the node sends. Clients hold a frame until it is whole, and some refuse large ones."""
PARSE_S_MAX: Final = 0.01
"""After parsing frames for so long, a client is not read for as long again. One read can hold 40,000 empty frames."""
_END_OF_REQUEST: Final = b"\r\n\r\n"

_FIN: Final = 0x80
_MASKED: Final = 0x80
_MASK_BYTES: Final = 4
_SHORT_MAX: Final = 125
"""The longest payload whose length fits in the second byte. Control frames, which must stay whole, are no longer."""
_LENGTH_BYTES: Final = {126: 2, 127: 8}
_SHORT_HEADER, _MEDIUM_HEADER, _LONG_HEADER = (
    struct.Struct(">BB4s"),
    struct.Struct(">BBH4s"),
    struct.Struct(">BBQ4s"),
)


class Fragmenter:
    """Cuts a frame that arrives in several reads into one fragment for each read, as RFC 6455 (5.4) allows.

    `websockets` holds a frame back until it is whole. A client could then park a large one here, even before its login,
    where no limit of the session sees it. As fragments, the bytes reach the session as they come, like those of TCP.
    Nothing is validated here: a bad frame becomes bad fragments, which `websockets` refuses.

    For the frames of one client.
    """

    __slots__ = ("_first_byte", "_left_bytes", "_mask", "_partial_frame")

    def __init__(self) -> None:
        self._partial_frame = b""  # the start of a header, or of a short frame
        self._left_bytes = 0  # of the payload of the frame that is being cut
        self._first_byte = 0  # of its last fragment
        self._mask = b""  # of its next fragment

    def cut(self, data: bytes) -> bytes:
        """Take the next bytes of the stream, and return whole frames."""
        rest_of_frame = b""
        if self._left_bytes:
            payload, data = data[: self._left_bytes], data[self._left_bytes :]
            rest_of_frame = self._fragment(payload)
        data, self._partial_frame = self._partial_frame + data, b""
        start, size = 0, len(data)
        while start + 1 < size:
            if not data[start + 1] & _MASKED:
                return rest_of_frame + data  # it ends the connection
            length = data[start + 1] & ~_MASKED
            mask_at = start + 2 + _LENGTH_BYTES.get(length, 0)
            payload_at = mask_at + _MASK_BYTES
            if length > _SHORT_MAX:
                length = int.from_bytes(data[start + 2 : mask_at])
            if payload_at + length <= size:
                start = payload_at + length
            elif payload_at >= size or length <= _SHORT_MAX:
                break
            else:
                self._first_byte, self._mask, self._left_bytes = data[start], data[mask_at:payload_at], length
                return rest_of_frame + data[:start] + self._fragment(data[payload_at:])
        self._partial_frame = data[start:]
        return rest_of_frame + data[:start]

    def _fragment(self, payload: bytes) -> bytes:
        size, mask = len(payload), self._mask
        self._left_bytes -= size
        first_byte = self._first_byte & ~_FIN if self._left_bytes else self._first_byte
        self._first_byte &= _FIN  # opcode 0: a continuation
        self._mask = mask[size % _MASK_BYTES :] + mask[: size % _MASK_BYTES]
        if size <= _SHORT_MAX:
            return _SHORT_HEADER.pack(first_byte, _MASKED | size, mask) + payload
        if size < 1 << 16:
            return _MEDIUM_HEADER.pack(first_byte, _MASKED | 126, size, mask) + payload
        return _LONG_HEADER.pack(first_byte, _MASKED | 127, size, mask) + payload


class WebSockets:
    """What the WebSockets of a node share: those that are not open yet."""

    def __init__(self) -> None:
        self.unfinished = UnfinishedHandshakes(
            RejectionLog("clients with WebSocket"),
            evicted="it is the oldest of {count} that owe their request",
            late="its request for a WebSocket has not come within {seconds} s",
        )

    def wrap(self, factory: ProtocolFactory, endpoint: Endpoint) -> ProtocolFactory:
        return lambda: WebSocketTransport(factory, endpoint, self.unfinished)


class WebSocketTransport(Layer):
    __slots__ = (
        "_endpoint",
        "_fragmenter",
        "_frame_protocol",
        "_is_relayed",
        "_is_remote",
        "_is_slow_reader",
        "_linger_timer",
        "_parse_pause_timer",
        "_parse_s",
        "_pending_pong",
        "_request",
    )

    def __init__(
        self, factory: ProtocolFactory, endpoint: Endpoint, unfinished: UnfinishedHandshakes
    ) -> None:
        super().__init__(factory, unfinished)
        self._endpoint = endpoint
        self._request = b""
        self._fragmenter = Fragmenter()
        self._frame_protocol = Protocol(Side.SERVER, max_size=None, logger=LIBRARY_LOG)
        self._is_remote = self._is_relayed = True
        self._parse_pause_timer: asyncio.TimerHandle | None = None  # see `PARSE_S_MAX`
        self._parse_s = 0.0
        self._is_slow_reader = False  # True: the client does not read as fast as it is written to
        self._pending_pong = b""  # waits while the client is behind
        self._linger_timer: asyncio.TimerHandle | None = None

    # asyncio.Protocol, towards the socket

    def data_received(self, data: bytes) -> None:
        if self._has_ended:
            return
        if self._client is None:
            self._read_request(data)
        else:
            self._read_frames(self._client, data)

    def pause_writing(self) -> None:
        self._is_slow_reader = True
        super().pause_writing()

    def resume_writing(self) -> None:
        self._is_slow_reader = False
        super().resume_writing()
        self._send_pong()

    def _on_lost(self) -> None:
        for timer in (self._linger_timer, self._parse_pause_timer):
            if timer is not None:
                timer.cancel()
        dispose(self._frame_protocol)

    # The handshake

    def is_bare_handshake(self, data: bytes) -> bool:
        return not data.partition(_END_OF_REQUEST)[2]

    def _read_request(self, data: bytes) -> None:
        head, end, rest = (self._request + data).partition(_END_OF_REQUEST)
        reply = _early_refusal(head + end, self._endpoint)
        if reply is None and not end:
            self._request = head
            self._unfinished.note_partly_received(self)
            return
        self._request = b""
        self._unfinished.remove(self)
        reply = reply or answer(head + end, self._endpoint)
        self._socket.write(reply.response)
        if reply.refusal:
            self._unfinished.log(self, reply.refusal)
            self._half_close()
            return
        self._is_remote, self._is_relayed = reply.is_remote, reply.is_relayed
        client = self._serve()
        if rest and not self.is_closing():
            self._read_frames(client, rest)

    # Frames

    def _read_frames(self, client: asyncio.Protocol, data: bytes) -> None:
        """Pass the payloads of one read to the protocol in one call: a packet may span frames, and share one."""
        began_s, frames = perf_counter(), self._frame_protocol
        frames.receive_data(self._fragmenter.cut(data))
        payloads, is_refused = [], False
        for frame in cast("list[Frame]", frames.events_received()):
            if is_refused := frame.opcode is Opcode.TEXT and not self._endpoint.allows_text_frames:
                break
            if frame.opcode in DATA_OPCODES:
                payloads.append(frame.data)
        self._charge(perf_counter() - began_s)
        if is_refused:
            frames.fail(CloseCode.UNSUPPORTED_DATA, f"{self._endpoint.protocol} needs binary frames")
            self._unfinished.log(
                self, f"it sends a text frame, and {self._endpoint.protocol} needs binary ones"
            )
        elif frames.parser_exc is not None:
            self._unfinished.log(self, f"it breaks the WebSocket protocol: {frames.parser_exc}")
        answers = frames.data_to_send()
        if received := b"".join(payloads):
            client.data_received(received)
        if frames.state is not State.OPEN:
            self._half_close(b"".join(answers[-2:]))  # the close frame, and the library's mark for the end
            self._release_client()
        elif answers:
            self._pending_pong = answers[-1]  # only the latest ping needs an answer (RFC 6455, 5.5.3)
            self._send_pong()

    def _send_pong(self) -> None:
        if self._pending_pong and not self._is_slow_reader and self._is_writable:
            pong, self._pending_pong = self._pending_pong, b""
            self._socket.write(pong)

    def _charge(self, spent_s: float) -> None:
        self._parse_s += spent_s
        if self._parse_s >= PARSE_S_MAX:
            self._parse_s = 0.0
            self._socket.pause_reading()
            if self._parse_pause_timer is not None:
                self._parse_pause_timer.cancel()
            rest_s = spent_s if spent_s >= PARSE_S_MAX else 0.0
            self._parse_pause_timer = asyncio.get_running_loop().call_later(rest_s, self._end_parse_pause)

    def _end_parse_pause(self) -> None:
        self._parse_pause_timer = None
        if not self._is_paused:
            self.resume_reading()

    def _half_close(self, last: bytes = b"") -> None:
        """What still comes is read and dropped: closing now would reset the connection, and `last` might be lost."""
        if self._is_writable:
            self._has_ended = True
            self._linger_timer = asyncio.get_running_loop().call_later(LINGER_S, self.abort)
            self._socket.write(last)
            self._socket.write_eof()
            self.resume_reading()

    @property
    def _is_writable(self) -> bool:
        return not self._has_ended and not self._socket.is_closing()

    # asyncio.Transport, towards the client's protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.writelines((data,))

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        if self._frame_protocol.state is not State.OPEN or not self._is_writable:
            return
        if self._endpoint.allows_text_frames:
            for chunk in list_of_data:
                self._send_message(bytes(chunk))
        else:
            data = b"".join(list_of_data)
            for start in range(0, len(data), FRAME_BYTES_MAX):
                self._frame_protocol.send_binary(data[start : start + FRAME_BYTES_MAX])
        self._socket.writelines(self._frame_protocol.data_to_send())

    def _send_message(self, data: bytes) -> None:
        """A browser closes the connection at a text message that is not UTF-8."""
        send = self._frame_protocol.send_text if _is_utf8(data) else self._frame_protocol.send_binary
        for start in range(0, len(data), FRAME_BYTES_MAX):
            end = start + FRAME_BYTES_MAX
            (self._frame_protocol.send_continuation if start else send)(data[start:end], end >= len(data))

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """As of any transport, and `is_remote` and `is_relayed`: see `upgrade.Answer`.

        With `has_messages`, each chunk of the output must be a message of its own.
        """
        if name == "has_messages":
            return self._endpoint.allows_text_frames
        if name == "is_relayed":
            return self._is_relayed
        return self._is_remote if name == "is_remote" else self._socket.get_extra_info(name, default)

    def resume_reading(self) -> None:
        self._is_paused = False
        if self._parse_pause_timer is None and not self._socket.is_closing():
            self._socket.resume_reading()

    def write_eof(self) -> None:
        """Send a close frame and FIN. Further input is dropped."""
        if self._frame_protocol.state is State.OPEN:
            self._frame_protocol.send_close(CloseCode.NORMAL_CLOSURE)
            self._half_close(b"".join(self._frame_protocol.data_to_send()))

    def close(self) -> None:
        self.write_eof()
        self._socket.close()


def _is_utf8(data: bytes) -> bool:
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return True


def _early_refusal(request: bytes, endpoint: Endpoint) -> Answer | None:
    """The refusal of what cannot become a request, however it goes on."""
    if request.startswith(PROXY_SIGNATURES) or request == _END_OF_REQUEST:  # so begins version 2
        return Answer(b"", UNTRUSTED_PROXY_TEXT)
    if request[0] == HANDSHAKE_RECORD:
        return Answer(b"", f"it speaks TLS, and this port does not: see the setting {endpoint.tls_setting}")
    if request.startswith(endpoint.raw_protocol_prefixes):
        settings = " and ".join(endpoint.tcp_port_settings)
        return Answer(b"", f"it speaks {endpoint.protocol} without WebSocket: see the settings {settings}")
    if len(request) > REQUEST_BYTES_MAX:
        reason = f"its request is longer than {REQUEST_BYTES_MAX >> 10} KiB"
        return refuse(HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE, reason)
    return None
