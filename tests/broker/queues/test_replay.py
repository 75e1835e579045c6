"""Retained messages and their replay, on replicas of which one restarts before each entry."""

import random

import pytest

from node.broker.attempts import REPLAYED, Redelivery
from node.broker.effects import Deliver, GetResult, Rejection, Reply
from node.broker.queues import commands, engine
from node.broker.queues.browse import START_POSITION, MessageState
from node.broker.queues.machine import QueueMachine
from node.broker.queues.replay import feeding
from node.broker.queues.replay.commands import Period, cancel_replay, drop_history, start_replay
from node.broker.queues.state import history
from node.broker.version import NEWEST, Behaviour
from tests.broker.old_commands import get_one
from tests.broker.queues.driver import config, enqueue_with
from tests.broker.queues.replicas import START_MS, Replicas
from tests.sweeps import sweep

UID = 7
HOUR_MS = 3_600_000


class Scene(Replicas):
    """Messages are numbers, of four bytes each. `held`: (consumer, delivery id, message)."""

    def __init__(self, *, exclusive=False, **arguments):
        super().__init__()
        self.published, self.held, self.slices, self.revision = 0, [], [], 0
        own = commands.QueueConfig.decode(config(x_retain_acked="1h", **arguments))._replace(
            exclusive=exclusive
        )
        self.do(commands.create_queue(0, UID, own.encode()))

    @property
    def queue(self):
        return self.machine.state_of(engine.Engine).queues[UID]

    @property
    def history_summary(self):
        return self.machine.history_summary(UID)

    def do(self, command):
        reply = self.note(self.submit(command))
        while self.machine.leader_tasks().unfinished:
            self.note(self.submit(commands.tick()))
        return reply

    def note(self, effects):
        for _, effect in effects:
            for piece in effect.slices if isinstance(effect, Deliver) else ():
                self.hold(effect.consumer, piece)
        reply = next((effect.value for _, effect in effects if isinstance(effect, Reply)), None)
        for piece in (reply.slice, *reply.ahead) if isinstance(reply, GetResult) else ():
            self.hold(9, piece)
        return reply

    def hold(self, consumer, piece):
        self.slices.append(piece)
        self.held += [(consumer, at, int(body)) for at, body in enumerate(self.bodies(piece), piece.first_id)]

    def publish(self, count=1, **options):
        records = [(4).to_bytes(8) + b"%04d" % (self.published + number) for number in range(count)]
        self.published += count
        return self.do(enqueue_with([UID], count, b"".join(records), **options))

    def attach(self, number=1, prefetch=2):
        self.do(
            commands.attach(
                9, number, number, UID, prefetch=prefetch, no_ack=False, exclusive=False, priority=0
            )
        )

    def ack(self, at=0):
        consumer, delivery, message = self.held.pop(at)
        self.do(commands.settle(consumer, [(delivery, delivery)]))
        return message

    def drain(self):
        return [self.ack() for _ in range(1000) if self.held]

    def handle(self, count, *, apart_ms=0, **options):
        """Publish and acknowledge messages one by one. No consumer stays."""
        self.attach(8)
        for _ in range(count):
            self.publish(**options)
            self.ack()
            self.wait(apart_ms)
        self.do(commands.close_session(9, 8))
        self.slices.clear()
        return self

    def replay(self, *period_ms, **options):
        return self.do(start_replay(9, UID, Period(*[START_MS + ms for ms in period_ms]), **options))

    def change(self, **arguments):
        self.revision += 1
        self.do(
            commands.change_queue(
                0, UID, self.revision, commands.QueueConfig.decode(config(**arguments)).arguments
            )
        )
        self.note(self.backfill(UID))


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr(history, "BLOCK_RUNS", 3)
    monkeypatch.setattr(feeding, "FED_RUNS_MAX", 3)
    monkeypatch.setattr(feeding, "CACHED_RUNS", 2)
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 8)


