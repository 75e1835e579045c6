"""Writes a stream of bytes at the pace of its reader."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from aiohttp import web

HEADERS: Final = {
    "Content-Type": "application/octet-stream",
    "Content-Disposition": "attachment",
    "Cache-Control": "no-store",
    "X-Content-Type-Options": "nosniff",
    "X-Accel-Buffering": "no",  # a proxy must not wait for the end
}


@dataclass(slots=True)
class ByteStream:
    """200 with a body of any length, which ends early only if the client reads nothing for `stalled_s_max`."""

    first: bytes
    rest: AsyncGenerator[bytes]
    stalled_s_max: float


async def write_stream(request: web.Request, stream: ByteStream) -> web.StreamResponse:
    """Closes `stream.rest`, however the response ends."""
    response = web.StreamResponse(headers=HEADERS)
    response.force_close()
    async with aclosing(stream.rest) as rest:
        try:
            await response.prepare(request)
            chunk: bytes | None = stream.first
            while chunk is not None:
                async with asyncio.timeout(stream.stalled_s_max):
                    await response.write(chunk)
                chunk = await anext(rest, None)
            async with asyncio.timeout(stream.stalled_s_max):
                await response.write_eof()
        except ConnectionError, TimeoutError:
            if request.transport is not None:
                request.transport.abort()
    return response
