"""Reads the header of the PROXY protocol, versions 1 and 2, with which a proxy names the client that it relays.

The specification is HAProxy's doc/proxy-protocol.txt. The TLVs of version 2 are skipped.
"""

import re
import struct
from ipaddress import IPv4Address, IPv6Address
from typing import Final, NamedTuple

from node.config.addresses import Address

PROXY_SIGNATURES = (b"PROXY ", b"\r\n\r\n\x00\r\nQUIT\n")
"""How a header of the PROXY protocol begins, in version 1 and in version 2."""
UNTRUSTED_PROXY_TEXT = (
    "it sends a PROXY protocol header: if it is a proxy of yours, add its address to proxy_protocol_from"
)
V1_BYTES_MAX: Final = 107
V2_BYTES_MAX: Final = 16 << 10
"""The format allows 64 KiB. Proxies send some hundred bytes at most, unless they add a certificate."""

_V1_SIGNATURE, _V2_SIGNATURE = PROXY_SIGNATURES
_V1_TCP: Final = re.compile(rb"PROXY TCP([46]) ([0-9a-fA-F:.]+) ([0-9a-fA-F:.]+) (0|[1-9]\d*) (0|[1-9]\d*)")
_V2_FIXED: Final = struct.Struct(">12sBBH")
_V2_LOCAL, _V2_PROXY = 0x20, 0x21
_V2_TCP: Final[dict[int, tuple[type[IPv4Address] | type[IPv6Address], struct.Struct]]] = {
    0x11: (IPv4Address, struct.Struct(">4s4sHH")),
    0x21: (IPv6Address, struct.Struct(">16s16sHH")),
}
_V2_NON_TCP: Final = (0x00, 0x12, 0x22, 0x31, 0x32)
"""Unspecified, UDP and Unix sockets: they are valid, and name no client of TCP."""
_PORT_MAX: Final = 65535


class BadHeaderError(Exception):
    """The bytes are no valid header. The text is the reason, for the log."""


class ProxyHeader(NamedTuple):
    """A header of `size_bytes`.

    Args:
        ends: the client, and the address that it has called. None: the proxy names no client, as in a health check.
    """

    size_bytes: int
    ends: tuple[Address, Address] | None


def parse_header(data: bytes | bytearray) -> ProxyHeader | None:
    """Read the header at the start of `data`. None: more bytes are needed.

    Raises:
        BadHeaderError: no further bytes can make it a header.
    """
    if data.startswith(_V1_SIGNATURE):
        return _parse_v1(bytes(data[:V1_BYTES_MAX]))
    if data.startswith(_V2_SIGNATURE):
        return _parse_v2(data)
    if _V1_SIGNATURE.startswith(data) or _V2_SIGNATURE.startswith(data):
        return None
    raise BadHeaderError(
        "it sends no PROXY protocol header, but its address is in proxy_protocol_from: "
        "make the proxy send one, or take the address out of the setting"
    )


def _parse_v1(data: bytes) -> ProxyHeader | None:
    line, newline, _ = data.partition(b"\n")
    if not newline:
        if len(data) < V1_BYTES_MAX:
            return None
        raise BadHeaderError(f"its PROXY protocol header has no end within {V1_BYTES_MAX} bytes")
    size_bytes = len(line) + 1
    invalid = BadHeaderError(f"its PROXY protocol header is not valid: {data[:size_bytes]!r}")
    if not line.endswith(b"\r"):
        raise invalid
    if line.startswith(b"PROXY UNKNOWN"):
        return ProxyHeader(size_bytes, None)
    match = _V1_TCP.fullmatch(line[:-1])
    if match is None or max(int(match[4]), int(match[5])) > _PORT_MAX:
        raise invalid
    family = IPv4Address if match[1] == b"4" else IPv6Address
    try:
        source, target = family(match[2].decode()), family(match[3].decode())
    except ValueError:
        raise invalid from None
    return ProxyHeader(size_bytes, (_address(source, int(match[4])), _address(target, int(match[5]))))


def _parse_v2(data: bytes | bytearray) -> ProxyHeader | None:
    if len(data) < _V2_FIXED.size:
        return None
    _, command, protocol, rest_bytes = _V2_FIXED.unpack_from(data)
    size_bytes = _V2_FIXED.size + rest_bytes
    if command not in (_V2_LOCAL, _V2_PROXY):
        raise BadHeaderError(f"its PROXY protocol header has the unknown version and command {command:#04x}")
    if size_bytes > V2_BYTES_MAX:
        raise BadHeaderError(
            f"its PROXY protocol header has {size_bytes} bytes, and {V2_BYTES_MAX} are allowed"
        )
    if len(data) < size_bytes:
        return None
    if command == _V2_LOCAL or protocol in _V2_NON_TCP:
        return ProxyHeader(size_bytes, None)
    if protocol not in _V2_TCP:
        raise BadHeaderError(
            f"its PROXY protocol header has the unknown family and transport {protocol:#04x}"
        )
    family, layout = _V2_TCP[protocol]
    if rest_bytes < layout.size:
        raise BadHeaderError("its PROXY protocol header is too short for its addresses")
    source, target, source_port, target_port = layout.unpack_from(data, _V2_FIXED.size)
    return ProxyHeader(
        size_bytes, (_address(family(source), source_port), _address(family(target), target_port))
    )


def _address(host: IPv4Address | IPv6Address, port: int) -> Address:
    """A proxy with one socket for both families names an IPv4 client as `::ffff:10.0.0.9`."""
    return Address(str(getattr(host, "ipv4_mapped", None) or host), port)
