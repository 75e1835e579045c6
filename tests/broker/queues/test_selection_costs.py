"""To page through a queue and remove what is found decodes each run a few times, and no step decodes many."""

import random
from collections.abc import Iterator
from typing import Any

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.queues import commands
from node.broker.queues.browse import START_POSITION, BrowsedRun, MessageState, Position
from node.broker.queues.commands import MessageAction, MessageRange
from node.broker.queues.handlers import message_ops
from node.broker.queues.state import columns, packed
from tests.broker.queues.driver import HEADER_BYTES, Driver, config, enqueue_with
from tests.sweeps import sweep

Q = 7
PAGE_RUNS = 500
HOUR_MS = 3_600_000
KINDS = ("plain", "priorities", "expiring", "were delayed", "delayed", "due at once")


class Work:
    """Counts the runs that are unpacked or cut."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.total = self.longest_step = self._at_last_pause = 0
        for module, name in ((packed, "unpack"), (columns, "record"), (message_ops, "cut_out_records")):
            monkeypatch.setattr(
                module, name, self._counting(getattr(module, name), is_block=name == "unpack")
            )

    def _counting(self, function: Any, *, is_block: bool) -> Any:
        def counted(*arguments: Any) -> Any:
            self.total += columns.record_count(arguments[0]) if is_block else 1
            return function(*arguments)

        return counted

    def pause(self) -> None:
        self.longest_step = max(self.longest_step, self.total - self._at_last_pause)
        self._at_last_pause = self.total


def filled(kind: str, count: int) -> Driver:
    driver, chance = Driver(), random.Random(1)
    del driver.machines[2]
    driver.queue(Q, config(x_max_priority=3) if kind == "priorities" else config())

    def options() -> dict[str, int]:
        later_ms = HOUR_MS + chance.randrange(HOUR_MS)
        return {
            "plain": {},
            "priorities": {"priority": chance.randrange(3)},
            "expiring": {"ttl_ms": later_ms},
            "due at once": {"deliver_at_ms": HOUR_MS},
        }.get(kind, {"delay_ms": later_ms})

    for _ in range(count // 50):
        driver.run(*[enqueue_with([Q], 1, **options()) for _ in range(50)])
    while kind == "were delayed" and driver.machine.stored_queues()[Q].delayed.count:
        driver.wait(2 * HOUR_MS)
    driver.checkpoint()
    return driver


def pages(driver: Driver, state: MessageState, work: Work) -> Iterator[list[BrowsedRun]]:
    start: Position | None = START_POSITION
    while start is not None:
        page: list[BrowsedRun] = []
        for step in driver.machine.browse(Q, state, start):
            work.pause()
            if len(page := page + step) > PAGE_RUNS:
                break
        start = page[PAGE_RUNS].position if len(page) > PAGE_RUNS else None
        yield page[:PAGE_RUNS]


def remove_every_other(kind: str, count: int, monkeypatch: pytest.MonkeyPatch) -> Work:
    driver = filled(kind, count)
    state = MessageState.DELAYED if kind in ("delayed", "due at once") else MessageState.READY
    with monkeypatch.context() as patch:
        work = Work(patch)
        for page in pages(driver, state, work):
            due = state == MessageState.DELAYED
            ranges = [MessageRange(*run.position[3:], 1, run.position[0] if due else 0) for run in page[::2]]
            data = bytes(HEADER_BYTES) + b"".join(commands.message_op(1, Q, MessageAction.DELETE, 0, ranges))
            driver.index += 1
            for _ in driver.machine.apply_in_steps(
                ApplyContext(driver.index, driver.ts, 1), data, HEADER_BYTES
            ):
                work.pause()
            work.pause()
    assert driver.machine.stored_queues()[Q].held_count == count // 2
    return work


@pytest.mark.parametrize("kind", sweep(KINDS, sample=["priorities", "were delayed", "due at once"]))
def test_ten_times_the_messages_cost_at_most_fifteen_times(
    kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    few, many = [remove_every_other(kind, count, monkeypatch) for count in (1_000, 10_000)]
    assert many.total <= 15 * few.total
    assert many.longest_step <= 2 * few.longest_step
