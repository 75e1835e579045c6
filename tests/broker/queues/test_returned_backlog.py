"""A backlog stays packed when it comes back, whatever the kind of its queue and the way of its return."""

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.argument_tables import encode_table
from node.broker.queues import commands
from node.broker.queues.checkpoint import layout
from node.broker.queues.commands import QueueConfig
from node.broker.queues.ordering import fair_order
from node.broker.queues.ordering.kind import order_of
from node.broker.queues.state import returned, sorted_records
from node.broker.version import Behaviour
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.driver import Driver, config, enqueue_with, records_of
from tests.broker.queues.whole_state import state_bytes, unbalanced
from tests.counting import counted
from tests.sim.checks.memory import Scale

Q, WORKER = 7, 1
JOBS = 1_500
JOB_BYTES_MAX = 130
"""With what a queue of any length has. One run as a tuple takes more."""
FAIR = {"x_fair_by": "routing-key"}
KINDS = {
    "fair": FAIR,
    "ordered": {"x_order_by": "routing-key"},
    "fair and ordered": FAIR | {"x_order_by": "routing-key"},
    "with a rate for keys": FAIR | {"x_key_delivery_rate": "1/D"},
    "with a limit for keys": FAIR | {"x_key_max_unacked": 1},
    "with a limit in bytes": {"x_max_length_bytes": 1 << 30},
    "with priorities": {"x_max_priority": 3, "x_max_length_bytes": 1 << 30},
}
WAYS = {
    "nack": {},
    "close": {},
    "timeout": {"x_consumer_timeout": 60_000},
    "retry": {"x_delayed_retry_type": "all", "x_delayed_retry_min": 1_000},
}
QUICK = {
    ("fair", "nack"),
    ("ordered", "retry"),
    ("with a rate for keys", "close"),
    ("with priorities", "timeout"),
}


@pytest.fixture(autouse=True)
def _few_loose_items(monkeypatch):
    monkeypatch.setattr(fair_order, "RANKED_KEYS_MAX", 32)
    monkeypatch.setattr(sorted_records, "DICT_ITEMS_MAX", 32)
    monkeypatch.setattr(returned, "BLOCK_RUNS", 64)


def returned_backlog(arguments, way="nack", jobs=JOBS, version=None):
    """Each job has its own key, and another size than its neighbours. So it is a run of its own."""
    driver = Driver()
    del driver.machines[2]
    driver.machine.version = version or driver.machine.version
    driver.queue(Q, config(**arguments, **WAYS[way]))
    for start in range(0, jobs, 100):
        records = [pack_record("", str(start + at), BasicProperties(), bytes(at % 2)) for at in range(100)]
        driver.run(
            enqueue_with([Q], 100, b"".join(records), priority=start % 3 * ("x_max_priority" in arguments))
        )
    driver.attach(WORKER)
    assert driver.machine.counts(Q)[:2] == (0, jobs)
    if way == "close":
        driver.run(commands.close_session(0, WORKER))
    elif way != "timeout":
        driver.run(commands.detach(0, WORKER), commands.requeue(WORKER, [(1, jobs)], failed=True))
    if way == "retry" and jobs == JOBS:
        driver.checkpoint()
        assert max(weight_of(driver.machine), weight_of(driver.restored())) < JOB_BYTES_MAX * JOBS
    driver.wait(61_000)
    assert driver.machine.counts(Q)[:2] == (jobs, 0)
    return driver


def weight_of(machine):
    queue = machine.stored_queues()[Q]
    return Scale().weigh([queue], without=[queue.observer])


@pytest.mark.parametrize(
    ("kind", "way"),
    [
        pytest.param(kind, way, marks=() if (kind, way) in QUICK else pytest.mark.long)
        for kind in KINDS
        for way in WAYS
    ],
)
def test_returned_backlog_is_packed_also_after_a_restart(kind, way):
    driver = returned_backlog(KINDS[kind], way)
    assert weight_of(driver.machine) < JOB_BYTES_MAX * JOBS
    driver.checkpoint()
    driver.machines[1] = driver.restored()
    assert weight_of(driver.machine) < JOB_BYTES_MAX * JOBS
    driver.wait(86_400_000)
    effects = driver.attach(2)
    while driver.machine.leader_tasks().unfinished:
        effects += driver.wait(1)
    assert len(set(records_of(effects, 2))) == JOBS


