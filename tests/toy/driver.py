"""The toy's client for the contract suite. Its messages have no headers."""

from collections.abc import Iterator

from tests.contract.driver import Dialect, Done, Driver, Event, Login, Message, Refused
from tests.toy.core import line_of, words_of


class ToyDriver(Driver):
    def __init__(self) -> None:
        self._input = self._output = b""
        self._unacked = 0

    def connect(self, login: Login) -> None:
        self._send("login", login.user, login.password, login.vhost)

    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        self._send("pub" if is_confirmed else "send", message.topic, message.body)

    def subscribe(self, topic: str) -> None:
        self._send("sub", topic)

    def ack(self) -> None:
        if self._unacked:
            self._send("ack", str(self._unacked))
            self._unacked = 0

    def receive(self, data: bytes) -> Iterator[Event]:
        *lines, self._input = (self._input + data).split(b"\n")
        for line in lines:
            match words_of(line):
                case [b"ok"]:
                    yield Done()
                case [b"stored" | b"dropped" as verb, first, last]:
                    yield from [Done() if verb == b"stored" else Refused("dropped")] * (
                        int(last) - int(first) + 1
                    )
                case [b"msg", topic, body]:
                    self._unacked += 1
                    yield Message(topic.decode(), body)
                case [b"no", code, _]:
                    yield Refused(f"no {int(code)}")
                case _:
                    raise AssertionError(line)

    def data_to_send(self) -> bytes:
        data, self._output = self._output, b""
        return data

    def _send(self, *words: str | bytes) -> None:
        encoded = [word.encode(errors="surrogateescape") if isinstance(word, str) else word for word in words]
        self._output += line_of(*encoded)


DIALECTS = [Dialect("toy", "toy", ToyDriver, has_automatic_acks=False)]
