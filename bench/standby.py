"""What a standby costs.

The rates are those of two clusters of three in turns. One has a standby on the same machine. For a backlog, one
node holds messages of 1 KiB that do not compress, and a standby of three nodes follows it and is promoted.
"""

import contextlib
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from typing import Any

import pika

from bench import comparison, tables
from bench.backlogs import fill, set_up
from bench.clusters import MIB, READY_S_MAX, WARREN, ClusterError, Warren
from bench.comparison import Results, Series
from bench.generator import Figures, Settings
from bench.workload import Plan, Workload
from bench.workloads import ONE_QUEUE, OWN_KEYS

LOAD = Workload("keys", "1 queue, full speed", ONE_QUEUE | OWN_KEYS)
BACKLOG: Settings = {"queues": 4, "producers": 4, "size": 1024}
COPY_S_MAX = 900
POLL_S = 0.05
ALONE = "without a standby"
RATE, COPY = "standby-rate", "standby-copy"
"""The rows of the part."""
COPIED_MESSAGES = 1_000_000
QUICK_DIVISOR = 50


class Standby(Warren):
    """A cluster that follows another one."""

    def __init__(self, primary: Warren, nodes: int) -> None:
        super().__init__(nodes)
        self._shape.append(f"--standby-of={primary.http(0).replace('//', '//guest:guest@')}")

    def is_ready(self, node: int) -> bool:
        return bool((self.status(node) or {}).get("standby"))

    def following(self) -> dict[str, Any]:
        """What its first node, which holds the copy, says of it."""
        status = self.status(0, timeout_s=READY_S_MAX)
        if status is None:
            raise ClusterError("the standby does not answer")
        following: dict[str, Any] = status["standby"]["following"]
        return following

    def catch_up(self) -> dict[str, Any]:
        """Wait until the copy has all that is confirmed by now. Returns `following`."""
        now_ms, deadline = time.time() * 1000, time.monotonic() + COPY_S_MAX
        while ((following := self.following())["instant_ms"] or 0) < now_ms:
            if time.monotonic() > deadline:
                raise ClusterError(f"the standby has not caught up: {following['error'] or 'it is too slow'}")
            time.sleep(4 * POLL_S)
        return following


def measure(plan: Plan, log: Callable[[str], None]) -> Results:
    """One queue at full speed, and one copy of 1 GB."""
    results: Results = {}
    if plan.includes(RATE):
        results[RATE] = _compare(plan, log)
    if plan.includes(COPY):
        count = COPIED_MESSAGES // QUICK_DIVISOR if plan.quick else COPIED_MESSAGES
        results[COPY] = comparison.in_turns({WARREN: partial(_copy_and_promote, count)}, 1)
    return results


def table(results: Results) -> tables.Table:
    copy = results.get(COPY, {}).get(WARREN, Series())
    rates = results.get(RATE, {})
    return [
        ["", "median"],
        *[[f"messages a second, {name}", tables.with_spread(each, "rate")] for name, each in rates.items()],
        ["first copy, s", tables.with_spread(copy, "copy_s")],
        ["from `warren standby promote` to the first confirm, s", tables.with_spread(copy, "promote_s")],
    ]


def _compare(plan: Plan, log: Callable[[str], None]) -> dict[str, Series]:
    with Warren() as followed, Warren() as alone, Standby(followed, nodes=1) as standby:
        alone.name = ALONE
        for cluster in (followed, alone):
            cluster.wait_until_settled()
        before = standby.catch_up()
        series = comparison.compare([LOAD], [followed, alone], None, plan, log)[LOAD.name]
        after = standby.following()
    rounds, errors = (after[count] - before[count] for count in ("rounds", "errors"))
    log(f"the standby has made {rounds} rounds, and {errors} have failed")
    if error := series[WARREN].error or series[ALONE].error:
        raise ClusterError(error)
    return series


def _copy_and_promote(count: int) -> Figures:
    with Warren(1) as primary:
        set_up(primary, "backlog", **BACKLOG)
        fill(primary, "backlog", count, **BACKLOG)
        started = time.monotonic()
        with Standby(primary, nodes=3) as standby:
            figures = {"copy_mib": standby.catch_up()["received_bytes"] / MIB}
            figures["copy_s"] = time.monotonic() - started
            figures["promote_s"] = _promote(standby)
            _check_backlog(standby, count)
    return figures


def _check_backlog(standby: Standby, count: int) -> None:
    held = sum(queue["ready"] for queue in _queues(standby) if queue["name"].startswith("backlog"))
    if held != count:
        raise ClusterError(f"the promoted standby has {held:,} of {count:,} messages")


def _promote(standby: Standby) -> float:
    """The client tries the nodes in turn, as one with failover does."""
    started = time.monotonic()
    command = [sys.executable, "-m", "node", "standby", "promote", "--url", standby.http(0)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        while not any(map(_confirms, standby.hosts)):
            if process.poll() or time.monotonic() - started > READY_S_MAX:
                process.kill()
                raise ClusterError("the promoted standby confirms nothing")
            time.sleep(POLL_S)
        return time.monotonic() - started


def _confirms(host: str) -> bool:
    with (
        contextlib.suppress(pika.exceptions.AMQPError),
        pika.BlockingConnection(pika.URLParameters(f"amqp://{host}")) as connection,
    ):
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("probe", durable=True)
        channel.basic_publish("", "probe", b"", mandatory=True)
        return True
    return False


def _queues(cluster: Warren) -> list[dict[str, Any]]:
    status = cluster.status(0, queues=100, timeout_s=READY_S_MAX)
    return status["queues"] if status is not None else []
