"""A large payload travels in pieces: each end holds it once, and a receiver takes no more than its disk does."""

import asyncio
import random
import tracemalloc
from contextlib import closing

import pytest

from cluster.raft.rpc import AppendEntries, Heartbeat
from cluster.replication.envelope import Batch, Envelope
from cluster.replication.version import RELEASE_0_5, RELEASE_1_0
from cluster.transport import pieces
from cluster.transport.frames import join
from cluster.transport.hello import LocalIdentity
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from cluster.transport.pieces import PIECE_BYTES, Admission, Reassembly, to_frames
from cluster.types import Entry
from cluster.wire import peer_pb2 as pb
from tests.cluster.transport.caller import SECRET
from tests.net.loops import until
from tests.ports import free_ports

LARGE = random.Random(1).randbytes(PIECE_BYTES) * 3 + b"end"


def _envelope(*payloads: bytes) -> Envelope:
    entries = tuple(Entry(index, 1, 1, 0, data) for index, data in enumerate(payloads, 1))
    return Envelope(1, 11, 22, [(1, AppendEntries(1, 2, 1, 0, 0, 0, entries))], [Batch(2, b"small")])


async def _is_assembled(frames: list[bytes]) -> bool:
    assembly = Reassembly(Admission(lambda: 1))
    for frame in frames[:-1]:
        await assembly.add(frame)
    return assembly.envelope(frames[-1], sender=1, boot=11, receiver=2) == _envelope(LARGE)


async def _carry(envelopes: list[Envelope], version: int, received: list[Envelope]) -> None:
    ports = free_ports(2)
    events = ConnectionEvents(lambda *_: None, lambda *_: None)
    one, two = [
        Network(
            LocalIdentity("c", node, 11 * node, secret=SECRET, version=version),
            ("127.0.0.1", ports[node - 1]),
            {3 - node: ("127.0.0.1", ports[2 - node])},
            received.append,
            events,
        )
        for node in (1, 2)
    ]
    await one.start()
    await two.start()
    try:
        await until(lambda: one.connections[2].is_up)
        assert all(one.send({2: envelope}) for envelope in envelopes)
        await until(lambda: len(received) == len(envelopes))
    finally:
        await one.close()
        await two.close()


@pytest.mark.usefixtures("_each_api")
@pytest.mark.parametrize("version", [RELEASE_0_5, RELEASE_1_0])
def test_envelopes_arrive_whole_and_in_order(version: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A peer of an older release gets no pieces."""
    added, add = [], Reassembly.add
    monkeypatch.setattr(Reassembly, "add", lambda self, raw: (added.append(1), add(self, raw))[1])
    payloads = [(LARGE, b"", LARGE[1:]), (b"between",), (LARGE[2:],)]
    received: list[Envelope] = []
    asyncio.run(_carry([_envelope(*each) for each in payloads], version, received))
    assert received == [_envelope(*each) for each in payloads]
    assert bool(added) is (version == RELEASE_1_0)


def test_large_payload_is_copied_once_between_two_nodes() -> None:
    payload = bytes(15 << 20)
    tracemalloc.start()
    try:
        asyncio.run(_carry([_envelope(payload)], RELEASE_1_0, []))
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < 1.5 * len(payload)


@pytest.mark.parametrize("fault", ["lacks a piece", "has one twice", "is too large", "has no place"])
def test_pieces_that_do_not_add_up_are_refused(fault: str) -> None:
    frames = list(to_frames(_envelope(LARGE)))
    assert asyncio.run(_is_assembled(frames))
    wrong = {
        "lacks a piece": frames[1:],
        "has one twice": [frames[0], *frames],
        "is too large": [join(pb.Frame(piece=pb.Piece(size=1 << 31)), [b"x"]), frames[-1]],
        "has no place": [*frames[:-1], *to_frames(Envelope(1, 11, 22, [(1, Heartbeat(1, 2, 1, 1))]))],
    }
    with pytest.raises(ValueError, match="piece"):
        asyncio.run(_is_assembled(wrong[fault]))


def test_payloads_of_many_peers_begin_one_after_the_other_while_there_is_no_room(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(pieces, "ADMISSION_WAIT_S_MAX", 600)
    monkeypatch.setattr(pieces, "SILENT_S_MAX", 600)
    room_bytes, held, watchers = [0], [], []
    admission = Admission(lambda: room_bytes[0], watchers.append)

    async def receive() -> None:
        with closing(Reassembly(admission)) as assembly:
            for frame in list(to_frames(_envelope(LARGE)))[:-1]:
                await assembly.add(frame)
                held.append(sum(each.size_bytes for each in admission.admitted))
                await asyncio.sleep(0)

    async def run() -> None:
        peers = asyncio.gather(*[receive() for _ in range(4)])
        for _ in range(20):
            await asyncio.sleep(0)
        assert not held
        room_bytes[0] = 1
        (watcher,) = watchers
        watcher()
        await peers

    asyncio.run(run())
    assert set(held) == {len(LARGE)}


def test_silent_peer_holds_up_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pieces, "ADMISSION_WAIT_S_MAX", 600)
    monkeypatch.setattr(pieces, "SILENT_S_MAX", 0.01)
    admission = Admission(lambda: 1)

    async def begin_two() -> None:
        for _ in range(2):
            await Reassembly(admission).add(next(to_frames(_envelope(LARGE))))

    asyncio.run(begin_two())
    assert len(admission.admitted) == 2


def test_stalled_disk_stops_no_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pieces, "ADMISSION_WAIT_S_MAX", 0.01)
    assembly = Reassembly(Admission(lambda: 0))
    asyncio.run(assembly.add(next(to_frames(_envelope(LARGE)))))
    assert assembly.size_bytes == len(LARGE)
