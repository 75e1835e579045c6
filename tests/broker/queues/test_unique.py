"""x-message-deduplication: an id is taken exactly while its message is in the queue."""

import random
from collections.abc import Callable
from typing import Any

import pytest

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import Overflowed
from node.broker.queues import commands
from node.broker.queues.commands import MessageAction, Parts
from node.broker.queues.commands.consuming import await_acks
from node.broker.queues.commands.transactions import Delivery, prepare
from node.broker.queues.replay.commands import Period, start_replay
from node.broker.queues.state import packed, unique_ids
from node.broker.queues.state.books import OUTBOX_ACCOUNT_OFFSET, Exit
from node.broker.queues.state.dedup import digests_of
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import RETURNS
from node.broker.version import Behaviour
from tests.broker.old_commands import get_one
from tests.broker.queues.copying import copy_of
from tests.broker.queues.driver import HEADER_BYTES, replies
from tests.broker.queues.unique_shard import FIRST, HEADER, ONE_FITS, UID, Shard, jobs
from tests.broker.queues.whole_state import state_bytes, unbalanced
from tests.sweeps import sweep

EXITS: dict[Exit, tuple[dict[str, Any], Callable[[Shard], Parts]]] = {
    Exit.ACKED: ({"x_retain_acked": "1h"}, lambda shard: shard.held(commands.settle(1, FIRST))),
    Exit.AUTO_ACKED: (
        {},
        lambda shard: shard.held(commands.detach(1, 1) + commands.settle(1, FIRST), no_ack=True),
    ),
    Exit.REJECTED: ({}, lambda shard: shard.held(commands.discard(1, FIRST))),
    Exit.DELIVERY_LIMIT: (
        {"x_delivery_limit": 0},
        lambda shard: shard.held(commands.requeue(1, FIRST, failed=True)),
    ),
    Exit.EXPIRED: ({"x_message_ttl": 50}, lambda shard: shard.later(50)),
    Exit.MAXLEN: ({"x_max_length": 1}, lambda _: jobs("-")),
    Exit.PURGED: ({}, lambda _: commands.purge(1, UID)),
    Exit.REMOVED: ({}, lambda shard: shard.operate(MessageAction.DELETE)),
    Exit.MOVED: ({}, lambda shard: shard.operate(MessageAction.MOVE)),
    Exit.REDRIVEN: ({}, lambda shard: shard.operate(MessageAction.REDRIVE)),
}


@pytest.mark.parametrize("more", [{}, {"x_dead_letter_exchange": ""}], ids=["dropped", "dead-lettered"])
@pytest.mark.parametrize("reason", EXITS, ids=lambda each: each.name)
def test_the_id_is_free_for_the_command_after_an_exit(reason, more):
    arguments, leave = EXITS[reason]
    shard = Shard(**arguments, **more)
    assert replies(shard.run(jobs("aa"), jobs("a"))) == [0, 0]
    shard.run(leave(shard), jobs("a"))
    assert {reason, reason + OUTBOX_ACCOUNT_OFFSET} & shard.state.books.left.keys()
    assert (shard.ids(), shard.dropped, shard.state.unique_ids.count) == ("a", 2, 1)
    shard.run(commands.dead_letters_done(UID, 9), jobs("a"))
    assert shard.dropped == 3


@pytest.mark.parametrize("reason", Exit, ids=lambda each: each.name)
def test_the_books_free_an_id_for_every_reason_to_leave_the_queue(reason):
    shard = Shard()
    shard.run(jobs("a"))
    shard.state.count_exit(reason, 1, shard.state.unpacked_runs())
    assert shard.state.unique_ids.count == (reason >= Exit.FORWARDED or reason is Exit.DUPLICATE)


@pytest.mark.parametrize(
    "options", [{}, {"source_uid": 9, "source_low": 1, "source_seq": 1}], ids=["client", "outbox"]
)
def test_the_like_of_a_refused_message_is_refused_too(options):
    shard = Shard(**ONE_FITS)
    assert replies(shard.run(jobs("abbab", **options))) == [
        Overflowed(((1, 2), (4, 4)), tuple((at, at, 7, True) for at in (1, 2, 4)))
    ]
    shard.run(commands.purge(1, UID), jobs("b"))
    assert shard.ids() == "b"


def test_no_message_is_dropped_for_one_that_its_own_run_has_pushed_out():
    shard = Shard(x_max_length=1)
    shard.run(jobs("a"), jobs("baba"))
    assert (shard.ids(), shard.dropped) == ("a", 0)