@pytest.mark.parametrize("prefetch", [1, 4, 0])
def test_replay_delivers_once_in_order_before_waiting_messages(prefetch):
    scene = Scene().handle(20)
    scene.publish(2)
    assert scene.replay() == 20
    assert scene.machine.counts(UID) == (22, 0, 0)
    scene.attach(prefetch=prefetch)
    assert scene.drain() == list(range(22))
    assert [bool(piece.redelivery) for piece in scene.slices[:21]] == [True] * 20 + [False]
    assert scene.history_summary == (22, START_MS, ("done", 20, 0, "", START_MS))


@pytest.mark.parametrize(
    ("period_ms", "wanted"),
    [((2000,), [2, 3]), ((1999, 2001), [1, 2]), ((-9000, 1000), [0]), ((4000,), []), ((3000, 1000), [])],
)
def test_replay_takes_the_whole_seconds_of_its_period(period_ms, wanted):
    scene = Scene().handle(4, apart_ms=1000)
    scene.attach()
    assert (scene.replay(*period_ms, is_dry_run=True), scene.held) == (len(wanted), [])
    assert (scene.replay(*period_ms), scene.drain()) == (len(wanted), wanted)


def test_replay_leaves_unacked_and_rejected_messages_alone():
    scene = Scene()
    scene.publish(4)
    scene.attach(prefetch=0)
    scene.held.clear()
    scene.do(commands.settle(1, [(2, 2)]) + commands.discard(1, [(3, 3)]))
    scene.do(start_replay(9, UID, Period()) + commands.settle(1, [(4, 4)]))
    assert scene.drain() == [1]
    assert scene.machine.counts(UID) == (0, 1, 1)


def test_replay_goes_before_newer_messages_that_were_returned():
    scene = Scene().handle(7)
    scene.attach(8)
    scene.publish()
    scene.publish()
    scene.do(commands.close_session(9, 8))
    scene.held.clear()
    scene.replay()
    scene.attach(prefetch=0)
    assert scene.drain() == list(range(9))


def test_replay_starts_once_when_its_request_is_repeated():
    scene = Scene().handle(3)
    assert [scene.replay(token=5), scene.replay(token=5), scene.replay()] == [3, 3, Rejection.IN_USE]
    scene.attach()
    assert scene.drain() == [0, 1, 2]
    assert (scene.replay(token=5), scene.drain()) == (3, [])
    assert (scene.replay(), scene.drain()) == (3, [0, 1, 2])


def test_history_joins_what_is_acked_one_by_one_within_a_second():
    scene = Scene()
    scene.publish(10)
    scene.attach()
    scene.ack()
    scene.wait(1000)
    scene.drain()
    assert [extent.end for extent in scene.queue.kind.history.extents(0)] == [1, 10]


def test_history_drops_messages_by_the_age_of_their_ack():
    scene = Scene().handle(3, apart_ms=1000)
    scene.wait(HOUR_MS - 2001)
    assert scene.history_summary[:2] == (2, START_MS + 1000)
    assert not scene.machine.is_drained(UID)
    scene.wait(1001)
    assert (scene.history_summary[:2], dict(scene.machine.live())) == ((0, None), {})


def test_replay_outlasts_the_age_and_the_policy():
    scene = Scene().handle(5, apart_ms=1000)
    scene.replay(1000, 4000)
    scene.wait(2 * HOUR_MS)
    scene.change()
    scene.attach()
    assert scene.drain() == [1, 2, 3]
    scene.wait(1000)
    assert scene.history_summary.messages == 3
    scene.wait(HOUR_MS)
    assert (scene.history_summary, dict(scene.machine.live())) == (None, {})


def test_retained_messages_outlive_their_setting_until_their_age():
    scene = Scene().handle(3, apart_ms=1000)
    scene.change(x_max_length=9)
    scene.change(x_max_length=8)
    scene.handle(2)
    scene.wait(HOUR_MS - 3001)
    assert scene.history_summary[:2] == (3, START_MS)
    scene.wait(1001)
    assert scene.history_summary.messages == 1
    scene.wait(1000)
    assert (scene.history_summary, dict(scene.machine.live())) == (None, {})


def test_messages_that_outlive_their_setting_are_replayed_more_than_once():
    scene = Scene().handle(3)
    scene.change()
    scene.publish()
    scene.attach(prefetch=1)
    assert (scene.replay(), scene.drain()) == (3, [3, 0, 1, 2])
    assert (scene.replay(), scene.drain()) == (3, [0, 1, 2])


