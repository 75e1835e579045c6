"""Frames that are written and read by hand are those that the generated classes write and read."""

import asyncio
import logging
from collections.abc import Iterator

import grpc
import pytest
from google.protobuf.message import DecodeError
from hypothesis import given
from hypothesis import strategies as st

from cluster.replication.envelope import Batch, Envelope, RecordsReply
from cluster.transport.codec import from_bytes, to_bytes
from cluster.transport.frames import join, split
from cluster.transport.hello import BULK, CONTROL, LocalIdentity, hello_frame
from cluster.wire import peer_pb2 as pb
from tests.cluster.transport.caller import SECRET, proved_call
from tests.cluster.transport.ends import End
from tests.cluster.transport.samples import PEER_MESSAGES, full_envelope
from tests.net.loops import until
from tests.ports import free_ports

DATA = st.lists(st.one_of(st.binary(max_size=200), st.sampled_from([127, 128, 16383, 16384]).map(bytes)))
ENVELOPES = st.builds(
    pb.Envelope,
    to_boot=st.integers(0, 1 << 40),
    messages=st.lists(st.builds(pb.Rpc, group=st.integers(0, 1 << 20), term=st.integers(0, 1 << 40))),
)
FRAMES = st.builds(pb.Frame, envelope=ENVELOPES, data=DATA).map(pb.Frame.SerializeToString)
HELLOS = st.just(hello_frame(LocalIdentity("c", 1, 2, secret=SECRET), 3, CONTROL).SerializeToString())
LENGTHS = st.sampled_from(
    [b"\x00", b"\x01a", b"\x81\x00a", b"\x81\x80\x80\x80\x00a", b"\x81\x80\x80\x80\x80\x00a"]
)
ODD = st.one_of(
    st.binary(max_size=8),
    LENGTHS.map(lambda field: b"\x1a" + field),
    LENGTHS.map(lambda field: b"\x12" + field),
    st.sampled_from(
        [b"\x1a", b"\x1a\xff\xff\xff\xff\x0f", b"\x1a" + b"\xff" * 20, b"\x9a\x00\x01a", b"\x22\x01a"]
    ),
)


def generated(raw: bytes) -> tuple[pb.Frame, list[bytes]] | None:
    """What the generated parser makes of it."""
    try:
        frame = pb.Frame.FromString(raw)
    except DecodeError:
        return None
    data = list(frame.data)
    frame.ClearField("data")
    return frame, data


def by_hand(raw: bytes) -> tuple[pb.Frame, list[bytes]] | None:
    """What `split` makes of it."""
    try:
        frame, data = split(raw)
    except ValueError:
        return None
    frame.ClearField("data")
    return frame, data


@pytest.fixture(autouse=True, scope="module")
def _cut_small_frames_too() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("cluster.transport.frames.PLAIN_PARSE_BYTES_MAX", 0)
        yield


@given(ENVELOPES, DATA)
def test_join_writes_what_the_generated_class_writes(envelope: pb.Envelope, data: list[bytes]) -> None:
    """The .proto is the truth of the format: byte for byte."""
    whole = pb.Frame(envelope=envelope, data=data)
    assert join(pb.Frame(envelope=envelope), data) == whole.SerializeToString()


@given(st.lists(st.one_of(FRAMES, HELLOS, ODD), max_size=4).map(b"".join))
def test_split_reads_what_the_generated_parser_reads(raw: bytes) -> None:
    """Fields in another order, twice, unknown or with longer lengths than need be; and what is no frame at all."""
    assert by_hand(raw) == generated(raw)


@given(FRAMES, st.data())
def test_split_of_a_damaged_frame_is_the_generated_parsers(raw: bytes, choices: st.DataObject) -> None:
    """Cut short, or with a byte changed."""
    at = choices.draw(st.integers(0, len(raw) - 1))
    changed = raw[:at] + bytes([choices.draw(st.integers(0, 255))]) + raw[at + 1 :]
    assert by_hand(changed) == generated(changed)
    assert by_hand(raw[:at]) == generated(raw[:at])