def test_the_id_stays_taken_while_delayed_unacked_and_requeued():
    shard = Shard()
    shard.run(jobs("a", delay_ms=50), commands.purge(1, UID), jobs("a"))
    shard.wait(50)
    shard.run(
        shard.held(commands.purge(1, UID)), jobs("a"), commands.requeue(1, FIRST, failed=True), jobs("a")
    )
    shard.origin_gone(1)
    shard.run(jobs("a"))
    assert (shard.ids(), shard.dropped) == ("a", 4)


def test_an_expired_message_behind_the_head_has_no_id_and_frees_no_other():
    shard = Shard()
    shard.run(jobs("b"), jobs("a", ttl_ms=50))
    shard.run(shard.later(50), jobs("a"))
    assert shard.ids() == "baa"
    shard.run(shard.held(jobs("a")))
    assert (shard.ids(), shard.dropped) == ("ba", 1)


def test_an_operator_who_delays_an_expired_message_does_not_revive_it_beside_its_successor():
    shard = Shard()
    shard.run(jobs("b"), jobs("a", ttl_ms=50))
    shard.run(shard.later(50), jobs("a"))
    shard.run(shard.operate(MessageAction.DELAY, shard.ts + 100, at=1))
    check_records(shard)


def test_only_the_transaction_that_settles_a_message_may_repeat_its_id():
    shard = Shard()
    shard.run(jobs("abc"))
    shard.attach(1)
    shard.run(prepare(1, [Delivery(UID, 1, 2), Delivery(UID, 1, 3)], jobs("abb")), jobs("c"))
    shard.run(jobs("c"))
    assert shard.ids() == "abcb"


def test_the_shortcuts_for_many_queues_and_acks_take_and_free_ids():
    shard, uids = Shard(), range(UID, UID + 9)
    for uid in uids:
        shard.queue(uid)
    shard.attach(1)
    shard.run(jobs("a", uids), jobs("a", uids))
    shard.run(commands.settle_many([1, 1, 1]), jobs("a", uids))
    assert (shard.ids(), shard.dropped, shard.machine.counts(UID + 1)[0]) == ("a", 1, 3)


def test_replicas_agree_if_a_fanout_pushes_out_a_message_that_only_one_has_packed():
    shard, uids = Shard(x_max_length=2), range(UID, UID + 9)
    shard.run(jobs("a"))
    shard.checkpoint()
    shard.run(jobs("bc", uids), jobs("da", uids))
    assert shard.ids() == "da"
    assert state_bytes(shard.machine) == state_bytes(shard.machines[2])


def test_a_number_is_its_digits_and_an_empty_value_is_no_id():
    shard = Shard()
    shard.run(jobs([12, "12", "", "", None, None, "-", "-"]))
    assert shard.dropped == 1


def test_ids_that_collide_in_the_index_are_told_apart(monkeypatch):
    monkeypatch.setattr(unique_ids, "_DIGEST_PREFIX_BYTES", 2)
    shard = Shard()
    shard.run(jobs(range(1500)))
    shard.attach(1)
    shard.run(commands.settle(1, [(1, 700)]), jobs(range(1500)))
    assert shard.dropped == 800


def test_a_checkpoint_writes_the_changed_pages_and_a_deleted_queue_leaves_none():
    shard = Shard()
    shard.run(jobs(range(2000)))
    shard.checkpoint()
    before = set(shard.store.items())
    shard.run(shard.held(commands.settle(1, FIRST)), jobs("a"))
    shard.checkpoint()
    assert sum(len(value) for _, value in shard.store.items() - before) < 10_000
    shard.run(commands.delete_queue(1, UID, if_unused=False, if_empty=False))
    shard.checkpoint()
    assert not [key for key in shard.store if key[:1] == b"Q"]


def test_many_ids_are_freed_in_short_steps():
    shard = Shard()
    shard.run(jobs(range(1000)), jobs(range(1000, 2000), delay_ms=50))
    ids, data = shard.state.unique_ids, bytes(HEADER_BYTES) + b"".join(commands.purge(1, UID))
    counts = [
        ids.count for _ in shard.machine.apply_in_steps(ApplyContext(3, shard.ts, 1), data, HEADER_BYTES)
    ]
    assert counts == [1744, 1488, 1232, 1000]


def test_a_later_round_of_a_move_replaces_and_deletes_pages():
    shard, copy = Shard(), unique_ids.UniqueIds()
    for command in (jobs(range(300)), shard.held(commands.purge(1, UID)), jobs("a")):
        shard.run(command)
        pages = shard.state.unique_ids.pages
        for number in copy.pages | pages:
            copy.put_row(number, pages.get(number))
    copy.sort_pages()
    assert copy.count == 2
    assert [len([*copy.holders(each)]) for each in digests_of([b"0", b"1", b"299", b"a"])] == [1, 0, 0, 1]


