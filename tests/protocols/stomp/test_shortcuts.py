"""The shortcuts of the hot path give what the general way gives."""

import random

import pytest

from node.protocols.stomp.wire.acks import scan_acks
from node.protocols.stomp.wire.frames import V12, VERSIONS, header_line, header_lines
from tests.counting import counted

ACKS = (
    b"ACK\nNAME:a@@#\n\n\0",
    b"ACK\nNAME:b@@#\n\n\0\n",
    b"ACK\r\nsubscription:0\r\nNAME:a@@#\r\n\r\n\0",
    b"ACK\nNAME:a@@0#\n\n\0",
    b"ACK\nNAME: a@@# \n\n\0",
    b"ACK\nNAME:a\\c@@#\n\n\0",
    b"ACK\nNAME:a@@9\nNAME:a@@#\n\n\0",
    b"ACK\nother-NAME:a@@#\nNAME:a@@9\n\n\0",
    b"ACK\nNAME:a@@9@@#\n\n\0",
    b"ACK\nNAME:a@@#@@9\n\n\0",
)


def _ids(data: bytes, version: str) -> list[tuple[bytes, int]]:
    ranges, end = scan_acks(data + b"ACK\n", 0, version)
    assert end == len(data)
    return [(prefix, number) for prefix, first, last in ranges for number in range(first, last + 1)]


@pytest.mark.parametrize("version", VERSIONS)
def test_acks_that_come_together_name_the_same_messages_as_one_by_one(version: str) -> None:
    chance, name = random.Random(1), b"id" if version == V12 else b"message-id"
    for _ in range(100):
        frames = [
            form.replace(b"NAME", name).replace(b"#", b"%d" % number) + chance.choice([b"", b"", b"\n"])
            for form in chance.choices(ACKS, k=3)
            for number in range(chance.randint(7, 10), chance.randint(9, 13), chance.choice([1, 1, 2]))
        ]
        assert _ids(b"".join(frames), version) == [each for frame in frames for each in _ids(frame, version)]


def test_acks_in_order_are_not_parsed_one_by_one() -> None:
    data = b"".join([b"ACK\nid:a@@%d\nsubscription:0\n\n\0" % number for number in range(1, 1001)])
    with counted() as work:
        assert scan_acks(data, 0, V12) == ([(b"a@@", 1, 1000)], len(data))
    assert work.lines < 5 * 1000


@pytest.mark.parametrize("version", VERSIONS)
def test_headers_are_escaped_together_as_one_by_one(version: str) -> None:
    assert header_lines({}, version) == b""
    for text in [b"a%cb" % byte for byte in range(256)]:
        for name, value in ((text, b""), (b"name", text)):
            assert header_lines({b"a": b"b", name: value}, version) == b"a:b\n" + header_line(
                name, value, version
            )
