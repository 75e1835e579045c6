"""Measures the loads on the brokers in turns, and the fleet once."""

import contextlib
import itertools
import resource
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from bench.comparison import Results, Series, in_turns, progress_line
from bench.generator import Figures, Settings
from bench.mqtt import brokers
from bench.mqtt.brokers import RABBITMQ, Broker
from bench.mqtt.loads import (
    DEVICES,
    FLEET,
    KEEP_ALIVE_S,
    LOADS_BY_NODES,
    REPLAY,
    RETAINED,
    SIZE,
    Load,
)
from bench.workload import Plan
from node.system import file_descriptors

HANDSHAKES = 50
STORM_HANDSHAKES = 1000
FILES_SPARE = 100
"""Those that a node has open before its first client."""
IDLE_PERIODS = 2
"""Of the keep alive, so that each connection's timer of one and a half falls into them."""
QUICK_COUNT = 2000
SILENCE_S_MAX = 30


def measure(
    plan: Plan,
    *,
    has_rivals: bool,
    baseline: Path | None,
    note_version: Callable[[str, str], None],
    log: Callable[[str], None],
) -> Results:
    results: Results = {}
    for nodes, loads in LOADS_BY_NODES.items():
        if chosen := [load for load in loads if plan.includes(load.name)]:
            with _running(nodes, chosen, baseline, has_rivals=has_rivals) as running:
                for rival in running[1 + (baseline is not None) :]:
                    note_version(rival.name, rival.version)
                for load in chosen:
                    results[load.name] = _compare(load, running, plan)
                    log(progress_line(load.name, results[load.name]))
    count = QUICK_COUNT if plan.quick else None
    # New processes for each: one that has freed memory before would not have to grow.
    if plan.includes(FLEET):
        results[FLEET] = _once(brokers.warren(1), partial(fleet, devices=count or _devices_max()))
        if has_rivals:
            results[FLEET] |= _once(brokers.mosquitto(), partial(fleet, devices=count or _devices_max()))
    if plan.includes(REPLAY):
        results[REPLAY] = _once(brokers.warren(1), partial(replay, count=count or RETAINED))
    return results


def _once(
    starting: contextlib.AbstractContextManager[Broker], job: Callable[[Broker], Figures]
) -> dict[str, Series]:
    with starting as broker:
        return in_turns({broker.name: partial(job, broker)}, 1)


@contextlib.contextmanager
def _running(
    nodes: int, loads: Sequence[Load], baseline: Path | None, *, has_rivals: bool
) -> Iterator[list[Broker]]:
    """Warren first, and then its baseline."""
    with contextlib.ExitStack() as stack:
        rivals = [stack.enter_context(brokers.mosquitto())] if has_rivals and nodes == 1 else []
        if has_rivals and any(load.has_rabbitmq for load in loads):
            rivals.append(stack.enter_context(brokers.rabbitmq(nodes)))
        checkouts = [None] if baseline is None else [None, baseline]
        yield [*[stack.enter_context(brokers.warren(nodes, each)) for each in checkouts], *rivals]


def _compare(load: Load, running: list[Broker], plan: Plan) -> dict[str, Series]:
    contenders = {
        broker.name: partial(one_round, load, broker, plan, itertools.count())
        for broker in running
        if load.has_rabbitmq or broker.name != RABBITMQ
    }
    return in_turns(contenders, plan.rounds)


def one_round(load: Load, broker: Broker, plan: Plan, rounds: Iterator[int]) -> Figures:
    """Each round has other client ids, because the id decides which of Warren's nodes leads a session."""
    settings: Settings = {
        "name": f"{load.name}-{next(rounds)}",
        "size": SIZE,
        "clients": HANDSHAKES,
        "seconds": plan.seconds,
        "warmup": plan.warmup,
        "drain": SILENCE_S_MAX,
    }
    figures = broker.run("mqtt", settings | load.settings)
    broker.wait_until_at_rest()
    return figures


def _devices_max() -> int:
    """As many as the limit of open files allows."""
    shares = file_descriptors.split_limit(resource.getrlimit(resource.RLIMIT_NOFILE)[1])
    return min(DEVICES, shares.reserve_from - FILES_SPARE)


def fleet(broker: Broker, devices: int) -> Figures:
    """Fewer devices get a shorter keep alive, so the node has as many pings and timers a second as from all."""
    keep_alive_s = max(1, round(KEEP_ALIVE_S * devices / DEVICES))
    settings: Settings = {
        "connections": devices,
        "clients": STORM_HANDSHAKES,
        "keep_alive": keep_alive_s,
        "seconds": IDLE_PERIODS * keep_alive_s,
    }
    return broker.run("devices", {**settings, "qos": 1, "size": SIZE, "drain": SILENCE_S_MAX})


def replay(broker: Broker, count: int) -> Figures:
    settings: Settings = {"count": count, "qos": 1, "size": SIZE, "drain": SILENCE_S_MAX}
    stored = broker.run("retain", settings)
    broker.wait_until_at_rest()
    return {**broker.run("replay", settings), "stored": count, "store_rate": stored["rate"]}