def test_setting_that_comes_back_gives_its_own_age():
    scene = Scene().handle(2)
    scene.change()
    scene.change(x_retain_acked="2h")
    scene.wait(HOUR_MS + 1000)
    assert scene.history_summary.messages == 2
    scene.change(x_retain_acked="1m")
    scene.wait(1000)
    assert scene.history_summary.messages == 0


def test_drop_takes_the_retained_messages_until_a_time_and_no_others():
    scene = Scene().handle(4, apart_ms=1000)
    scene.publish()
    assert scene.do(drop_history(9, UID, Period(until_ms=START_MS + 2000))) == 2
    assert scene.history_summary[:2] == (2, START_MS + 2000)
    assert scene.do(drop_history(9, UID, Period())) == 2
    assert (scene.machine.counts(UID), len(scene.machine.live())) == ((1, 0, 0), 1)


@pytest.mark.parametrize(
    ("until_ms", "state", "replayed"), [(2000, "running", [2, 3]), (3000, "cancelled", [])]
)
def test_drop_cancels_a_replay_only_if_it_takes_its_messages(until_ms, state, replayed):
    scene = Scene().handle(4, apart_ms=1000)
    scene.replay(2000)
    scene.do(drop_history(9, UID, Period(until_ms=START_MS + until_ms)))
    assert scene.history_summary.replay.state == state
    scene.attach()
    assert scene.drain() == replayed


def test_limit_of_retained_bytes_drops_the_oldest():
    scene = Scene(x_retain_acked_bytes=18).handle(9, apart_ms=1000)
    scene.publish(6)
    assert (scene.history_summary.messages, scene.machine.counts(UID)[0]) == (4, 6)
    scene.attach(prefetch=0)
    scene.do(commands.settle(1, [(1, 6)]))
    scene.held.clear()
    assert (scene.replay(), scene.drain(), scene.machine.stored_bytes(UID)) == (4, [11, 12, 13, 14], 16)


@pytest.mark.parametrize("setting", [{"x_retain_acked": "1h"}, {}])
def test_limit_of_retained_bytes_counts_those_from_before_it(setting):
    scene = Scene().handle(9, apart_ms=1000)
    scene.change(x_retain_acked_bytes=8, **setting)
    scene.attach()
    assert (scene.replay(), scene.drain()) == (2, [7, 8])


@pytest.mark.parametrize(("bytes_max", "left"), [(8, [7, 8]), (0, [])])
def test_limit_of_retained_bytes_does_not_wait_for_a_replay(bytes_max, left):
    scene = Scene(x_retain_acked_bytes=99).handle(9)
    scene.replay()
    scene.change(x_retain_acked="1h", x_retain_acked_bytes=bytes_max)
    assert scene.machine.counts(UID)[0] == len(left)
    scene.attach()
    assert scene.drain() == left


def test_upgrade_brings_the_limit_and_the_order_to_what_was_retained_before(monkeypatch):
    monkeypatch.setattr(QueueMachine, "version", Behaviour.RELEASE_0_5)
    scene = Scene(x_retain_acked_bytes=20).handle(7, apart_ms=1000)
    assert (scene.do(drop_history(9, UID, Period())), scene.history_summary.messages) == (
        Rejection.NO_QUEUE,
        7,
    )
    monkeypatch.setattr(QueueMachine, "version", NEWEST)
    scene.attach()
    scene.backfill(UID)
    assert (scene.replay(3000, 5000), scene.drain()) == (2, [3, 4])
    assert (scene.replay(), scene.drain()) == (5, [2, 3, 4, 5, 6])


@pytest.mark.parametrize("arguments", [{}, {"x_order_by": "routing-key"}])
@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_replays_keep_the_order_of_the_first_acks_whatever_was_replayed_before(seed, arguments):
    rng, scene = random.Random(seed), Scene(**arguments)
    scene.attach(prefetch=1)
    for _ in range(6):
        scene.publish(rng.randint(1, 5))
        while scene.held:
            scene.ack()
            scene.wait(rng.choice((0, 1000)))
    for _ in range(8):
        scene.replay(*sorted(rng.sample(range(0, scene.now_ms - START_MS + 2000, 1000), 2)))
        got = []
        while scene.held:
            if rng.random() < 0.1:
                scene.do(cancel_replay(9, UID))
            got.append(scene.ack())
            scene.wait(rng.choice((0, 1000)))
        assert got == sorted(got)
    scene.replay()
    assert scene.drain() == list(range(scene.published))