# --- x-unique-until: delivered ---

UNTIL_DELIVERED = {"x_unique_until": "delivered"}
KINDS = [{}, {"x_max_priority": 2}, {"x_fair_by": "routing-key"}, {"x_order_by": "routing-key"}]
BY_ID = {"x_order_by": f"header:{HEADER}"}


@pytest.mark.parametrize("more", KINDS, ids=str)
@pytest.mark.parametrize("way", ["consume", "get"])
def test_a_job_that_runs_can_be_queued_once_more(way, more):
    shard = Shard(**UNTIL_DELIVERED, **more)
    shard.run(jobs("aa"))
    shard.run(shard.held(()) if way == "consume" else get_one(1, 1, 1, UID), jobs("aa"))
    assert (shard.ids(), shard.dropped, shard.machine.unique_id_count(UID)) == ("aa", 2, 1)
    shard.checkpoint()
    assert shard.restored().unique_id_count(UID) == 1
    shard.run(commands.resize_window(1, 0), commands.settle(1, FIRST), jobs("a"))
    assert (shard.ids(), shard.dropped) == ("a", 3)


def test_with_order_by_its_id_a_job_runs_once_more_and_never_beside_itself():
    shard = Shard(**UNTIL_DELIVERED, **BY_ID)
    shard.attach(1)
    shard.attach(2)
    shard.run(jobs("a"), jobs("a"), jobs("a"))
    assert (shard.machine.counts(UID)[0], shard.state.unacked_count, shard.dropped) == (1, 1, 1)
    shard.run(commands.settle(1, FIRST), jobs("a"), jobs("a"))
    assert (shard.machine.counts(UID)[0], shard.state.unacked_count, shard.dropped) == (1, 1, 2)


@pytest.mark.parametrize("more", [{}, {"x_delayed_retry_type": "all", "x_delayed_retry_min": 50}], ids=str)
@pytest.mark.parametrize("way", ["requeue", "death"])
def test_a_job_that_a_consumer_has_seen_never_takes_its_id_again(way, more):
    shard = Shard(**UNTIL_DELIVERED, **more)
    shard.run(jobs("a"))
    shard.attach(1, prefetch=1)
    if way == "death":
        shard.origin_gone(1)
    else:
        shard.run(commands.detach(1, 1), commands.requeue(1, FIRST, failed=True))
    shard.wait(50)
    shard.attach(2, prefetch=1)
    shard.run(commands.detach(1, 2), commands.rewind(2, 1), jobs("aa"))
    assert (shard.ids(), shard.dropped) == ("aa", 1)


def test_a_job_that_comes_back_unsent_takes_its_id_again_until_it_expires():
    shard = Shard(**UNTIL_DELIVERED)
    shard.run(jobs("b"), jobs("a", ttl_ms=50))
    shard.attach(1)
    shard = moved(shard, keeps_sessions=True)
    shard.run(commands.detach(1, 1), commands.rewind(1, 1), jobs("ab"))
    assert (shard.ids(), shard.dropped) == ("ba", 2)
    shard.run(shard.later(50), jobs("a"))
    assert (shard.ids(), shard.dropped) == ("baa", 2)


def test_no_search_passes_the_jobs_that_run():
    shard = Shard(**UNTIL_DELIVERED)
    shard.attach(1)
    shard.run(*[jobs("a")] * 300)
    assert (shard.state.unacked_count, [*shard.state.unique_ids.holders(*digests_of([b"a"]))]) == (300, [])


@pytest.mark.parametrize("before", [{}, {"x_message_deduplication": False}], ids=["acked", "not unique"])
def test_a_change_frees_the_ids_of_the_jobs_that_were_delivered(before):
    shard = Shard(**before)
    shard.run(jobs("abcd"), get_one(1, 1, 1, UID), get_one(1, 1, 1, UID))
    shard.run(get_one(1, 1, 1, UID), commands.requeue(1, FIRST, failed=True))
    shard.run(commands.requeue(1, [(2, 2)], failed=True, due_ms=shard.ts + 500))
    shard.change(x_message_deduplication=True, **UNTIL_DELIVERED)
    while shard.state.backfill_pending[1]:
        shard.backfill(3)
    shard.run(jobs("abcd"))
    assert shard.ids() == "abcdabc"


def test_a_job_that_has_given_up_its_id_gets_none_from_a_change_or_a_backfill():
    shard = Shard(**UNTIL_DELIVERED)
    shard.run(jobs("ab"))
    shard.attach(1, prefetch=1)
    shard.change(x_message_deduplication=True, x_message_ttl=5000)
    shard.backfill(3)
    shard.run(jobs("ab"))
    assert shard.ids() == "aba"


