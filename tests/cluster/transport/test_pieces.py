"""A large payload travels in pieces: each end holds it once, and a receiver takes no more than its disk does."""

import asyncio
import random
import tracemalloc
from contextlib import closing

import pytest

from cluster.raft.rpc import AppendEntries
from cluster.replication.envelope import Batch, Envelope
from cluster.transport import pieces
from cluster.transport.codec import to_bytes, to_frame
from cluster.transport.frames import join
from cluster.transport.hello import LocalIdentity
from cluster.transport.network import Network
from cluster.transport.peer_connection import ConnectionEvents
from cluster.transport.pieces import INLINE_BYTES_MAX, PIECE_BYTES, Admission, Reassembly, to_messages
from cluster.transport.send_queue import bulk_bytes
from cluster.types import Entry
from cluster.wire import peer_pb2 as pb
from tests.cluster.transport.caller import SECRET
from tests.net.loops import until
from tests.ports import free_ports

LARGE = random.Random(1).randbytes(PIECE_BYTES) * 2 + b"end"
MEDIUM = LARGE[: INLINE_BYTES_MAX + 1]


def _envelope(*payloads: bytes) -> Envelope:
    entries = tuple(Entry(index, 1, 1, 0, data) for index, data in enumerate(payloads, 1))
    return Envelope(1, 11, 22, [(1, AppendEntries(1, 2, 1, 0, 0, 0, entries))], [Batch(2, b"small")])


def _messages(envelope: Envelope) -> list[bytes]:
    return list(to_messages(envelope, bulk_bytes(envelope)) or [to_bytes(envelope)])


async def _assemble(messages: list[bytes]) -> Envelope:
    assembly = Reassembly(Admission(lambda: 1))
    for message in messages:
        assert not assembly.is_complete
        await assembly.add(message)
    assert assembly.is_complete
    return assembly.envelope(sender=1, boot=11, receiver=2)


async def _begin(assembly: Reassembly) -> None:
    for message in _messages(_envelope(LARGE))[:2]:
        await assembly.add(message)


async def _carry(envelopes: list[Envelope], received: list[Envelope]) -> None:
    ports = free_ports(2)
    events = ConnectionEvents(lambda *_: None, lambda *_: None)
    one, two = [
        Network(
            LocalIdentity("c", node, 11 * node, secret=SECRET),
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


def test_envelopes_arrive_whole_and_in_order() -> None:
    payloads = [(LARGE, b"", LARGE[1:]), (b"between",), (LARGE[2:], MEDIUM, b"last"), (MEDIUM,)]
    received: list[Envelope] = []
    asyncio.run(_carry([_envelope(*each) for each in payloads], received))
    assert received == [_envelope(*each) for each in payloads]


def test_payload_of_one_piece_is_copied_by_neither_end() -> None:
    head, bare = _messages(_envelope(MEDIUM))
    assert len(head) < 100
    assert bare is MEDIUM
    ((_, append),) = asyncio.run(_assemble([head, bare])).messages
    assert append.entries[0].data is MEDIUM


def test_many_small_payloads_stay_in_one_frame() -> None:
    for count in (2, 5):
        envelope = _envelope(*[MEDIUM[1:]] * count)
        assert _messages(envelope) == [to_bytes(envelope)]


@pytest.mark.parametrize(
    ("payloads", "bare"),
    [
        ([pb.Piece(item=0, size=4)], [b"ab", b"cde"]),
        ([pb.Piece(item=0, size=2)] * 2, [b"ab", b"cd"]),
        ([pb.Piece(item=0, size=1 << 31)], [b"ab"]),
        ([pb.Piece(item=1, size=2)], [b"ab"]),
        ([pb.Piece(item=2, size=2)], [b"ab"]),
    ],
    ids=["too long", "twice", "too large", "place is taken", "no place"],
)
def test_payloads_that_differ_from_their_announcement_are_refused(payloads, bare) -> None:
    frame, data = to_frame(_envelope(b""))
    head = join(pb.Frame(announcement=pb.Announcement(envelope=frame.envelope, payloads=payloads)), data)
    with pytest.raises(ValueError, match="piece"):
        asyncio.run(_assemble([head, *bare]))


def test_large_payload_is_copied_once_between_two_nodes() -> None:
    payload = bytes(30 << 20)
    tracemalloc.start()
    try:
        asyncio.run(_carry([_envelope(payload)], []))
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < 1.5 * len(payload)


def test_payloads_of_many_peers_begin_one_after_the_other_while_there_is_no_room(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(pieces, "ADMISSION_WAIT_S_MAX", 600)
    monkeypatch.setattr(pieces, "SILENT_S_MAX", 600)
    room_bytes, held, watchers = [0], [], []
    admission = Admission(lambda: room_bytes[0], watchers.append)

    async def receive() -> None:
        with closing(Reassembly(admission)) as assembly:
            head, *bare = _messages(_envelope(LARGE))
            await assembly.add(head)
            for frame in bare:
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
            await _begin(Reassembly(admission))

    asyncio.run(begin_two())
    assert len(admission.admitted) == 2


def test_stalled_disk_stops_no_stream(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pieces, "ADMISSION_WAIT_S_MAX", 0.01)
    assembly = Reassembly(Admission(lambda: 0))
    asyncio.run(_begin(assembly))
    assert assembly.size_bytes == len(LARGE)
