"""The order in which a busy node serves its peers, its turns and its clients. Only the steps move the clock."""

import asyncio
from functools import partial

import pytest

from cluster import pacer as module
from cluster.pacer import BACKLOG_MS_MAX, TIME_SLICE_S_MIN, Pacer

PER_SLICE = 10


class Work:
    def __init__(self) -> None:
        self.done: list[object] = []

    def step(self, name: object) -> module.PacedCall:
        return partial(self.done.append, name)

    def now_s(self) -> float:
        return len(self.done) * TIME_SLICE_S_MIN / (PER_SLICE - 0.5)


@pytest.fixture
def work(monkeypatch: pytest.MonkeyPatch) -> Work:
    work = Work()
    monkeypatch.setattr(module, "perf_counter", work.now_s)
    return work


def test_crowd_is_served_in_slices_and_a_bystander_overtakes_it(work: Work) -> None:
    async def scenario() -> None:
        pacer = Pacer()
        for number in range(100):
            pacer.run(work.step(number))
        assert len(work.done) == PER_SLICE
        await asyncio.sleep(0)
        pacer.run(work.step("bystander"))
        while pacer.waiting:
            await asyncio.sleep(0)

    asyncio.run(scenario())
    assert work.done == [*range(2 * PER_SLICE), "bystander", *range(2 * PER_SLICE, 100)]


@pytest.mark.parametrize("envelopes", [20, 1_000])
def test_old_envelopes_go_first_but_not_for_ever(work: Work, envelopes: int) -> None:
    async def scenario() -> None:
        pacer = Pacer(lambda: BACKLOG_MS_MAX + 1)
        pacer.end_turn(5 * TIME_SLICE_S_MIN)
        pacer.call_after_peers(work.step("turn"))
        pacer.defer(work.step("client"))
        while "turn" not in work.done:
            if len(work.done) < envelopes:
                work.done.append("envelope")
                pacer.quiet_polls = 0
            await asyncio.sleep(module.POLL_S / 2)

    asyncio.run(scenario())
    assert 20 <= work.done.index("client") < work.done.index("turn") < 200


@pytest.mark.parametrize(("backlog_ms", "turn_s"), [(BACKLOG_MS_MAX, 1.0), (10_000, TIME_SLICE_S_MIN / 2)])
def test_node_that_keeps_up_never_waits(backlog_ms: int, turn_s: float) -> None:
    pacer = Pacer(lambda: backlog_ms)
    pacer.end_turn(turn_s)
    assert not pacer.is_catching_up


@pytest.mark.parametrize(
    ("groups", "has_backlog", "waits"),
    [(module.BUSY_GROUPS_MIN - 1, True, 0), (module.BUSY_GROUPS_MIN, True, 40), (16, False, 5)],
)
def test_busy_groups_gather_envelopes_while_that_pays(groups: int, has_backlog: bool, waits: int) -> None:
    async def scenario() -> int:
        pacer, count = Pacer(busy_groups=lambda: groups), 0
        for _ in range(40):
            pacer.end_turn(1.01 * module.BUSY_CHECK_S_MIN)
            count += pacer.is_catching_up
            if has_backlog:
                pacer.quiet_polls = 0
            while pacer.is_catching_up:
                await asyncio.sleep(0)
        return count

    assert asyncio.run(scenario()) == waits
