"""A minimal synchronous MQTT 5 client."""

from collections import deque
from typing import Any

from integration.soak.client import Refused, connect, receive
from tests.protocols.mqtt import client as wire

FAILURE = 0x80
"""Reason codes from here on."""


class Device:
    """One connection. It acknowledges no delivery, so the broker has them in flight when it leaves."""

    def __init__(self, host: str, client_id: str, **options: Any) -> None:
        """`options` are those of `wire.connect`."""
        self._socket = connect(host)
        self._decoder = wire.Decoder()
        self._packets: deque[wire.Packet] = deque()
        self.call(wire.connect(client_id, user="guest", password="guest", **options), "CONNACK")

    def subscribe(self, *filters: str, qos: int = 1) -> None:
        """Subscribe, and wait for the answer."""
        self.call(wire.subscribe(1, *[(each, qos) for each in filters]), "SUBACK")

    def publish(self, topic: str, payload: bytes, *, qos: int = 1, **options: Any) -> None:
        """Publish at QoS 1 or 2, with all acknowledgements."""
        self.call(wire.publish(topic, payload, qos=qos, **options), "PUBACK" if qos == 1 else "PUBREC")
        if qos > 1:
            self.call(wire.ack("PUBREL", 1), "PUBCOMP")

    def call(self, packet: bytes, answer: str) -> None:
        """Send a packet, and skip what comes before the answer of this kind."""
        self._socket.sendall(packet)
        while True:
            while not self._packets:
                self._packets += self._decoder.feed(receive(self._socket))
            received = self._packets.popleft()
            if (reason := max([received.reason, *received.reasons])) >= FAILURE:
                raise Refused(f"{received.kind} with {reason:#x}")
            if received.kind == answer:
                return

    def close(self) -> None:
        """Disconnect cleanly."""
        self._socket.sendall(wire.disconnect())
        self._socket.close()

    def leave(self) -> None:
        """Go without a word, so that the will is sent."""
        self._socket.close()
