"""What a node makes of frames and notes that no correct peer sends."""

import pytest

from cluster.replication.envelope import PeerProtocolError, RelayNote
from node.relay import effect_codec, payload
from node.relay.endpoint import NoteKind, RelayEndpoint
from node.relay.payload import Span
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
MALFORMED_NOTES = {
    "empty": b"",
    "no kind": payload.pack([]),
    "fetch of nothing": payload.pack([NoteKind.FETCH]),
    "half a span": payload.pack([NoteKind.FETCH, 5, 18]),
    "too few records": payload.pack([NoteKind.RECORDS], [(SPAN, memoryview(record(1)))]),
}


@pytest.fixture
def endpoint() -> RelayEndpoint:
    return SimCluster(1, nodes=2, shards=1).cores[1].relay


@pytest.mark.parametrize("name", MALFORMED_FRAMES)
def test_malformed_frame_is_a_protocol_error(endpoint: RelayEndpoint, name: str) -> None:
    with pytest.raises(PeerProtocolError):
        endpoint.unpack(1, MALFORMED_FRAMES[name], 0)
    assert not endpoint.cache.size_bytes


def test_effects_that_end_anywhere_are_a_protocol_error(endpoint: RelayEndpoint) -> None:
    numbers, _, _ = effect_codec.encode([(7, EFFECTS)])
    for end in range(1, len(numbers)):
        with pytest.raises(PeerProtocolError):
            endpoint.unpack(1, payload.pack(numbers[:end]), 0)


@pytest.mark.parametrize("name", MALFORMED_NOTES)
def test_malformed_note_is_a_protocol_error(endpoint: RelayEndpoint, name: str) -> None:
    with pytest.raises(PeerProtocolError):
        endpoint.receive_note(2, RelayNote(1, MALFORMED_NOTES[name]))


def test_note_of_a_newer_release_is_ignored(endpoint: RelayEndpoint) -> None:
    endpoint.receive_note(2, RelayNote(1, payload.pack([999, 1, 2])))
    assert not endpoint.cache.size_bytes
