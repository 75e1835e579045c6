"""A fanout in bulk ends like one that goes queue by queue, and takes less work and memory."""

import random
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

import pytest

from cluster.replication.state_machine import ApplyContext, RelayedEffects
from node.broker.effects import Deliver, DeliverMany, Reply
from node.broker.queues import commands
from node.broker.queues.commands import Parts
from node.broker.queues.commands.consuming import ACK_STRUCT
from node.broker.queues.commands.special_ids import LINKED, NO_REFUSAL_EXPECTED_BIT
from node.broker.queues.fanout import enqueue as fanout
from node.broker.queues.fanout import loops, loops_reference
from node.broker.queues.handlers import publishing
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.rows import has_dedup_ids
from node.broker.queues.sizes import count_queue_memory
from node.broker.queues.state import consumer, lane
from node.broker.queues.state.id_pool import PAGE_KEY_PREFIX
from node.sizes import Holder, Sizes
from tests.broker.old_commands import get_one
from tests.broker.queues.driver import Driver, config, enqueue, enqueue_with, packed
from tests.broker.queues.whole_state import state_bytes, unbalanced
from tests.counting import counted
from tests.sim.checks.memory import Scale
from tests.sweeps import sweep

ARGUMENTS: list[dict[str, Any]] = [
    *[{}] * 4,
    {"x_max_length": 1000},
    {"x_max_length": 9},
    {"x_max_length": 4, "x_message_ttl": 90},
    {"x_max_length": 0},
    {"x_max_length": 6, "x_dead_letter_exchange": "dead"},
    {"x_max_length": 7, "x_overflow": "reject-publish"},
    {"x_max_length_bytes": 90},
    {"x_max_length_bytes": 90, "x_overflow": "reject-publish"},
    {"x_message_ttl": 40},
    {"x_message_ttl": 0},
    {"x_max_priority": 2},
    {"x_max_priority": 3, "x_max_length": 12, "x_message_ttl": 70},
    {"x_expires": 300},
    {"x_single_active_consumer": True},
    {"x_consumer_timeout": 60},
    {"x_retain_acked": "1h"},
    {"x_order_by": "routing-key"},
    {"x_queue_type": "stream"},
    {"x_dedup_max": 5},
    {"x_dedup_window": "1s"},
]
UIDS = range(1, len(ARGUMENTS) + 1)
OPTIONS: list[dict[str, Any]] = [
    *[{}] * 8,
    {"priority": 3},
    {"priority": 1, "ttl_ms": 60},
    {"ttl_ms": 25},
    {"ttl_ms": 0},
    {"delay_ms": 10},
    *[{"source_uid": 99}, {"source_uid": LINKED | 98}] * 2,
]


def _publish(rng: random.Random, index: int) -> Iterator[Parts]:
    uids, options = rng.sample([*UIDS, 1, 99], rng.randint(6, len(UIDS))), rng.choice(OPTIONS)
    has_ids = rng.random() < 0.3
    for _ in range(rng.choice((1, 1, 2, 5))):
        count, request_id = (
            rng.choice((1, 1, 1, 2, 3)),
            rng.choice((0, 5, 6, NO_REFUSAL_EXPECTED_BIT, NO_REFUSAL_EXPECTED_BIT + 7)),
        )
        records = b"".join([packed(1, rng.choice((0, 1, 10, 10, 10))) for _ in range(count)])
        if "source_uid" in options:
            options = options | {
                "source_seq": index + rng.randrange(6),
                "source_low": rng.choice((0, index + 1)),
            }
        if has_ids:
            options = options | {"dedup_ids": tuple([b"%d" % rng.randrange(60) for _ in range(count)])}
        count += 50 * (rng.random() < 0.03)  # malformed
        yield (enqueue_with if options else enqueue)(uids, count, records, request_id=request_id, **options)


def _acks(rng: random.Random, machine: QueueMachine, origin: int) -> Parts:
    acks = [999, 1, 1]
    for (node, number), (holder, _) in sorted(machine._engine.consumers.by_key.items()):
        first, last = holder.first_unacked_id(1), holder.next_id - 1
        ranges = [*[(first, last)] * 4, (first, first), (last, last), (0, 2**64 - 1), (last, first)]
        for pair in rng.sample(ranges, rng.choice((0, 1, 1, 1, 2))) if node == origin else ():
            acks += (number, *pair)
    return commands.settle_many(acks)