def test_replay_keeps_the_place_of_a_delayed_message():
    scene = Scene()
    scene.attach(prefetch=1)
    scene.publish(delay_ms=1000)
    scene.publish()
    for _ in range(2):
        scene.drain()
        scene.note(scene.wait(1000))
    assert (scene.replay(0, 1000), scene.drain()) == (1, [1])
    assert (scene.replay(), scene.drain()) == (2, [1, 0])


def test_replayed_message_keeps_its_rank_through_a_new_time_to_live():
    scene = Scene().handle(3, apart_ms=1000)
    scene.attach(8)
    scene.replay(0, 2000)
    scene.ack()
    scene.do(commands.close_session(9, 8))
    scene.held.clear()
    scene.change(x_retain_acked="1h", x_message_ttl=1)
    assert [
        run.expires_ms for run in next(scene.machine.browse(UID, MessageState.READY, START_POSITION))
    ] == [0]
    scene.attach()
    assert (scene.drain(), scene.replay(), scene.drain()) == ([1], 3, [0, 1, 2])


def test_replay_forgets_expiry_and_failures():
    scene = Scene(x_message_ttl=500, x_delivery_limit=1)
    scene.attach()
    scene.publish(ttl_ms=100)
    for _ in range(2):
        _, delivery, _ = scene.held.pop()
        scene.do(commands.requeue(1, [(delivery, delivery)], failed=True))
        assert scene.drain() == [0]
        scene.wait(1000)
        scene.replay()
    again = [Redelivery(attempts, delivery_count=1) for attempts in (1, REPLAYED, REPLAYED | 1, REPLAYED)]
    assert [piece.redelivery for piece in scene.slices] == [None, *again], "a replay is a duplicate"


@pytest.mark.parametrize("overflow", ["drop-head", "reject-publish"])
@pytest.mark.parametrize("limit", [{"x_max_length": 2}, {"x_max_length_bytes": 8}])
def test_replay_does_not_count_for_length_limits(limit, overflow):
    scene = Scene(x_overflow=overflow, **limit).handle(9)
    scene.publish()
    scene.replay()
    scene.attach()
    scene.publish()
    assert scene.drain() == list(range(11))


def test_replay_yields_to_higher_priorities_only():
    scene = Scene(x_max_priority=5).handle(4, priority=2)
    scene.replay()
    for priority in (1, 2, 3):
        scene.publish(priority=priority)
    scene.attach(prefetch=0)
    assert scene.drain() == [6, 0, 1, 2, 3, 5, 4]


@pytest.mark.parametrize("end", [cancel_replay, commands.purge])
def test_rest_stays_retained_when_a_replay_is_ended(end):
    scene = Scene().handle(5)
    scene.attach()
    scene.replay()
    assert scene.do(commands.delete_queue(9, UID, if_unused=False, if_empty=True)) == Rejection.NOT_EMPTY
    assert (scene.do(end(9, UID)), scene.drain()) == (3, [0, 1])
    assert (scene.history_summary.messages, scene.history_summary.replay[:3]) == (5, ("cancelled", 5, 3))
    assert scene.do(commands.delete_queue(9, UID, if_unused=False, if_empty=True)) == 0
    assert not scene.machine.live()


def test_replay_serves_a_basic_get_that_waits_for_a_recall():
    scene = Scene().handle(1)
    scene.attach(prefetch=1)
    scene.do(commands.set_read_ahead(1, 1))
    scene.publish(2)
    scene.do(commands.get_some(9, 9, 9, UID, 0))
    assert len(scene.held) == 2
    scene.do(start_replay(0, UID, Period(START_MS, START_MS + 1000)))  # the only reply is that to the get
    scene.publish()
    assert scene.held[2:] == [(9, 1, 0)]


