"""A purge with a bound takes what a queue had at an earlier time. `Replicas` checks that no replica differs."""

import random
from typing import Any

import pytest

from node.broker.queues import commands
from node.broker.queues.commands import PurgeBound
from node.broker.queues.state.books import EXITS_FROM_QUEUE
from node.broker.queues.state.lane import BLOCK_RUNS
from tests.broker.queues.driver import Driver, config, enqueue, enqueue_with, packed, replies
from tests.broker.queues.replicas import Replicas
from tests.broker.queues.whole_state import state_bytes, unbalanced
from tests.sweeps import sweep

Q = 7
AFTER_FIRST_RUN = 3
"""The log index behind the creation of the queue and one enqueue command."""


def queue_with(*steps: commands.Parts, **arguments: Any) -> Replicas:
    replicas = Replicas()
    for step in (commands.create_queue(1, Q, config(**arguments)), *steps):
        replicas.submit(step)
    return replicas


def purge(replicas: Replicas, bound: PurgeBound) -> object:
    (reply,) = replies([effect for _, effect in replicas.submit(commands.purge(1, Q, bound))])
    return reply


def attach(prefetch: int) -> commands.Parts:
    return commands.attach(1, 1, 1, Q, prefetch=prefetch, no_ack=False, exclusive=False, priority=0)


@pytest.mark.parametrize(
    "arguments", [{}, {"x_max_priority": 5}, {"x_order_by": "routing_key"}, {"x_fair_by": "routing_key"}]
)
def test_later_messages_stay(arguments: dict[str, Any]) -> None:
    replicas = queue_with(enqueue([Q], 3), enqueue_with([Q], 2, priority=4), **arguments)
    assert purge(replicas, PurgeBound(0, AFTER_FIRST_RUN, 5)) == 3
    books = replicas.machine.books(Q)
    assert (books.by_reason(EXITS_FROM_QUEUE), books.waiting) == ({"purged": 3}, 2)


def test_messages_that_were_delayed_at_that_time_stay() -> None:
    replicas = queue_with(enqueue_with([Q], 7, delay_ms=100), enqueue([Q], 3))
    replicas.wait(200)
    assert purge(replicas, PurgeBound(0, AFTER_FIRST_RUN + 1, 3)) == 3
    assert replicas.machine.books(Q).waiting == 7


def test_a_bound_from_before_a_move_covers_nothing() -> None:
    assert purge(queue_with(enqueue([Q], 3)), PurgeBound(1, AFTER_FIRST_RUN, 3)) == 0


@pytest.mark.parametrize(("later", "purged"), [(0, 3), (1, 0)])
def test_read_ahead_goes_only_if_none_of_it_is_later(later: int, purged: int) -> None:
    replicas = queue_with(enqueue([Q], 4), attach(1), commands.set_read_ahead(1, 100))
    for _ in range(later):
        replicas.submit(enqueue([Q], 1))
    assert purge(replicas, PurgeBound(0, AFTER_FIRST_RUN, 4)) == purged


@pytest.mark.parametrize("seed", sweep(range(10), sample=range(3)))
def test_result_does_not_depend_on_how_the_messages_are_packed(seed: int) -> None:
    chance = random.Random(seed)
    runs = 3 * BLOCK_RUNS
    early, allowed, returned = chance.randrange(runs), chance.randrange(3 * runs), chance.randrange(1, runs)
    states = []
    for checkpoint_every in (runs + 1, 100):
        driver = Driver()
        driver.queue()
        for number in range(1, runs + 1):
            driver.run(enqueue([Q], 2, packed(2, number % 5)))
            if number % checkpoint_every == 0:
                driver.checkpoint()
        driver.run(attach(returned))
        driver.run(commands.close_session(1, 1))
        purged = driver.run(commands.purge(1, Q, PurgeBound(0, 2 + early, allowed)))
        assert replies(purged) == [min(2 * early, allowed)]
        assert not unbalanced(driver.machine)
        driver.checkpoint()
        assert state_bytes(driver.restored()) == state_bytes(driver.machine)
        states.append(state_bytes(driver.machine))
    assert states[0] == states[1]
