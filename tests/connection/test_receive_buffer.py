"""The receive buffer joins pieces only when there is something to understand."""

import tracemalloc

from node.connection.lifecycle import ReceiveBuffer
from node.protocols.amqp091.connection.connection import needed_bytes
from node.protocols.amqp091.wire.methods import frame


def test_take_waits_for_an_announced_frame() -> None:
    """The pieces of a large frame are not joined before its end has come."""
    whole = frame(3, 1, bytes(100_000))
    buffer = ReceiveBuffer()
    buffer.keep(whole[:50], needed_bytes(whole[:50]))
    for at in range(50, len(whole) - 1, 1000):
        assert buffer.take(whole[at : min(at + 1000, len(whole) - 1)]) == b""
    assert buffer.take(whole[-1:]) == whole
    assert buffer.size_bytes == 0


def test_take_scans_past_complete_frames() -> None:
    """A content may wait for its body: what is needed is the end of the body's frame."""
    waiting = frame(1, 1, b"\0\x3c\0\x28") + frame(2, 1, bytes(14)) + frame(3, 1, bytes(500))[:20]
    buffer = ReceiveBuffer()
    buffer.keep(waiting, needed_bytes(waiting))
    assert buffer.take(bytes(487)) == b""
    assert len(buffer.take(b"\xce")) == len(waiting) + 488


def test_bytes_of_no_announced_frame_are_taken_at_once() -> None:
    buffer = ReceiveBuffer()
    buffer.keep(b"bc")
    assert buffer.take(b"") == b"bc"
    buffer.add(b"x")
    buffer.keep(b"")
    assert buffer.take(b"") == b""


def test_frame_in_tiny_pieces_takes_no_multiple_of_its_size() -> None:
    buffer = ReceiveBuffer()
    buffer.keep(b"xx", 100_000)
    tracemalloc.start()
    try:
        for _ in range(10_000):
            buffer.take(bytes(2))
        assert tracemalloc.get_traced_memory()[0] < 2 * buffer.size_bytes
    finally:
        tracemalloc.stop()
