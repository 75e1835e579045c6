"""With very many queues, bindings and sessions, each costs little, and whatever touches all of them pauses."""

import random
import tracemalloc
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.metadata import changes, fields, rows
from node.broker.metadata.audit import commands as audit
from node.broker.metadata.audit import trail
from node.broker.metadata.mqtt.changes import subscribe
from node.broker.topics.subscriptions import Subscription
from tests.broker.golden_commands import make_change
from tests.broker.metadata.driver import NODE, SESSION, MetadataDriver, exchange, queue
from tests.counting import counted
from tests.sweeps import sweep

BY_GUEST = audit.actor_prefix(audit.Actor("n1", "guest"))
MANY = 1_000
STEP_LINES_MAX = 8_000
Maker = Callable[[int], changes.Parts]


def plain_queue(number: int) -> changes.Parts:
    return queue(f"q{number}", arguments={"x-queue-type": "quorum"})


def exclusive_queue(number: int) -> changes.Parts:
    return queue(f"q{number}", exclusive=True)


def binding(number: int) -> changes.Parts:
    return changes.bind_queue(1, "/", "q", "x", f"site.device{number}.command", {}, SESSION)


def binding_to_own_queue(number: int) -> changes.Parts:
    return changes.bind_queue(1, "/", f"q{number}", "x", "#", {}, SESSION)


def session(number: int, client_id: str = "") -> changes.Parts:
    added = dict.fromkeys((f"devices/{number}/#", "devices/all"), Subscription(1))
    return subscribe(
        1,
        "/",
        client_id or f"device{number}",
        1 << 56,
        generation=1,
        group=1,
        arguments={},
        added=added,
        removed=(),
    )


def add(driver: MetadataDriver, make: Maker, numbers: range) -> None:
    driver.run(*[BY_GUEST + make(number) for number in numbers])
    driver.machine.dependencies.clear()
    driver.effects.clear()


def with_many(*makers: Maker, count: int = MANY) -> MetadataDriver:
    driver = MetadataDriver()
    driver.run(exchange("x", "topic"), queue("q"))
    for make in makers:
        add(driver, make, range(count))
    return driver


def steps_of(driver: MetadataDriver, command: changes.Parts) -> Iterator[None]:
    return driver.machine.apply_in_steps(ApplyContext(99, 0, NODE), b"".join(BY_GUEST + command), 0)


def assert_short(steps: Iterator[Any]) -> None:
    lines, has_ended = [], False
    while not has_ended:
        with counted() as work:
            has_ended = next(steps, "end") == "end"
        lines.append(work.lines)
    assert max(lines) < min(STEP_LINES_MAX * (1 if fields.COMPILED else 3), sum(lines) / 2)


@pytest.fixture(autouse=True)
def small_allowance(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trail, "DECLARATION_RECORDS_MAX", trail.TEMPORARY_RECORDS_MAX)


@pytest.mark.skipif(not fields.COMPILED, reason="the reference codec takes lines of its own")
@pytest.mark.parametrize(("make", "lines_max"), [(plain_queue, 220), (binding, 260), (session, 400)])
def test_one_more_takes_little_work(make: Maker, lines_max: int) -> None:
    steps = steps_of(with_many(make, count=200), make(MANY))
    with counted() as work:
        list(steps)
    assert work.lines < lines_max


@pytest.mark.parametrize(("make", "bytes_max"), [(plain_queue, 650), (binding, 1_100), (session, 1_800)])
def test_each_takes_little_memory(make: Maker, bytes_max: int) -> None:
    driver = with_many(make, count=200)
    tracemalloc.start()
    try:
        for start in range(200, 200 + MANY, 10):
            add(driver, make, range(start, start + 10))
        assert tracemalloc.get_traced_memory()[0] / MANY < bytes_max
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("make", "command"),
    [
        (binding, changes.delete_exchange(1, "/", "x", if_unused=False)),
        (binding, changes.delete_queue(1, (1 << 16) + 1)),
        (session, changes.delete_vhost(1, "/")),
        (lambda number: session(number, "one"), changes.delete_vhost(1, "/")),
        (lambda number: exchange(f"x{number}"), changes.delete_vhost(1, "/")),
        (exclusive_queue, changes.close_session(1, SESSION)),
    ],
)
def test_large_deletion_pauses(make: Maker, command: changes.Parts) -> None:
    assert_short(steps_of(with_many(make), command))


