"""The toy's protocol core: lines become events, and answers become lines."""

from collections import deque
from typing import Any
from urllib.parse import unquote_to_bytes

from node.connection.lifecycle import CLOSED, HANDSHAKE, LOGGING_IN, OPEN, Login, ProtocolConnection
from node.errors import AmqpError, CommandInvalid, ContentTooLarge
from node.limits import NAME_BYTES_MAX
from node.message.channel_events import Disposition, Publish, Request, Settle
from node.message.field_types import encode_shortstr
from node.message.properties import BasicProperties
from node.message.records import pack_record

EXCHANGE = "amq.topic"
LOGIN_BYTES_MAX = 16 << 10
SHORT_BYTES_MAX = 512
"""A line does not say how long it will be. So beyond this, an unfinished one reserves memory for the longest."""


def line_of(*words: bytes) -> bytes:
    escaped = [word.replace(b"%", b"%25").replace(b" ", b"%20").replace(b"\n", b"%0A") for word in words]
    return b" ".join(escaped) + b"\n"


def words_of(line: bytes) -> list[bytes]:
    return [unquote_to_bytes(word) for word in line.split(b" ")]


class ToyCore(ProtocolConnection):
    """It is also the `ChannelHandle` of its only channel. `unacked` has holders and delivery ids."""

    number = 1

    def __init__(self, line_bytes_max: int, now_ms: int) -> None:
        super().__init__(now_ms)
        self.session: Any = None
        self.unacked: deque[tuple[int, int]] = deque()
        self._line_bytes_max = line_bytes_max
        self._published = 0

    def _read_line(self, data: bytes, offset: int, events: list) -> int:
        bytes_max = self._line_bytes_max if self.state is OPEN else LOGIN_BYTES_MAX
        end = data.find(b"\n", offset, offset + bytes_max + 1)
        if end >= 0:
            events.append(self._event_of(words_of(data[offset:end])))
            return end + 1
        if len(data) - offset > bytes_max:
            raise ContentTooLarge(f"a line has more than {bytes_max} bytes")
        self._buffer.keep(data[offset:], bytes_max + 1, ends=b"\n")
        return len(data)

    _parse_handshake = _read_line

    def _read(self, data: bytes, events: list) -> None:
        offset = 0
        while offset < len(data):
            offset = self._read_line(data, offset, events)

    def _event_of(self, words: list[bytes]) -> object:
        match self.state is HANDSHAKE, *words:
            case True, b"login", user, password, vhost:
                self._enter(LOGGING_IN)
                return Login("PLAIN", _name(user), password.decode(errors="replace"), _name(vhost))
            case False, b"sub", topic:
                return Request(self, _name(topic))
            case False, b"pub" | b"send" as verb, topic, body:
                record = pack_record(EXCHANGE, _name(topic), BasicProperties(delivery_mode=2), body)
                run = (encode_shortstr(EXCHANGE) + encode_shortstr(_name(topic)) + b"\0", 1, record)
                self._published += verb == b"pub"
                return Publish(self, [run], self._published if verb == b"pub" else 0)
            case False, b"ack", count if (
                count.isdigit() and len(count) < 10 and 0 < int(count) <= len(self.unacked)
            ):
                oldest = [self.unacked.popleft() for _ in range(int(count))]
                return Settle(self, Disposition.ACK, [(holder, each, each) for holder, each in oldest])
        raise CommandInvalid("no such request now")

    @property
    def partial_bytes(self) -> int:
        is_long = self.state is OPEN and self.arrived_bytes > SHORT_BYTES_MAX
        return self._line_bytes_max if is_long else self.arrived_bytes

    def send(self, *words: bytes) -> int:
        """Returns the length of the line."""
        line = line_of(*words)
        if self.state is not CLOSED:
            self._chunks.append(line)
        return len(line)

    def logged_in(self) -> None:
        self._enter(OPEN)
        self.send(b"ok")

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        for first, last in ranges:
            self.send(b"stored" if ok else b"dropped", b"%d" % first, b"%d" % last)

    def _write_close_frames(self, error: AmqpError) -> int:
        self.send(b"no", b"%d" % error.reply_code, error.reply_text.encode())
        return 0


def _name(word: bytes) -> str:
    if len(word) > NAME_BYTES_MAX or word.decode(errors="ignore").encode() != word:
        raise CommandInvalid("a name is too long, or not UTF-8")
    return word.decode()
