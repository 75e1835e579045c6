"""Packed runs: they behave as loose ones, take few bytes, and are saved, read and dropped without being unpacked."""

import random
import tracemalloc
from collections.abc import Iterator

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.queues import commands, engine
from node.broker.queues import machine as queue_machine
from node.broker.queues.browse import MessageState
from node.broker.queues.checkpoint import layout
from node.broker.queues.commands import MessageAction, MessageRange, Parts, QueueConfig
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import lane, refcounts
from node.broker.version import Behaviour
from tests.broker.old_commands import get_one
from tests.broker.queues.driver import HEADER_BYTES, Driver, config, enqueue, enqueue_with, packed
from tests.broker.queues.tiny_blocks import Q, seen, use_tiny_blocks, view
from tests.sweeps import sweep

BLOCK_SECTIONS = {
    layout.READY_BLOCK,
    layout.DELAYED_BLOCK,
    layout.DELAYED_TAKEN,
    layout.DEAD_LETTER_BLOCK,
}
CONFIGS = (
    config(x_dead_letter_exchange="dead", x_max_priority=2),
    config(x_dead_letter_exchange="dead", x_max_length=9, x_message_ttl=300),
    config(x_max_length_bytes=25, x_delayed_retry_type="all", x_delayed_retry_min=40),
    config(x_dead_letter_exchange="dead", x_max_length_bytes=400),
    config(),
)


def draw_commands(draw: random.Random, driver: Driver) -> Iterator[Parts]:
    for _ in range(draw.randint(0, 6)):
        count = draw.randint(1, 3)
        yield enqueue_with(
            [Q],
            count,
            b"".join(packed(1, draw.randint(0, 2)) for _ in range(count)),
            priority=draw.choice((0, 0, 0, 1)),
            ttl_ms=draw.choice((-1, *range(20, 400, 20))),
            delay_ms=draw.choice((0, draw.randint(1, 600))),
        )
    found = [
        (one, one.position[0] * (state == MessageState.DELAYED))
        for state in (MessageState.READY, MessageState.DELAYED)
        for one in seen(driver.machine, state)
    ]
    selection = [
        MessageRange(*one.position[3:], 1, due) for one, due in draw.sample(found, min(len(found), 3))
    ]
    action, value = draw.choice(
        [(MessageAction.DELETE, 0), (MessageAction.DELAY, driver.ts + 90), (MessageAction.MOVE, 8)]
    )
    others = {
        commands.message_op(1, Q, action, value, selection) if selection else commands.tick(): 4,
        commands.dead_letters_done(Q, draw.randint(1, driver.index + 1)): 4,
        get_one(1, 1, 1, Q): 4,
        commands.requeue(1, [(1, driver.index)], failed=False): 2,
        commands.change_queue(1, Q, driver.index, QueueConfig.decode(draw.choice(CONFIGS)).arguments): 2,
        commands.purge(1, Q): 0.3,
    }
    yield from draw.choices(list(others), list(others.values()))


def random_history(seed: int) -> Driver:
    """Node 1 saves, restarts, and comes to the version with blocks on the way. Node 2 does none of it."""
    draw, driver = random.Random(seed), Driver()
    version = driver.machines[1].version = driver.machines[2].version = Behaviour.RELEASE_0_3
    driver.queue(Q, CONFIGS[0])
    for step in range(70):
        driver.ts += draw.choice((0, 0, 5, 20, 20, 300))
        driver.run(*draw_commands(draw, driver))
        if Q in driver.machine.backfill_pending:
            driver.run(driver.backfill_command(Q, entries_max=3))
        if step == seed * 5 % 40:
            version = driver.machine.version = Behaviour.RELEASE_0_4
        if draw.random() < 0.4:
            driver.checkpoint()
            restarted = QueueMachine(1)
            restarted.version = version
            restarted.restore(driver.store.items())
            assert view(restarted) == view(driver.machine) == view(driver.machines[2])
            sections = {key[9] for key in driver.store if key[:1] == b"Q"}
            assert version == Behaviour.RELEASE_0_4 or not sections & BLOCK_SECTIONS
            if draw.random() < 0.3:
                driver.machines[1] = restarted
    return driver


