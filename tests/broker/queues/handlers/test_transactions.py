"""A shard checks the conditions of a commit in the entry that has its commands."""

import random

import pytest

from node.broker.effects import Cancelled, Overflowed, Rejection
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import NO_REFUSAL_EXPECTED_BIT
from node.broker.queues.commands.transactions import Delivery, prepare, unless_refused
from node.broker.queues.replay.commands import Period, start_replay
from node.broker.queues.state.books import Exit
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.driver import REQUEST_ID, Driver, config, enqueue, enqueue_with, replies
from tests.broker.queues.whole_state import unbalanced
from tests.sweeps import examples

ORDER = Delivery(uid=7, consumer=1, id=1)


def holding(**arguments: object) -> Driver:
    """A consumer has just got two messages of queue 7, for 100 ms. Queue 8 has room for one."""
    driver = Driver()
    driver.queue(7, config(x_consumer_timeout=100, **arguments))
    driver.queue(8, config(x_max_length=1, x_overflow="reject-publish"))
    driver.attach(1)
    driver.publish(2)
    return driver


def forward(count: int) -> commands.Parts:
    return prepare(REQUEST_ID, [ORDER], enqueue([8], count) + unless_refused(commands.settle(1, [(1, 1)])))


@pytest.mark.parametrize(
    ("after_ms", "expected", "count"), [(99, [None, 0, None], 1), (100, [Rejection.TAKEN_BACK, None], 0)]
)
def test_timeout_that_the_entry_of_a_commit_fires_stops_that_commit_alone(
    after_ms: int, expected: list[object], count: int
) -> None:
    driver = holding()
    driver.ts += after_ms - 1
    assert replies(driver.run(forward(1), commands.sync_point(REQUEST_ID))) == expected
    assert (sum(driver.machine.counts(7)[:2]), driver.machine.counts(8)[0]) == (2 - count, count)


@pytest.mark.parametrize(("room", "is_stored"), [(3, False), (4, True)])
def test_commit_stores_all_of_its_messages_or_none(room: int, *, is_stored: bool) -> None:
    driver = Driver()
    driver.queue(7)
    driver.queue(8, config(x_max_length=room, x_overflow="reject-publish-dlx", x_dead_letter_exchange=""))
    answers = replies(driver.run(unless_refused(enqueue([7], 1) + enqueue([7, 8], 2) + enqueue([8], 2))))
    assert [each == 0 for each in answers] == [is_stored] * 3
    assert [driver.machine.counts(uid)[0] for uid in (7, 8)] == ([3, 4] if is_stored else [0, 0])
    assert driver.machine.stored_queues()[8].books.left.get(Exit.REFUSED, 0) == (0 if is_stored else 4)
    assert (bool(driver.machine.live()), unbalanced(driver.machine)) == (is_stored, "")


def _random_messages(rng: random.Random) -> commands.Parts:
    count = rng.randint(1, 3)
    headers = [
        {"x-deduplication-header": rng.choice("abc")} if rng.random() < 0.5 else {} for _ in range(count)
    ]
    records = [
        pack_record("", "k", BasicProperties(headers=each), bytes(rng.choice((0, 1, 5)))) for each in headers
    ]
    ids = tuple([rng.choice((b"", b"a", b"b", b"c")) for _ in range(count)])
    options = rng.choice(({}, {}, {"dedup_ids": ids}, {"delay_ms": 9_000}))
    return enqueue_with([7], count, b"".join(records), **options)


@pytest.mark.parametrize(
    "rules",
    [{}, {"x_message_deduplication": True}, {"x_message_ttl": 0}],
)
def test_commit_is_refused_exactly_if_one_of_its_messages_would_be(rules: dict[str, object]) -> None:
    outcomes = set()
    for seed in range(examples(150)):
        rng = random.Random(seed)
        limit = rng.choice(({"x_max_length": rng.randint(0, 4)}, {"x_max_length_bytes": rng.randint(0, 12)}))
        prefetch, earlier = rng.choice((None, None, 1, 2, 0)), _random_messages(rng)
        messages = _random_messages(rng) + _random_messages(rng)
        alone, together = Driver(), Driver()
        for driver in (alone, together):
            driver.queue(7, config(x_overflow="reject-publish", **limit, **rules))
            if prefetch is not None:
                driver.attach(1, prefetch=prefetch)
            driver.run(earlier)
        before = together.machine.counts(7)
        is_taken = replies(alone.run(messages)) == [0, 0]
        answers = replies(together.run(prepare(0, [], unless_refused(messages))))
        assert [each == 0 for each in answers] == [is_taken] * 2, seed
        assert together.machine.counts(7) == (alone.machine.counts(7) if is_taken else before), seed
        outcomes.add(is_taken)
    assert outcomes == {True, False}


def _jobs(rng: random.Random, *, request_id: int) -> commands.Parts:
    """Their keys, unique ids and sizes often repeat."""
    records = [
        pack_record(
            "",
            rng.choice("abc"),
            BasicProperties(headers={"x-deduplication-header": rng.choice("xyz")}),
            bytes(rng.choice((0, 1, 5))),
        )
        for _ in range(rng.randint(1, 4))
    ]
    return enqueue_with([7], len(records), b"".join(records), request_id=request_id)


