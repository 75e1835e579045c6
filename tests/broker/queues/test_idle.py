"""An idle queue, session or consumer is small and cheap, whatever it has been through."""

from collections.abc import Callable
from copy import deepcopy

import pytest

from cluster.replication.state_machine import ApplyContext
from cluster.replication.version import RELEASE_1_0
from node.broker.queues import commands
from node.broker.queues.handlers.arrival import STEP_QUEUES_MAX
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.state import columns
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.rewrite import BackfillFloors
from node.broker.queues.state.runs import LOG_INDEX, PLAIN_TRAITS
from node.broker.queues.state.unused import EMPTY_DICT, EMPTY_LIST, FIFO_LIST_LENGTH_MAX
from node.control.memory_survey import Survey
from tests.broker.queues.driver import Driver, config, enqueue
from tests.counting import counted
from tests.sim.checks.memory import Scale

UIDS = range(1_000, 1_300)
FOR_EVER = mqtt.NEVER_EXPIRES_S
KEPT = {"clean_start": False, "expiry_s": FOR_EVER, "will": b"", "will_delay_s": 0}


def create(driver: Driver) -> None:
    driver.run(*[commands.create_queue(0, uid, config(x_max_length=1_000)) for uid in UIDS])


def bytes_of_each(driver: Driver) -> int:
    """After a checkpoint. The survey must say about the same."""
    driver.checkpoint()
    driver.machine.take_traffic()
    driver.machine.take_flows()
    real_bytes = Scale().weigh([driver.machine])
    assert real_bytes <= Survey(driver.machine).finish().by_holder.total() <= 1.5 * real_bytes
    return (real_bytes - Scale().weigh([driver.machine.blank()])) // len(UIDS)


def test_a_session_shrinks_again_when_its_messages_and_its_client_have_gone() -> None:
    driver = Driver()
    create(driver)
    assert bytes_of_each(driver) < 1_100
    for uid in UIDS:
        driver.run(mqtt.open_session(0, uid, 1, f"device-{uid}", "guest", **KEPT))
    sessions = list(zip(UIDS, driver.machine.state_of(MqttState).sessions.by_uid, strict=True))
    driver.run(*[enqueue(UIDS, 1)] * 3)
    driver.checkpoint()
    driver.run(*[mqtt.attach_session(0, uid, session, uid, uid, window=9) for uid, session in sessions])
    driver.run(*[commands.requeue(uid, [(1, 1)], failed=False) for uid in UIDS])
    driver.run(*[commands.settle(uid, [(1, 4)]) for uid in UIDS])
    assert bytes_of_each(driver) < 2_900
    for uid, session in sessions:
        driver.run(mqtt.end_connection(0, uid, session, has_will=False, expiry_s=FOR_EVER, first_unsent=0))
    assert bytes_of_each(driver) < 1_600
    driver.run(enqueue(UIDS, 1))
    assert bytes_of_each(driver) < 1_800


@pytest.mark.parametrize(("act", "lines_max"), [(Driver.checkpoint, 90), (Driver.restored, 200)])
def test_unused_parts_cost_no_work(act: Callable[[Driver], object], lines_max: int) -> None:
    driver = Driver()
    create(driver)
    driver.checkpoint()
    create(driver)
    with counted() as work:
        act(driver)
    assert work.lines / len(UIDS) < lines_max


def test_the_first_entry_after_a_load_and_the_end_of_a_vhost_can_pause() -> None:
    driver = Driver()
    create(driver)
    driver.run(*[mqtt.open_session(0, uid, 1, str(uid), "guest", **KEPT) for uid in UIDS])
    driver.checkpoint()
    machine = driver.restored()
    for index, command in enumerate([commands.tick(), mqtt.drop_vhost(1)], driver.index + 1):
        assert len(list(machine.apply_in_steps(ApplyContext(index, driver.ts, 1), b"".join(command), 0))) > 3
    assert not machine.state_of(MqttState).vhosts()


def test_a_fanout_can_pause_in_a_group_of_release_1_0() -> None:
    driver = Driver()
    driver.machine.version = RELEASE_1_0
    create(driver)
    meta, command = ApplyContext(driver.index + 1, driver.ts, 1), b"".join(enqueue(UIDS, 2))
    assert len(list(driver.machine.apply_in_steps(meta, command, 0))) >= len(UIDS) // STEP_QUEUES_MAX
    assert {driver.machine.counts(uid)[0] for uid in UIDS} == {2}


def test_blocks_that_only_a_backfill_keeps_are_counted() -> None:
    driver = Driver()
    create(driver)
    before = Survey(driver.machine).finish().by_holder.total()
    floors = driver.machine.stored_queues()[UIDS[0]].backfill_floors = BackfillFloors()
    dropped = columns.encode([range(first, first + 5_000, 5) for first in range(4)])
    floors.of([dropped], 1)
    assert Survey(driver.machine).finish().by_holder.total() >= before + len(dropped)


def test_shared_tables_stay_empty() -> None:
    table, items = deepcopy((EMPTY_DICT, EMPTY_LIST))
    assert table is EMPTY_DICT
    with pytest.raises(AssertionError, match="shared"):
        table[1] = 2
    with pytest.raises(AssertionError, match="shared"):
        items.append(1)
    table |= {1: 2}
    items += [1]
    assert (table, items, EMPTY_DICT, EMPTY_LIST) == ({1: 2}, [1], {}, [])


@pytest.mark.parametrize("take", [Lane.take, Lane.take_undelivered])
def test_a_long_lane_does_not_stay_a_list(take: Callable[..., tuple[int, ...]]) -> None:
    """Each take would move all other runs."""
    lane, count = Lane(0), 2 * FIFO_LIST_LENGTH_MAX
    lane.tail.extend([(index, 0, 0, 1, 0, 0, PLAIN_TRAITS) for index in range(count)])
    for index in range(2 * count):
        assert take(lane, 1)[LOG_INDEX] == index
        lane.tail.append((count + index, 0, 0, 1, 0, 0, PLAIN_TRAITS))
    assert not isinstance(lane.ready, list)
