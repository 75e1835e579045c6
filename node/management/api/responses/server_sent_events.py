"""Sends the answers to some questions again and again, as server-sent events, whenever they have changed."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from aiohttp import web

EVERY_S: Final = 3.0
"""From one round of questions to the next, at least."""
SHARE_MAX: Final = 0.007
"""What one stream may take of a processor. With 10,000 queues, a round costs more, and the next one comes later."""
STREAM_S: Final = 25.0
"""Then the stream ends, and its reader asks for a new one with a login. A connection is cut soon after that."""
HEADERS: Final = {
    "Content-Type": "text/event-stream",
    "Cache-Control": "no-store",
    "X-Accel-Buffering": "no",  # a proxy must not wait for the end
}
Answers = Callable[[], Awaitable[Sequence[web.Response] | None]]


async def stream_events(request: web.Request, answers: Answers) -> web.StreamResponse:
    """Answer a request with a stream.

    Args:
        answers: gives those of one round. None: the login is no longer valid, and the stream ends.
    """
    response = web.StreamResponse(headers=HEADERS)
    response.force_close()
    await response.prepare(request)
    now_s = asyncio.get_running_loop().time
    end_s, next_s = now_s() + STREAM_S, now_s() + EVERY_S
    told: dict[int, bytes] = {}
    try:
        while now_s() < end_s:
            # A reader who hears nothing at all knows that something is wrong, and a reader who is gone is noticed.
            await response.write(b":\n\n")
            await asyncio.sleep(min(EVERY_S, max(next_s - now_s(), 0)))
            if now_s() < next_s:
                continue
            began_s = time.thread_time()
            found = await answers()
            if found is None:
                break
            for number, answer in enumerate(found):
                event = _event(number, answer)
                if told.get(number) != event:
                    told[number] = event
                    await response.write(event)
            await response.write(b"event: round\ndata:\n\n")
            # Others were served meanwhile, too. So the rounds become rare while the node has much to do.
            next_s = now_s() + max(EVERY_S, (time.thread_time() - began_s) / SHARE_MAX)
        await response.write_eof()
    except ConnectionError:
        pass  # the reader has gone
    return response


def _event(number: int, answer: web.Response) -> bytes:
    body = answer.body if isinstance(answer.body, bytes) else b""
    head = json.dumps([number, answer.status])[:-1].encode()
    return b"event: answer\ndata: " + head + b"," + (body or b"null") + b"]\n\n"