@pytest.mark.parametrize("seed", sweep(range(8), sample=[0]))
def test_replicas_agree_however_their_runs_are_packed(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """No block is saved before all members can read it, and a deleted queue leaves no row of either form."""
    use_tiny_blocks(monkeypatch)
    driver = random_history(seed)
    assert view(driver.machine) == view(driver.machines[2])
    driver.run(commands.delete_queue(1, Q, if_unused=False, if_empty=False))
    driver.checkpoint()
    assert (list(driver.store), dict(driver.machine.live())) == ([layout.VERSION_KEY], {})


MANY = 4096
KINDS = {
    "delay": lambda number: enqueue_with(
        [Q], 1, request_id=0, delay_ms=3_600_000 + number * 7919 % 86_400_000
    ),
    "ttl": lambda number: enqueue_with([Q], 1, request_id=0, ttl_ms=3_600_000 + number * 7919 % 86_400_000),
    "priority": lambda number: enqueue_with([Q], 1, request_id=0, priority=number % 2),
    "plain": lambda _: enqueue([Q], 1, request_id=0),
}


def filled(kind: str, per_entry: int = 64) -> Driver:
    """One replica with `MANY` messages, each a run of its own, after a checkpoint."""
    driver = Driver()
    del driver.machines[2]
    driver.queue(Q, CONFIGS[0])
    for first in range(0, MANY, per_entry):
        driver.run(*[KINDS[kind](number) for number in range(first, first + per_entry)])
    driver.checkpoint()
    return driver


@pytest.fixture
def traced() -> Iterator[None]:
    yield
    tracemalloc.stop()


@pytest.mark.usefixtures("traced")
@pytest.mark.parametrize(("kind", "per_entry"), [*[(kind, 64) for kind in KINDS], ("plain", 1)])
def test_waiting_message_takes_few_bytes(kind: str, per_entry: int) -> None:
    """In the store, and in a machine that has read its rows. The machine may have one block of each lane unpacked."""
    driver = filled(kind, per_entry)
    assert sum(len(key) + len(value) for key, value in driver.store.items()) < 10 * MANY
    tracemalloc.start()
    restarted = driver.restored()
    assert tracemalloc.get_traced_memory()[0] < 10 * MANY + 90_000
    assert sum(restarted.live().values()) == MANY


@pytest.mark.parametrize("kind", ["delay", "ttl"])
def test_runs_with_times_of_their_own_are_packed_before_a_checkpoint(kind: str) -> None:
    """There is no checkpoint while a snapshot is in flight."""
    driver = Driver()
    del driver.machines[2]
    driver.queue()
    driver.run(*[KINDS[kind](number) for number in range(MANY)])
    assert len(driver.machine._queues[Q].unpacked_runs()) <= 5 * lane.BLOCK_RUNS


def test_checkpoint_writes_no_old_block_of_delayed_messages_again() -> None:
    """New messages are due between the old ones, and some of each block have become due."""
    driver = filled("delay")
    driver.run(*[enqueue_with([Q], 1, delay_ms=3_600_000 + number * 3_000_000) for number in range(10)])
    driver.wait(3_600_000 + 7919 * 3)
    assert sum(len(value or b"") for _, value in driver.machine.checkpoint(full=False)) < 1000


@pytest.mark.usefixtures("traced")
@pytest.mark.parametrize(
    ("kind", "wait_ms", "command"),
    [
        ("delay", 0, commands.delete_queue(0, Q, if_unused=False, if_empty=False)),
        ("ttl", 0, commands.purge(0, Q)),
        ("ttl", 100_000_000, commands.tick()),
        ("plain", 0, commands.change_queue(0, Q, 1, QueueConfig.decode(config(x_max_length=1)).arguments)),
    ],
    ids=["delete", "purge", "expiry into dead letters", "lower limit"],
)
def test_many_messages_leave_without_being_unpacked(kind: str, wait_ms: int, command: Parts) -> None:
    """A node may hold more messages than it could unpack. It would end at this entry, and again at each start."""
    driver = filled(kind)
    data = bytes(HEADER_BYTES) + b"".join(command)
    tracemalloc.start()
    driver.machine.apply(ApplyContext(driver.index + 1, driver.ts + wait_ms, 1), data, HEADER_BYTES)
    assert tracemalloc.get_traced_memory()[1] < 50 * MANY
    assert driver.machine.counts(Q)[0] <= 1


def test_checkpoint_is_due_when_many_messages_have_become_due(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ticks are small, so the log alone would not ask for one."""
    monkeypatch.setattr(queue_machine, "UNSAVED_RUNS_MAX", MANY)
    driver = filled("delay")
    driver.wait(100_000_000)
    assert (driver.machine.counts(Q)[0], driver.machine.is_save_due) == (MANY, True)
    driver.checkpoint()
    assert not driver.machine.is_save_due


def test_due_retries_stay_packed_while_many_are_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    """Millions may become due when no consumer is there. They follow as the ready ones leave."""
    monkeypatch.setattr(engine, "RETRIED_RUNS_MAX", 3)
    driver = Driver()
    driver.queue(Q, config(x_delayed_retry_type="all", x_delayed_retry_min=40))
    for _ in range(5):
        driver.run(enqueue([Q], 1), get_one(1, 1, 1, Q))
    driver.run(commands.requeue(1, [(1, 5)], failed=True))
    driver.wait(100)
    driver.wait(100)
    assert (driver.machine.counts(Q)[0], driver.machine.waiting(Q)[0]) == (3, 2)
    driver.run(get_one(1, 1, 1, Q))
    driver.wait(1)
    assert (driver.machine.counts(Q)[0], driver.machine.waiting(Q)[0]) == (3, 1)


def test_dead_entries_are_handed_over_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    """The group keeps them in a list until it has trimmed them."""
    monkeypatch.setattr(refcounts, "DEAD_PER_TAKE_MAX", MANY // 2)
    driver = filled("plain", 1)
    driver.run(commands.purge(0, Q))
    while driver.machine.is_counting:
        driver.machine.count_more()
    first = driver.machine.take_dead()
    assert (len(first), driver.machine.is_save_due) == (MANY // 2, True)
    assert sorted(first + driver.machine.take_dead()) == list(range(2, MANY + 2))