def _attach(number: int, uid: int, prefetch: int = 0, *, no_ack: bool = False, priority: int = 0) -> Parts:
    return commands.attach(
        0, number, number, uid, prefetch=prefetch, no_ack=no_ack, exclusive=False, priority=priority
    )


def _other(rng: random.Random) -> Parts:
    uid = rng.choice(UIDS)
    number, prefetch = 100 * rng.randrange(2) + uid, rng.choice((0, 0, 1, 3, 20))
    choices = [
        *[_attach(number, uid, prefetch, no_ack=rng.random() < 0.2, priority=rng.random() < 0.2)] * 5,
        commands.detach(0, number),
        commands.close_session(0, number),
        commands.requeue(number, [(1, 1000)], failed=True),
        commands.set_read_ahead(number, 4),
        commands.resize_window(number, rng.choice((0, 2, 2**64 - 1))),
        get_one(0, number, 200 + uid, uid),
        commands.purge(0, uid),
        commands.pause_queue(0, uid, is_paused=rng.random() < 0.2, by="ann"),
    ]
    return rng.choice(choices)


def _settle_singly(engine: Any, origin: int, acks: bytes, settle: Any) -> None:
    for number, first, last in ACK_STRUCT.iter_unpack(acks):
        settle(engine, (origin, number), (first, last))


def _as_seen(effects: list[Any]) -> dict[object, Any]:
    """What each consumer gets, in its order, and the replies in theirs."""
    seen: dict[object, Any] = defaultdict(list)
    for effect in effects:
        if isinstance(effect, RelayedEffects):
            seen["relayed"] = _as_seen(effect.by_origin[2])
        elif isinstance(effect, Deliver | DeliverMany):
            for each in effect.each() if isinstance(effect, DeliverMany) else [effect]:
                seen[each.consumer] += each.slices
        else:
            seen[type(effect), None if isinstance(effect, Reply) else effect.consumer].append(effect)
    return seen


def _without_ids(rows: dict[bytes, Any]) -> dict[bytes, Any]:
    """Only a fanout pools them. `_outcome` compares them in one form."""
    return {
        key: value
        for key, value in rows.items()
        if key[:1] != PAGE_KEY_PREFIX and not (key[:1] == b"Q" and has_dedup_ids(key))
    }


def _outcome(machine: QueueMachine) -> tuple[object, ...]:
    assert not unbalanced(machine)
    queues = machine._engine.queues.values()
    assert all(0 < queue.due_ts <= due for queue in queues if (due := queue.next_due()))
    sums = {queue.uid: (queue.stored_bytes, queue.ready_bytes, queue.unacked_count) for queue in queues}
    counts = dict(machine.live()), machine.take_traffic(), machine.take_enqueued_count()
    return state_bytes(machine), sums, counts, sorted(machine.take_dead()), machine.leader_tasks()


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_bulk_leaves_the_state_and_the_effects_of_single_steps(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fanout, "SPREAD_STEP_QUEUES_MAX", 9)
    monkeypatch.setattr(fanout, "COMMANDS_MAX", 4)
    monkeypatch.setattr(lane, "BLOCK_RUNS", 4)
    monkeypatch.setattr(consumer, "HELD_SHIFT", 4)
    rng, now, bundled = random.Random(seed), 1000, 0
    single, reference, built = machines = [QueueMachine(1) for _ in range(3)]
    ways = [
        (single, 1 << 20, None, _settle_singly),
        (reference, fanout.QUEUES_MIN, loops_reference.spread, loops_reference.settle_each),
        (built, fanout.QUEUES_MIN, loops.spread, loops.settle_each),
    ]
    batch = [commands.create_queue(0, uid, config(**each)) for uid, each in enumerate(ARGUMENTS, 1)]
    for index in range(1, 100):
        origin, now = rng.randint(1, 2), now + rng.choice((0, 1, 5, 20))
        for _ in range(rng.randint(1, 4)):
            batch += rng.choice(
                ([*_publish(rng, index)], [_acks(rng, single, origin)], [_other(rng), _other(rng)])
            )
        data, batch, effects = b"".join(map(b"".join, batch)), [], []
        for machine, queues_min, spread, settle_each in ways:
            monkeypatch.setattr(publishing, "QUEUES_MIN", queues_min)
            monkeypatch.setattr(loops, "spread", spread)
            monkeypatch.setattr(loops, "settle_each", settle_each)
            machine.relayed = (2,)
            effects.append(machine.apply(ApplyContext(index, now, origin), data, 0))
        bundled += DeliverMany in map(type, effects[1])
        assert (effects[2], built.take_flows()) == (effects[1], reference.take_flows())
        assert _as_seen(effects[1]) == _as_seen(effects[0])
        if rng.random() < 0.4:
            assert _outcome(single) == _outcome(reference) == _outcome(built)
            rows = [dict(machine.checkpoint(full=False)) for machine in machines]
            assert rows[1] == rows[2]
            assert _without_ids(rows[0]) == _without_ids(rows[1])
    assert bundled


