"""No request blocks the event loop for long, however large the response.

The result is independent of the machine's speed: time slices are measured by a clock that counts function calls.
"""

import asyncio
import sys
from base64 import b64encode
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestClient, TestServer
from yarl import URL

from node.broker.metadata import changes
from node.broker.queues.streams.commands import Seek, store_offset
from node.management import memory_holders
from node.management.api.resource import Resource
from node.management.http.server import build
from node.management.stats import cluster
from node.protocols.amqp091.wire.methods import BasicConsume
from node.system import cooperative
from tests.management.api.client import ApiDriver

THINGS = 1000
"""So many queues, bindings, consumers and connections there are."""
CALLS_MAX = 2800
"""In one round of the event loop. A list of all queues takes 50,000."""
NAMES = {
    "vhost": "%2F", "queue": "q7", "exchange": "x", "user": "guest", "kind": "q", "destination": "q7",
    "connection": "client%200", "component": "operator_policy", "node": "n1",
}  # fmt: skip
QUEUES = {"readers": "log", "tracking": "log", "keys": "ordered"}
"""By the end of a path that needs a special one."""
OTHERS = {
    "trace", "watch", "aliveness-test/{vhost}", "connections/{connection}/sessions",
    "queues/{vhost}/{queue}/keys/sample",
}  # fmt: skip
"""A stream, and a test that sends a message. The node of this test does all that comes of a message at once.
It has no client of AMQP 1.0, and so no sessions. A trace and a sample need a query."""
ANSWERS = (200, 404, 503)
"""Some checks fail here, and not all that has a path is there."""


def _paths() -> Iterator[str]:
    """Every GET resource, and some variants with queries."""
    for resource in Resource.registered:
        names = {part[1:-1] for part in resource.parts if part.startswith("{")}
        path = "/".join(resource.parts)
        if "GET" in resource.allowed and names <= NAMES.keys() and path not in OTHERS:
            queue = QUEUES.get(resource.parts[-1], NAMES["queue"])
            yield "api/" + path.format(**NAMES | {"queue": queue})
    yield from ("api/queues/%2F/log/messages?text=nowhere", "api/queues/%2F/log/readers?page=1&sort=lag")
    for query in (
        "sort=messages",
        "sort=leader&sort_reverse=true",
        "sort=name",
        "name=q99",
        "name=9$&use_regex=true",
    ):
        yield f"api/queues?page=1&{query}"
    yield from ("api/vhosts/%2F/topology?text=nowhere", "api/matches/%2F?pattern=9$&apply-to=queues")
    yield from ("api/queues?format=csv", "api/queues?format=csv&columns=name", "api/queues?format=json")
    yield from ("api/trace?id=nowhere", "api/queues/%2F/ordered/keys/sample?by=routing-key")
    yield from ("status?queues=1000", "metrics", "metrics/per-object", "metrics/queues")


@pytest.fixture(scope="module")
def large() -> ApiDriver:
    """A node with many entities."""
    api = ApiDriver()
    core = api.core
    core.submit(
        0,
        changes.declare_exchange(
            0, "/", "x", "topic", durable=True, auto_delete=False, internal=False, arguments={}
        ),
    )
    names = [f"q{number}" for number in range(THINGS)]
    api.alone.declare(*names)
    for name in names:
        core.submit(0, changes.bind_queue(0, "/", name, "x", name, {}, 0))
    api.alone.wait(40)
    api.connect().send(1, *[BasicConsume(queue=name, consumer_tag=name) for name in names])
    for _ in range(THINGS):
        api.connect()
    for name, arguments in (("log", {"x-queue-type": "stream"}), ("ordered", {"x-order-by": "routing-key"})):
        api("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": arguments})
        api.connect().publish(name, *[b"m"] * THINGS)
    log = core.metadata.topology.queue("/", "log")
    assert log is not None
    for name in names:
        core.submit(log.group, store_offset(0, log.uid, name.encode(), Seek()))
    api.alone.turn()
    api.use_real_status()
    return api


class _Meter:
    """Counts the functions that are called, and is a clock by which each of them takes a microsecond."""

    def __init__(self) -> None:
        self.calls = 0
        self.most = 0
        self._before: int | None = None

    def now_s(self) -> float:
        return self.calls / 1e6

    def count(self, _frame: Any, event: str, _: Any) -> None:
        self.calls += event in ("call", "c_call")

    def on_loop_iteration(self) -> None:
        """Called in each round of the event loop."""
        if self._before is not None:
            self.most = max(self.most, self.calls - self._before)
        self._before = self.calls
        asyncio.get_running_loop().call_soon(self.on_loop_iteration)


@pytest.mark.parametrize("path", [*_paths()])
def test_no_request_blocks_the_event_loop(
    path: str, large: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each round of the event loop has a bounded number of steps."""
    # The first request of its kind may also load what Python needs.
    assert any(_calls_in_busiest_round(path, large, monkeypatch) < CALLS_MAX for _ in range(2))


def _calls_in_busiest_round(path: str, large: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> int:
    meter = _Meter()
    monkeypatch.setattr(cooperative, "perf_counter", meter.now_s)
    # A survey of the memory is always due, is sliced by the same clock, and ends before the answer that awaits it.
    monkeypatch.setattr(memory_holders, "time", SimpleNamespace(monotonic=float, thread_time=meter.now_s))
    for name, value in {"SURVEY_PAUSE_S_MIN": 0, "SURVEY_PAUSE_FACTOR": 0, "WAIT_S_MAX": None}.items():
        monkeypatch.setattr(memory_holders, name, value)
    monkeypatch.setattr(cluster, "TRAFFIC_CACHE_S", 0)  # no answer is made of the counters of an earlier one
    headers = {"Authorization": f"Basic {b64encode(b'guest:right').decode()}"}

    async def api() -> int:
        app = build(large.node.status, large.node)
        async with TestClient[web.Request, web.Application](TestServer(app)) as client:
            url = URL(f"/{path}", encoded=True)
            meter.on_loop_iteration()
            sys.setprofile(meter.count)
            try:
                async with client.get(url, headers=headers) as answer:
                    await answer.read()
            finally:
                sys.setprofile(None)
            return answer.status

    assert asyncio.run(api()) in ANSWERS
    return meter.most
