"""Each micro benchmark runs for a moment, since it calls code deep in the product that may have changed."""

import os
import pkgutil
import re
import signal
import subprocess
import sys

import pytest

from bench import micro

SHRUNK = {
    "codec": {"COLD_BYTES": 1, "STREAM_BYTES": 1, "ACK_COUNT": 2},
    "consensus": {},
    "declare": {"EXISTING": 2, "REQUESTS": 2, "BEST_OF": 1},
    "deliver": {"RUNS": 2, "KEYS": 20, "BEST_OF": 1},
    "features": {"ROUNDS": 1, "BURST": 2},
    "link": {"ROUND_S": 0.01, "ROUNDS": 1, "AT_ONCE": 2},
    "management": {"QUEUES": 10, "BINDINGS": 10, "CONNECTIONS": 10, "TIMES": 1},
    "queue": {"ROUNDS": 100, "LONG_RUNS": 100, "BEST_OF": 1},
    "route": {"KEYS": 10},
    "store": {"TURNS": 2},
}
"""The constants that make each benchmark short."""


def test_every_benchmark_is_listed() -> None:
    modules = {each.name for each in pkgutil.iter_modules(micro.__path__)}
    assert modules - {"__main__", "timing"} == SHRUNK.keys() >= set(micro.HOPS)


@pytest.mark.long
@pytest.mark.parametrize("name", SHRUNK)
def test_benchmark_prints_figures(name: str) -> None:
    """In a process of its own: some change the garbage collector, or read the arguments."""
    script = f"""
from unittest import mock
from bench.micro import timing, {name} as benchmark

timing.ROUND_S = 0
for constant, value in {SHRUNK[name]!r}.items():
    mock.patch.object(benchmark, constant, value).start()
benchmark.main()
"""
    # In a session of its own, so that a timeout ends the follower of `link` too.
    with subprocess.Popen(
        [sys.executable, "-c", script], stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as process:
        try:
            output = process.communicate(timeout=60)[0]
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            raise
    assert process.returncode == 0
    assert len(re.findall(r"\d$|\d [uBm]", output, re.MULTILINE)) >= 2, output
