"""Envelopes come out of protobuf as they went in."""

from collections import Counter
from dataclasses import fields
from typing import get_args

import pytest

from cluster.raft import rpc
from cluster.replication.checksums import ChecksumReport
from cluster.replication.envelope import (
    BackupReply,
    BackupRequest,
    Batch,
    Beat,
    ColocatedBytes,
    DiskReport,
    Envelope,
    Expect,
    Flows,
    FlowSubscription,
    Freeze,
    Health,
    HealthReport,
    Invalidate,
    InvalidateReply,
    MemoryReport,
    PeerMessage,
    PublishLimit,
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
    UnreadReport,
    UsageReport,
)
from cluster.transport.codec import from_bytes, serialize, to_bytes
from cluster.transport.legacy import notes
from cluster.transport.send_queue import BULK_MESSAGE_TYPES, merge, split_by_lane
from cluster.types import Configuration, Entry, SnapshotMeta

META = SnapshotMeta(10, 3, 1 << 41, Configuration((1, 2, 3), (4,), (2, 3), (3,), auto_leave=True), 2)
ENTRIES = (Entry(5, 3, 1, 1 << 41, b"\x00" * 1000), Entry(6, 3, 0, (1 << 41) + 1, b""))
MESSAGES: list[rpc.RaftMessage] = [
    rpc.AppendEntries(1, 2, 3, 4, 2, 1, ENTRIES, quiet=True, commit_offer=6),
    rpc.AppendEntries(1, 2, 3, 0, 0, 0),
    rpc.AppendReply(1, 2, 3, 4, takes_offers=False),
    rpc.AppendReply(1, 2, 3, 4, rejected=True, hint_index=2, hint_term=1, lazy=True, recovering=True),
    rpc.Heartbeat(1, 2, 3, 4, 5),
    rpc.HeartbeatReply(1, 2, 3, 5),
    rpc.RequestVote(1, 2, 3, 4, 5, pre=True, transfer=True, commit=6, commit_term=7),
    rpc.VoteReply(1, 2, 3, granted=True, pre=True, commit=4, commit_term=3),
    rpc.InstallSnapshot(1, 2, 3, META),
    rpc.TimeoutNow(1, 2, 3),
    rpc.ReadIndex(1, 2, 3, 1 << 60),
    rpc.ReadIndex(1, 2, 3, 4, confirms=True),
    rpc.ReadIndexReply(1, 2, 3, 1 << 60, 9),
]

PEER_MESSAGES: list[PeerMessage] = [
    SnapshotOffer(4, 5, META, 8),
    SnapshotAccept(4, 5, 6, 7),
    SnapshotPartReply(4, 5, 6, 7, ok=True, transfer=8),
    ChecksumReport(4, 5, 6, 7, 8, (1 << 64) - 1, b"state"),
    RepairRequest(4, 5),
    BackupRequest(3, 2, 1, (1, 4), (7, 1 << 40), 9),
    BackupRequest(0, 0, 0),
    BackupReply(3, 2, b"frame"),
    BackupReply(3, 0, b""),
    Invalidate(1 << 40, (2, 3)),
    InvalidateReply(1 << 40, (3,)),
    Freeze(200),
    Freeze(0),
    RelayStatus(4, META, 5, 6, 7),
    RelayRequest(4, 5, 6),
    ResyncVote(is_consent=True),
    ResyncVote(is_consent=False),
    RosterProposal(b"{}"),
    RelayFrame(4, 5, 6, 7, 8, is_over=True, payload=b"frame"),
    RecordsRequest(4, ((5, 6, 7, 8),)),
    RecordsReply(4, (5, 6, 7, 8), bytes(4) + b"excerpts"),
    Flows(4, ((5, 6, 7, 1), (8, 0, 0, 0))),
    FlowSubscription(4, (5,)),
    StoredBytes(4, Counter()),
    UsageReport(9, ((4, 5, 6),)),
    MemoryReport(0, 0),
    DiskReport(7, 8, 9, ((4, 5, 6),)),
    UnreadReport(((1 << 40, 6), (7, 8))),
    UnreadReport(()),
    PublishLimit(4, 1 << 40, 5),
    ColocatedBytes(4, ((1 << 40, 6), (7, 8))),
    SnapshotPart(4, 5, 6, 7, ENTRIES, ((b"k", b"v"), (b"", b"")), last=True, transfer=8),
    RepairReply(4, 5, ENTRIES[:1]),
    RepairReply(4, 6, (), is_applied=False),
    HealthReport(1 << 41, (2, 3), Health.LEASED | Health.LOW_ON_DISK, ((3, Health.LOW_ON_MEMORY),)),
    HealthReport(1 << 41, (2,), Health.SLOW_DISK | Health.DEGRADED | Health.STALLED, (), 9_000, 700),
    HealthReport(1 << 41, (2,), Health.LEASED, (), index=1 << 40, is_promise=True, is_stopping=True),
    Beat((0, 2, 1 << 40, 7, 1, 9)),
    Beat(()),
]


