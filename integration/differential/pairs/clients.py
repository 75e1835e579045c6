"""A strict client of each protocol, which sends or receives one message. Libraries would hide types, and odd bytes."""

import re
import socket
import struct
from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import fields
from typing import Any, NamedTuple

from integration.harness import ANSWER_S_MAX, HOST
from integration.helpers.raw_client import frame, method, short
from node.message.field_types import encode_longstr
from node.message.properties import decode_header, encode_header
from node.protocols.amqp10.wire.frames import AMQP_HEADER, SASL_HEADER
from node.protocols.amqp10.wire.sections import decode_message
from node.protocols.amqp10.wire.types import Described, Symbol, Ubyte, Uint, Ulong, decode, encode
from tests.protocols.mqtt import client as mqtt

FRAME_BYTES_MAX = 131_072

Fields = dict[str, Any]


class Ports(NamedTuple):
    amqp: int
    mqtt: int
    stomp: int


class Client(ABC):
    """All publish to amq.topic with the key `name`. Raises OSError if the broker refuses, or closes."""

    def __init__(self, port: int, name: str) -> None:
        self.name = name
        self.socket = socket.create_connection((HOST, port), ANSWER_S_MAX)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def read(self, size: int) -> bytes:
        data = self.input.read(size)
        if len(data) < size:
            raise ConnectionError("closed")
        return data

    @abstractmethod
    def subscribe(self, queue: str) -> None:
        """Consume from a queue that is bound by `name`; MQTT subscribes to that topic."""

    @abstractmethod
    def publish(self, message: Any) -> None:
        """Send, and wait for the confirm."""

    @abstractmethod
    def receive(self) -> Fields:
        """The next message. Raises another error than OSError if it is malformed."""


def _prefixed(prefix: str, values: Mapping[Any, Any]) -> Fields:
    return {f"{prefix}:{name}": value for name, value in values.items()}


class Amqp091(Client):
    def __init__(self, ports: Ports, name: str) -> None:
        super().__init__(ports.amqp, name)
        self._ask(b"AMQP\0\0\x09\x01")
        self._ask(
            method(0, 10, 11, bytes(4) + short("PLAIN") + encode_longstr(b"\0guest\0guest") + short("en_US"))
        )
        tune_ok = method(0, 10, 31, struct.pack(">HIH", 1, FRAME_BYTES_MAX, 0))
        self._ask(tune_ok + method(0, 10, 40, short("/") + bytes(2)))
        self._ask(method(1, 20, 10, bytes(1)))

    def declare(self, queue: str) -> None:
        self._ask(method(1, 50, 10, bytes(2) + short(queue) + b"\x02" + bytes(4)))
        self._ask(
            method(1, 50, 20, bytes(2) + short(queue) + short("amq.topic") + short(self.name) + bytes(5))
        )

    def delete(self, queue: str) -> None:
        self._ask(method(1, 50, 40, bytes(2) + short(queue) + bytes(1)))

    def subscribe(self, queue: str) -> None:
        self._ask(method(1, 60, 20, bytes(2) + short(queue) + short("c") + b"\x02" + bytes(4)))

    def publish(self, message: Any) -> None:
        properties, body = message
        self._ask(method(1, 85, 10, bytes(1)))
        publish = method(1, 60, 40, bytes(2) + short("amq.topic") + short(self.name) + bytes(1))
        self._ask(publish + frame(2, 1, encode_header(len(body), properties)) + (body and frame(3, 1, body)))

    def receive(self) -> Fields:
        self._ask()
        size, properties = decode_header(self._ask())
        values = {
            each.name: getattr(properties, each.name) for each in fields(properties) if each.name != "headers"
        }
        found = {name: value for name, value in values.items() if value is not None}
        return {
            **found,
            **_prefixed("header", properties.headers or {}),
            "body": self._ask() if size else b"",
        }

    def _ask(self, data: bytes = b"") -> bytes:
        self.socket.sendall(data)
        kind, _, size = struct.unpack(">BHI", self.read(7))
        assert size + 8 <= FRAME_BYTES_MAX, "a frame is too large"
        payload = self.read(size + 1)[:-1]
        if kind == 1 and struct.unpack_from(">HH", payload) in ((10, 50), (20, 40), (60, 120)):
            raise ConnectionError(payload)
        return payload