def test_replay_serves_basic_get_unless_paused():
    scene = Scene().handle(2)
    scene.publish()
    scene.do(commands.pause_queue(9, UID, is_paused=True, by=""))
    scene.replay()
    assert scene.do(get_one(9, 9, 9, UID)) is None
    scene.do(commands.pause_queue(9, UID, is_paused=False, by=""))
    assert [scene.do(get_one(9, 9, 9, UID)).remaining for _ in range(3)] == [2, 1, 0]
    assert scene.drain() == [0, 1, 2]


def test_backfill_gives_retained_messages_sizes_and_no_expiry():
    scene = Scene().handle(7, apart_ms=1000)
    assert scene.machine.message_bytes(UID) == (28, 0, 0)
    scene.change(x_retain_acked="1h", x_max_length_bytes=1 << 62, x_message_ttl=1)
    assert scene.machine.stored_bytes(UID) == 28
    scene.attach()
    assert (scene.replay(), scene.drain()) == (7, list(range(7)))
    scene.wait(HOUR_MS)
    assert scene.machine.stored_bytes(UID) == 0


@pytest.mark.parametrize("gap", [(0, 3), (2, 7), (5, 9)])
def test_period_is_found_across_the_gap_that_a_replay_has_left(gap):
    scene = Scene().handle(9, apart_ms=1000)
    scene.attach(prefetch=0)
    scene.replay(gap[0] * 1000, gap[1] * 1000)
    scene.held.clear()
    left = [each for each in range(9) if each not in range(*gap)]
    for second in range(10):
        assert scene.replay(second * 1000, is_dry_run=True) == sum(each >= second for each in left)
    scene.replay(4000)
    assert scene.drain() == [each for each in left if each >= 4]


def test_replay_begins_inside_a_batch_and_behind_an_unacked_message():
    scene = Scene()
    scene.publish(5)
    scene.attach(prefetch=0)
    del scene.held[0]
    scene.ack()
    scene.wait(1000)
    scene.drain()
    assert (scene.replay(1000), scene.drain()) == (3, [2, 3, 4])


def test_replay_brings_back_nothing_that_was_purged():
    scene = Scene().handle(1)
    scene.publish(2)
    scene.do(commands.purge(9, UID))
    scene.attach()
    assert (scene.replay(), scene.drain()) == (1, [0])


def test_exclusive_queue_retains_nothing():
    assert not Scene(exclusive=True).handle(1).machine.live()


@pytest.mark.parametrize("seed", sweep(range(6), sample=[0]))
def test_random_replays_deliver_what_was_acked_in_their_periods(seed):
    rng = random.Random(seed)
    scene = Scene(**[{}, {"x_max_priority": 3}, {"x_max_length_bytes": 9999}][seed % 3])
    acked_ms, owed = {}, set()
    for number in (1, 2):
        scene.attach(number, rng.randint(1, 4))
    scene.do(commands.set_read_ahead(1, 3))
    for _ in range(250):
        chance = rng.random()
        if chance < 0.1:
            count = rng.randint(1, 5)
            owed |= set(range(scene.published, scene.published + count))
            scene.publish(count, priority=rng.randrange(3))
        elif chance < 0.2:
            scene.note(scene.wait(rng.randrange(1500)))
        elif chance < 0.25:
            scene.do(get_one(9, 9, 9, UID))
        elif chance < 0.32:
            since, until = sorted([rng.randrange(0, scene.now_ms - START_MS + 2000, 1000) for _ in range(2)])
            if (count := scene.replay(since, until)) != Rejection.IN_USE:
                wanted = {each for each, ms in acked_ms.items() if since <= ms < until} - owed
                assert count == len(wanted)
                owed |= wanted
        elif scene.held and chance < 0.4:
            consumer, delivery, _ = scene.held.pop()
            scene.do(commands.requeue(consumer, [(delivery, delivery)], failed=True))
        elif scene.held:
            message = scene.ack(rng.randrange(len(scene.held)))
            owed.remove(message)
            acked_ms[message] = scene.now_ms - START_MS
        assert sum(scene.machine.counts(UID)[:2]) == len(owed)
    assert sorted(scene.drain()) == sorted(owed)
    scene.wait(2 * HOUR_MS)
    assert not scene.machine.live()
