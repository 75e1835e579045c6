"""A `Connection` with a client at its other end."""

from typing import Any

from node.protocols.mqtt.connection.connection import Connection
from node.protocols.mqtt.connection.events import Connect, Event
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.options import MqttOptions
from tests.protocols.mqtt import client

VERSIONS = (3, 4, 5)


class Transcript:
    def __init__(self, version: int = 5, **options: Any) -> None:
        self.core = Connection(MqttOptions(**options), 0)
        self.decoder = client.Decoder(version)

    def send(self, data: bytes, now_ms: int = 0) -> list[Event]:
        return self.core.receive_data(data, now_ms)

    def output(self) -> bytes:
        return b"".join(self.core.data_to_send())

    def packets(self) -> list[client.Packet]:
        packets = self.decoder.feed(self.output())
        assert not self.decoder.pending
        return packets

    def deliver(
        self, header: Header, payloads: list[bytes], qos: int = 0, **how: Any
    ) -> tuple[int, list[int]]:
        """Send messages, with the packet ids from 1 on."""
        packet_ids = range(1, len(payloads) + 1) if qos else ()
        how = {"retain": False, "now_ms": 0, **how}
        size_bytes, skipped = self.core.send_publishes(header, payloads, packet_ids, qos=qos, **how)
        return size_bytes, list(skipped)


def connecting(version: int = 5, options: dict[str, Any] | None = None, **connect: Any) -> Transcript:
    transcript = Transcript(version, **(options or {}))
    (event,) = transcript.send(client.connect(version=version, **connect))
    assert isinstance(event, Connect)
    return transcript


def opened(version: int = 5, options: dict[str, Any] | None = None, **connect: Any) -> Transcript:
    transcript = connecting(version, options, **connect)
    transcript.core.accept(is_present=False)
    assert transcript.send(b"") == []
    assert [(packet.kind, packet.reason) for packet in transcript.packets()] == [("CONNACK", 0)]
    return transcript
