"""A client of a simulated node that sends any bytes. Headers are as on the wire, with their escapes."""

from functools import partial

from node.runtime.protocols import session_factory_of
from node.runtime.protocols.stomp import STOMP
from tests.contract.broker import LOCAL, PASSWORD, USER, VHOST, Broker
from tests.contract.link import Link
from tests.node.parts import transaction_budget_of
from tests.protocols.stomp.frames import Decoder, Frame, encode


def frame(line: str) -> bytes:
    return encode(*parse(line), version="1.0")


def parse(line: str) -> Frame:
    """`COMMAND name:value ... | body`. In a value, `~` is a space."""
    head, _, body = line.partition(" | ")
    command, *words = head.split()
    return Frame(command, dict(word.replace("~", " ").split(":", 1) for word in words), body.encode())


class Client:
    def __init__(self, broker: Broker, node: int = 1) -> None:
        sessions = session_factory_of(broker.config, broker.cores[node], STOMP.ports[0])
        accept = partial(broker.shells[node].listener.accept, sessions)
        self.link = Link(broker.world, accept, (LOCAL, 1), self._receive)
        self.frames: list[Frame] = []
        self._broker = broker
        self._decoder = Decoder("1.0")

    def log_in(self, version: str = "1.2") -> Client:
        (answer,) = self.say(
            f"CONNECT accept-version:{version} login:{USER} passcode:{PASSWORD} host:{VHOST}"
        )
        assert answer.command == "CONNECTED"
        return self

    def say(self, *lines: str) -> list[Frame]:
        self.link.send(b"".join(map(frame, lines)))
        self._broker.wait()
        return self.take()

    def take(self) -> list[Frame]:
        frames, self.frames = self.frames, []
        return frames

    def _receive(self, data: bytes) -> None:
        self.frames += self._decoder.feed(data)


def assert_nothing_is_held(broker: Broker) -> None:
    """All clients have gone."""
    frontend = broker.cores[1].frontend
    assert (frontend.connection_count, frontend.consumer_count, frontend.channel_count) == (0, 0, 0)
    assert (frontend.pending_bytes, frontend.partial_bytes, transaction_budget_of(frontend).size_bytes) == (
        0,
        0,
        0,
    )
    assert not frontend.moves.transactions
    assert not [queue.name for queue in broker.cores[1].metadata.topology.queues(VHOST) if queue.exclusive]