def test_end_of_a_node_pauses() -> None:
    machine = with_many(exclusive_queue, binding_to_own_queue).machine
    assert_short(machine.origin_gone_in_steps(ApplyContext(99, 0, NODE)))
    assert machine.topology.queue_count == 1


def test_message_follows_all_bindings_of_an_exchange_that_is_being_deleted_or_takes_the_alternate() -> None:
    driver = with_many(plain_queue, binding_to_own_queue, count=200)
    driver.exchange("front", "fanout", arguments={"alternate-exchange": "amq.fanout"})
    driver.bind("amq.fanout", "q")
    for key in range(100):
        driver.link("front", "x", str(key))
    steps = steps_of(driver, changes.delete_exchange(1, "/", "x", if_unused=False))
    assert {(len(driver.route("x") or ()), len(driver.route("front") or ())) for _ in steps} == {
        (200, 200),
        (0, 1),
    }


def test_nothing_leads_to_a_missing_queue_while_a_vhost_is_being_deleted() -> None:
    driver = with_many(
        plain_queue, binding_to_own_queue, binding, session, lambda n: session(n, "one"), count=100
    )
    topology, subscribers = driver.machine.topology, driver.machine.subscribers
    for _ in steps_of(driver, changes.delete_vhost(1, "/")):
        assert all(topology.queue("/", name) for name in driver.route("x", "site.device99.command") or ())
        for uid in [uid for found in subscribers.matching("/", "devices/99") for uid in found]:
            assert topology.queue_by_uid(uid) and subscribers.queue(uid)


def test_load_pauses_and_readers_keep_their_references() -> None:
    source, driver = with_many(session), with_many()
    source.run(changes.set_tracing(1, "/", is_on=True))
    machine, loaded = driver.machine, driver.machine.blank()
    topology, traced = machine.topology, machine.vhosts.traced
    assert_short(loaded.restore_in_steps(source.machine.checkpoint(full=True)))
    assert topology.queue_count == 1
    for _ in range(2):  # the second load counts as far as the first
        before = machine.routes_version, machine.accounts.change_count, machine.change_count
        machine.adopt(loaded)
        after = machine.routes_version, machine.accounts.change_count, machine.change_count
        assert all(old < new for old, new in zip(before, after, strict=True))
        loaded = machine.blank()
        loaded.restore(source.machine.checkpoint(full=True))
    assert (topology.queue_count, "/" in traced) == (MANY + 1, True)
    driver.run(changes.delete_vhost(1, "/"))
    assert (machine.subscribers.subscription_count, "/" in traced) == (0, False)


def test_checkpoint_is_taken_in_parts() -> None:
    machine = with_many(session).machine
    assert_short(iter(machine.take_early_rows, []))
    assert len(machine.checkpoint(full=False)) <= rows.CHECKPOINT_STEP_ROWS + 1


@pytest.mark.parametrize("seed", sweep(range(5), sample=[0]))
def test_early_rows_and_checkpoints_add_up_while_commands_go_on(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rows, "CHECKPOINT_STEP_ROWS", 2)
    rng, driver, store = random.Random(seed), MetadataDriver(), dict[bytes, bytes | None]()
    for _ in range(40):
        for _ in range(rng.randrange(60)):
            driver.now_ms += trail.WINDOW_MS // 100
            driver.run(BY_GUEST + make_change(rng))
            store.update(driver.machine.take_early_rows() if rng.random() < 0.2 else ())
        store.update(driver.machine.checkpoint(full=False))
        saved = sorted([(key, value) for key, value in store.items() if value is not None])
        assert saved == driver.machine.checkpoint(full=True)
        if rng.random() < 0.2:
            driver.machine.restore(saved)
