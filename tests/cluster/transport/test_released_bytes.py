"""Each peer message, with the frame that the codec of the last release makes of it. Never change these bytes."""

import pytest

from cluster.replication.checksums import ChecksumReport
from cluster.replication.envelope import (
    BackupReply,
    BackupRequest,
    Envelope,
    Flows,
    FlowSubscription,
    Freeze,
    Health,
    HealthReport,
    MemoryReport,
    PeerMessage,
    QueueHolds,
    RecordsReply,
    RecordsRequest,
    RelayFrame,
    RelayRequest,
    RelayStatus,
    RepairReply,
    RepairRequest,
    ResyncVote,
    RosterProposal,
    SnapshotAccept,
    SnapshotOffer,
    SnapshotPart,
    SnapshotPartReply,
    StoredBytes,
    UsageReport,
)
from cluster.transport.codec import from_bytes, to_bytes
from cluster.types import Configuration, Entry, SnapshotMeta
from node.relay import payload

META = SnapshotMeta(10, 3, 9, Configuration((1, 2), (4,), (2, 3), (3,), auto_leave=True), 2)
ENTRIES = (Entry(5, 3, 1, 9, b"data"),)
FRAMES: dict[str, PeerMessage] = {
    "12265a240a22080410051a1a080a1003180922100a0201021201041a020203220103280128022008": (
        SnapshotOffer(4, 5, META, 8)
    ),
    "120c5a0a12080804100518062007": (
        SnapshotAccept(4, 5, 6, 7)
    ),
    "12225a201a1e08041005180620072a08080510031801200932060a016b120176380140081a0464617461": (
        SnapshotPart(4, 5, 6, 7, ENTRIES, ((b"k", b"v"),), last=True, transfer=8)
    ),
    "12105a0e220c080410051806200728013008": (
        SnapshotPartReply(4, 5, 6, 7, ok=True, transfer=8)
    ),
    "121e5a1c2a1a0804100518062007280839090000000000000042057374617465": (
        ChecksumReport(4, 5, 6, 7, 8, 9, b"state")
    ),
    "12085a06320408041005": (
        RepairRequest(4, 5)
    ),
    "12145a123a10080410051a08080510031801200920011a0464617461": (
        RepairReply(4, 5, ENTRIES)
    ),
    "12045a024200": (
        ResyncVote(is_consent=False)
    ),
    "12085a064a040a027b7d": (
        RosterProposal(b"{}")
    ),
    "12075a05520308c801": (
        Freeze(200)
    ),
    "12145a127a10080310021801220201042a0207083009": (
        BackupRequest(3, 2, 1, (1, 4), (7, 8), 9)
    ),
    "12095a07820104080310021a056672616d65": (
        BackupReply(3, 2, b"frame")
    ),
    "1210620e0809120202031808220408031002": (
        HealthReport(9, (2, 3), Health.LEASED, ((3, Health.LOW_ON_MEMORY),))
    ),
    "12285a265a240804121a080a1003180922100a0201021201041a02020322010328012802180520062807": (
        RelayStatus(4, META, 5, 6, 7)
    ),
    "120a5a086206080410051806": (
        RelayRequest(4, 5, 6)
    ),
    "12105a0e6a0c0804100518062007280830011a056672616d65": (
        RelayFrame(4, 5, 6, 7, 8, is_over=True, payload=b"frame")
    ),
    "120f5a0d9a010a080412060a0405060708": (
        RecordsRequest(4, ((5, 6, 7, 8),))
    ),
    "120d5a0ba2010808041204050607081a0400000000": (
        RecordsReply(4, (5, 6, 7, 8), payload.pack(()))
    ),
    "12075a05a2010208041a23000000000000000000000005000000060000000700000008000000077265636f726473": (
        RecordsReply(4, (), payload.pack((), [(payload.Span(5, 6, 7, 8), memoryview(b"records"), 0, False)]))
    ),
    "120f5a0daa010a080412060a0405060701": (
        Flows(4, ((5, 6, 7, True),))
    ),
    "120a5a08b201050804120105": (
        FlowSubscription(4, (5,))
    ),
    "120e5a0cc20109080912050a03040506": (
        UsageReport(9, ((4, 5, 6),))
    ),
    "12115a0fba010c080412080a0473686f701009": (
        StoredBytes(4, {"shop": 9})
    ),
    "12095a07ca010408041005": (
        MemoryReport(4, 5)
    ),
    "120d5a0b820208080110021a020506": (
        QueueHolds(1, 2, (5, 6))
    ),
}  # fmt: skip


def encoded(message: PeerMessage) -> str:
    return to_bytes(Envelope(1, 1, 0, peer_messages=[message])).hex()


def decoded(frame: str) -> list[PeerMessage]:
    return from_bytes(bytes.fromhex(frame), sender=1, boot=1, receiver=2).peer_messages


@pytest.mark.parametrize(
    ("frame", "message"), FRAMES.items(), ids=[type(each).__name__ for each in FRAMES.values()]
)
def test_message_has_the_bytes_of_the_release(frame: str, message: PeerMessage) -> None:
    assert encoded(message) == frame
    assert decoded(encoded(message)) == [message]
    assert [(type(each), each) for each in decoded(frame)] == [(type(message), message)]