def full_envelope() -> Envelope:
    """Every kind of content once."""
    return Envelope(
        1,
        77,
        78,
        list(enumerate(MESSAGES)),
        [Batch(3, b"batch"), Batch(1 << 16, b"", 7)],
        [Expect(3, 0, 1 << 50, 9), Expect(1 << 16, 0, 1, 9, ((7, b"no"), (8, b"")), 3)],
        list(PEER_MESSAGES),
        mark=1 << 60,
        clock_ms=1_700_000_000_000,
    )


def sent(envelope: Envelope) -> Envelope:
    return from_bytes(to_bytes(envelope), sender=1, boot=77, receiver=2)


def test_every_message_kind_is_tried() -> None:
    """A kind that is added to Raft, or to the peer messages, must be added to the wire."""
    assert {message.KIND for message in MESSAGES} == set(rpc.RpcKind)
    assert {type(message) for message in PEER_MESSAGES} == set(get_args(PeerMessage))


def test_every_field_is_tried() -> None:
    """A field that is added to a message must be added to the wire: some message here has it set."""
    for kind in {type(message) for message in MESSAGES}:
        for field in fields(kind):
            values = [getattr(message, field.name) for message in MESSAGES if type(message) is kind]
            assert any(values), f"{kind.__name__}.{field.name} is never set"


def test_envelope_survives_the_wire() -> None:
    """Nothing is lost, and everything has its type back."""
    assert sent(full_envelope()) == full_envelope()
    assert sent(Envelope(1, 77, 0)) == Envelope(1, 77, 0)


def test_splitting_and_merging_lose_nothing() -> None:
    """Bulk and control travel apart; together they are the envelope."""
    split = split_by_lane(full_envelope())
    assert split.control is not None and split.bulk is not None
    assert [message for _, message in split.bulk.messages] == MESSAGES[:2]
    assert [message for _, message in split.control.messages] == MESSAGES[2:]
    assert split.bulk_bytes > sum(len(entry.data) for entry in ENTRIES)
    merge(split.bulk, split.control)
    whole = full_envelope()
    large = [message for message in PEER_MESSAGES if type(message) in BULK_MESSAGE_TYPES]
    whole.peer_messages = [
        *large,
        *[message for message in PEER_MESSAGES if type(message) not in BULK_MESSAGE_TYPES],
    ]
    assert split.bulk == whole
    assert split_by_lane(Envelope(1, 77, 78)).bulk is None


def test_replacements_of_the_notes_are_read(monkeypatch) -> None:
    """The next release may send them."""
    sent = [each for each in PEER_MESSAGES if type(each) in notes.ENCODERS]
    sent.append(StoredBytes(4, Counter({"/": 1 << 40, "\u00e4": 1})))
    envelope = Envelope(1, 77, 78, peer_messages=sent)
    as_notes = to_bytes(envelope)
    monkeypatch.setattr(notes, "ENCODERS", {})
    assert serialize(envelope) != as_notes
    assert from_bytes(serialize(envelope), sender=1, boot=77, receiver=2).peer_messages == sent
    with pytest.raises(ValueError, match="a malformed row of flows"):
        from_bytes(
            serialize(Envelope(1, 77, 78, peer_messages=[Flows(4, ((5,),))])), sender=1, boot=77, receiver=2
        )
