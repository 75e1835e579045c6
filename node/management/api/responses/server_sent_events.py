"""Polls a set of responses, and sends each as a server-sent event whenever it has changed."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from aiohttp import web

POLL_INTERVAL_S: Final = 3.0
"""The minimum interval between polls."""
CPU_SHARE_MAX: Final = 0.007
"""The CPU share of one stream. With 10,000 queues a poll costs more, so the next one comes later."""
STREAM_LIFETIME_S: Final = 25.0
"""The client then reconnects and authenticates again."""
HEADERS: Final = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-store",
    "X-Accel-Buffering": "no",  # a proxy must not wait for the end
}
Poll = Callable[[], Awaitable[Sequence[web.Response] | None]]


async def stream_events(request: web.Request, poll: Poll, health: Callable[[], object]) -> web.StreamResponse:
    """Stream the results of `poll`, until it returns None because the credentials are no longer valid.

    While the result of `health` changes, polls do not back off: a failover keeps a node busy, and must be seen at once.
    """
    response = web.StreamResponse(headers=HEADERS)
    response.force_close()
    now_s = asyncio.get_running_loop().time
    end_s, next_s = now_s() + STREAM_LIFETIME_S, now_s() + POLL_INTERVAL_S
    sent: dict[int, bytes] = {}
    polled_health = health()
    try:
        await response.prepare(request)
        while now_s() < end_s:
            # A keep-alive comment, so that each side notices when the other is gone.
            await response.write(b":\n\n")
            await asyncio.sleep(min(POLL_INTERVAL_S, max(next_s - now_s(), 0)))
            if now_s() < next_s and health() == polled_health:
                continue
            began_s, polled_health = time.thread_time(), health()
            responses = await poll()
            if responses is None:
                break
            for number, polled in enumerate(responses):
                event = _event(number, polled)
                if sent.get(number) != event:
                    sent[number] = event
                    await response.write(event)
            await response.write(b"event: round\ndata:\n\n")
            # This includes other work on the loop, so polls back off while the node is busy.
            next_s = now_s() + max(POLL_INTERVAL_S, (time.thread_time() - began_s) / CPU_SHARE_MAX)
        await response.write_eof()
    except ConnectionError:
        pass  # the client disconnected
    return response


def _event(number: int, polled: web.Response) -> bytes:
    body = polled.body if isinstance(polled.body, bytes) else b""
    head = json.dumps([number, polled.status])[:-1].encode()
    etag = b"," + json.dumps(polled.headers["ETag"]).encode() if "ETag" in polled.headers else b""
    return b"event: answer\ndata: " + head + b"," + (body or b"null") + etag + b"]\n\n"