def test_a_stored_argument_takes_effect_with_the_upgrade_and_the_ids_stay():
    shard = Shard(version=Behaviour.RELEASE_1_1, **UNTIL_DELIVERED)
    shard.run(jobs("ab"))
    shard.run(shard.held(jobs("a")))
    assert shard.ids() == "ab"
    for machine in shard.machines.values():
        machine.version = Behaviour.RELEASE_1_2
    shard.run(jobs("ab"))
    assert shard.ids() == "aba"


# --- automatic acks ---

HAND_OUTS = {
    "no_ack": commands.attach(1, 1, 1, UID, prefetch=1, no_ack=True, exclusive=False, priority=0),
    "presettled": commands.attach(
        1, 1, 1, UID, prefetch=1, no_ack=False, exclusive=False, priority=0, settles_on_send=True
    ),
    "get": commands.get_some(1, 1, 1, UID, 9, settles_on_send=True),
}


@pytest.mark.parametrize("more", KINDS, ids=str)
@pytest.mark.parametrize("way", HAND_OUTS)
def test_a_job_that_needs_no_ack_frees_its_id_before_the_node_settles_it(way, more):
    shard = Shard(**more)
    shard.run(jobs("a"), HAND_OUTS[way])
    shard.checkpoint()
    assert shard.restored().stored_queues()[UID].consumers.by_key[1, 1].settles_on_send
    shard.run(jobs("aa"), origin=2)
    assert (shard.ids(), shard.dropped) == ("aa", 1)


@pytest.mark.parametrize("way", HAND_OUTS)
def test_a_job_that_a_dead_node_may_have_sent_takes_no_id_again(way):
    shard = Shard()
    shard.run(jobs("a"), HAND_OUTS[way])
    shard.origin_gone(1)
    shard.run(jobs("a"), origin=2)
    assert shard.ids() == "aa"


@pytest.mark.parametrize(
    ("more", "left"), [({}, "abcac"), (UNTIL_DELIVERED, "abcabc")], ids=["acked", "delivered"]
)
def test_a_job_that_needs_an_ack_after_all_takes_its_id_again(more, left):
    shard = Shard(**more)
    shard.run(jobs("abc"), HAND_OUTS["presettled"], commands.resize_window(1, 3))
    shard.run(await_acks(1, [(2, 2), (7, 9)]), jobs("abc"))
    assert shard.ids() == left


def test_each_get_says_whether_it_needs_an_ack():
    shard = Shard()
    shard.run(jobs("ab"), HAND_OUTS["get"], commands.get_some(1, 1, 1, UID, 0), jobs("ab"))
    assert shard.ids() == "aba"


def test_a_backfill_gives_no_id_to_what_a_get_without_acks_has_read_ahead():
    shard = Shard(x_message_deduplication=False)
    shard.run(jobs("abc"), HAND_OUTS["get"])
    assert shard.state.unacked_count == 3
    shard.change(x_message_deduplication=True)
    shard.backfill(3)
    shard.run(commands.requeue_unsent(1, [(3, 3)]), jobs("abc"))
    assert shard.ids() == "abcab"


def test_a_consumer_without_acks_that_is_older_than_the_upgrade_frees_ids_after_it():
    shard = Shard(version=Behaviour.RELEASE_1_1)
    shard.run(HAND_OUTS["no_ack"])
    for machine in shard.machines.values():
        machine.version = Behaviour.RELEASE_1_2
    shard.run(jobs("a"), jobs("a"))
    assert shard.ids() == "aa"


# --- at random ---

ONLINE = (
    {"x_message_ttl": 40},
    {"x_max_length": 6},
    {"x_overflow": "reject-publish-dlx"},
    {"x_dead_letter_exchange": ""},
    {"x_delivery_limit": 1},
    {"x_retain_acked": "1h"},
    {"x_order_by": "routing-key"},
    {"x_fair_by": "routing-key"},
    UNTIL_DELIVERED,
)


