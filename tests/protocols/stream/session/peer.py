"""A client of the stream protocol on a simulated node. Each call lets the cluster come to rest."""

from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Any

from node.protocols.stream.wire.codes import Code
from node.runtime.protocols import PROTOCOLS, session_factory_of
from tests.contract.broker import LOCAL, PASSWORD, USER, VHOST, Broker
from tests.contract.link import Link
from tests.protocols.stream import frames as f

OK = Code.OK
_ports = count(1)


class Peer:
    """`frames` has what the node has sent, until a test takes it."""

    def __init__(
        self, broker: Broker, user: str = USER, password: str = PASSWORD, *, node: int = 1, **tune: Any
    ) -> None:
        self.broker, self.frames, decoder = broker, list[f.Frame](), f.Decoder()
        self._correlation_ids = count(10)
        sessions = session_factory_of(broker.config, broker.cores[node], PROTOCOLS["stream"].ports[0])
        accept = partial(broker.shells[node].listener.accept, sessions)
        self.link = Link(
            broker.world, accept, (LOCAL, next(_ports)), lambda data: self.frames.extend(decoder.feed(data))
        )
        self.send(f.login_frames(user, password, VHOST, **tune), f.exchange_command_versions(5))
        (self.opened,) = self.take(f.OPEN)
        assert self.opened.code == OK
        self.frames.clear()

    def send(self, *frames: bytes) -> None:
        self.link.send(b"".join(frames))
        self.broker.wait()

    def take(self, key: int) -> list[f.Frame]:
        taken = [each for each in self.frames if each.key == key]
        self.frames[:] = [each for each in self.frames if each.key != key]
        return taken

    def ask(self, request: Callable[..., bytes], *fields: Any, **more: Any) -> f.Frame:
        number = next(self._correlation_ids)
        data = request(number, *fields, **more)
        self.send(data)
        wanted = (int.from_bytes(data[4:6]), number)
        self.broker.wait_until(lambda: any(each[:2] == wanted for each in self.frames))
        (answer,) = [each for each in self.frames if each[:2] == wanted]
        self.frames.remove(answer)
        return answer

    def code(self, request: Callable[..., bytes], *fields: Any, **more: Any) -> Code:
        return Code(self.ask(request, *fields, **more).code)

    def publish(self, *ids: int, publisher: int = 0) -> list[int]:
        """One frame, in which each message is its id. Returns the confirmed ids."""
        self.send(f.publish(publisher, [(each, message(each)) for each in ids]))
        return [each for frame in self.take(f.PUBLISH_CONFIRM) for each in frame.value[1]]

    def fill(self, *frames: range) -> None:
        assert self.code(f.declare_publisher, 0, "s") is OK
        for ids in frames:
            assert self.publish(*ids) == list(ids)

    def chunks(self) -> list[f.Chunk]:
        return [each.value for each in self.take(f.DELIVER)]

    def offsets(self) -> list[int]:
        return [each.first_offset + at for each in self.chunks() for at in range(len(each.messages))]

    def stored(self, stream: str = "s") -> list[bytes]:
        assert self.code(f.subscribe, 255, stream, credit=1_000) is OK
        assert self.code(f.unsubscribe, 255) is OK
        return [message for each in self.chunks() for message in each.messages]

    def errors(self) -> list[tuple[int, int]]:
        return [each for frame in self.take(f.PUBLISH_ERROR) for each in frame.value[1]]

    def lost_streams(self) -> list[str]:
        return [each.value for each in self.take(f.METADATA_UPDATE) if each.code == Code.UNAVAILABLE]


def message(number: int) -> bytes:
    return f.data_message(b"%d" % number)
