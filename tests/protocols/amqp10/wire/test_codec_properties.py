"""Seeded properties of the mapping, and the compiled codec against its reference, also on damaged input."""

from typing import Any

import pytest

from node.errors import NotFound
from node.message.codec import are_records, is_special
from node.message.content_header import header_fields, with_header_fields
from node.message.field_types import encode_longstr
from node.message.published_run import SPECIAL_FLAG
from node.message.records import read_record, stored_form
from node.protocols.amqp10.wire import codec, layout, reference
from node.protocols.amqp10.wire.sections import decode_message
from tests.protocols.amqp10.wire.random_messages import Generator
from tests.sweeps import sweep

ARGS = b"\x01x\x01k\x01"
ROUNDS = 400
compiled = pytest.mark.skipif(not codec.COMPILED, reason="there is only the reference")


@pytest.fixture(params=sweep(range(6), sample=[0]))
def random(request: pytest.FixtureRequest) -> Generator:
    return Generator(request.param)


def deliver(record: bytes, random: Generator) -> bytes:
    """The message in the frames of a record, on which both codecs agree."""
    flags = random.random() < 0.5, random.random() < 0.5
    arguments = (b"..." + record, 3, 1, 7, 9, random.getrandbits(33), *flags, random.randrange(2), 512)
    frames, count, size = codec.transfer_frames(*arguments)
    assert (frames, count, size) == reference.transfer_frames(*arguments)
    message = b"".join(
        frames[at + reference.TRANSFER_HEAD_BYTES : at + 512] for at in range(0, len(frames), 512)
    )
    assert layout.end_of(codec.find_sections(message)) == len(message) == size
    return message


def test_the_bare_message_and_the_footer_arrive_byte_for_byte(random: Generator) -> None:
    for _ in range(ROUNDS):
        front, bare = random.message()
        ((args, _, record),), _, _ = codec.to_runs([front + bare], 0, ARGS)
        assert are_records(record, 0, 1, len(record))
        header = read_record(record, 0)[0].header
        mapped = [field for field in header_fields(header) if field[0] != b"x-amqp10"]
        assert bool(args[-1] & SPECIAL_FLAG) == is_special(with_header_fields(header, mapped))
        message = deliver(record, random)
        assert message[codec.find_sections(message)[1][3] :] == bare
        decode_message(message)


def test_any_record_becomes_a_message_that_can_be_decoded(random: Generator) -> None:
    for _ in range(ROUNDS):
        message = deliver(random.record(), random)
        body_at = next(start for code, start, _, _ in codec.find_sections(message) if code >= layout.DATA)
        decode_message(message[:body_at])


def test_a_damaged_original_still_gives_a_well_formed_message(random: Generator) -> None:
    for _ in range(ROUNDS):
        record, _ = read_record(codec.to_runs([b"".join(random.message())], 0, ARGS)[0][0][2], 0)
        headers = dict(header_fields(record.header))
        headers[b"x-amqp10"] = b"x" + encode_longstr(random.damaged(headers.get(b"x-amqp10", b"")[5:]))
        header = with_header_fields(record.header, [*headers.items(), *random.headers()])
        deliver(stored_form(record._replace(header=header)), random)


def pack(module: Any, messages: list[bytes]) -> object:
    asked = []

    def destination(to: str | None, subject: str | None, jms_kind: int | None) -> bytes:
        asked.append((to, subject, jms_kind))
        if to == "text":
            raise NotFound("no such address")
        return b"\x00\x01q\x00" if to else ARGS

    runs, end, error = module.to_runs(messages, 1, destination)
    return runs, end, error and error.reply_text, asked, module.find_sections(messages[-1])


@compiled
def test_both_codecs_pack_and_refuse_the_same(random: Generator) -> None:
    for _ in range(ROUNDS):
        first, second = (b"".join(random.message()) for _ in range(2))
        messages = [b"skipped", first, second, random.damaged(first), random.damaged(second)]
        assert pack(codec, messages) == pack(reference, messages)


@compiled
def test_both_codecs_scan_the_same(random: Generator) -> None:
    for _ in range(ROUNDS):
        frames = random.frames()
        for data in (frames, random.damaged(frames)):
            assert codec.scan(data, 512) == reference.scan(data, 512)
