"""What others go through while a step runs."""

import contextlib
import http.client
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from bench.generator import Figures
from bench.wide.servers import Servers
from bench.wide.steps import STEP_S_MAX

PAUSE_S = 0.05


def bystander(figures: Figures, request: Callable[[], None]) -> contextlib.AbstractContextManager[None]:
    """Notes the longest wait for a request that is repeated."""

    def wait_s() -> float:
        began_s = time.monotonic()
        request()
        return time.monotonic() - began_s

    return noting_most(figures, "bystander_s", [wait_s])


@contextlib.contextmanager
def longest_turn(figures: Figures, figure: str, servers: Servers, pause_s: float = PAUSE_S) -> Iterator[None]:
    """Notes the most processor time that an event loop spends before it answers a health check.

    Unlike the wait itself, that does not depend on what else runs on the machine.
    """

    def spent_s(node: int, connection: http.client.HTTPConnection) -> float:
        try:
            file = Path(f"/proc/{servers.pid(node)}/schedstat")
            before_ns = int(file.read_text().split()[0])
            connection.request("GET", "/health/live")
            connection.getresponse().read()
            return (int(file.read_text().split()[0]) - before_ns) / 1e9
        except OSError, http.client.HTTPException:  # the node is down
            connection.close()
            return 0

    with contextlib.ExitStack() as stack:
        samplers: list[Callable[[], float]] = []
        for node in list(servers.started):
            connection = http.client.HTTPConnection(
                servers.http(node).removeprefix("http://"), timeout=STEP_S_MAX
            )
            stack.callback(connection.close)
            samplers.append(partial(spent_s, node, connection))
        with noting_most(figures, figure, samplers, pause_s):
            yield


@contextlib.contextmanager
def noting_most(
    figures: Figures, figure: str, samplers: list[Callable[[], float]], pause_s: float = PAUSE_S
) -> Iterator[None]:
    ended = threading.Event()

    def most(sample: Callable[[], float]) -> float:
        found = sample()
        while not ended.wait(pause_s):
            found = max(found, sample())
        return found

    with ThreadPoolExecutor(len(samplers)) as pool:
        results = pool.map(most, samplers)
        try:
            yield
        finally:
            ended.set()
        figures[figure] = max(results)
