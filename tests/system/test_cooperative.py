"""Long requests share the event loop fairly with clients."""

import asyncio

import pytest

from node.system import cooperative
from node.system.cooperative import (
    BATCH_SIZE,
    TIME_SLICE_S,
    filter_cooperatively,
    map_cooperatively,
    yield_if_due,
    yield_to_loop,
)


def test_one_task_works_in_an_iteration_of_the_loop() -> None:
    """However many there are, and each has its turn."""
    worked: list[tuple[int, int]] = []

    async def measure() -> None:
        rounds = 0

        async def work(number: int) -> None:
            for _ in range(3):
                await yield_to_loop()
                worked.append((rounds, number))

        tasks = asyncio.gather(*[work(number) for number in range(10)])
        while not tasks.done():
            await asyncio.sleep(0)
            rounds += 1

    asyncio.run(measure())
    assert len({when for when, _ in worked}) == len(worked) == 30
    assert [number for _, number in worked] == [*range(10)] * 3


def test_results_equal_map_and_filter() -> None:
    """In their order, also if nothing is left."""
    items = range(5 * BATCH_SIZE + 1)
    assert asyncio.run(map_cooperatively(str, items)) == list(map(str, items))
    assert asyncio.run(filter_cooperatively(lambda item: item % 3 == 0, items)) == [*items[::3]]
    assert asyncio.run(map_cooperatively(str, [])) == []


@pytest.mark.parametrize(
    ("takes_s", "together"), [(TIME_SLICE_S / 2, 3), (2 * TIME_SLICE_S, 1), (0.011 * TIME_SLICE_S, 91)]
)
def test_slice_ends_by_time(takes_s: float, together: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """However long each item takes, and also if several functions work on them."""
    now_s, rounds = 0.0, 0
    worked: dict[int, int] = {}

    def work(_: object) -> None:
        nonlocal now_s
        now_s += takes_s
        worked[rounds] = worked.get(rounds, 0) + 1

    async def work_on() -> None:
        for _ in range(20):
            await map_cooperatively(work, range(5), at_once=1)
            for _ in range(5):
                work(None)
                await yield_if_due()

    async def measure() -> None:
        nonlocal rounds
        task = asyncio.ensure_future(work_on())
        while not task.done():
            await asyncio.sleep(0)
            rounds += 1

    monkeypatch.setattr(cooperative, "perf_counter", lambda: now_s)
    asyncio.run(measure())
    assert max(worked.values()) == together
