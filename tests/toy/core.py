"""The toy's protocol core: lines become events, and answers become lines."""

from collections import deque
from collections.abc import Iterator
from typing import Any, NamedTuple
from urllib.parse import unquote_to_bytes

from node.errors import AmqpError, CommandInvalid, ConnectionForced, ContentTooLarge
from node.limits import HANDSHAKE_TIMEOUT_MS, NAME_BYTES_MAX, NEVER_MS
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


class Login(NamedTuple):
    user: str
    password: str
    vhost: str


class ToyCore:
    """A `CoreWithChannels`, and the `ChannelHandle` of its only channel. `unacked` has holders and delivery ids."""

    number = 1
    client_closes_first = False

    def __init__(self, line_bytes_max: int, now_ms: int) -> None:
        self.session: Any = None
        self.due_ms = now_ms + HANDSHAKE_TIMEOUT_MS
        self.reading_paused = self.closing = self.is_leaving = False
        self.unacked: deque[tuple[int, int]] = deque()
        self._line_bytes_max = line_bytes_max
        self._error: AmqpError = ConnectionForced("no login in time")  # for `due_ms`
        self._has_login = False
        self._published = 0
        self._input = b""
        self._output: list[bytes] = []

    def receive_data(self, data: bytes, _now_ms: int) -> list[object]:
        if self.closing or self.is_leaving:
            return []
        self._input += data
        events: list[object] = []
        try:
            for line in self._lines():
                events.append(self._event_of(words_of(line)))
        except UnicodeDecodeError:
            self.fail(CommandInvalid("a name is not UTF-8"))
        except AmqpError as error:
            self.fail(error)
        return events

    def _lines(self) -> Iterator[bytes]:
        """What follows the login waits until the channel is open."""
        bytes_max = self._line_bytes_max if self.session else LOGIN_BYTES_MAX
        while (self.session or not self._has_login) and 0 <= self._input.find(b"\n") <= bytes_max:
            line, _, self._input = self._input.partition(b"\n")
            yield line
        if len(self._input) > bytes_max:
            raise ContentTooLarge(f"a line has more than {bytes_max} bytes")

    def _event_of(self, words: list[bytes]) -> object:
        match self._has_login, *words:
            case False, b"login", user, password, vhost:
                self._has_login = True
                return Login(_name(user), password.decode(), _name(vhost))
            case True, b"sub", topic:
                return Request(self, _name(topic))
            case True, b"pub" | b"send" as verb, topic, body:
                record = pack_record(EXCHANGE, _name(topic), BasicProperties(delivery_mode=2), body)
                run = (encode_shortstr(EXCHANGE) + encode_shortstr(_name(topic)) + b"\0", 1, record)
                self._published += verb == b"pub"
                return Publish(self, [run], self._published if verb == b"pub" else 0)
            case True, b"ack", count if (
                count.isdigit() and len(count) < 10 and 0 < int(count) <= len(self.unacked)
            ):
                oldest = [self.unacked.popleft() for _ in range(int(count))]
                return Settle(self, Disposition.ACK, [(holder, each, each) for holder, each in oldest])
        raise CommandInvalid("no such request now")

    @property
    def arrived_bytes(self) -> int:
        return len(self._input)

    @property
    def partial_bytes(self) -> int:
        is_long = self.session and len(self._input) > SHORT_BYTES_MAX
        return self._line_bytes_max if is_long else len(self._input)

    def tick(self, now_ms: int) -> list[object]:
        if now_ms >= self.due_ms:
            self.finish()
        return []

    def send(self, *words: bytes) -> int:
        """Returns the length of the line."""
        line = line_of(*words)
        if not self.closing:
            self._output.append(line)
        return len(line)

    @property
    def has_output(self) -> bool:
        return bool(self._output)

    def data_to_send(self) -> list[bytes]:
        output, self._output = self._output, []
        return output

    def logged_in(self) -> None:
        self.due_ms = NEVER_MS
        self.send(b"ok")

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        for first, last in ranges:
            self.send(b"stored" if ok else b"dropped", b"%d" % first, b"%d" % last)

    def fail(self, error: AmqpError) -> None:
        self.send(b"no", b"%d" % error.reply_code, error.reply_text.encode())
        self.lose()

    def close_later(self, error: AmqpError, deadline_ms: int) -> None:
        self.is_leaving, self._error, self.due_ms = not self.closing, error, deadline_ms

    def finish(self) -> None:
        self.fail(self._error)

    def lose(self) -> None:
        self.closing, self.is_leaving, self.due_ms, self._input = True, False, NEVER_MS, b""


def _name(word: bytes) -> str:
    if len(word) > NAME_BYTES_MAX:
        raise CommandInvalid("a name is too long")
    return word.decode()
