"""The queues of a fanout share its deduplication ids, and each still remembers exactly its own."""

import random
from collections.abc import Sequence
from typing import Any

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.queues import commands
from node.broker.queues.commands.dedup_ids import pack_digests
from node.broker.queues.commands.forgetting import RememberedState, forget
from node.broker.queues.handlers import publishing
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.rows import encode_unpacked, has_dedup_ids
from node.broker.queues.state.id_pool import PAGE_KEY_PREFIX
from node.broker.version import NEWEST, Behaviour
from tests.broker.queues.driver import Driver, config, enqueue_with
from tests.broker.queues.state.dedup_ids import uuids
from tests.broker.queues.whole_state import state_bytes
from tests.counting import counted
from tests.sim.checks.memory import Scale
from tests.sweeps import sweep

ARGUMENTS: list[dict[str, Any]] = [
    {},
    *[{"x_dedup_max": count} for count in (1, 70, 300, 600)],
    {"x_dedup_window": "1s"},
    {"x_dedup_window": "3s", "x_dedup_max": 400},
    {"x_dedup_max": 200, "x_queue_type": "stream"},
    {"x_dedup_by": "id"},
    {"x_dedup_by": "id", "x_dedup_max": 300},
    {"x_dedup_max": 200, "x_max_length": 150, "x_overflow": "reject-publish"},
]


def with_queues(arguments: Sequence[dict[str, Any]], version: int = NEWEST) -> Driver:
    driver = Driver()
    driver.machines = {1: driver.machine}
    driver.machine.version = version
    driver.run(*[commands.create_queue(0, uid, config(**each)) for uid, each in enumerate(arguments, 1)])
    return driver


def publish(uids: Sequence[int], ids: Sequence[bytes]) -> commands.Parts:
    return enqueue_with(uids, len(ids), dedup_ids=tuple(ids))


def pages_of(driver: Driver) -> list[bytes]:
    driver.checkpoint()
    return [value for key, value in driver.store.items() if key.startswith(PAGE_KEY_PREFIX)]


def exported_ids(machine: QueueMachine, uid: int) -> dict[bytes, bytes]:
    rows = machine.export_rows(uid).items()
    return {key: encode_unpacked(key, value) for key, value in rows if has_dedup_ids(key)}


def random_entry(rng: random.Random, step: int) -> list[commands.Parts]:
    uids = rng.sample(range(1, len(ARGUMENTS) + 1), rng.choice((1, 3, 8, 9)))
    ids = [b"%d.%d" % (step, at) for at in range(rng.choice((1, 2, 30, 150)))]
    if rng.random() < 0.5:
        ids = [
            rng.choice((b"", each, b"%d.%d" % (step - rng.randrange(9), rng.randrange(40)))) for each in ids
        ]
    published = publish(uids, ids)
    if rng.random() < 0.7:
        entries = [each and pack_digests(each + rng.choice((b"a", b"b")), each, each) for each in ids]
        published = enqueue_with(uids, len(ids), dedup_ids=tuple(entries), has_digests=True)
    created = commands.create_queue(0, uids[0], config(**ARGUMENTS[uids[0] - 1]))
    others = [
        [commands.purge(0, len(ARGUMENTS))],
        [forget(0, uids[0], RememberedState.DEDUP_IDS)],
        [commands.delete_queue(0, uids[0], if_unused=False, if_empty=False), created],
        [publish(uids, ids)],
    ]
    return [published, *(rng.choice(others) if rng.random() < 0.3 else ())]


@pytest.mark.parametrize("seed", sweep(range(8), sample=[0]))
def test_queues_remember_the_same_with_and_without_the_pool(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng, pooled, plain = random.Random(seed), with_queues(ARGUMENTS), with_queues(ARGUMENTS)
    uids = range(1, len(ARGUMENTS) + 1)
    for step in range(80):
        entry, effects = random_entry(rng, step), []
        pooled.ts = plain.ts = plain.ts + rng.choice((0, 0, 40, 400))
        for driver, queues_min in ((pooled, 2), (plain, 99)):
            monkeypatch.setattr(publishing, "QUEUES_MIN", queues_min)
            effects.append(driver.run(*entry))
        assert effects[0] == effects[1]
        if rng.random() < 0.3:
            pooled.checkpoint()
            if rng.random() < 0.5:
                pooled.machines[1] = pooled.restored()
            assert state_bytes(pooled.machine) == state_bytes(plain.machine)
    assert all(exported_ids(pooled.machine, uid) == exported_ids(plain.machine, uid) for uid in uids)
    assert pages_of(pooled)
    pooled.run(*[forget(0, uid, RememberedState.DEDUP_IDS) for uid in uids])
    assert not pages_of(pooled)


def test_queues_with_different_ids_share_the_others_also_in_the_store_and_after_a_restart() -> None:
    rng, driver, uids, ids = random.Random(0), with_queues([{}] * 60), range(1, 61), uuids(3000)
    driver.run(*[publish([uid], uuids(uid % 3 + 1, uid)) for uid in uids])
    driver.run(*[publish(rng.sample(uids, 50), ids[at : at + 50]) for at in range(0, len(ids), 50)])
    driver.checkpoint()
    assert sum(map(len, driver.store.values())) < 2 * 50 * len(ids)
    for machine in (driver.machine, driver.restored()):
        windows = [queue.dedup_window for queue in machine.stored_queues().values()]
        assert Scale().weigh(windows) < 4 * 50 * len(ids)


def test_a_quiet_fanout_keeps_no_ids_of_a_busy_one() -> None:
    driver = with_queues([{}] * 16)
    for seed in range(10):
        driver.run(publish(range(1, 9), uuids(63, seed)), publish(range(9, 17), [b"%d" % seed]))
    driver.run(*[forget(0, uid, RememberedState.DEDUP_IDS) for uid in range(1, 9)])
    assert sum(map(len, pages_of(driver))) <= 10 * 20


def test_a_shard_opens_after_an_operator_has_cleared_the_ids_that_a_recovery_had_ended() -> None:
    driver, uids = with_queues([{"x_max_length": 0, "x_dead_letter_exchange": ""}] * 8), range(1, 9)
    driver.run(publish(uids, [b"id"]))
    driver.run(*[commands.dead_letters_done(uid, 1) for uid in uids], commands.drop_all_sources())
    assert pages_of(driver)
    driver.run(*[forget(0, uid, RememberedState.DEDUP_IDS) for uid in uids])
    assert not pages_of(driver)
    assert state_bytes(driver.restored()) == state_bytes(driver.machine)


def test_a_group_that_release_1_1_must_read_has_no_pool() -> None:
    driver = with_queues([{}] * 8, Behaviour.RELEASE_1_1)
    driver.run(publish(range(1, 9), uuids(3)))
    assert not pages_of(driver)


@pytest.mark.parametrize(("queues", "version"), [(7, NEWEST), (16, NEWEST), (16, Behaviour.RELEASE_1_1)])
def test_a_step_counts_messages_times_queues(queues: int, version: int) -> None:
    machine = with_queues([{}] * queues, version).machine
    data = b"".join(publish(range(1, queues + 1), uuids(400)) * 2)
    steps, has_ended = machine.apply_in_steps(ApplyContext(99, 99, 1), data, 0), False
    while not has_ended:
        with counted() as work:
            has_ended = next(steps, "end") == "end"
        assert work.lines < 60 * 400  # one queue takes some 45 for each message
