"""By default, an id that newer ones have displaced stays for five minutes, within a bound for the shard."""

import random
from collections.abc import Sequence

import pytest

from cluster.replication.steps import finish
from node.broker.argument_tables import encode_table
from node.broker.queues import commands
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.dedup_summary import DISPLACED_MS, IDS_MAX
from node.broker.queues.moves import commands as moving
from node.broker.queues.state import dedup, id_timers
from node.broker.queues.state.digest_log import IDS_PER_CHUNK
from node.broker.version import Behaviour
from tests.broker.queues.copying import copy_of
from tests.broker.queues.driver import Driver, config, enqueue_with
from tests.broker.queues.state.dedup_ids import saved_rows, stored, uuids
from tests.broker.queues.whole_state import state_bytes
from tests.sweeps import sweep

LATEST = 2 * IDS_PER_CHUNK
BOUND = 8 * IDS_PER_CHUNK


@pytest.fixture
def small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dedup, "IDS_MAX", LATEST)
    monkeypatch.setattr(id_timers, "DISPLACED_IDS_MAX", BOUND)


def with_queues(uids: Sequence[int] = (7,), **arguments: str) -> Driver:
    driver = Driver()
    for uid in uids:
        driver.queue(uid, config(**arguments))
    return driver


def publish(driver: Driver, uids: Sequence[int], ids: Sequence[bytes]) -> None:
    driver.run(enqueue_with(uids, len(ids), dedup_ids=tuple(ids)))


def remembered(driver: Driver, *uids: int) -> list[int]:
    return [len(driver.machine.stored_queues()[uid].dedup_window) for uid in uids]


def restart(driver: Driver) -> None:
    driver.checkpoint()
    driver.machines[1] = driver.restored()
    assert state_bytes(driver.machine) == state_bytes(driver.machines[2])


def skip_outage(driver: Driver, length_ms: int) -> None:
    driver.ts += length_ms
    for machine in driver.machines.values():
        finish(machine.skip_outage(driver.ts - length_ms, driver.ts))


@pytest.mark.each_choice
@pytest.mark.parametrize("queues", [1, 10])
@pytest.mark.parametrize("kind", ["classic", "stream"])
def test_busy_queue_knows_a_resend_for_five_minutes_and_its_latest_ids_for_good(
    kind: str, queues: int
) -> None:
    uids, ids = range(7, 7 + queues), uuids(IDS_MAX + 10 * IDS_PER_CHUNK)
    driver = with_queues(uids, x_queue_type=kind)
    publish(driver, uids, ids)
    restart(driver)
    driver.wait(DISPLACED_MS - 2)
    publish(driver, uids, ids[:100])
    assert [driver.machine.counts(uid)[0] for uid in uids] == [len(ids)] * queues
    while driver.machine.due_ts:
        driver.wait(1_000)
    assert len(saved_rows(driver)) == queues * IDS_MAX // IDS_PER_CHUNK
    restart(driver)
    assert stored(driver, ids[-IDS_MAX - 1 :]) == 1


def test_shard_that_release_1_2_must_follow_keeps_only_the_latest_ids() -> None:
    driver, ids = with_queues(), uuids(IDS_MAX + IDS_PER_CHUNK)
    driver.machine.version = Behaviour.RELEASE_1_2
    stored(driver, ids)
    assert stored(driver, ids[:1]) == 1


