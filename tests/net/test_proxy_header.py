"""Headers of the PROXY protocol, by sections 2.1 and 2.2 of its specification."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.config.addresses import Address, parse_networks
from node.net.proxy_header import PROXY_SIGNATURES, V2_BYTES_MAX, BadHeaderError, parse_header
from tests.net.proxy_client import SIX, TLVS, packed, v2

FOUR = (Address("192.0.2.7", 4000), Address("192.0.2.1", 5672))


@pytest.mark.parametrize(
    ("header", "ends"),
    [
        (b"PROXY TCP4 192.0.2.7 192.0.2.1 4000 5672\r\n", FOUR),
        (b"PROXY TCP6 2001:DB8:0::7 2001:db8::1 4000 5672\r\n", SIX),
        (b"PROXY TCP6 ::ffff:192.0.2.7 ::ffff:192.0.2.1 4000 5672\r\n", FOUR),
        (b"PROXY UNKNOWN\r\n", None),
        (b"PROXY UNKNOWN ".ljust(105, b"f") + b"\r\n", None),
        (v2(packed(FOUR)), FOUR),
        (v2(packed(FOUR) + TLVS), FOUR),
        (v2(packed(SIX) + TLVS, protocol=0x21), SIX),
        (v2(b"", command=0x20, protocol=0), None),
        (v2(packed(FOUR) + TLVS, command=0x20), None),
        (v2(bytes(216), protocol=0x31), None),
    ],
)
def test_header_is_read_when_its_last_byte_has_come(header: bytes, ends: object) -> None:
    assert [parse_header(header[:end]) for end in range(len(header))] == [None] * len(header)
    assert parse_header(header) == parse_header(header + b"AMQP\r\n") == (len(header), ends)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"A", "sends no PROXY protocol header"),
        (b"\x16\x03\x01", "sends no PROXY protocol header"),
        (b"PROXY UNKNOWN ".ljust(106, b"f") + b"\r\n", "no end within 107 bytes"),
        (b"PROXY TCP4 192.0.2.7 192.0.2.1 4000 5672\n", "not valid"),
        (b"PROXY TCP4 192.0.2.7 192.0.2.1 4000\r\n", "not valid"),
        (b"PROXY TCP4 192.0.2.7 192.0.2.1 65536 5672\r\n", "not valid"),
        (b"PROXY TCP4 192.0.2.7 192.0.2.1 04000 5672\r\n", "not valid"),
        (b"PROXY TCP4 192.0.2.07 192.0.2.1 4000 5672\r\n", "not valid"),
        (b"PROXY TCP4 ::1 ::1 4000 5672\r\n", "not valid"),
        (b"PROXY TCP6 fe80::1%text ::1 4000 5672\r\n", "not valid"),
        (v2(packed(FOUR), command=0x11), "unknown version and command 0x11"),
        (v2(packed(FOUR), protocol=0x41), "unknown family and transport 0x41"),
        (v2(packed(FOUR), protocol=0x21), "too short"),
        (v2(bytes(V2_BYTES_MAX))[:16], "16384 are allowed"),
    ],
)
def test_bad_header_is_refused_with_its_reason(data: bytes, reason: str) -> None:
    with pytest.raises(BadHeaderError, match=reason):
        parse_header(data)


@given(st.sampled_from([b"PROXY TCP4 ", PROXY_SIGNATURES[1], v2(b"")[:-1]]), st.binary(max_size=300))
def test_any_bytes_are_a_header_within_them_or_are_refused(start: bytes, rest: bytes) -> None:
    with contextlib.suppress(BadHeaderError):
        header = parse_header(start + rest)
        assert header is None or header.size_bytes <= len(start + rest)


def test_trusted_sources_are_addresses_or_networks() -> None:
    assert list(map(str, parse_networks("10.0.0.9/24, ::1,"))) == ["10.0.0.0/24", "::1/128"]
    assert parse_networks(["10.0.0.9"]) == parse_networks("10.0.0.9")
    with pytest.raises(ValueError, match="'true' is not an IP address or a network"):
        parse_networks("true")
