"""MQTT 3.1.1 and 5. Clean sessions, persistent ones and shared subscriptions take different paths through a node."""

import unicodedata
from collections.abc import Iterator
from functools import partial
from itertools import count

from tests.contract.driver import Dialect, Done, Driver, Event, Login, Message, Refused
from tests.protocols.mqtt import client as wire


class MqttDriver(Driver):
    def __init__(
        self, version: int, *, qos: int = 1, is_persistent: bool = False, is_shared: bool = False
    ) -> None:
        self._version, self._qos, self._is_persistent, self._is_shared = (
            version,
            qos,
            is_persistent,
            is_shared,
        )
        self._decoder = wire.Decoder(version)
        self._ids = count(1)
        self._out: list[bytes] = []
        self._acks: list[bytes] = []

    def connect(self, login: Login) -> None:
        self._name = login.name
        connect = wire.connect(
            _encoded(login.name),
            version=self._version,
            clean=not self._is_persistent,
            user=_encoded(f"{login.vhost}:{login.user}"),
            password=login.password,
            properties={"session_expiry": 600 * self._is_persistent},
        )
        self._out.append(connect)

    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        publish = wire.publish(
            _encoded(message.topic.replace(".", "/")),
            message.body,
            version=self._version,
            qos=self._qos * is_confirmed,
            packet_id=next(self._ids),
            properties=[("user_property", tuple(map(_encoded, pair))) for pair in message.headers.items()],
        )
        self._out.append(publish)

    def subscribe(self, topic: str) -> None:
        topic_filter = f"$share/{self._name}/" * self._is_shared + topic.replace(".", "/")
        qos = 0 if self.acks_automatically else 1
        self._out.append(
            wire.subscribe(next(self._ids), (_encoded(topic_filter), qos), version=self._version)
        )

    def ack(self) -> None:
        self._out += self._acks
        self._acks = []

    def receive(self, data: bytes) -> Iterator[Event]:
        for packet in self._decoder.feed(data):
            _check_text([packet.topic, *(value for _, value in packet.properties)])
            reason = packet.reasons[0] if packet.kind == "SUBACK" else packet.reason
            if packet.kind == "PUBLISH":
                if packet.qos:
                    self._acks.append(wire.ack("PUBACK", packet.packet_id))
                headers = dict(packet.get_all("user_property"))
                yield Message(packet.topic.replace("/", "."), packet.payload, headers)
            elif reason >= 0x80 or (reason and packet.kind == "CONNACK"):
                yield Refused(f"{packet.kind} 0x{reason:02X}")
            elif packet.kind == "PUBREC":
                self._out.append(wire.ack("PUBREL", packet.packet_id))
                yield Done()
            elif packet.kind != "PUBCOMP":
                yield Done()

    def data_to_send(self) -> bytes:
        data, self._out = b"".join(self._out), []
        return data


def _encoded(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def _check_text(value: object) -> None:
    """A client may refuse control characters and noncharacters in any string (1.5.4), and libmosquitto does."""
    if isinstance(value, list | tuple):
        for each in value:
            _check_text(each)
    elif isinstance(value, str):
        for character in value:
            is_noncharacter = ord(character) & 0xFFFE == 0xFFFE or "\ufdd0" <= character <= "\ufdef"
            assert unicodedata.category(character) != "Cc" and not is_noncharacter, ascii(value)


DIALECTS = [
    Dialect("mqtt", "MQTT 3.1.1", partial(MqttDriver, 4), "clean", is_long=True),
    Dialect("mqtt", "MQTT 3.1.1", partial(MqttDriver, 4, qos=2, is_persistent=True), "persistent"),
    Dialect("mqtt", "MQTT 5", partial(MqttDriver, 5), "clean"),
    Dialect("mqtt", "MQTT 5", partial(MqttDriver, 5, is_persistent=True), "persistent", is_long=True),
    Dialect("mqtt", "MQTT 5", partial(MqttDriver, 5, is_shared=True), "shared", is_long=True),
]