@pytest.mark.usefixtures("small")
def test_at_the_bound_the_oldest_of_the_shard_go_and_every_message_is_stored() -> None:
    driver = with_queues((7, 8, 9))
    for uid in (8, 7, 9):
        publish(driver, [uid], uuids(LATEST + BOUND // 2))
        driver.wait(1_000)
        restart(driver)
    assert remembered(driver, 8, 7, 9) == [LATEST, LATEST + BOUND // 2, LATEST + BOUND // 2]
    assert [driver.machine.dedup_ids(uid).evicted_early for uid in (8, 7)] == [BOUND // 2, 0]
    ids = uuids(10 * BOUND, seed=1)
    assert stored(driver, ids) == len(ids)
    assert remembered(driver, 8, 7, 9) == [LATEST, LATEST + BOUND, LATEST]
    assert stored(driver, ids[-LATEST - BOUND - 1 :]) == 1


@pytest.mark.usefixtures("small")
def test_ids_that_a_queue_has_asked_for_and_those_of_a_deleted_one_do_not_count() -> None:
    driver = with_queues((7, 8))
    driver.queue(9, config(x_dedup_window="1h"))
    publish(driver, [8, 9], uuids(LATEST + BOUND))
    driver.run(commands.delete_queue(1, 8, if_unused=False, if_empty=False))
    publish(driver, [7, 9], uuids(LATEST + BOUND, seed=1))
    assert remembered(driver, 7, 9) == [LATEST + BOUND, 2 * (LATEST + BOUND)]


@pytest.mark.usefixtures("small")
def test_queues_of_a_fanout_count_a_shared_id_once() -> None:
    uids, ids = range(1, 21), uuids(LATEST + IDS_PER_CHUNK)
    driver = with_queues(uids)
    publish(driver, uids, ids)
    assert remembered(driver, *uids) == [len(ids)] * len(uids)
    for seed in range(1, 30):
        driver.ts += 1_000
        publish(driver, uids, uuids(len(ids), seed))
    assert max(remembered(driver, *uids)) < LATEST + BOUND
    assert driver.machine._engine.id_pool.count < LATEST + BOUND


@pytest.mark.usefixtures("small")
def test_displaced_ids_do_not_age_in_an_outage() -> None:
    driver, ids = with_queues(), uuids(LATEST + BOUND)
    stored(driver, ids)
    driver.wait(DISPLACED_MS - 10_000)
    skip_outage(driver, 10 * DISPLACED_MS)
    restart(driver)
    driver.wait(9_000)
    assert stored(driver, ids) == 0
    driver.wait(2_000)
    assert remembered(driver, 7) == [LATEST]


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("skew_ms", [-3_600_000, 3_600_000])
def test_displaced_ids_move_with_their_age_and_join_the_bound_of_the_target(skew_ms: int) -> None:
    source, target, ids = with_queues(), with_queues([8]), uuids(LATEST + BOUND)
    source.ts, target.ts = 10**7, 10**7 + skew_ms
    stored(source, ids)
    source.ts += DISPLACED_MS - 10_000
    publish(target, [8], ids[: LATEST + IDS_PER_CHUNK])
    source.run(commands.purge(1, 7), moving.stop_publishing(1, 7, 1), moving.seal_backlog(1, 7, 1, 2))
    target.run(*copy_of(source, 7, 1))
    restart(target)
    target.wait(9_000)
    assert remembered(target, 7, 8) == [len(ids) - IDS_PER_CHUNK, LATEST + IDS_PER_CHUNK]
    assert stored(target, ids[IDS_PER_CHUNK:]) == 0
    target.wait(2_000)
    assert remembered(target, 7, 8) == [LATEST, LATEST + IDS_PER_CHUNK]


@pytest.mark.usefixtures("small")
@pytest.mark.parametrize("seed", sweep(range(6), sample=[0]))
def test_replica_that_restarts_evicts_the_same_ids(seed: int) -> None:
    uids, rng = range(1, 11), random.Random(seed)
    driver = with_queues(uids)
    for step in range(120):
        uid, chance = rng.choice(uids), rng.random()
        driver.ts += rng.choice((0, 0, 700, 20_000))
        if chance < 0.7:
            ids = [b"%d.%d" % (step - rng.randrange(2), at) for at in range(rng.choice((1, 90, 600)))]
            publish(driver, rng.sample(uids, rng.choice((1, 2, 8, 10))), ids)
        elif chance < 0.85:
            table = rng.choice(({}, {}, {"x-dedup-window": "1m"}, {"x-dedup-max": 900}))
            driver.run(commands.change_queue(1, uid, driver.index + 1, encode_table(table)))
        elif chance < 0.88:
            driver.run(forget(1, uid, RememberedState.DEDUP_IDS))
        elif chance < 0.91:
            driver.run(commands.delete_queue(1, uid, if_unused=False, if_empty=False))
            driver.queue(uid)
        elif chance < 0.95:
            skip_outage(driver, 100_000)
        else:
            driver.run(moving.stop_publishing(1, uid, step + 1), moving.seal_backlog(1, uid, step + 1, 2))
            restart(driver)
            driver.run(moving.keep_queue(1, uid, step + 1))
        if rng.random() < 0.3:
            restart(driver)
    restart(driver)
