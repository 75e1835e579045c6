"""Counts on three nodes, idle and with single messages in turns."""

import contextlib
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench import generator
from bench.clusters import YOUNG_S, Warren
from bench.comparison import Series, in_turns
from bench.counts import meters
from bench.generator import Figures, Settings
from bench.workload import Plan

RATE = 100
"""Messages a second: so few that each has a round of consensus to itself."""
LOAD: Settings = {"name": "counts", "rate": RATE, "ack": 1, "publish_at": 0, "consume_at": 1}
IDLE = "idle:"
"""Before the name of a figure: its count in a second of an idle cluster. Without it: for a message, net of that."""
TITLES = {
    "frames": "HTTP/2 frames between the nodes",
    "data_frames": "of these, DATA frames",
    "segments": "TCP segments that carry the frames",
    "bytes": "bytes in them",
    "wakeups": "thread wake-ups",
    "system_calls": "system calls",
    "first_node_system_calls": "of these, on the publisher's node",
    "calls": "Python function calls",
}

Meter = Callable[[Warren, float], Figures]


def measure(plan: Plan, baseline: Path | None) -> dict[str, Series]:
    """The figures of `TITLES`, by broker. Function calls are counted on clusters of their own."""
    series = _count(meters.kernel_rates, plan, baseline, {})
    with meters.probe_folder() as folder:

        def total(cluster: Warren, seconds: float) -> Figures:
            return {"calls": sum(meters.call_rates(cluster, folder, seconds).values())}

        for name, calls in _count(total, plan, baseline, meters.probe_environment(folder)).items():
            series[name].runs += calls.runs
            series[name].error = series[name].error or calls.error
    return series


def calls_by_function(plan: Plan) -> Series:
    with meters.probe_folder() as folder:

        def rates(cluster: Warren, seconds: float) -> Figures:
            return meters.call_rates(cluster, folder, seconds)

        (series,) = _count(rates, plan, None, meters.probe_environment(folder)).values()
    return series


def _count(meter: Meter, plan: Plan, baseline: Path | None, environment: dict[str, str]) -> dict[str, Series]:
    with contextlib.ExitStack() as stack:
        contenders = {}
        for checkout in dict.fromkeys([None, baseline]):
            cluster = stack.enter_context(Warren(checkout=checkout, environment=environment))
            cluster.wait_until_settled()
            generator.run("setup", cluster.hosts, {"name": LOAD["name"]})
            contenders[cluster.name] = partial(_round, meter, cluster, plan)
        time.sleep(0 if plan.quick else YOUNG_S)
        return in_turns(contenders, plan.rounds)


def _round(meter: Meter, cluster: Warren, plan: Plan) -> Figures:
    with generator.background_traffic(cluster.hosts, {**LOAD, "warmup": plan.warmup}):
        loaded = meter(cluster, plan.seconds)
    time.sleep(plan.warmup)  # the clients' departure is work too
    return per_message(loaded, idle=meter(cluster, plan.seconds))


def per_message(loaded: Figures, *, idle: Figures) -> Figures:
    """From counts in a second at `RATE`, and without load."""
    figures = {name: (rate - idle.get(name, 0)) / RATE for name, rate in loaded.items()}
    return figures | {IDLE + name: rate for name, rate in idle.items()}
