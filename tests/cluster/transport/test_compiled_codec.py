"""The compiled codec writes and reads exactly what the generated classes do."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cluster.raft import rpc
from cluster.replication.checksums import ChecksumReport
from cluster.replication.envelope import (
    Batch,
    Beat,
    Envelope,
    Expect,
    Health,
    HealthReport,
    Invalidate,
    PublishLimit,
    QueueHolds,
    RelayFrame,
    RelayStatus,
    RepairReply,
    SnapshotPart,
    StoredBytes,
)
from cluster.transport.codec import compiled_codec, parse, serialize
from cluster.types import Configuration, Entry, SnapshotMeta
from tests.cluster.transport.samples import MESSAGES, PEER_MESSAGES, full_envelope
from tests.sweeps import sweep

pytest.importorskip("cluster.transport._codec")
compiled = compiled_codec()

U64 = st.one_of(st.just(0), st.integers(0, 64).flatmap(lambda bits: st.integers(0, (1 << bits) - 1)))
U32 = U64.map(lambda number: number & 0xFFFF_FFFF)
FLAG = st.booleans()
DATA = st.one_of(st.binary(max_size=8), st.sampled_from([127, 128, 20_000]).map(bytes))
ENDS = (st.just(1), st.just(2))
ENTRIES = st.lists(st.builds(Entry, U64, U64, U32, U64, DATA), max_size=5).map(tuple)
APPENDS = st.builds(rpc.AppendEntries, *ENDS, U64, U64, U64, U64, ENTRIES, FLAG, U64)
REPLIES = st.builds(rpc.AppendReply, *ENDS, U64, U64, FLAG, U64, U64, FLAG, FLAG)
READS = st.builds(rpc.Heartbeat, *ENDS, U64, U64, U64) | st.builds(rpc.ReadIndexReply, *ENDS, U64, U64, U64)
NODES = st.lists(U32, max_size=3).map(tuple)
HEALTH = st.integers(0, sum(Health)).map(Health)
SHORTAGES = st.lists(st.tuples(U32, HEALTH), max_size=2).map(tuple)
OTHERS = st.builds(RelayFrame, U32, U64, U64, U64, U64, FLAG, DATA) | st.builds(Invalidate, U64, NODES)
REPORTS = st.builds(HealthReport, U64, NODES, HEALTH, SHORTAGES, U64, U64, U64, FLAG, FLAG)
BEATS = st.builds(Beat, st.lists(U64, max_size=6).map(tuple))
EXPECTS = st.builds(Expect, U32, U64, U64, U64, st.lists(st.tuples(U64, DATA), max_size=2).map(tuple), U32)
CONFIGURATIONS = st.builds(Configuration, NODES, NODES, NODES, NODES, FLAG)
STATUSES = st.builds(
    RelayStatus, U32, st.builds(SnapshotMeta, U64, U64, U64, CONFIGURATIONS, U32), U64, U64, U64
)
WITHOUT_SHAPE = (
    SnapshotPart,
    ChecksumReport,
    PublishLimit,
    QueueHolds,
    RepairReply,
    StoredBytes,
)
ENVELOPES = st.builds(
    Envelope,
    st.just(1),
    st.just(77),
    U64,
    st.lists(st.tuples(U32, APPENDS | REPLIES | READS), max_size=3),
    st.lists(st.builds(Batch, U32, DATA, U64, FLAG), max_size=3),
    st.lists(EXPECTS, max_size=2),
    st.lists(OTHERS | STATUSES | REPORTS | BEATS, max_size=4),
    mark=U64,
    clock_ms=U64,
)


@given(ENVELOPES)
def test_envelope_has_the_same_bytes_and_comes_back(envelope: Envelope) -> None:
    raw = compiled.encode(envelope)
    assert raw == serialize(envelope)
    assert repr(compiled.decode(raw, 1, 77, 2)) == repr(parse(raw, 1, 77, 2))


def test_every_field_is_known() -> None:
    """`full_envelope` has each field set somewhere, also one that is added later."""
    envelope = replace(
        full_envelope(),
        messages=[(1, each) for each in MESSAGES],
        peer_messages=[each for each in PEER_MESSAGES if type(each) not in WITHOUT_SHAPE],
    )
    assert compiled.encode(envelope) == serialize(envelope)
    assert compiled.decode(serialize(envelope), 1, 77, 2) == envelope


def test_other_content_is_left_to_the_generated_classes() -> None:
    envelope = Envelope(1, 77, 0, peer_messages=full_envelope().peer_messages)
    assert compiled.encode(envelope) is None
    assert compiled.decode(serialize(envelope), 1, 77, 2) is None


def test_buffer_grows_for_the_largest_numbers() -> None:
    most = (1 << 64) - 1
    append = rpc.AppendEntries(1, 2, most, most, most, most, quiet=True, commit_offer=most)
    envelope = Envelope(1, 77, most, [((1 << 32) - 1, append)] * 1000, mark=most, clock_ms=most)
    assert compiled.encode(envelope) == serialize(envelope)


def test_damaged_frame_is_read_alike_or_not_at_all() -> None:
    entries = (Entry(300, 3, 1, 1 << 63, b"abc"), Entry(301, 3, 0, 0, b""))
    messages = [(2, rpc.AppendEntries(1, 2, 3, 299, 2, 1, entries)), (1 << 31, rpc.AppendReply(1, 2, 3, 4))]
    others = [
        Invalidate(1, (2, 300)),
        RelayStatus(1, SnapshotMeta(2, 0, 0, Configuration((1,)), 0), 0, 0, 0),
        HealthReport(1, (2,), Health.LEASED, ((3, Health.STARVED),)),
        Beat((1,)),
    ]
    expects = [Expect(1, 0, 2, 3, ((4, b"no"),))]
    raw = serialize(Envelope(1, 77, 5, messages, [Batch(3, b"batch", 7)], expects, others, 9, 1 << 40))
    damaged = [raw[:at] for at in range(len(raw))] + [
        raw[:at] + bytes([byte]) + raw[at + skipped :]
        for at in range(len(raw) + 1)
        for byte in sweep(range(256), sample=[*range(32), *range(120, 136), 255])
        for skipped in (0, 1)
    ]
    read = {each: envelope for each in damaged if (envelope := compiled.decode(each, 1, 77, 2)) is not None}
    assert 1000 < len(read) < len(damaged) / 2
    assert read == {each: parse(each, 1, 77, 2) for each in read}