class Amqp10(Client):
    OPEN, BEGIN, ATTACH, FLOW, TRANSFER, DISPOSITION, DETACH, END, CLOSE = range(0x10, 0x19)
    ACCEPTED, SOURCE, TARGET, SASL_INIT, SASL_OUTCOME = 0x24, 0x28, 0x29, 0x41, 0x44

    def __init__(self, ports: Ports, name: str) -> None:
        super().__init__(ports.amqp, name)
        self.socket.sendall(SASL_HEADER)
        self.read(8)
        self._send(self.SASL_INIT, [Symbol("PLAIN"), b"\0guest\0guest"])
        self._wait(self.SASL_OUTCOME)
        self.socket.sendall(AMQP_HEADER)
        self.read(8)
        self._send(self.OPEN, [name, None, Uint(FRAME_BYTES_MAX)])
        self._send(self.BEGIN, [None, Uint(0), Uint(100), Uint(100)])

    def subscribe(self, queue: str) -> None:
        self._attach(source=f"/queues/{queue}")
        self._wait(self.ATTACH)
        self._send(self.FLOW, [None, Uint(100), Uint(0), Uint(100), Uint(0), None, Uint(1)])

    def publish(self, message: Any) -> None:
        self._attach(target=f"/exchanges/amq.topic/{self.name}")
        self._wait(self.FLOW)
        self._send(self.TRANSFER, [Uint(0), Uint(0), b"tag", Uint(0), False], message)
        if (state := self._wait(self.DISPOSITION)[0][4]).descriptor != self.ACCEPTED:
            raise ConnectionError(state)

    def receive(self) -> Fields:
        message = decode_message(self._wait(self.TRANSFER)[1])
        values = {**message.header._asdict(), **message.properties._asdict()}
        return {
            **{name: value for name, value in values.items() if value is not None},
            **_prefixed("annotation", message.annotations),
            **_prefixed("header", message.application_properties),
            **_prefixed("footer", message.footer),
            "body": message.body,
        }

    def accept(self) -> bytes:
        """The next message as it is encoded."""
        transfer, message = self._wait(self.TRANSFER)
        self._send(self.DISPOSITION, [True, transfer[1], None, True, Described(Ulong(self.ACCEPTED), [])])
        return message

    def _attach(self, source: str | None = None, target: str | None = None) -> None:
        termini = Described(Ulong(self.SOURCE), [source]), Described(Ulong(self.TARGET), [target])
        self._send(
            self.ATTACH, ["link", Uint(0), bool(source), Ubyte(0), None, *termini, None, None, Uint(0)]
        )

    def _send(self, code: int, values: list[Any], payload: bytes = b"") -> None:
        body = encode(Described(Ulong(code), values)) + payload
        self.socket.sendall(struct.pack(">IBBH", 8 + len(body), 2, code == self.SASL_INIT, 0) + body)

    def _wait(self, code: int) -> tuple[list[Any], bytes]:
        while True:
            if body := self.read(int.from_bytes(self.read(8)[:4]) - 8):
                performative, end = decode(body)
                if performative.descriptor == code:
                    return performative.value, body[end:]
                if performative.descriptor in (self.DETACH, self.END, self.CLOSE):
                    raise ConnectionError(performative)


class Mqtt(Client):
    def __init__(self, ports: Ports, name: str) -> None:
        super().__init__(ports.mqtt, name)
        self._ask("CONNACK", mqtt.connect("", user="guest", password="guest"))

    def subscribe(self, queue: str) -> None:
        self._ask("SUBACK", mqtt.subscribe(1, (self.name, 1)))

    def publish(self, message: Any) -> None:
        properties, body = message
        self._ask("PUBACK", mqtt.publish(self.name, body, qos=1, properties=properties))

    def receive(self) -> Fields:
        packet = self._ask("PUBLISH")
        found = {name: value for name, value in packet.properties if name != "user_property"}
        if "message_expiry" in found:  # it counts down
            found["message_expiry"] = round(found["message_expiry"], -2)
        for name, value in packet.get_all("user_property"):
            found.setdefault(f"header:{name}", []).append(value)
        return {**found, "qos": packet.qos, "body": packet.payload}

    def _ask(self, kind: str, data: bytes = b"") -> mqtt.Packet:
        self.socket.sendall(data)
        head = self.read(2)
        while head[-1] & 0x80:
            head += self.read(1)
        size = sum((octet & 0x7F) << 7 * number for number, octet in enumerate(head[1:]))
        (packet,) = mqtt.Decoder(5).feed(head + self.read(size))
        if packet.kind != kind or packet.reason:
            raise ConnectionError(packet)
        return packet


class Stomp(Client):
    """Headers are sent and returned with their escapes."""

    def __init__(self, ports: Ports, name: str) -> None:
        super().__init__(ports.stomp, name)
        self._ask("CONNECT", {"accept-version": "1.2", "host": "/", "login": "guest", "passcode": "guest"})

    def subscribe(self, queue: str) -> None:
        self._ask("SUBSCRIBE", {"id": "s", "destination": f"/amq/queue/{queue}", "receipt": "r"})

    def publish(self, message: Any) -> None:
        headers, body = message
        own = {"destination": f"/topic/{self.name}", "receipt": "r", "content-length": len(body)}
        self._ask("SEND", {**own, **headers}, body)

    def receive(self) -> Fields:
        command, headers = "", dict[str, str]()
        while not command:
            command = self._line()
        while line := self._line():
            assert re.fullmatch(r"([^\\\0\r]|\\[\\cnr])*", line), "a wrong escape, or NUL"
            name, value = line.split(":", 1)
            headers.setdefault(name, value)
        if command == "ERROR":
            raise ConnectionError(headers)
        body = self.read(int(headers.pop("content-length", 0)))
        assert self.read(1) == b"\0", "content-length is wrong"
        headers.pop("message-id", None)  # it names the connection
        return {**_prefixed("header", headers), "body": body}

    def _line(self) -> str:
        return (self.input.readline() or self.read(1)).decode()[:-1]

    def _ask(self, command: str, headers: Fields, body: bytes = b"") -> None:
        lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
        self.socket.sendall(f"{command}\n{lines}\n".encode() + body + b"\0")
        self.receive()


CLIENTS: dict[str, type[Amqp091 | Amqp10 | Mqtt | Stomp]] = {
    "amqp091": Amqp091,
    "amqp10": Amqp10,
    "mqtt": Mqtt,
    "stomp": Stomp,
}
