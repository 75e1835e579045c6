"""What a standby costs: `python -m bench.standby [rates | GIGABYTES ...]`, by default the rates, 1 and 10 GB.

The rates are those of two clusters of three in turns. One has a standby on the same machine. For a backlog, one
node holds messages of 1 KiB that do not compress, and a standby of three nodes follows it and is promoted.

The part `standby` is the short form, which docs/performance.md shows.
"""

import contextlib
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

import pika

from bench import comparison, generator, report, tables
from bench.clusters import READY_S_MAX, WARREN, ClusterError, Warren, cpu_s, private_bytes
from bench.comparison import Results, Series
from bench.generator import Figures, Settings
from bench.growth import MIB, Row, fill, set_up
from bench.workload import Plan, Workload
from bench.workloads import ONE_QUEUE, OWN_KEYS, THIRTY

PLAN = Plan(5, 6.0, 0.5)
"""Each measurement lasts for at least two rounds of the standby."""
STEADY: Settings = {**ONE_QUEUE, **OWN_KEYS, "rate": 2000}
LOADS = (
    Workload("steady", "1 queue, 2,000 a second", STEADY),
    Workload("keys", "1 queue, full speed", ONE_QUEUE | OWN_KEYS),
    Workload("thirty", "30 queues, full speed", THIRTY),
)
BACKLOG: Settings = {"queues": 4, "producers": 4, "size": 1024}
CHANGED_MESSAGES = 1000
ROUNDS = 3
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


def main() -> None:
    for what in sys.argv[1:] or ["rates", "1", "10"]:
        if what == "rates":
            print(tables.plain(measure_rates()), flush=True)
            continue
        print(f"a backlog of {what} GB")
        for row in measure_backlog(round(float(what) * 1e9) // 1024):
            print(f"{row.figure:10.2f}  {row.title}", flush=True)


def measure(plan: Plan, log: Callable[[str], None]) -> Results:
    """One queue at full speed, and one copy of 1 GB."""
    results: Results = {}
    if plan.includes(RATE):
        (line,) = _compare([load for load in LOADS if load.name == "keys"], plan, log)
        results[RATE] = line.brokers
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


def measure_rates() -> tables.Table:
    return report.ratio_table(_compare(LOADS, PLAN, print))


def _compare(loads: Sequence[Workload], plan: Plan, log: Callable[[str], None]) -> list[report.Line]:
    with Warren() as followed, Warren() as alone, Standby(followed, nodes=1) as standby:
        alone.name = ALONE
        for cluster in (followed, alone):
            cluster.wait_until_settled()
        lines = []
        for load in loads:
            before = standby.catch_up()
            series = comparison.compare([load], [followed, alone], None, plan, log)[load.name]
            after = standby.following()
            rounds, errors = (after[count] - before[count] for count in ("rounds", "errors"))
            log(f"the standby has made {rounds} rounds, and {errors} have failed")
            if error := series[WARREN].error or series[alone.name].error:
                raise ClusterError(error)
            figures = ("p50_ms", "p99_ms", "core_percent") if "rate" in load.settings else ("rate",)
            lines.append(report.Line(load.title, series, figures))
    return lines


def measure_backlog(count: int) -> Iterator[Row]:
    with _copied(count) as (primary, standby, first):
        yield Row("first copy, with the start of the standby, s", first["copy_s"])
        yield Row("first copy, MiB", first["copy_mib"])
        yield from _measure_changes(primary, standby)
        yield Row("private memory of the node with the copy, MiB", private_bytes(standby.pid(0)) / MIB)
        yield Row("from `warren standby promote` to the first confirm, s", _promote(standby))
        _check_backlog(standby, count + ROUNDS * CHANGED_MESSAGES)


def _copy_and_promote(count: int) -> Figures:
    with _copied(count) as (_, standby, first):
        promote_s = _promote(standby)
        _check_backlog(standby, count)
    return first | {"promote_s": promote_s}


@contextlib.contextmanager
def _copied(count: int) -> Iterator[tuple[Warren, Standby, Figures]]:
    """A primary with so many messages, a standby that has them too, and the figures of that first copy."""
    with Warren(1) as primary:
        set_up(primary, "backlog", **BACKLOG)
        fill(primary, "backlog", count, **BACKLOG)
        started = time.monotonic()
        with Standby(primary, nodes=3) as standby:
            received_mib = standby.catch_up()["received_bytes"] / MIB
            yield primary, standby, {"copy_s": time.monotonic() - started, "copy_mib": received_mib}


def _check_backlog(standby: Standby, count: int) -> None:
    held = sum(queue["ready"] for queue in _queues(standby) if queue["name"].startswith("backlog"))
    if held != count:
        raise ClusterError(f"the promoted standby has {held:,} of {count:,} messages")


def _measure_changes(primary: Warren, standby: Standby) -> Iterator[Row]:
    """Medians of some changes, each with the rounds until the copy has it."""
    received, used_s = [], []
    for _ in range(ROUNDS):
        before, before_s = standby.catch_up(), cpu_s(primary.pid(0))
        generator.run("traffic", primary.hosts, _change())
        received.append(standby.catch_up()["received_bytes"] - before["received_bytes"])
        used_s.append(cpu_s(primary.pid(0)) - before_s)
    change = f"{CHANGED_MESSAGES:,} more messages"
    yield Row(f"{change}: received by the standby, KiB", statistics.median(received) / 1024)
    yield Row(f"{change}: CPU of the primary, ms", statistics.median(used_s) * 1000)
    before = standby.catch_up()
    yield Row(
        "no change: received, KiB", (standby.catch_up()["received_bytes"] - before["received_bytes"]) / 1024
    )


def _change() -> Settings:
    return {**BACKLOG, "name": "backlog", "consumers": 0, "count": CHANGED_MESSAGES, "seconds": READY_S_MAX}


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


if __name__ == "__main__":
    main()