def _many_queues(count: int, arguments: dict[str, Any]) -> tuple[Driver, range]:
    driver, uids = Driver(), range(1, count + 1)
    del driver.machines[2]
    driver.run(*[commands.create_queue(0, uid, config(**arguments)) for uid in uids])
    return driver, uids


@pytest.mark.parametrize(
    ("arguments", "options"),
    [
        ({}, {}),
        ({"x_max_length": 60}, {}),
        ({"x_max_length_bytes": 1 << 20, "x_overflow": "reject-publish"}, {}),
        ({"x_message_ttl": 60_000}, {}),
        ({"x_max_priority": 5}, {"priority": 2}),
        ({"x_order_by": "routing-key"}, {}),
        ({"x_queue_type": "stream"}, {}),
        ({}, {"delay_ms": 60_000}),
    ],
)
def test_a_backlog_takes_a_few_bytes_in_each_queue(
    arguments: dict[str, Any], options: dict[str, Any]
) -> None:
    driver, uids = _many_queues(80, arguments)
    queues, weights = driver.machine._engine.queues.values(), []
    for count in (1, 4, 60):
        if count == 4:
            driver.checkpoint()
        for _ in range(count):
            driver.run(enqueue_with(uids, 1, packed(1, 300), **options))
        sizes = Sizes()
        for queue in queues:
            count_queue_memory(queue, sizes)
        weights.append((Scale().weigh(queues), sizes.by_holder[Holder.MESSAGE_INDEX]))
    real, reported = [(after - before) / (60 * len(uids)) for before, after in zip(*weights[1:], strict=True)]
    assert real < 20 and reported < 20


def test_a_burst_for_many_consumers_is_one_effect_and_is_assigned_at_once() -> None:
    driver, uids = _many_queues(200, {"x_max_length": 1000})
    driver.run(*[_attach(uid, uid) for uid in uids])
    (effect,) = driver.run(*[enqueue(uids, 1, request_id=0)] * 50)
    assert isinstance(effect, DeliverMany)
    assert (effect.consumers, len(effect.slices)) == (list(uids), 50)


@pytest.mark.skipif(not loops.COMPILED, reason="the loops are not built")
@pytest.mark.parametrize("arguments", [{}, {"x_max_length": 1000}, {"x_message_ttl": 60_000}])
def test_a_receiver_costs_hardly_a_line_of_python(arguments: dict[str, Any]) -> None:
    driver, uids = _many_queues(400, arguments)
    driver.run(*[_attach(uid, uid) for uid in uids[::2]], enqueue(uids, 1))
    batch = enqueue(uids, 1), commands.settle_many([each for uid in uids[::2] for each in (uid, 1, 2)])
    with counted() as work:
        driver.run(*batch)
        driver.machine.take_flows()
    assert (driver.machine.counts(1), driver.machine.counts(2)) == ((0, 0, 1), (2, 0, 0))
    assert work.lines < 3 * len(uids)


def test_streams_at_different_offsets_keep_a_backlog_packed() -> None:
    driver, uids = _many_queues(10, {"x_queue_type": "stream"})
    driver.run(*[enqueue([uid], uid) for uid in uids])
    queues = driver.machine._engine.queues.values()
    before = Scale().weigh(queues)
    for _ in range(200):
        driver.run(enqueue(uids, 1, packed(1, 300)))
    assert Scale().weigh(queues) - before < 20 * 200 * len(uids)
    assert [each.log_index for each in driver.machine.history(3).extents(3)] == list(range(3, 203))