UNIQUE_UNTIL_DELIVERED = {"x_message_deduplication": True, "x_unique_until": "delivered"}


@pytest.mark.parametrize(
    "rules",
    [
        {"x_order_by": "routing-key"},
        {"x_order_by": "routing-key", "x_message_ttl": 0},
        {"x_order_by": "routing-key", **UNIQUE_UNTIL_DELIVERED},
        {"x_max_unacked": 2},
        {"x_delivery_rate": "4/s"},
        {"x_fair_by": "routing-key"},
        {"x_fair_by": "routing-key", "x_key_max_unacked": 2, "x_max_unacked": 3},
        {"x_fair_by": "routing-key", "x_key_delivery_rate": "4/s"},
        UNIQUE_UNTIL_DELIVERED,
    ],
    ids=",".join,
)
def test_commit_to_an_empty_queue_counts_on_consumers_only_for_what_they_get(
    rules: dict[str, object],
) -> None:
    outcomes = set()
    for seed in range(examples(80)):
        alone, together, answers = Driver(), Driver(), []
        for driver in (alone, together):
            rng = random.Random(seed)
            limit = rng.choice(
                ({"x_max_length": rng.randint(0, 3)}, {"x_max_length_bytes": rng.randint(4, 9)})
            )
            driver.queue(7, config(x_overflow="reject-publish", **limit, **rules))
            driver.attach(1, prefetch=rng.choice((1, 3, 5, 0)))
            driver.run(_jobs(rng, request_id=REQUEST_ID) if rng.random() < 0.7 else commands.tick())
            driver.run(commands.purge(0, 7))
            driver.ts += rng.choice((0, 200, 300, 1_000))
            before = driver.machine.counts(7)
            request_id = REQUEST_ID | (NO_REFUSAL_EXPECTED_BIT if driver is together else 0)
            messages = _jobs(rng, request_id=request_id) + _jobs(rng, request_id=request_id)
            effects = driver.run(unless_refused(messages) if driver is together else messages)
            answers.append([each == 0 for each in replies(effects)])
        is_taken = answers[0] == [True, True]
        assert answers[1] == [is_taken] * 2, seed
        assert together.machine.counts(7) == (alone.machine.counts(7) if is_taken else before), seed
        if is_taken:
            assert (
                together.machine.stored_queues()[7].ready_bytes
                == alone.machine.stored_queues()[7].ready_bytes
            )
        outcomes.add(is_taken)
    assert outcomes == {True, False}


@pytest.mark.parametrize(("count", "is_stored"), [(2, True), (3, False)])
def test_commit_during_a_replay_counts_on_no_consumer(count: int, *, is_stored: bool) -> None:
    driver = Driver()
    driver.queue(
        7, config(x_max_length=2, x_overflow="reject-publish", x_retain_acked="1h", x_order_by="routing-key")
    )
    driver.attach(1, prefetch=10)
    for each in (1, 2):
        driver.publish(1)
        driver.run(commands.settle(1, [(each, 1)]))
    driver.run(start_replay(0, 7, Period()))
    assert driver.machine.stored_queues()[7].kind.replay.remaining == 1
    records = b"".join(pack_record("", str(key), BasicProperties(), b"x") for key in range(count))
    messages = enqueue_with([7], count, records, request_id=REQUEST_ID | NO_REFUSAL_EXPECTED_BIT)
    assert (replies(driver.run(unless_refused(messages))) == [0]) == is_stored
    assert sum(driver.machine.counts(7)[:2]) == 2 + count * is_stored


def test_refusal_stops_the_acks_of_its_own_commit_alone() -> None:
    driver = holding()
    other = prepare(0, [ORDER._replace(id=2)], unless_refused(commands.settle(1, [(2, 2)])))
    assert replies(driver.run(forward(2), other)) == [None, Overflowed(((1, 1),), ((1, 1, 8, True),))]
    assert driver.machine.counts(7)[1] == 1
    assert replies(driver.run(prepare(REQUEST_ID, [ORDER]))) == [None]


@pytest.mark.parametrize("kind", ["classic", "stream"])
@pytest.mark.parametrize("end", [commands.settle(1, [(1, 1)]), commands.requeue(1, [(1, 1)], failed=True)])
def test_timeout_waits_for_a_prepared_delivery_also_after_a_restart(kind: str, end: commands.Parts) -> None:
    driver = holding(x_queue_type=kind)
    driver.checkpoint()
    driver.run(prepare(REQUEST_ID, [ORDER]))
    driver.checkpoint()
    driver.machines[1] = driver.restored()
    assert driver.wait(1_000) == []
    driver.run(end)
    assert Cancelled(1) in driver.wait(1)


def test_delivery_of_an_ended_session_stops_a_commit_and_that_of_a_deleted_queue_does_not() -> None:
    driver = holding()
    driver.origin_gone(1)
    assert replies(driver.run(forward(1))) == [Rejection.TAKEN_BACK]
    driver.run(commands.delete_queue(0, 7, if_unused=False, if_empty=False))
    assert replies(driver.run(forward(1))) == [None, 0]
