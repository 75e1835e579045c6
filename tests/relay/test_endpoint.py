"""What a node makes of frames and fetches that no correct peer sends, and of too many fetches."""

import pytest

from cluster.replication.envelope import (
    Envelope,
    PeerMessage,
    PeerProtocolError,
    RecordsReply,
    RecordsRequest,
)
from cluster.types import Entry, EntryKind
from node.broker.effects import Deliver, Slice
from node.broker.queues import commands
from node.relay import effect_codec, payload
from node.relay.frames import FrameCodec
from node.relay.payload import Span
from node.session.flow_control.memory_guard import Room
from tests.node.parts import host_of
from tests.relay.samples import EFFECTS, record
from tests.sim.cluster import SimCluster

SPAN = Span(5, 18, 0, 2)
MALFORMED_FRAMES = {
    "no count": b"\0",
    "fewer numbers than it says": b"\xff\xff\xff\xff" + bytes(8),
    "unknown effect": payload.pack([7, 1, 99]),
    "unknown rejection": payload.pack([7, 1, effect_codec.REJECTED, 1, 99]),
    "endless effects": payload.pack([7, 1 << 60]),
    "delivery without slices": payload.pack([7, 1, effect_codec.DELIVER, 1, 0, 0]),
    "slice without messages": payload.pack([7, 1, effect_codec.DELIVER, 1, 0, 1, 5, 18, 0, 0, 1, 0, 0]),
    "too few records": payload.pack([], [(SPAN, memoryview(record(1)), 0, False)]),
    "too many records": payload.pack([], [(SPAN, memoryview(record(1) * 3), 0, False)]),
    "records cut off": payload.pack([], [(SPAN, memoryview(record(10) * 2), 0, False)])[:-1],
}


@pytest.mark.parametrize("name", MALFORMED_FRAMES)
def test_malformed_frame_is_a_protocol_error(name: str) -> None:
    frames = FrameCodec()
    with pytest.raises(PeerProtocolError):
        frames.unpack(1, MALFORMED_FRAMES[name], 0, 0)
    assert not frames.cache.size_bytes


def test_effects_that_end_anywhere_are_a_protocol_error() -> None:
    numbers, _, _ = effect_codec.encode([(7, EFFECTS)])
    for end in range(1, len(numbers)):
        with pytest.raises(PeerProtocolError):
            FrameCodec().unpack(1, payload.pack(numbers[:end]), 0, 0)


@pytest.mark.parametrize(
    "message", [RecordsRequest(1, ()), RecordsReply(1, (), MALFORMED_FRAMES["too few records"])]
)
def test_malformed_fetch_is_a_protocol_error(message: PeerMessage) -> None:
    cores = SimCluster(1, nodes=2, shards=1).cores
    with pytest.raises(PeerProtocolError):
        cores[1].receive(Envelope(2, host_of(cores[2]).options.boot, 0, peer_messages=[message]))


def test_answers_beyond_the_budget_wait_for_the_next_ticks() -> None:
    cluster = SimCluster(1, nodes=2, shards=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    core, sizes = cluster.cores[1], []
    core.frontend.set_headroom(Room(0, 2), [])

    def gone(_group: int, _index: int) -> Entry:
        raise KeyError

    core.relay._read = gone
    requests = [RecordsRequest(1, (Span(1, 18, first, 1),)) for first in range(3)]
    core.receive(Envelope(2, host_of(cluster.cores[2]).options.boot, 0, peer_messages=requests))
    for _ in range(4):
        sizes.append(core.relay.frames.sent_bytes)
        core.relay.tick()
    assert sizes == [sizes[0] * count for count in (1, 2, 3, 3)] != [0] * 4
    assert core.relay.cache.budget_bytes == 2


def _entry(size_bytes: int) -> Entry:
    return Entry(5, 1, EntryKind.BATCH, 9, b"".join(commands.enqueue(0, b"", 1, [record(size_bytes)])))


def test_large_message_is_not_pushed_with_its_delivery() -> None:
    items = [(7, [Deliver(1, [Slice(5, 0, 0, 1, 1)], False)])]
    sizes = [
        len(FrameCodec().pack(1, items, lambda *_, size=size: _entry(size))) for size in (1_000, 2 << 20)
    ]
    assert sizes[0] > 1_000 > sizes[1]


def test_large_answers_wait_until_the_earlier_ones_have_left_and_small_ones_do_not() -> None:
    cluster, large_bytes = SimCluster(1, nodes=2, shards=1), 2 << 20
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    core, entries = cluster.cores[1], {1: _entry(large_bytes), 2: _entry(large_bytes), 3: _entry(1_000)}
    core.frontend.set_headroom(Room(0, 3 * large_bytes), [])
    core.relay._read = lambda _, index: entries[index]
    core.relay.unsent_bytes = lambda: large_bytes if core.relay.frames.sent_bytes else 0
    requests = [RecordsRequest(1, (Span(index, 0, 0, 1),)) for index in entries]

    def answered() -> tuple[int, int]:
        large, rest = divmod(core.relay.frames.sent_bytes, large_bytes)
        return large, rest // 1_000

    for repeated in (requests, requests[:2]):
        core.receive(Envelope(2, host_of(cluster.cores[2]).options.boot, 0, peer_messages=repeated))
        core.relay.tick()
        assert answered() == (1, 1)
    core.relay.unsent_bytes = lambda: 0
    for _ in range(3):
        core.relay.tick()
    assert answered() == (2, 1)