def test_keys_take_the_same_turns_however_few_have_a_rank(monkeypatch):
    turns = []
    for ranked_max in (0, 1_000):
        monkeypatch.setattr(fair_order, "RANKED_KEYS_MAX", ranked_max)
        driver = returned_backlog(FAIR, jobs=100)
        effects = driver.attach(2, prefetch=30)
        for first in range(1, 250, 7):
            effects += driver.run(commands.requeue(2, [(first, first + 6)], failed=True))
        turns.append(records_of(effects, 2))
    assert turns[0] == turns[1]
    assert len(set(turns[0][:100])) == 100


def longest_step(driver, command):
    """Its share of the command's work."""
    data, lines = b"".join(command), []
    steps = driver.machine.apply_in_steps(ApplyContext(driver.index + 1, driver.ts + 1, 1), data, 0)
    while True:
        with counted() as work:
            has_ended = next(steps, True)
        lines.append(work.lines)
        if has_ended:
            return max(lines) / sum(lines)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (KINDS["ordered"], {"x-fair-by": "routing-key", "x-order-by": "routing-key"}),
        (FAIR, {"x-fair-by": "routing-key", "x-max-length": JOBS // 3}),
    ],
    ids=["new", "stale"],
)
def test_index_of_returned_messages_is_built_in_steps(before, after, monkeypatch):
    monkeypatch.setattr(fair_order, "BLOCK_RUNS", 32)
    monkeypatch.setattr(fair_order, "STALE_ITEMS_ALLOWED", 0)
    driver = returned_backlog(before)
    assert longest_step(driver, commands.change_queue(1, Q, 1, encode_table(after))) < 0.5
    order = order_of(driver.machine.stored_queues()[Q])
    assert order._returned.count == driver.machine.counts(Q)[0]


def test_checkpoint_writes_only_the_blocks_that_have_changed():
    driver = returned_backlog(FAIR)
    driver.checkpoint()
    driver.attach(2, prefetch=3)
    assert sum(len(value or b"") for _, value in driver.machine.checkpoint(full=False)) < 3_000


@pytest.mark.parametrize(
    "limit", [{"x_delivery_limit": 0}, {"x_max_length": 0}, {"x_message_ttl": 100_000}], ids=str
)
def test_returned_backlog_leaves_in_blocks(limit):
    arguments = FAIR | {"x_dead_letter_exchange": "dead"}
    driver = returned_backlog(arguments | (limit if "x_message_ttl" in limit else {}), jobs=300)
    driver.checkpoint()
    driver.run(commands.change_queue(0, Q, 1, QueueConfig.decode(config(**arguments, **limit)).arguments))
    driver.wait(100_000)
    outbox = driver.machine.stored_queues()[Q].outbox
    assert (outbox.run_count, outbox.unpacked_count, unbalanced(driver.machine)) == (300, 0, "")


def test_rows_of_release_1_1_open_packed_and_become_blocks_after_the_upgrade():
    driver = returned_backlog(FAIR, version=Behaviour.RELEASE_1_1)
    for version, section in (
        (Behaviour.RELEASE_1_1, layout.RETURNED),
        (Behaviour.RELEASE_1_2, layout.RETURNED_BLOCK),
    ):
        driver.machine.version = version
        driver.attach(version, prefetch=3)
        driver.checkpoint()
        sections = {layout.QUEUE_KEY.unpack_from(key)[2] for key in driver.store if key[:1] == b"Q"}
        assert sections & {layout.RETURNED, layout.RETURNED_BLOCK} == {section}
        before, driver.machines[1] = driver.machine, driver.restored()
        assert state_bytes(driver.machine) == state_bytes(before)
        assert weight_of(driver.machine) < JOB_BYTES_MAX * JOBS
