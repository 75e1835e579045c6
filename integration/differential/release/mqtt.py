"""MQTT: from each seed a login, a subscription and a few publishes, some of them odd. Every packet counts."""

import contextlib
import random
from collections.abc import Iterator
from dataclasses import replace
from itertools import count, zip_longest
from typing import Any

from integration.differential.release.changes import Change
from integration.differential.release.programs import Pair
from integration.differential.release.size import Size
from integration.mqtt.cluster import port
from integration.mqtt.raw_client import RawClient
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.client import Packet

STORIES = 4
"""For each seed."""
PUBLISHES = 3
ATTEMPTS = 3
"""A change shows each time; a message that overtakes one of another client does not."""
_runs = count()
TOPICS = ("a", "a/b", "a/b", "a.b/c", "a//b", "a/", "*", "ä €", "$x", "a/+", "a\0", "x" * 300)
FILTERS = ("#", "#", "#", "a/#", "+/b", "+/+", "a/b", "a.b/c", "*", "a/#/b", "a+")
OPTIONS = (0, 0, wire.NO_LOCAL, wire.RETAIN_AS_PUBLISHED, wire.RETAINED_IF_NEW, wire.NO_RETAINED)
PROPERTIES: tuple[wire.Properties, ...] = (
    *((), (), {"content_type": "ä"}, {"response_topic": "r/s.t", "correlation_data": b"\0\xff"}),
    *([("user_property", ("k", "1")), ("user_property", ("k", "2"))], {"payload_format": 1}),
    *({"topic_alias": 1}, {"topic_alias": 0}, {"subscription_id": 1}),
)
LOGINS = (
    *[("guest", "guest"), (None, None)] * 6,
    ("/:guest", "guest"),
    ("guest", "wrong"),
    ("absent:guest", "guest"),
)


def of_mqtt(pair: Pair, size: Size) -> Iterator[list[Change]]:
    for seed in (f"{seed}-{number}" for seed in size.seeds for number in range(STORIES)):
        for _ in range(ATTEMPTS):
            name = f"s{next(_runs)}"
            told = (Story(seed, name, port(node)).tell() for node in pair)
            differing = [lines for lines in zip_longest(*told, fillvalue="nothing") if lines[0] != lines[1]]
            if not differing:
                break
        yield [Change(f"story {seed}", *lines) for lines in differing[:1]]


class Story:
    """Clients wait for the answer to each packet. `name` begins their ids and topics."""

    def __init__(self, seed: str, name: str, port: int) -> None:
        self._rng = rng = random.Random(seed)
        self._name, self._port = name, port
        self._version, self._qos, self._is_persistent = (
            rng.choice((3, 4, 5, 5)),
            rng.randrange(3),
            rng.random() < 0.5,
        )
        self._lines: list[str] = []
        self._messages: list[Packet] = []
        self._stack = contextlib.ExitStack()

    def tell(self) -> list[str]:
        """The answers, then the deliveries. Retained messages have no order."""
        with self._stack, self._noting_the_close():
            try:
                self._tell()
            except UnicodeDecodeError:
                self._lines.append("a payload that is marked as UTF-8 is not")
        self._messages.sort(key=lambda each: (each.retain, each.topic if each.retain else ""))
        return [*self._lines, *(f"delivered: {replace(each, packet_id=0)}" for each in self._messages)]

    def _tell(self) -> None:
        rng, version = self._rng, self._version
        self._publish_some(max(self._qos, 1), retain=True)
        reader = self._connect("reader", version, is_persistent=self._is_persistent, login=rng.choice(LOGINS))
        qos = rng.randrange(3)
        options = qos + (rng.choice(OPTIONS) if version == 5 else 0)
        for each in ((f"{self._name}-end", qos), (f"{self._name}/{rng.choice(FILTERS)}", options)):
            packet = wire.subscribe(1, each, version=version, properties={"subscription_id": 7})
            self._ask(reader, packet, f"subscribe {each}")
        self._read_all(reader)
        is_away = self._is_persistent and self._qos > 0 and qos > 0 and rng.random() < 0.7
        if is_away:
            with self._noting_the_close():
                reader.send(wire.disconnect())
                while True:
                    reader.ask()
        self._publish_some(self._qos, retain=False)
        self._read_all(self._connect("reader", version, is_persistent=True) if is_away else reader)

    def _publish_some(self, qos: int, *, retain: bool) -> None:
        rng = self._rng
        for _ in range(PUBLISHES):
            topic, payload = (
                f"{self._name}/{rng.choice(TOPICS)}",
                rng.choice((b"text", b"text", b"\xff", b"")),
            )
            version, properties = rng.choice((4, 5, 5)), rng.choice(PROPERTIES)
            with self._noting_the_close():
                self._publish(version, qos, topic, payload=payload, retain=retain, properties=properties)

    def _publish(self, version: int, qos: int, topic: str, **fields: Any) -> None:
        client = self._connect("publisher", version)
        packet = wire.publish(topic, version=version, qos=qos, **fields)
        answer = self._ask(
            client, packet if qos else packet + wire.PINGREQ, f"publish {topic!r}, {qos}, {fields}"
        )
        if answer.kind == "PUBREC" and answer.reason < 0x80:
            self._ask(client, wire.ack("PUBREL", answer.packet_id), "release")

    def _read_all(self, reader: RawClient) -> None:
        """Up to a message that is published now. Nothing is acknowledged, so a reader that returns gets all again."""
        mark = b"%d" % len(self._lines)
        self._publish(5, self._qos, f"{self._name}-end", payload=mark)
        while (packet := reader.ask()).payload != mark:
            self._messages.append(packet)

    def _connect(
        self,
        role: str,
        version: int,
        *,
        is_persistent: bool = False,
        login: tuple[str | None, str | None] = (None, None),
    ) -> RawClient:
        client = self._stack.enter_context(RawClient(self._port, version))
        packet = wire.connect(
            f"{self._name}-{role}", version=version, clean=not is_persistent, user=login[0], password=login[1],
            properties={"session_expiry": 60 * is_persistent},
        )  # fmt: skip
        self._ask(client, packet, f"connect {role} of version {version} as {login[0]}, kept: {is_persistent}")
        return client

    def _ask(self, client: RawClient, packet: bytes, about: str) -> Packet:
        answer = client.ask(packet)
        self._lines.append(f"{about}: {answer}")
        return answer

    @contextlib.contextmanager
    def _noting_the_close(self) -> Iterator[None]:
        try:
            yield
        except EOFError, ConnectionError:
            self._lines.append("closed")
