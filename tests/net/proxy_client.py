"""A load balancer's side of the PROXY protocol: its headers and its connections."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from ipaddress import ip_address

from node.config.addresses import Address
from node.net.proxy_header import PROXY_SIGNATURES
from tests.net.recording_server import Server
from tests.net.tls.echo_server import leave

SIX = (Address("2001:db8::7", 4000), Address("2001:db8::1", 5672))
TLVS = b"\x02\x00\x06broker" + b"\xea\x00\x02\x01\x02" + b"\x04\x00\x00"
HEADER = b"PROXY TCP4 192.0.2.7 192.0.2.1 4000 5672\r\n"
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def v2(rest: bytes, command: int = 0x21, protocol: int = 0x11) -> bytes:
    return PROXY_SIGNATURES[1] + bytes((command, protocol)) + len(rest).to_bytes(2, "big") + rest


def packed(ends: tuple[Address, Address]) -> bytes:
    hosts = [ip_address(end.host).packed for end in ends]
    return b"".join(hosts + [end.port.to_bytes(2, "big") for end in ends])


@contextlib.asynccontextmanager
async def connected(server: Server, data: bytes = b"") -> AsyncIterator[Streams]:
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    writer.write(data)
    try:
        yield reader, writer
    finally:
        await leave(writer)


async def until_cut(reader: asyncio.StreamReader) -> None:
    with contextlib.suppress(ConnectionResetError):
        assert await reader.read() == b""
