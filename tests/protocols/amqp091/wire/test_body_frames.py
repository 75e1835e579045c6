"""Views of a large body mean the same as the codec's copies, and keep little else in memory."""

import random
import tracemalloc

import pytest

from node.message.channel_events import Publish
from node.message.properties import BasicProperties
from node.message.records import pack_record
from node.protocols.amqp091.connection import connection
from node.protocols.amqp091.wire.body_frames import SHARED_BODY_BYTES_MIN, detach_body
from node.protocols.amqp091.wire.codec import content_frames
from node.protocols.amqp091.wire.methods import BasicAck, BasicPublish, frame, method_frame
from tests.pair import Pair

BODY = random.Random(1).randbytes(1 << 20)
READ_BYTES = 256_000
"""As the event loop reads."""
HEARTBEAT = frame(8, 0, b"")


def _begin(channel: int, size_bytes: int) -> bytes:
    header = b"\0\x3c\0\0" + size_bytes.to_bytes(8, "big") + b"\0\0"
    return method_frame(channel, BasicPublish(exchange="", routing_key="q")) + frame(2, channel, header)


def _frames(rng: random.Random, channel: int) -> list[bytes]:
    body = BODY[channel : channel + rng.randrange(70_000, 300_000)]
    frames, at = [_begin(channel, len(body))], 0
    while at < len(body):
        size_bytes = rng.choice((0, 1, 1023, 1024, 20_000, 20_000, 131_064))
        frames.append(frame(3, channel, body[at : at + size_bytes]))
        at += size_bytes
    return frames


def _outcome(reads: list[bytes]) -> tuple[list[tuple[int, bytes]], bytes, tuple[int, int]]:
    pair = Pair().opened(1, 2)
    events = [event for data in reads for event in pair.receive(data)]
    runs = [(each.channel.number, run[2]) for each in events if type(each) is Publish for run in each.runs]
    return runs, b"".join(pair.server.data_to_send()), (pair.server.arrived_bytes, pair.server.partial_bytes)


@pytest.mark.parametrize("seed", range(60))
def test_views_give_the_messages_and_the_errors_of_the_codec(seed: int, monkeypatch) -> None:
    rng = random.Random(seed)
    channels = [[each for _ in range(2) for each in _frames(rng, channel)] for channel in (1, 2)]
    frames = []
    while channels := [each for each in channels if each]:
        chosen, count = rng.choice(channels), rng.randrange(1, 12)
        frames += chosen[:count] + [HEARTBEAT] * rng.randrange(2)
        del chosen[:count]
    at = rng.randrange(len(frames))
    match seed % 6:
        case 1:
            frames[at] = frames[at][:-1] + b"?"
        case 2:
            frames.insert(at, frame(3, 1, bytes(rng.choice((131_064, 131_073)))))
        case 3:
            del frames[at]
    data, reads = b"".join(frames), []
    while data:
        size_bytes = rng.choice((1, 6, 7, 900, 20_008, 60_000, READ_BYTES))
        reads.append(data[:size_bytes])
        data = data[size_bytes:]
    with_views = _outcome(reads)
    assert seed % 6 in (1, 2, 3) or len(with_views[0]) == 4
    monkeypatch.setattr(connection, "body_channel", lambda _: 0)
    assert with_views == _outcome(reads)


def test_closing_channel_discards_an_empty_body_frame_that_is_cut() -> None:
    refused = method_frame(1, BasicAck(delivery_tag=9))
    data = _begin(2, 4) + refused + frame(3, 1, b"")
    rest = frame(3, 2, b"body")
    whole = _outcome([data + rest])
    assert len(whole[0]) == 1 and _outcome([data[:-1], data[-1:] + rest]) == whole


def test_body_is_not_copied_before_it_is_complete() -> None:
    pair = Pair().opened(1)
    data = _begin(1, 10 << 20) + frame(3, 1, BODY[:131_064]) * 70
    first, *reads = [data[at : at + READ_BYTES] for at in range(0, len(data), READ_BYTES)]
    pair.receive(first)
    tracemalloc.start()
    try:
        for read in reads:
            pair.receive(read)
        assert tracemalloc.get_traced_memory()[1] < len(data) // 10
    finally:
        tracemalloc.stop()


def test_unfinished_body_keeps_no_other_frames_in_memory() -> None:
    pair = Pair().opened(1, 2)
    own = frame(3, 1, BODY[:2000])
    other = _begin(2, 100_000) + frame(3, 2, BODY[:100_000])
    pair.receive(_begin(1, 1 << 20) + own[:10])
    tracemalloc.start()
    try:
        for _ in range(50):
            assert pair.receive(own[10:] + own + other + own[:10])
        assert tracemalloc.get_traced_memory()[0] < 2 * pair.server.arrived_bytes
    finally:
        tracemalloc.stop()


def _entry(size_bytes: int, foreign_bytes: int) -> bytes:
    return bytes(foreign_bytes) + pack_record("x", "key", BasicProperties(message_id="a"), BODY[:size_bytes])


@pytest.mark.parametrize("frame_max", [0, 32 << 10, 131_072])
@pytest.mark.parametrize("size_bytes", [SHARED_BODY_BYTES_MIN, 3 * 131_064, 3 * 131_064 + 1])
def test_delivery_refers_to_its_entry(size_bytes: int, frame_max: int) -> None:
    entry, method = _entry(size_bytes, 50), (1, 7, b"head", 5, b"\0", b"", frame_max)
    record, offset, body = detach_body(entry, 50, 7, frame_max)
    assert (
        content_frames(record, offset, *method)[0] + b"".join(body) == content_frames(entry, 50, *method)[0]
    )
    assert sum(len(each) for each in body if type(each) is memoryview and each.obj is entry) == size_bytes


@pytest.mark.parametrize(("foreign_bytes", "frame_max"), [(100_000, 131_072), (50, 4096)])
def test_body_is_copied_from_a_much_larger_entry_and_into_small_frames(
    foreign_bytes: int, frame_max: int
) -> None:
    entry = _entry(1 << 20, foreign_bytes)
    assert detach_body(entry, foreign_bytes, 7, frame_max) == (entry, foreign_bytes, [])
