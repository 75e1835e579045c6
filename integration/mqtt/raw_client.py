"""An MQTT client that acknowledges nothing by itself, so it can stop in the middle of QoS 2."""

import socket
from typing import Self

from integration.harness import ANSWER_S_MAX, HOST
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.client import Packet


class RawClient:
    """One connection. Closing it sends no DISCONNECT."""

    def __init__(self, port: int, version: int = 5) -> None:
        self._socket = socket.create_connection((HOST, port), ANSWER_S_MAX)
        self._decoder = wire.Decoder(version)
        self._packets: list[Packet] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def send(self, packet: bytes) -> None:
        self._socket.sendall(packet)

    def ask(self, packet: bytes = b"") -> Packet:
        """Send, and return the next packet. Raises EOFError if the node closes the connection."""
        if packet:
            self.send(packet)
        while not self._packets:
            data = self._socket.recv(65_536)
            if not data:
                raise EOFError("the node has closed the connection")
            self._packets += self._decoder.feed(data)
        return self._packets.pop(0)
