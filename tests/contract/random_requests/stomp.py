"""Random frames of STOMP. Each that asks for a receipt gets a RECEIPT or an ERROR, in the order of the frames."""

from collections import deque
from itertools import count
from typing import Any

from tests.contract.random_requests import cluster as c
from tests.contract.random_requests.client import RandomClient
from tests.protocols.stomp.frames import Decoder, Frame, encode

DESTINATIONS = (
    "/queue/q1", "/queue/q3", "/amq/queue/q1", "/amq/queue/q2", "/amq/queue/s1", "/topic/t.a", "/topic/t.a",
    "/exchange/amq.fanout", "/exchange/amq.topic/t.a",
)  # fmt: skip
ODD_DESTINATIONS = (
    f"/queue/{c.FORBIDDEN}", f"/amq/queue/{c.MISSING}", f"/topic/{c.FORBIDDEN}", f"/exchange/{c.MISSING}/t.a",
    f"/reply-queue/{c.MISSING}", "/queue/q2",
)  # fmt: skip
DURABLE = {"durable": "true", "auto-delete": "false"}
OF_TOPICS: tuple[dict[str, Any], ...] = ({}, {}, DURABLE, {"x-queue-name": "q4"}, {"x-max-length": 2})
OF_MESSAGES: tuple[dict[str, Any], ...] = (
    *[{}] * 5,
    {"persistent": "true"},
    {"expiration": 5},
    {"x-dedup-id": "same"},
    {"reply-to": "/temp-queue/answers"},
)


class StompClient(RandomClient):
    protocol = "stomp"

    def log_in(self, vhost: str) -> None:
        self._version = self.pick(("1.0", "1.1", "1.2", "1.2"))
        self._decoder = Decoder(self._version)
        self._expected = deque(["CONNECTED"])
        self._numbers = count(1)
        self._subscriptions: dict[str, str] = {}  # their ack modes
        self._unacked: list[tuple[str, str]] = []  # with their subscriptions
        self._transactions: dict[
            str, list[str]
        ] = {}  # the receipts of their messages, which follow the commit
        self._addresses: list[str] = []
        self._last: Frame | None = None
        self._is_told = False
        headers = {
            "accept-version": self._version,
            "login": self.user,
            "passcode": self.password,
            "host": vhost,
        }
        self.output.append(encode("CONNECT", headers))

    def say_goodbye(self) -> None:
        self._send("DISCONNECT", {})

    def unanswered(self) -> list[Any]:
        return ["the end of the connection"] if self._is_told else list(self._expected)

    @property
    def may_end_unannounced(self) -> bool:
        has_error = self._last is not None and self._last.command == "ERROR"
        is_turned_away = self.cluster.has_refused_all and self._last is None
        return has_error or is_turned_away or (self.is_leaving and not self._expected)

    # Answers

    def read(self, data: bytes) -> None:
        for frame in self._decoder.feed(data):
            self.note("gets", frame)
            self.require(not self._is_told, "a frame after the last ERROR", frame)
            self._last, headers = frame, frame.headers
            if frame.command == "MESSAGE":
                self._addresses += filter(None, [headers.get("reply-to")])
                if self._subscriptions.get(headers.get("subscription", ""), "auto") != "auto":
                    name = headers["ack" if self._version == "1.2" else "message-id"]
                    self._unacked.append((headers["subscription"], name))
            elif frame.command == "ERROR":
                self._take_error(frame)
            else:
                expected = self._expected.popleft() if self._expected else None
                self.require(
                    headers.get("receipt-id", frame.command) == expected, "an answer out of turn", frame
                )

    def _take_error(self, frame: Frame) -> None:
        """Only one that ends the connection may come out of turn."""
        self.require_no_internal_error("internal" in frame.headers["message"].lower(), frame)
        receipt = frame.headers.get("receipt-id")
        if self._expected and receipt == self._expected[0]:
            self._expected.popleft()
        elif receipt is not None:
            self._is_told = self.is_leaving = True

    # Requests

    def _send(self, command: str, headers: dict[str, Any], body: bytes = b"") -> None:
        if self.chance(0.7):
            headers = {**headers, "receipt": f"r{next(self._numbers)}"}
            is_deferred = command == "SEND" and "transaction" in headers
            (self._transactions[headers["transaction"]] if is_deferred else self._expected).append(
                headers["receipt"]
            )
        self.note("sends", command, headers)
        self.output.append(encode(command, headers, body, self._version))

    def _some_transaction(self) -> dict[str, str]:
        return (
            {"transaction": self.pick(list(self._transactions))}
            if self._transactions and self.chance()
            else {}
        )

    def send_messages(self) -> None:
        destination = self.pick((*DESTINATIONS, *self._addresses[-2:]), ODD_DESTINATIONS)
        headers = {"destination": destination, **self.pick(OF_MESSAGES), **self._some_transaction()}
        for _ in range(self.pick((1, 1, 4))):
            body = self.body()
            self._send("SEND", {**headers, "content-length": len(body)}, body)

    def subscribe(self) -> None:
        destination = self.pick(DESTINATIONS, ODD_DESTINATIONS)
        name, mode = f"s{next(self._numbers)}", self.pick(("auto", "client", "client-individual"))
        headers = {"destination": destination, "id": name, **self.pick(({}, {"prefetch-count": 2}))}
        if destination.endswith("s1"):
            mode = "client"
            headers |= {"prefetch-count": 2, "x-stream-offset": "first"}
            headers |= self.pick(({}, {"x-stream-filter": "a"}, {"x-stream-consumer": "app"}))
        elif destination.endswith("q3") and self.is_odd():
            headers |= {"durable": "false"}
        elif "queue" not in destination:
            headers |= self.pick(OF_TOPICS)
        self._subscriptions[name] = mode
        self._send("SUBSCRIBE", {**headers, "ack": mode})

    def unsubscribe(self) -> None:
        name = self.pick(list(self._subscriptions) or [c.MISSING], (c.MISSING,))
        self._subscriptions.pop(name, None)
        self._send("UNSUBSCRIBE", {"id": name, **self.pick(({}, DURABLE))})

    def settle(self) -> None:
        if self._unacked:
            subscription, name = self._unacked.pop(0)
            headers = (
                {"id": name} if self._version == "1.2" else {"message-id": name, "subscription": subscription}
            )
            if self._version == "1.0" or self.chance(0.6):
                self._send("ACK", headers | self._some_transaction())
            else:
                self._send("NACK", headers | self._some_transaction() | self.pick(({}, {"requeue": "false"})))

    def transact(self) -> None:
        name = self.pick(("t1", "t2"))
        if name not in self._transactions:
            self._transactions[name] = []
            self._send("BEGIN", {"transaction": name})
        elif self.chance(0.7):
            self._expected += self._transactions.pop(name)
            self._send("COMMIT", {"transaction": name})
        else:
            del self._transactions[name]
            self._send("ABORT", {"transaction": name})

    def beat(self) -> None:
        self.output.append(b"\n")

    requests = {  # noqa: RUF012 - a class variable of the base
        send_messages: 5, subscribe: 3, unsubscribe: 1, settle: 4, transact: 3, beat: 1,
    }  # fmt: skip


CLIENT = StompClient
