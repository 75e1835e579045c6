"""The mapping between messages and records, and the compiled codec against its reference, also on damaged input."""

import tracemalloc
from itertools import pairwise
from typing import Any

import pytest

from node.message.codec import are_records
from node.message.content_header import header_fields, with_header_fields
from node.message.field_types import encode_longstr
from node.message.properties import BasicProperties, encode_header
from node.message.records import Record, joined_record, pack_record, read_record, stored_form
from node.protocols.amqp10.wire import codec as amqp10_codec
from node.protocols.amqp10.wire.from_record import from_record, stored_at
from node.protocols.amqp10.wire.sections import (
    Header,
    Message,
    Properties,
    data_body,
    decode_message,
    encode_message,
)
from node.protocols.stream.wire import codec, reference
from node.protocols.stream.wire.entries import RUN_BYTES_MAX
from node.protocols.stream.wire.messages import Target
from tests.protocols.amqp10.wire.random_messages import Generator
from tests.protocols.stream import frames as f
from tests.sweeps import sweep

ARGS = b"\0\x01s\x01"
ROUNDS = 250
compiled = pytest.mark.skipif(not codec.COMPILED, reason="there is only the reference")


@pytest.fixture(params=sweep(range(6), sample=[0]))
def random(request: pytest.FixtureRequest) -> Generator:
    return Generator(request.param)


def target(user: bytes = b"guest", *, bytes_max: int = 1 << 20, is_named: bool = False) -> Target:
    return Target(1, ARGS, user, bytes_max, is_named)


def pack(message: bytes, filter_value: bytes | None = None, user: bytes = b"guest") -> bytes:
    """The record of a message, on which both codecs agree."""
    batch = b"..." + f.batch([message])
    record, count, end = codec.pack_batch(batch, 3, 4, filter_value, target(user))
    assert (record, count, end) == reference.pack_batch(batch, 3, 4, filter_value, target(user))
    assert (count, end) == (1, len(batch)) and are_records(record, 0, 1, len(record))
    return record


def read(record: bytes) -> bytes:
    """What a reader gets, on which both codecs agree."""
    result = codec.chunk_entries(b"..." + record, 3, 1, 1 << 20)
    assert result == reference.chunk_entries(b"..." + record, 3, 1, 1 << 20)
    assert result == (f.batch([result[0][4:]]), 1, 3 + len(record))
    return result[0][4:]


def for_amqp10(record: bytes) -> bytes:
    return from_record(stored_at(record, 0), redelivered=False, attempts=0)


def any_message(random: Generator) -> bytes:
    message = b"".join(random.message())
    plain = f.data_message(bytes(random.choice((0, 1, 255, 256))))
    long_form = b"\0\x53\x75\xb0" + f.batch([bytes(random.choice((0, 255)))])
    raw = random.randbytes(random.randrange(9))
    return random.choice(
        (message, message, message, random.damaged(message), plain, plain[:-1], long_form, raw)
    )


def test_a_reader_gets_the_bytes_that_were_published(random: Generator) -> None:
    for _ in range(ROUNDS):
        message = any_message(random)
        record = pack(message, random.choice((None, None, b"", b"\xff")), random.choice((b"guest", b"text")))
        assert read(record) == message
        converted = for_amqp10(record)
        assert amqp10_codec.find_sections(converted)[-1][3] == len(converted)


def test_a_reader_gets_other_messages_as_over_amqp10(random: Generator) -> None:
    for _ in range(ROUNDS):
        published = amqp10_codec.to_runs([b"".join(random.message())], 0, ARGS)[0][0][2]
        other = stored_form(read_record(random.record(), 0)[0]._replace(exchange="x"))
        assert read(published) == for_amqp10(published)
        if b"x-amqp10" not in other:
            assert read(other) == for_amqp10(other)


def test_both_codecs_read_a_forged_original_alike(random: Generator) -> None:
    for _ in range(ROUNDS):
        record, _ = read_record(pack(b"".join(random.message()), b"v"), 0)
        headers = dict(header_fields(record.header))
        headers[b"x-amqp10"] = b"x" + encode_longstr(random.damaged(headers[b"x-amqp10"][5:]))
        header = with_header_fields(record.header, [*headers.items(), *random.headers()])
        read(stored_form(record._replace(header=header)))
        read(random.record())


