"""The lanes of many priorities end with their messages, however these leave, and on all replicas alike."""

from collections.abc import Callable
from typing import Any

import pytest

from node.broker.queues import commands, engine
from node.broker.queues.commands import QueueConfig
from node.broker.queues.commands.costs import FREE_LANES_MAX
from node.broker.queues.ordering.returned_index import ReturnedIndex
from node.broker.version import Behaviour
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.old_commands import get_one
from tests.broker.queues.driver import Driver, config, enqueue_with, records_of
from tests.broker.queues.whole_state import state_bytes

Q, WORKER, COUNT = 7, 1, 60
TTL_MS = 60_000
KINDS = {"plain": {}, "fair": {"x_fair_by": "routing-key"}, "ordered": {"x_order_by": "routing-key"}}
"""A queue with keys has priorities only in the messages from before it got them."""


def start(version: int = Behaviour.RELEASE_1_2) -> Driver:
    driver = Driver()
    set_version(driver, version)
    driver.queue(Q, config(x_max_priority=255, x_message_ttl=TTL_MS))
    return driver


def set_version(driver: Driver, version: int) -> None:
    for machine in driver.machines.values():
        machine.version = version


def publish(driver: Driver, priority: int) -> list[Any]:
    record = pack_record("", str(priority), BasicProperties(), b"")
    return driver.run(enqueue_with([Q], 1, record, priority=priority))


def fill(driver: Driver) -> None:
    for priority in range(1, COUNT + 1):
        publish(driver, priority)


def return_all(driver: Driver) -> None:
    driver.attach(WORKER)
    driver.run(commands.close_session(0, WORKER))


def lane_count(driver: Driver) -> int:
    """It also compares the replicas with each other, and with one that starts from the store."""
    driver.checkpoint()
    restored = driver.restored()
    assert len({state_bytes(each) for each in (*driver.machines.values(), restored)}) == 1
    return len(restored.stored_queues()[Q].by_priority)


def get_all(driver: Driver) -> None:
    for _ in range(COUNT):
        driver.run(get_one(1, WORKER, WORKER, Q))


WAYS: dict[str, Callable[[Driver], object]] = {
    "purge": lambda driver: driver.run(commands.purge(0, Q)),
    "consume": lambda driver: driver.attach(WORKER),
    "get": get_all,
    "expire": lambda driver: driver.wait(2 * TTL_MS),
}


@pytest.mark.each_choice
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("kind", KINDS)
def test_lanes_end_with_their_messages(kind: str, way: str) -> None:
    driver = start()
    fill(driver)
    return_all(driver)
    driver.run(
        commands.change_queue(
            0, Q, 1, QueueConfig.decode(config(x_message_ttl=TTL_MS, **KINDS[kind])).arguments
        )
    )
    while driver.machine.backfill_pending:
        request = driver.machine.to_backfill(Q, COUNT)
        entries = [(*driver.log[index - 1], offset) for index, offset in request.commands]
        traits = [request.read(data, meta.index, offset, meta.ts) for meta, data, offset in entries]
        driver.run(commands.backfill(Q, request.revision, request.last, traits))
    assert lane_count(driver) == COUNT
    WAYS[way](driver)
    assert driver.machine.counts(Q)[0] == 0
    assert lane_count(driver) <= FREE_LANES_MAX


def test_consumer_that_keeps_up_leaves_few_lanes() -> None:
    driver = start()
    driver.attach(WORKER)
    fill(driver)
    assert lane_count(driver) <= FREE_LANES_MAX


def test_priorities_hold_in_lanes_that_are_opened_again() -> None:
    driver = start()
    fill(driver)
    WAYS["purge"](driver)
    for priority in (5, 200, COUNT, 0, 30):
        publish(driver, priority)
    first = driver.index - 4
    assert [index - first for index, _ in records_of(driver.attach(WORKER), WORKER)] == [1, 2, 4, 0, 3]


def test_index_of_a_fair_queue_opens_no_lane() -> None:
    """It may have stale records, and a replica that has started since has none."""
    queue = start().machine.stored_queues()[Q]
    index = ReturnedIndex()
    index.add([(1, 0, 0, 1, 1, 0, (200, 0, 0))])
    assert (index.find_oldest(queue, 0), len(queue.by_priority)) == (None, 0)


@pytest.mark.parametrize("version", [Behaviour.RELEASE_0_3, Behaviour.RELEASE_1_1])
def test_closed_lanes_leave_no_rows_of_an_earlier_release(version: int) -> None:
    driver = start(version)
    fill(driver)
    return_all(driver)
    fill(driver)
    driver.checkpoint()
    set_version(driver, Behaviour.RELEASE_1_2)
    WAYS["purge"](driver)
    assert lane_count(driver) == 1


def test_earlier_release_keeps_its_lanes() -> None:
    driver = start(Behaviour.RELEASE_1_1)
    fill(driver)
    WAYS["purge"](driver)
    assert len(driver.machine.stored_queues()[Q].by_priority) == COUNT


def test_many_lanes_more_or_fewer_make_a_checkpoint_due(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine, "UNSAVED_LANES_MAX", COUNT - 1)
    driver = start()
    for change in (fill, WAYS["purge"]):
        driver.checkpoint()
        assert not driver.machine.is_save_due
        change(driver)
        assert driver.machine.is_save_due
    driver.checkpoint()
    driver.attach(WORKER)
    fill(driver)
    assert not driver.machine.is_save_due
