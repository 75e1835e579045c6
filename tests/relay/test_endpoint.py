"""What a node makes of frames and fetches that no correct peer sends, and of too many fetches."""

import pytest

from cluster.replication.envelope import (
    Envelope,
    PeerMessage,
    PeerProtocolError,
    RecordsReply,
    RecordsRequest,
)
from node.relay import effect_codec, payload
from node.relay.frames import FrameCodec
from node.relay.payload import Span
from node.session.flow_control.memory_guard import Room
from tests.relay.test_effect_codec import EFFECTS
from tests.relay.test_record_cache import record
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
    "too few records": payload.pack([], [(SPAN, memoryview(record(1)))]),
    "too many records": payload.pack([], [(SPAN, memoryview(record(1) * 3))]),
    "records cut off": payload.pack([], [(SPAN, memoryview(record(10) * 2))])[:-1],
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
        cores[1].receive(Envelope(2, cores[2].host.options.boot, 0, peer_messages=[message]))


def test_answers_beyond_the_budget_wait_for_the_next_ticks() -> None:
    cluster = SimCluster(1, nodes=2, shards=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    core, sizes = cluster.cores[1], []
    core.frontend.set_rooms(Room(0, 2), [])

    def gone(_group: int, _index: int) -> bytes:
        raise KeyError

    core.relay._read = gone
    requests = [RecordsRequest(1, (Span(1, 18, first, 1),)) for first in range(3)]
    core.receive(Envelope(2, cluster.cores[2].host.options.boot, 0, peer_messages=requests))
    for _ in range(4):
        sizes.append(core.relay.frames.sent_bytes)
        core.relay.tick()
    assert sizes == [sizes[0] * count for count in (1, 2, 3, 3)] != [0] * 4
    assert core.relay.cache.budget_bytes == 2