@compiled
def test_both_codecs_take_the_same_frames(random: Generator) -> None:
    def entry(number: int) -> tuple[Any, ...]:
        message = f.sub_entry([b"m"]) if random.random() < 0.02 else any_message(random)
        return number - (random.random() < 0.05), message, *random.choice(((), (), (), (None,), ("v",)))

    for _ in range(ROUNDS // 2):
        data = b"".join(
            f.publish(1 + (random.random() < 0.05), [entry(first + n) for n in range(random.randrange(4))])
            for first in (1, 4, 7)
        )
        limits = {"bytes_max": random.choice((300, 9999, 9999)), "is_named": random.random() < 0.5}
        for each in (data, random.damaged(data), data[: random.randrange(len(data))]):
            arguments = b"..." + each, 3, random.choice((600, 1 << 20, 1 << 20)), target(**limits)
            assert codec.pack_frames(*arguments) == reference.pack_frames(*arguments)


@compiled
def test_both_codecs_stop_at_the_same_message(random: Generator) -> None:
    for _ in range(ROUNDS // 2):
        batch = f.batch([any_message(random) for _ in range(3)])
        for each in (batch, random.damaged(batch)):
            arguments = each, 0, random.randrange(len(each) + 9), None, target(bytes_max=400)
            records, count, _ = packed = codec.pack_batch(*arguments)
            assert packed == reference.pack_batch(*arguments)
            room = random.randrange(len(each) + 1)
            assert codec.chunk_entries(records, 0, count, room) == reference.chunk_entries(
                records, 0, count, room
            )


@pytest.mark.parametrize("module", [codec, reference])
def test_records_may_be_cut_into_pieces_anywhere(module: Any, random: Generator) -> None:
    for _ in range(ROUNDS // 10):
        data = b"..." + b"".join([pack(any_message(random)) for _ in range(3)])
        cuts = sorted([0, len(data), *[random.randrange(len(data) + 1) for _ in range(random.randrange(40))]])
        first, *further = [memoryview(data)[start:stop] for start, stop in pairwise(cuts)]
        for room in (1 << 20, len(data) // 2):
            assert module.chunk_entries(first, 3, 3, room, further) == reference.chunk_entries(
                data, 3, 3, room
            )


@pytest.mark.parametrize("module", [codec, reference])
def test_pieces_that_end_within_a_record_are_refused(module: Any) -> None:
    record = pack(f.data_message(b"body"))
    for size_bytes in range(len(record)):
        with pytest.raises(ValueError, match="bytes"):
            module.chunk_entries(
                record[: size_bytes // 2], 0, 1, 1 << 20, [record[size_bytes // 2 : size_bytes]]
            )


@pytest.mark.parametrize("module", [codec, reference])
def test_runs_are_bounded_unless_they_have_one_message(module: Any) -> None:
    messages = [bytes([size]) * (RUN_BYTES_MAX * size // 10) for size in (4, 4, 4, 11, 1)]
    runs, _, _ = module.pack_frames(f.publish(1, list(enumerate(messages))), 0, 1 << 21, target())
    assert [count for _, count, _ in runs] == [2, 1, 1, 1]
    assert module.chunk_entries(b"".join(run[2] for run in runs), 0, 5, 1 << 21)[0] == f.batch(messages)


@pytest.mark.parametrize("module", [codec, reference])
def test_a_full_read_is_one_run(module: Any) -> None:
    frame = f.publish(1, [(each, f.data_message(bytes(128))) for each in range(100)])
    runs, _, _ = module.pack_frames(frame * (256_000 // len(frame) + 1), 0, 1 << 20, target())
    assert len(runs) == 1


@compiled
def test_usual_messages_take_no_python() -> None:
    usual = Message(
        Header(durable=True), {}, Properties("id", b"ann", subject="s"), {"key": "value"}, data_body(b"body")
    )
    publisher, messages = target(), [f.data_message(b"body"), b"raw", encode_message(usual)]
    for filter_value in (None, b"v"):
        assert codec.pack_batch(f.batch(messages), 0, 999, filter_value, publisher)[1] == 3
    assert publisher.converted_bytes == 0


def stored(message: bytes, filter_value: bytes | None = None) -> Record:
    return read_record(pack(message, filter_value), 0)[0]


def test_one_data_section_is_a_record_without_properties() -> None:
    assert pack(f.data_message(b"body")) == pack_record("", "s", BasicProperties(), b"body")


def test_other_protocols_see_the_converted_properties_and_the_filter_value() -> None:
    message = Message(Header(durable=True), {}, Properties("id"), {"key": "value"}, data_body(b"body"))
    record = stored(encode_message(message), b"emea")
    properties = record.properties
    assert (record.body, properties.delivery_mode, properties.message_id) == (b"body", 2, "id")
    assert (properties.headers["key"], properties.headers["x-stream-filter-value"]) == ("value", "emea")


def test_other_protocols_see_opaque_bytes_as_the_body() -> None:
    assert stored(b"raw").body == decode_message(for_amqp10(pack(b"raw"))).value == b"raw"


@pytest.mark.parametrize(("claimed", "shown"), [(b"guest", "guest"), (b"admin", None)])
def test_other_protocols_see_only_a_verified_user_id(claimed: bytes, shown: str | None) -> None:
    message = encode_message(Message(properties=Properties(user_id=claimed), body=data_body(b"body")))
    assert (stored(message).properties.user_id, read(pack(message))) == (shown, message)
    assert decode_message(for_amqp10(pack(message))).properties.user_id == (shown and claimed)


@compiled
def test_a_chunk_keeps_none_of_the_space_that_was_reserved_for_it() -> None:
    """A chunk that waits for credit is charged by its length."""
    records = pack(f.data_message(bytes(1_000))) * 400
    tracemalloc.start()
    try:
        held = [codec.chunk_entries(records, 0, 1, 1 << 20)[0] for _ in range(100)]
        assert tracemalloc.get_traced_memory()[0] < 1.1 * sum(map(len, held))
        held.clear()
        assert tracemalloc.get_traced_memory()[0] < 10_000
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("tags", ["xx", "xS", "Sx"])
def test_the_last_of_two_originals_counts(tags: str) -> None:
    """A client of another protocol can send any table."""
    fields = [
        (b"x-amqp10", tag.encode() + encode_longstr(b"\0\x53\x77\x50%c" % at)) for at, tag in enumerate(tags)
    ]
    header = with_header_fields(
        encode_header(0, BasicProperties(content_type="t", content_encoding="e")), fields
    )
    message = read(joined_record(b"\0\1s", header[12:], b""))
    assert (message == b"\0\x53\x77\x50\1") is tags.endswith("x")
