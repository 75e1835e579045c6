"""The alarm `loop_full`: when it comes and ends, and what it advises for each load. Only the clocks are made up."""

import asyncio
import os
import resource
from collections.abc import Callable

import pytest

from node.management.alarms.full_loop import FULL_S, POLL_MS, LoopUse, LoopWatch
from node.management.finding import Finding
from node.management.metrics.processes import merge
from node.management.processes import fold_node_row
from node.management.stats.load_shape import SURVEY_S
from node.protocols.amqp091.wire import methods as m
from node.system.processor import ThreadTimes, read_thread_times
from tests.management.advice import advice_of
from tests.management.api.client import ApiDriver

POLL_S = POLL_MS // 1000
FULL = LoopUse(busy_share=0.97, waiting_share=0.02, turn_ms=4)
THROTTLED = LoopUse(busy_share=0.98, waiting_share=0.7, turn_ms=9)
BUSY_WITH_SHORT_TURNS = LoopUse(busy_share=0.96, turn_ms=0.3)
NEARLY_FULL = LoopUse(busy_share=0.85, turn_ms=4)
EASY = LoopUse(busy_share=0.3, turn_ms=2)


class Node:
    """`routes` has the queues to which each publisher sends."""

    def __init__(self, runner: asyncio.Runner, routes: list[list[str]]) -> None:
        self._runner, self.api = runner, ApiDriver()
        self._routes = [(self.api.connect(), queues) for queues in routes]
        for client, queues in self._routes:
            client.send(1, *[m.QueueDeclare(queue=name, durable=True) for name in queues])
        self._now_s, self._turns, self._times = 0.0, 0, ThreadTimes(0, 0)
        self.watch = LoopWatch(
            self.api.view, lambda: self._turns, read_times=lambda: self._times, now_s=lambda: self._now_s
        )
        self._publish(1)
        self._task = runner.get_loop().create_task(self.watch.run(self._wait))

    def run(self, use: LoopUse, seconds: int) -> list[bool]:
        """Returns whether the alarm was on after each poll."""
        return [self._runner.run(self._poll(use)) for _ in range(seconds // POLL_S)]

    async def _poll(self, use: LoopUse) -> bool:
        busy_s, waited_s = self._times
        self._now_s += POLL_S
        self._times = ThreadTimes(busy_s + POLL_S * use.busy_share, waited_s + POLL_S * use.waiting_share)
        self._turns += round(POLL_MS * use.busy_share / use.turn_ms)
        self.watch.poll()
        for _ in range(100):
            await asyncio.sleep(0)
        return self.watch.alarm() is not None

    async def _wait(self, seconds: float) -> None:
        ends_s = self._now_s + seconds
        if seconds == SURVEY_S and self._routes:
            self._publish(6_000 // sum([len(queues) for _, queues in self._routes]))
        while self._now_s < ends_s:
            await asyncio.sleep(0)

    def _publish(self, count: int) -> None:
        for client, queues in self._routes:
            for name in queues:
                client.publish(name, *[b""] * count)
        self.api.core.frontend.counters.collect()


def test_alarm_comes_after_a_minute_and_does_not_flap() -> None:
    with asyncio.Runner() as runner:
        node = Node(runner, [])
        assert node.run(FULL, FULL_S) == [False] * 11 + [True]
        for _ in range(5):
            assert all(node.run(NEARLY_FULL, 60) + node.run(EASY, 10) + node.run(FULL, 20))
        assert node.run(EASY, 30) == [True] * 5 + [False]
        assert not any(node.run(FULL, FULL_S - POLL_S))


@pytest.mark.parametrize("use", [BUSY_WITH_SHORT_TURNS, NEARLY_FULL, EASY])
def test_bursts_and_a_loop_that_can_carry_more_raise_no_alarm(use: LoopUse) -> None:
    with asyncio.Runner() as runner:
        node = Node(runner, [])
        for _ in range(5):
            assert not any(node.run(FULL, 50) + node.run(use, 30))


QUEUES = [f"q{number}" for number in range(10)]


@pytest.mark.parametrize(
    ("routes", "use", "cause", "remedy"),
    [
        ([["hot"]] * 9 + [["cold"]], FULL, "the queue 'hot' of vhost '/' has 90 %", "split it"),
        ([QUEUES] * 2, FULL, "2 connections publish most messages, to 8 queues", "only a few queues"),
        ([[name] for name in QUEUES], FULL, "spread over several clients", "raise the setting `processes`"),
        ([[name] for name in QUEUES], THROTTLED, "waits for a processor for 70 %", "a higher limit of CPU"),
        ([], FULL, "have few messages", "keep connecting"),
    ],
)
def test_advice_fits_the_load(routes: list[list[str]], use: LoopUse, cause: str, remedy: str) -> None:
    with asyncio.Runner() as runner:
        node, phases = Node(runner, routes), [EASY, use]

        def wait(_: Callable[[], object]) -> None:
            node.run(phases.pop(), FULL_S)

        with advice_of("loop_full", node.watch.alarm, wait) as text:
            assert cause in text
            assert remedy in text
            assert ("`processes`" in text) == ("`processes`" in remedy)
            assert ("can carry less" in text) == ("`processes`" in remedy or "few queues" in remedy)
            assert ("CPU" in text) == (use is THROTTLED)


def test_only_readers_of_its_vhost_learn_the_name_of_the_busy_queue() -> None:
    with asyncio.Runner() as runner:
        node = Node(runner, [["payroll"]])
        node.run(FULL, FULL_S)
        found = node.watch.alarm()
        assert isinstance(found, Finding)
        assert "payroll" in found.text.render(["/"])
        assert "payroll" not in found.text.render(["other"])


def test_each_process_has_its_own_series_of_processor_time() -> None:
    api = ApiDriver()
    api.use_real_status()

    async def scrape() -> str:
        text = await api.read("/metrics")
        return b"".join([part async for part in merge({"a": text, "b": text})]).decode()

    values = dict(line.rsplit(" ", 1) for line in asyncio.run(scrape()).splitlines())
    for name in ("warren_process_cpu_seconds_total", "warren_loop_busy_seconds_total"):
        assert float(values[f'{name}{{process="a"}}']) == float(values[f'{name}{{process="b"}}']) > 0


def test_row_of_a_node_has_the_share_of_its_busiest_loop() -> None:
    row = ApiDriver().here.describe() | {"partitions": []}
    processes = [row | {"name": "n1", "loop_busy": 0.1}, row | {"name": "n1.2", "loop_busy": 0.95}]
    folded = fold_node_row("n1", processes)
    assert folded["loop_busy"] == 0.95
    assert [each["loop_busy"] for each in folded["processes"]] == [0.1, 0.95]


def test_times_do_not_fall_while_no_descriptor_is_free() -> None:
    before, limits = read_thread_times(), resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        with pytest.raises(OSError, match="Too many open files"):
            os.pipe()
        after = read_thread_times()
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    assert after.waited_s == before.waited_s
    assert after.busy_s >= before.busy_s
