"""One HTTP request and its response, which pass as bytes through aiohttp's server without a socket."""

import asyncio
import gzip
import io
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, override

from aiohttp import web

ADDRESSES = {"peername": ("127.0.0.1", 50_000), "sockname": ("127.0.0.1", 15672)}
USUAL_HEADERS = {"Host": "127.0.0.1:15672", "Accept-Encoding": "gzip", "Connection": "close"}


@dataclass
class Response:
    """A response with its body decompressed. `json` is None if the body is empty."""

    status: int
    body: bytes
    headers: Mapping[str, str]

    @property
    def json(self) -> Any:
        return json.loads(self.body) if self.body else None


async def exchange(
    app: web.Application, method: str, path: str, headers: Mapping[str, str], body: bytes = b""
) -> Response:
    """Ask an application from this machine. `path` is already encoded."""
    fields = {**USUAL_HEADERS, "Content-Length": len(body), **headers}
    head = [f"{method} {path} HTTP/1.1", *[f"{name}: {value}" for name, value in fields.items()], "", ""]
    app._loop = None  # aiohttp ties it to its first event loop, and each request may have a new one
    runner = web.AppRunner(app, access_log=None, handler_cancellation=True)
    await runner.setup()
    handler, transport = runner.server(), _Transport()
    handler.connection_made(transport)
    try:
        handler.data_received("\r\n".join(head).encode() + body)
        await transport.closed.wait()
    finally:
        handler.connection_lost(None)
        await runner.cleanup()
    return _parse(transport.written.getvalue())


class _Transport(asyncio.Transport):
    """Keeps all that the server writes."""

    def __init__(self) -> None:
        super().__init__(ADDRESSES)
        self.written = io.BytesIO()
        self.closed = asyncio.Event()

    @override
    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.written.write(data)

    @override
    def close(self) -> None:
        self.closed.set()

    abort = close

    @override
    def is_closing(self) -> bool:
        return self.closed.is_set()


def _parse(data: bytes) -> Response:
    head, _, body = data.partition(b"\r\n\r\n")
    if not head:
        raise ConnectionError("the server has closed the connection without a response")
    status, *lines = head.decode().split("\r\n")
    headers = dict(line.split(": ", 1) for line in reversed(lines))  # the first one of a name counts
    if body and headers.get("Transfer-Encoding") == "chunked":
        body = _join_chunks(io.BytesIO(body))
    elif body:
        assert len(body) == int(headers["Content-Length"])
    is_compressed = headers.get("Content-Encoding") == "gzip"
    return Response(int(status.split()[1]), gzip.decompress(body) if is_compressed else body, headers)


def _join_chunks(stream: io.BytesIO) -> bytes:
    chunks = []
    while line := stream.readline():
        if not (size := int(line, 16)):
            return b"".join(chunks)
        chunks.append(stream.read(size))
        stream.readline()
    raise ConnectionError("the server has closed the connection within the body")