def test_data_is_in_the_order_of_the_envelope() -> None:
    """Whoever reads the .proto finds the data of the third entry at the third place."""
    frame = pb.Frame.FromString(to_bytes(full_envelope()))
    assert list(frame.data) == [
        b"\x00" * 1000,
        b"",
        b"batch",
        b"",
        b"frame",
        b"",
        b"frame",
        *[each.payload for each in PEER_MESSAGES if type(each) is RecordsReply],
        b"\x00" * 1000,
        b"",
        b"\x00" * 1000,
    ]


@pytest.mark.parametrize(
    ("raw", "why"),
    [
        (b"\x12\x05", "bytes that are no frame"),
        (b"", "a frame without an envelope"),
        (
            hello_frame(LocalIdentity("c", 1, 2, secret=SECRET), 3, BULK).SerializeToString(),
            "a frame without an envelope",
        ),
        (
            pb.Frame(envelope={"batches": [{"group": 1}]}).SerializeToString(),
            "a frame with less data than it names",
        ),
        (pb.Frame(envelope={}, data=[b"x"]).SerializeToString(), "a frame with more data than it names"),
        (pb.Frame(envelope={"messages": [{}]}).SerializeToString(), "a message of a kind"),
    ],
)
def test_a_malformed_frame_is_a_value_error(raw: bytes, why: str) -> None:
    """The one error that the reader of a stream has to know."""
    with pytest.raises(ValueError, match=why):
        from_bytes(raw, sender=1, boot=2, receiver=3)


def test_a_malformed_frame_ends_its_stream_with_one_line(caplog: pytest.LogCaptureFixture) -> None:
    """What came before it counts, and a stream that is reopened is served."""

    async def stream(channel: grpc.aio.Channel, *rest: bytes) -> None:
        call = await proved_call(channel, node=2, target=1, lane=BULK)
        for raw in (
            hello_frame(LocalIdentity("c", 2, 22, secret=SECRET), 1, BULK).SerializeToString(),
            *rest,
        ):
            await call.write(raw)
        while await call.read() is not grpc.aio.EOF:
            pass

    async def run() -> None:
        port = free_ports(1)[0]
        one = End(1, {2: ("127.0.0.1", free_ports(1)[0])}, port, 11, "c")
        await one.network.start()
        good = to_bytes(Envelope(2, 22, 11, batches=[Batch(1, b"x" * 300, is_background=True)]))
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            for bad in (b"\x12\x7f", b"\x12\x7f", good + b"\x1a\x01x"):
                await stream(channel, good, bad)
            call = await proved_call(channel, node=2, target=1, lane=BULK)
            await call.write(
                hello_frame(LocalIdentity("c", 2, 22, secret=SECRET), 1, BULK).SerializeToString()
            )
            await call.write(good)
            await until(lambda: len(one.received) == 4)
            call.cancel()
        await one.network.close()
        assert {tuple(envelope.batches) for envelope in one.received} == {
            (Batch(1, b"x" * 300, is_background=True),)
        }

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    texts = [record.getMessage() for record in caplog.records if record.name == "cluster.transport.servicer"]
    assert [text.split(": ", 1)[1] for text in texts] == [
        "bytes that are no frame",
        "a frame with more data than it names",
    ]
    assert all(text.startswith("ended a stream of node 2 at ipv4:127.0.0.1:") for text in texts)


def test_a_malformed_hello_ends_its_stream_with_one_line(caplog: pytest.LogCaptureFixture) -> None:
    """Also of a node that knows the secret."""

    async def run() -> None:
        port = free_ports(1)[0]
        one = End(1, {2: ("127.0.0.1", free_ports(1)[0])}, port, 11, "c")
        await one.network.start()
        async with grpc.aio.insecure_channel(f"127.0.0.1:{port}") as channel:
            for _ in range(2):
                call = await proved_call(channel, node=2, target=1, lane=BULK)
                await call.write(b"\xff" * 40)
                assert await call.read() is grpc.aio.EOF
        await one.network.close()

    with caplog.at_level(logging.WARNING):
        asyncio.run(run())
    (text,) = [
        record.getMessage() for record in caplog.records if record.name == "cluster.transport.servicer"
    ]
    assert text.endswith(": bytes that are no frame")
