"""STOMP for the contract suite. Its subscriptions are plain, or durable."""

from collections.abc import Iterator
from functools import partial

from tests.contract.driver import Dialect, Done, Driver, Event, Login, Message, Refused
from tests.protocols.stomp.frames import Decoder, encode


class StompDriver(Driver):
    def __init__(self, version: str = "1.2", *, is_durable: bool = False) -> None:
        self._version = version
        self._queue = {"durable": "true", "auto-delete": "false"} if is_durable else {}
        self._decoder = Decoder(version)
        self._output: list[bytes] = []
        self._unacked: list[str] = []
        self._name = ""
        self._transaction: dict[str, str] = {}
        self._subscriptions = 0

    def connect(self, login: Login) -> None:
        self._name = login.name
        headers = {"login": login.user, "passcode": login.password, "host": login.vhost}
        self._send("STOMP", {"accept-version": self._version, **headers})

    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        headers = {"destination": _destination(message.topic), "content-length": len(message.body)}
        last = {"receipt": "r"} if is_confirmed else self._transaction
        self._send("SEND", {**headers, **message.headers, **last}, message.body)

    def subscribe(self, topic: str) -> None:
        self._subscriptions += 1
        headers = {"destination": _destination(topic), "id": f"{self._name}-{self._subscriptions}"}
        mode = "auto" if self.acks_automatically else "client-individual"
        self._send("SUBSCRIBE", {**headers, **self._queue, "ack": mode, "receipt": "r"})

    def ack(self) -> None:
        self._answer("ACK")

    def ack_every_second(self) -> None:
        del self._unacked[::2]
        self.ack()

    def give_back(self) -> None:
        self._answer("NACK")

    def reject(self) -> None:
        self._answer("NACK", requeue="false")

    def _answer(self, command: str, **headers: str) -> None:
        key = "id" if self._version == "1.2" else "message-id"
        for each in self._unacked:
            self._send(command, {key: each, **headers, **self._transaction})
        self._unacked.clear()

    def begin(self) -> None:
        self._transaction = {"transaction": "tx"}
        self._send("BEGIN", {**self._transaction, "receipt": "r"})

    def forward(self, message: Message) -> None:
        self.publish(message, is_confirmed=False)
        self.ack()

    def commit(self) -> None:
        self._send("COMMIT", {**self._transaction, "receipt": "r"})
        self._transaction = {}

    def receive(self, data: bytes) -> Iterator[Event]:
        for command, headers, body in self._decoder.feed(data):
            if command == "MESSAGE":
                if not self.acks_automatically:
                    self._unacked.append(headers["ack" if self._version == "1.2" else "message-id"])
                yield Message(headers["destination"].removeprefix("/topic/"), body, headers)
            else:
                yield Refused(f"ERROR {headers['message']}") if command == "ERROR" else Done()

    def data_to_send(self) -> bytes:
        output, self._output = self._output, []
        return b"".join(output)

    def _send(self, command: str, headers: dict[str, object], body: bytes = b"") -> None:
        self._output.append(encode(command, headers, body, self._version))


def _destination(topic: str) -> str:
    return "/topic/" + topic.replace("/", "%2F")


DIALECTS = [
    Dialect("stomp", "STOMP", StompDriver, has_transactions=True),
    Dialect("stomp", "STOMP", partial(StompDriver, "1.1", is_durable=True), "durable", is_long=True),
    Dialect("stomp", "STOMP", partial(StompDriver, "1.0"), "1.0", is_long=True),
]
