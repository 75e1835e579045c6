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
    PeerMessage,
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
from cluster.transport.legacy import notes
from cluster.transport.send_queue import NOTE_TYPES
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
    "12065a04720208041a2c0000000500000000000000010000000000000005000000000000000600000000000000070000000000000008": (
        RecordsRequest(4, ((5, 6, 7, 8),))
    ),
    "12065a04720208041a2c0000000500000000000000020000000000000005000000000000000600000000000000070000000000000008": (
        RecordsReply(4, (5, 6, 7, 8), payload.pack(()))
    ),
    "12065a04720208041a2b0000000100000000000000020000000000000005000000060000000700000008000000077265636f726473": (
        RecordsReply(4, (), payload.pack((), [(payload.Span(5, 6, 7, 8), memoryview(b"records"), 0, False)]))
    ),
    "12065a04720208041a2c0000000500000000000000030000000000000005000000000000000600000000000000070000000000000001": (
        Flows(4, ((5, 6, 7, True),))
    ),
    "12065a04720208041a140000000200000000000000040000000000000005": (
        FlowSubscription(4, (5,))
    ),
    "12045a0272001a2c0000000500000000000000060000000000000009000000000000000400000000000000050000000000000006": (
        UsageReport(9, ((4, 5, 6),))
    ),
}  # fmt: skip
STORED_BYTES = "12065a04720208041a1c000000030000000000000005542c46701c3c37060000000000000009"


def encoded(message: PeerMessage) -> str:
    return to_bytes(Envelope(1, 1, 0, peer_messages=[message])).hex()


def decoded(frame: str) -> list[PeerMessage]:
    return from_bytes(bytes.fromhex(frame), sender=1, boot=1, receiver=2).peer_messages


@pytest.mark.parametrize(
    ("frame", "message"), FRAMES.items(), ids=[type(each).__name__ for each in FRAMES.values()]
)
def test_message_has_the_bytes_of_the_release(frame: str, message: PeerMessage) -> None:
    assert encoded(message) == frame or type(message) in NOTE_TYPES
    assert decoded(encoded(message)) == [message]
    assert [(type(each), each) for each in decoded(frame)] == [(type(message), message)]


def test_stored_bytes_are_found_by_the_name_of_their_vhost() -> None:
    (stored,) = decoded(STORED_BYTES)
    assert isinstance(stored, StoredBytes)
    assert (stored.group, stored.by_vhost["shop"], stored.by_vhost["other"]) == (4, 9, 0)


@pytest.mark.parametrize(
    "note", [b"", payload.pack([]), payload.pack([1, 5, 18]), payload.pack([6]), payload.pack([7, 1])[:-1]]
)
def test_malformed_note_is_refused(note: bytes) -> None:
    with pytest.raises(ValueError, match=r"malformed note"):
        notes.decode(1, note)


def test_note_of_a_newer_release_is_skipped() -> None:
    subscription = next(frame for frame, each in FRAMES.items() if type(each) is FlowSubscription)
    assert decoded(subscription.replace(f"{4:016x}", f"{99:016x}")) == []
