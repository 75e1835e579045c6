"""A client and a session for one protocol core, without a node."""

from typing import Any

from node.message.channel_events import Publish
from node.protocols.stream.connection.connection import Connection
from node.protocols.stream.connection.publisher import Publisher
from node.protocols.stream.connection.subscription import Subscription
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.wire.messages import message_at
from tests.protocols.stream import frames
from tests.protocols.stream.frames import Decoder, Frame


class Peer:
    def __init__(self, **options: Any) -> None:
        self.core = Connection(StreamOptions(**options), 0)
        self.decoder = Decoder()

    def send(self, *data: bytes) -> list[Any]:
        return self.core.receive_data(b"".join(data), self.core.now_ms)

    def take(self) -> list[Frame]:
        return self.decoder.feed(b"".join(self.core.data_to_send()))

    def codes(self) -> list[tuple[int, int | None]]:
        return [(frame.key, frame.code) for frame in self.take()]

    def open(self, frame_max: int = frames.FRAME_MAX, heartbeat_s: int = 0) -> Peer:
        self.send(frames.login_frames(frame_max=frame_max, heartbeat_s=heartbeat_s))
        self.core.user = "guest"
        self.core.accept_login()
        self.send()
        self.core.accept_open("host", 5552)
        self.take()
        self.decoder.frame_max = self.core.frame_max
        return self

    def publisher(self, number: int = 1, stream: str = "s", reference: str = "") -> Publisher:
        (publisher,) = self.send(frames.declare_publisher(9, number, stream, reference))
        publisher.accept()
        assert self.codes() == [(frames.DECLARE_PUBLISHER, 1)]
        return publisher

    def subscription(self, number: int = 1, stream: str = "s", credit: int = 10) -> Subscription:
        (subscription,) = self.send(frames.subscribe(9, number, stream, credit=credit))
        subscription.accept()
        assert self.codes() == [(frames.SUBSCRIBE, 1)]
        return subscription


def messages_of(*bursts: Publish) -> list[bytes]:
    """What a reader would get."""
    messages = []
    for burst in bursts:
        for _, count, packed in burst.runs:
            offset = 0
            for _ in range(count):
                message, offset = message_at(packed, offset)
                messages.append(message)
            assert offset == len(packed)
    return messages


def ids_of(burst: Publish) -> list[int]:
    return [int.from_bytes(burst.details[at : at + 8]) for at in range(0, len(burst.details), 8)]
