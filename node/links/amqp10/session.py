"""The client's side of an AMQP 1.0 session: its counts of transfer frames (section 2.5.6)."""

from collections.abc import Callable
from typing import Any, Final

from node.protocols.amqp10.connection.serial import HALF, MASK, remaining_credit
from node.protocols.amqp10.wire.composites import Composite
from node.protocols.amqp10.wire.frames import encode_frame
from node.protocols.amqp10.wire.performatives import Begin, Flow

WINDOW_FRAMES: Final = HALF - 1
"""Each flow renews it, so it never closes: link credit and the socket slow the broker down."""


class Session:
    """`room` is how many more frames the broker takes. It is 0 while any are held."""

    def __init__(self, channel: int, write: Callable[[bytes | memoryview], None]) -> None:
        self.channel = channel
        self.room = self.next_incoming_id = self._next_outgoing_id = 0
        self._write = write
        self._held_frames = memoryview(b"")

    @property
    def holds_frames(self) -> bool:
        return bool(self._held_frames)

    def begin(self) -> None:
        self.send(Begin(next_outgoing_id=0, incoming_window=WINDOW_FRAMES, outgoing_window=WINDOW_FRAMES))

    def discard(self) -> None:
        """Its connection is closed. Without this, both would keep each other in memory."""
        self._write = lambda _: None

    def send(self, body: Composite) -> None:
        self._write(encode_frame(self.channel, body))

    def send_flow(self, **of_link: Any) -> None:
        self.send(
            Flow(
                next_incoming_id=self.next_incoming_id & MASK,
                incoming_window=WINDOW_FRAMES,
                next_outgoing_id=self._next_outgoing_id & MASK,
                outgoing_window=WINDOW_FRAMES,
                **of_link,
            )
        )

    def send_transfers(self, frames: bytes, count: int) -> None:
        """Those beyond the broker's window are held."""
        assert not self._held_frames, "more is sent only while there is room"
        if count <= self.room:
            self._write_transfers(frames, count)
        else:
            self._held_frames = memoryview(frames)
            self._send_held_frames()

    def update(self, body: Begin | Flow) -> None:
        if isinstance(body, Begin):
            self.next_incoming_id, self.room = body.next_outgoing_id, body.incoming_window
            return
        seen = body.next_incoming_id or 0
        self.room = remaining_credit(body.incoming_window, seen=seen, sent=self._next_outgoing_id)
        self._send_held_frames()
        if body.echo and body.handle is None:
            self.send_flow()

    def _send_held_frames(self) -> None:
        held, end, count = self._held_frames, 0, 0
        while end < len(held) and count < self.room:
            end += int.from_bytes(held[end : end + 4])
            count += 1
        if count:
            self._held_frames = held[end:] or memoryview(b"")  # an empty view would keep all frames
            self._write_transfers(held[:end], count)

    def _write_transfers(self, frames: bytes | memoryview, count: int) -> None:
        self.room -= count
        self._next_outgoing_id += count
        self._write(frames)
