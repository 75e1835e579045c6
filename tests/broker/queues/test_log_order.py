"""A browse by place meets each message once, whatever happens to the queue between its steps and its pages."""

import random
from itertools import chain, islice

import pytest

from node.broker.queues import commands, log_order
from node.broker.queues.browse import MessageState, cursor_after
from node.broker.queues.commands import MessageAction, MessageRange
from node.broker.queues.state.returned import Place
from tests.broker.queues.driver import Driver, config, enqueue_with
from tests.broker.queues.tiny_blocks import Q, seen, use_tiny_blocks
from tests.counting import counted
from tests.sweeps import sweep

STATES = (MessageState.HELD, MessageState.READY, MessageState.DELAYED)
KINDS = {
    "plain": {},
    "priorities": {"x_max_priority": 3},
    "ordered": {"x_order_by": "routing-key"},
    "fair": {"x_fair_by": "routing-key"},
}


def places_in(driver: Driver) -> list[Place]:
    runs = chain.from_iterable(seen(driver.machine, state) for state in STATES)
    return sorted([cursor_after(run, at)[3:] for run in runs for at in range(run.messages)])


def disturb(driver: Driver, chance: random.Random) -> None:
    """Messages change their states, but none leaves."""
    match chance.randrange(5):
        case 0:
            driver.wait(chance.randrange(1, 60))
        case 1:
            driver.attach(driver.index, prefetch=chance.randrange(1, 9), origin=2)
        case 2:
            driver.origin_gone(2)
        case 3:
            driver.checkpoint()
        case _:
            chosen = [MessageRange(*place, 1) for place in chance.sample(places_in(driver), 4)]
            driver.run(
                commands.message_op(1, Q, MessageAction.DELAY, driver.ts + chance.randrange(90), chosen)
            )


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seed", sweep(range(5), sample=[0]))
def test_each_message_is_met_once(kind: str, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    use_tiny_blocks(monkeypatch)
    monkeypatch.setattr(log_order, "WINDOW_RUNS_MIN", 2)
    monkeypatch.setattr(log_order, "WINDOW_RUNS_MAX", 5)
    driver, chance = Driver(), random.Random(seed)
    driver.queue(Q, config(**KINDS[kind]))
    for _ in range(30):
        options = {"priority": chance.randrange(3), "delay_ms": chance.choice((0, chance.randrange(900)))}
        driver.run(
            *[enqueue_with([Q], chance.randrange(1, 4), **options) for _ in range(chance.randrange(1, 3))]
        )
    expected, met = places_in(driver), list[Place]()
    start: Place | None = (0, 0, 0)
    while start is not None:
        queue, page = chance.choice(list(driver.machines.values())).stored_queues()[Q], list[Place]()
        for step in log_order.browse_by_place(queue, STATES, start, lambda: 8):
            page += [cursor_after(run, at)[3:] for run in step for at in range(run.messages)]
            if chance.random() < 0.2:
                disturb(driver, chance)
            if len(page) > 7:
                break
        met += page[:7]
        start = page[7] if len(page) > 7 else None
    assert met == expected


def test_no_window_reaches_far_beyond_the_runs_that_are_needed() -> None:
    lines = []
    for count in (4000, 12_000):
        driver = Driver()
        driver.queue(Q)
        for _ in range(count // 100):
            driver.run(*[enqueue_with([Q], 1, delay_ms=60_000) for _ in range(100)])
        queue = driver.machine.stored_queues()[Q]
        with counted() as work:
            steps = log_order.browse_by_place(queue, STATES, (0, 0, 0), lambda: 2000)
            assert len(list(islice(chain.from_iterable(steps), 2000))) == 2000
        lines.append(work.lines)
    assert lines[1] < 1.2 * lines[0]
