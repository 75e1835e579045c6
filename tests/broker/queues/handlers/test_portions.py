"""Very many deliveries leave their consumers in portions, with the same result as at once."""

from collections.abc import Callable
from typing import Any

import pytest

from node.broker.queues import commands
from node.broker.queues.commands.consuming import UNPORTIONED_MAX
from node.broker.queues.engine import Engine
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state import packed
from node.broker.queues.state.consumer import PORTION_RUNS
from node.broker.queues.state.runs import COUNT, FAILURES, FIRST, RETURNS, Run
from tests.broker.queues.driver import enqueue_with
from tests.multiplying import work_scenes as scenes
from tests.multiplying.work_scenes import BATCH, HOUR_MS, MANY, Q, Shard

HELD = UNPORTIONED_MAX + 2 * PORTION_RUNS
CONSUMER = scenes.FIRST
ALL = [(1, commands.ALL_IDS)]
EVERY_OTHER = [(each, each) for each in range(1, HELD, 2)]
SETTINGS: dict[str, dict[str, Any]] = {
    "plain": {},
    "dead letters": {"x_dead_letter_exchange": "x", "x_delivery_limit": 0},
    "retries": {"x_delayed_retry_type": "all", "x_delayed_retry_min": 1_000},
    "fair": {"x_fair_by": "routing-key"},
    "retaining": {"x_retain_acked": "1h"},
}


def time_out(shard: Shard) -> None:
    shard.ts += HOUR_MS
    shard.run(commands.tick())


def sending(command: commands.Parts) -> Callable[[Shard], None]:
    return lambda shard: shard.run(commands.resize_window(CONSUMER, 1), command)


ENDS: dict[str, Callable[[Shard], None]] = {
    "ack": sending(commands.settle(CONSUMER, [(7, HELD - 7)])),
    "nack": sending(commands.requeue(CONSUMER, ALL, failed=True)),
    "nack with gaps": sending(commands.requeue(CONSUMER, EVERY_OTHER, failed=False)),
    "reject": sending(commands.discard(CONSUMER, ALL)),
    "drop": sending(commands.drop(CONSUMER, ALL, is_expired=True)),
    "close": sending(commands.close_session(1, CONSUMER)),
    "lost node": Shard.end_node,
    "timeout": time_out,
    "deletion": sending(commands.delete_queue(1, Q, if_unused=False, if_empty=False)),
}


def holding(arguments: dict[str, Any], *, others: int = 0) -> Shard:
    shard = scenes.new_shard({"x_max_length_bytes": 1 << 40, "x_consumer_timeout": HOUR_MS} | arguments)
    shard.run(commands.resize_window(CONSUMER, commands.UNLIMITED_WINDOW))
    shard.run(*[scenes.attach(MANY + at, session=CONSUMER, prefetch=0) for at in range(others)])
    for _ in range(HELD // BATCH):
        shard.run(enqueue_with([Q], BATCH, scenes.records(BATCH), request_id=0))
    assert shard.machine.counts(Q)[1] == HELD
    return shard


def outcome(machine: QueueMachine) -> object:
    """It does not depend on how messages are cut into runs and blocks."""

    def messages(runs: list[Run]) -> list[tuple[int, ...]]:
        return sorted(
            (*run[:FIRST], run[FIRST] + at, run[RETURNS], run[FAILURES])
            for run in runs
            for at in range(run[COUNT])
        )

    queue = machine.stored_queues().get(Q)
    runs = (
        [*queue.unpacked_runs(), *[run for each in queue.blocks() for run in packed.unpack(each)]]
        if queue
        else []
    )
    numbers = machine.counts(Q), machine.waiting(Q), machine.stored_bytes(Q), machine.books(Q)
    return messages(runs), numbers, dict(machine.live())


def check_same_as_at_once(
    shard: Shard, end: Callable[[Shard], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    shard.rows = shard.machine.checkpoint(full=True)
    in_portions, at_once = shard.copy(), shard.copy()
    end(in_portions)
    monkeypatch.setattr(Engine, "needs_portions", lambda *_: False)
    end(at_once)
    assert outcome(in_portions.machine) == outcome(at_once.machine) != outcome(shard.machine)
    assert in_portions.effects == at_once.effects


@pytest.mark.each_choice
@pytest.mark.parametrize("settings", SETTINGS)
@pytest.mark.parametrize("end", ENDS)
def test_result_is_the_same_as_at_once(end: str, settings: str, monkeypatch: pytest.MonkeyPatch) -> None:
    check_same_as_at_once(holding(SETTINGS[settings]), ENDS[end], monkeypatch)


@pytest.mark.parametrize("end", ["close", "timeout"])
def test_consumers_that_end_together_return_all(end: str, monkeypatch: pytest.MonkeyPatch) -> None:
    check_same_as_at_once(holding({}, others=5), ENDS[end], monkeypatch)


def test_lost_node_keeps_its_deliveries_while_the_queue_waits_for_it() -> None:
    shard = holding({"x_consumer_disconnected_timeout": 60_000})
    shard.end_node()
    assert shard.machine.counts(Q) == (0, HELD, 0)


@pytest.mark.each_choice
@pytest.mark.parametrize("end", ["ack", "close", "deletion"])
@pytest.mark.parametrize("early_steps", [1, 2, 100])
def test_rows_that_a_checkpoint_took_early_add_up_although_commands_follow(
    end: str, early_steps: int
) -> None:
    shard, store = holding({}), dict[bytes, bytes | None]()
    for _ in range(early_steps):
        store.update(shard.machine.take_early_rows())
    assert store
    ENDS[end](shard)
    store.update(shard.machine.checkpoint(full=False))
    assert {key: value for key, value in store.items() if value is not None} == dict(
        shard.machine.checkpoint(full=True)
    )
