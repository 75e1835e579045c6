"""Names that were long unused make room when memory is short, on simulated nodes."""

import pytest

from node.broker.queues.streams import forgetting, names
from node.control import name_eviction
from node.session.flow_control.memory_guard import Room
from tests.contract.broker import VHOST
from tests.protocols.stream import frames as f
from tests.protocols.stream.session.peer import Peer

NO_ROOM = Room(0, 0)


@pytest.fixture
def stream(peer: Peer, monkeypatch: pytest.MonkeyPatch):
    """Its names with a are 15 s old, those with b 4 s, and those with c are new."""
    monkeypatch.setattr(names, "SMALL_TABLE_NAMES_MAX", 5)
    monkeypatch.setattr(forgetting, "NAMES_PER_SCAN", 4)
    monkeypatch.setattr(name_eviction, "UNUSED_MS", 3_000)
    for letter, wait_ms in (("a", 11_000), ("b", 4_000), ("c", 10)):
        for name in [f"{number}{letter}" for number in range(6)]:
            peer.send(
                f.store_offset(name, "s", 0), f.declare_publisher(1, 0, "s", name), f.delete_publisher(2, 0)
            )
        peer.broker.wait(wait_ms)
    core = peer.broker.cores[1]
    record = core.metadata.topology.queue(VHOST, "s")
    return core.shards[record.group].stream(record.uid)


def letters_with(room: Room, peer: Peer, stream) -> list[str]:
    peer.broker.cores[1].frontend.set_headroom(room, [])
    peer.broker.wait(6_000)
    return [
        "".join(sorted({chr(name[-1]) for name in table}))
        for table in (stream.offsets, stream.publishing_ids)
    ]


def test_only_unused_names_are_evicted_and_that_is_recorded(peer: Peer, stream) -> None:
    core, lines = peer.broker.cores[1], []
    core.loops.auditor.write = lambda line, _: lines.append(line)
    assert letters_with(NO_ROOM, peer, stream) == ["c", "c"]
    assert list(core.loops.name_eviction.evicted.values()) == [12, 12]
    assert f"stream 's' in vhost '{VHOST}': forgot 6 stored offsets" in lines[0]
    assert len(lines) == 4


def test_the_oldest_go_first_and_the_others_stay_once_there_is_room(peer: Peer, stream) -> None:
    room = Room(stream.offsets_bytes + stream.publishing_ids_bytes - 1, 0)
    assert letters_with(room, peer, stream) == ["bc", "abc"]


@pytest.mark.parametrize("room", [Room(1 << 20, 0), Room(0, 1 << 20)])
def test_names_stay_if_memory_is_free_or_something_else_has_filled_it(peer: Peer, stream, room: Room) -> None:
    assert letters_with(room, peer, stream) == ["abc", "abc"]


def test_a_stream_with_few_names_keeps_them(peer: Peer, stream, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(names, "SMALL_TABLE_NAMES_MAX", 18)
    assert letters_with(NO_ROOM, peer, stream) == ["abc", "abc"]