@pytest.mark.parametrize("seed", sweep(range(6), sample=[0]))
def test_the_ids_are_those_of_the_messages_through_changes_restores_and_moves(seed, monkeypatch):
    rng = random.Random(seed)
    monkeypatch.setattr(unique_ids, "PAGE_RECORDS", rng.choice((2, 5)))
    monkeypatch.setattr(unique_ids, "FREED_AT_ONCE_MAX", rng.choice((1, 4)))
    fixed = {"x_max_priority": 2} if seed % 3 == 0 else {}
    shard = Shard(**fixed)
    for step in range(250):
        if rng.random() < 0.05:
            arguments = {name: value for each in ONLINE if rng.random() < 0.3 for name, value in each.items()}
            shard.change(x_message_deduplication=rng.random() < 0.75, **arguments, **fixed)
        elif shard.state.backfill_pending[1] and rng.random() < 0.5:
            shard.backfill(3)
        elif rng.random() < 0.45:
            publish_and_predict(shard, rng)
        else:
            act(shard, rng)
        if rng.random() < 0.2:
            shard.checkpoint()
            shard.machines[1] = shard.restored() if rng.random() < 0.5 else shard.machine
        if step % 50 == 49 and not shard.state.backfill_pending[1]:
            shard = moved(shard)
        assert state_bytes(shard.machine) == state_bytes(shard.machines[2])
        assert not unbalanced(shard.machine)
        check_records(shard)


def publish_and_predict(shard: Shard, rng: random.Random) -> None:
    ids = rng.choices("abcdefghijklmnopqrst-", k=rng.choice((1, 1, 3, 9)))
    options = {name: rng.choice((1, 30)) for name in ("ttl_ms", "delay_ms", "priority") if rng.random() < 0.2}
    if rng.random() < 0.2:
        options["dedup_ids"] = tuple(rng.randbytes(8) for _ in ids)
    shard.wait(1)
    shard.ts -= 1
    suspended = shard.suspended()
    present = {
        key.decode()
        for *place, key, expiry in shard.messages()
        if not 0 < expiry <= shard.ts + 1 and tuple(place) not in suspended
    }
    before, queue = shard.dropped, shard.state
    shard.run(jobs(ids, **options))
    repeats = sum(each != "-" and (each in present or each in ids[:at]) for at, each in enumerate(ids))
    if queue.backfill_pending[1] or (queue.is_limited and ids[1:]):
        assert shard.dropped - before <= repeats
    else:
        assert shard.dropped - before == repeats * queue.settings.is_unique


def act(shard: Shard, rng: random.Random) -> None:
    consumer = shard.state.consumers.by_key.get((1, 1))
    if consumer is None:
        shard.attach(1, prefetch=rng.choice((1, 6)), no_ack=rng.random() < 0.3)
        return
    first = consumer.first_unacked_id(1) + rng.randrange(2)
    some = [(first, first + rng.randrange(6))]
    choices = [
        *[commands.settle(1, some)] * 3,
        commands.discard(1, some),
        commands.requeue(1, some, failed=True),
        commands.close_session(1, 1),
        commands.resize_window(1, rng.randrange(4)) + commands.rewind(1, first),
        commands.dead_letters_done(UID, 1000),
        rng.choice((commands.purge(1, UID), start_replay(1, UID, Period()))),
    ]
    if count := len(shard.messages()):
        choices += [shard.operate(each, shard.ts + 20, rng.randrange(count)) for each in MessageAction]
    shard.run(rng.choice(choices))


def moved(source: Shard, *, keeps_sessions: bool = False) -> Shard:
    if not keeps_sessions:
        source.run(commands.close_session(1, 1))
    target = Shard()
    target.ts = source.ts
    for command in copy_of(source, UID, 1):
        target.run(command)
    assert target.state.books.received == source.state.books.received
    return target


def check_records(shard: Shard) -> None:
    ids = shard.state.unique_ids
    assert (ids is not None) == shard.state.settings.is_unique
    if ids is not None:
        suspended, messages = shard.suspended(), shard.messages()
        records = [each for each in shard.records() if each[:3] not in suspended]
        expected = {
            (*each[:3], *digests_of([each[3]]), each[4]) for each in messages if each[:3] not in suspended
        }
        assert records == sorted(expected.intersection(records))
        assert (ids.count, ids.suspended_count) == (len(records) + len(suspended), len(suspended))
        seen = places_seen(shard.state)
        assert suspended <= seen & {each[:3] for each in messages}
        if shard.state.settings.frees_ids_at_delivery:
            assert seen.isdisjoint(each[:3] for each in records)
        if not shard.state.backfill_pending[1]:
            assert all(0 < expiry <= shard.ts for *_, expiry in expected.difference(records))


def places_seen(queue: Queue) -> set[tuple[int, ...]]:
    """Of the messages that a consumer holds or has returned."""
    waiting = queue._queued_runs() + [run for block in queue._queued_blocks() for run in packed.unpack(block)]
    runs = queue._delivered_runs() + [run for run in waiting if run[RETURNS]]
    return {(*run[:2], at) for run in runs for at in range(run[2], run[2] + run[3])}
