"""What HTTP requests cost the node of a large cluster: `python -m bench.micro.management`.

One node has 10,000 queues, 100,000 bindings and 5,000 connections with a consumer each. It is asked over real HTTP. The
table has the processor time of a question, and the longest time for which it held the event loop: so long clients wait.
Both are medians, and times of the node's own thread. So other programs hardly count, nor does the one who asks.
"""

import asyncio
import contextlib
import gc
import sys
import time
import urllib.request
from base64 import b64encode
from collections.abc import AsyncIterator, Callable
from statistics import median

import uvloop
from aiohttp.test_utils import TestServer

from node.broker.metadata import changes
from node.management.http.server import build
from node.protocols.amqp091.wire.methods import BasicConsume
from node.system.allocators import tune_gc
from tests.management.api.client import ApiDriver

QUEUES = 10_000
BINDINGS = 100_000
CONNECTIONS = 5_000
TOGETHER = 500
"""Commands that the node applies in one turn, while it is filled."""
TIMES = 3
"""Measurements of each request, after one to warm up."""
HEADERS = {"Authorization": f"Basic {b64encode(b'guest:right').decode()}", "Accept-Encoding": "gzip"}
REQUESTS = {
    "a page of 100 queues": "api/queues?page=1&page_size=100",
    "a search among the queues": "api/queues?page=1&name=99",
    "a page of queues, by messages": "api/queues?page=1&sort=messages_ready&sort_reverse=true",
    "a page of queues, by leader": "api/queues?page=1&sort=leader",
    "a page of queues, by type": "api/queues?page=1&sort=type",
    "all queues": "api/queues",
    "a page of connections": "api/connections?page=1",
    "all connections": "api/connections",
    "all channels": "api/channels",
    "all consumers": "api/consumers",
    "consumers of one queue": "api/queues/%2F/queue-7/consumers",
    "a page of bindings": "api/bindings?page=1",
    "all bindings": "api/bindings",
    "a search among the bindings": "api/vhosts/%2F/topology?text=nowhere",
    "queues that a pattern finds": "api/matches/%2F?pattern=9%24&apply-to=queues",
    "routing keys that a pattern finds": "api/matches/%2F/x?pattern=9%24",
    "overview": "api/overview",
    "export of definitions": "api/definitions",
    "description of the API": "api/openapi.json",
    "status with 1,000 queues": "status?queues=1000",
    "metrics": "metrics",
    "metrics of each queue": "metrics/per-object",
}


def main() -> None:
    """Fill a node and time the requests. The arguments select requests by words of their titles."""
    gc.disable()  # as a node does while it restores its state
    api = ApiDriver()
    _fill(api)
    tune_gc()
    for number in range(CONNECTIONS):  # clients come to a node that runs
        api.connect().send(1, BasicConsume(queue=f"queue-{number}"))
    api.use_real_status()
    wanted = {title: path for title, path in REQUESTS.items() if _is_selected(title, sys.argv[1:])}
    uvloop.run(_ask_all(api, wanted))


def _is_selected(title: str, words: list[str]) -> bool:
    return not words or any(word in title for word in words)


def _fill(api: ApiDriver) -> None:
    core, alone = api.core, api.alone
    exchange = changes.declare_exchange(
        0, "/", "x", "topic", durable=True, auto_delete=False, internal=False, arguments={}
    )
    core.submit(0, exchange)
    names = [f"queue-{number}" for number in range(QUEUES)]
    for start in range(0, QUEUES, TOGETHER):
        alone.declare(*names[start : start + TOGETHER])
    for number in range(BINDINGS):
        name = names[number % QUEUES]
        core.submit(0, changes.bind_queue(0, "/", name, "x", f"{name}.{number}", {}, 0))
        if number % TOGETHER == 0:
            alone.turn()
    alone.turn()


async def _ask_all(api: ApiDriver, questions: dict[str, str]) -> None:
    server = TestServer(build(api.node.status, api.node))
    await server.start_server()
    print(f"{'':<36}{'processor ms':>14}{'longest held ms':>17}{'KiB sent':>10}")
    for title, path in questions.items():
        url = f"http://{server.host}:{server.port}/{path}"
        took_ms, held_ms = [], []
        sent = await asyncio.to_thread(_get, url)
        for _ in range(TIMES):
            began_s = time.thread_time()
            await asyncio.to_thread(_get, url)
            took_ms.append(1000 * (time.thread_time() - began_s))
            async with _longest_round() as longest_ms:
                await asyncio.to_thread(_get, url)
            held_ms.append(longest_ms())
        figures = f"{median(took_ms):>14.0f}{median(held_ms):>17.1f}{len(sent) / 1024:>10.0f}"
        print(f"{title:<36}{figures}", flush=True)
    await server.close()


def _get(url: str) -> bytes:
    with urllib.request.urlopen(urllib.request.Request(url, headers=HEADERS)) as answer:
        sent: bytes = answer.read()
        return sent


@contextlib.asynccontextmanager
async def _longest_round() -> AsyncIterator[Callable[[], float]]:
    """Time each pass of the event loop. Returns a function that gives the longest one, in ms."""
    loop = asyncio.get_running_loop()
    before_s, longest_s, is_over = time.thread_time(), 0.0, False

    def sample() -> None:
        nonlocal before_s, longest_s
        now_s = time.thread_time()
        before_s, longest_s = now_s, max(longest_s, now_s - before_s)
        if not is_over:
            loop.call_soon(sample)

    sample()
    yield lambda: 1000 * longest_s
    is_over = True


if __name__ == "__main__":
    main()
