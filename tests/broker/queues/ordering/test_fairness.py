"""x-fair-by: whose message goes next."""

import random
from collections import Counter

import pytest

from node.broker.queues import commands, engine
from node.broker.queues.commands import MessageAction
from node.broker.queues.ordering import fair_order, key_order
from node.broker.queues.replay.commands import Period, start_replay
from tests.broker.queues.ordering.scene import UID, Scene, names
from tests.sweeps import sweep

pytestmark = pytest.mark.usefixtures("_small")
FAIR = {"x_fair_by": "routing-key"}
RETRY = {"x_delayed_retry_type": "all", "x_delayed_retry_min": 700}


def test_lone_key_gets_all_consumers_and_a_quiet_one_the_next_free_place():
    scene = Scene("", **FAIR)
    scene.publish(names("a", 40))
    assert [scene.attach(1, 2), scene.attach(2, 1), scene.publish("b1")] == ["a1 a2", "a3", ""]
    assert [scene.ack("a1"), scene.ack("b1"), scene.nack("a2")] == ["b1", "a4", "a2"]


def test_quiet_key_is_first_when_all_acks_come_together():
    scene = Scene("", **FAIR)
    scene.publish(names("a", 9))
    assert [scene.attach(1, 2), scene.publish("b1")] == ["a1 a2", ""]
    assert scene.do(commands.settle(1, [(1, 2)])) == "b1 a3"


@pytest.mark.parametrize("prefetch", sweep([1, 3, 7], sample=[3]))
def test_busy_keys_take_turns(prefetch):
    scene, served = Scene("", **FAIR), Counter()
    for key in "abcde":
        scene.publish(names(key, 30))
    scene.attach(1, prefetch)
    for _ in range(100):
        served[(name := next(iter(scene.held)))[0]] += 1
        scene.ack(name)
    assert len(served) == 5
    assert max(served.values()) - min(served.values()) <= 2


def test_message_that_waits_for_a_retry_is_not_in_work():
    scene = Scene("", x_key_max_unacked=1, **FAIR, **RETRY)
    scene.attach(1)
    assert [scene.publish("a1 a2 a3"), scene.nack("a1"), scene.sleep(700)] == ["a1", "a2", ""]
    assert scene.ack("a2") == "a1"


def test_returned_messages_of_a_limited_key_stop_no_other(monkeypatch):
    monkeypatch.setattr(key_order, "LOOK_AHEAD_RUNS", 1)
    scene = Scene("", **FAIR)
    scene.attach(1)
    for name in ("a1", "a2", "a3", "a4", "b1"):
        scene.publish(name)
    scene.kill(1)
    scene.change(x_key_max_unacked=1, **FAIR)
    assert [sorted(scene.attach(2).split()), scene.publish("c1")] == [["a1", "b1"], "c1"]


def test_keys_beyond_the_bound_get_their_turn_when_there_is_room(monkeypatch):
    monkeypatch.setattr(fair_order, "PARKED_KEYS_MAX", 2)
    scene = Scene("", **FAIR)
    scene.publish("a1 b1 a2 c1 d1")
    assert [scene.queue.kind.order.parked.count, len(scene.attach(1).split())] == [3, 5]


def test_dropped_keys_leave_nothing_behind():
    scene = Scene("", x_max_length=1, **FAIR)
    for first in range(0x100, 0x200, 8):
        scene.publish(" ".join(map(chr, range(first, first + 8))))
    scene.attach(1)
    scene.publish("a")
    assert len(scene.queue.kind.order._ranks.by_key) < 8


def test_deliveries_go_on_while_the_keys_are_read():
    scene = Scene("")
    for each in ("a1 a2 a3 a4 a5", "b1", "a6", "c1"):
        scene.publish(each)
    assert [scene.attach(1, 2), scene.change(**FAIR), scene.ack("a1")] == ["a1 a2", "", "a3"]
    scene.do(scene.next_backfill(UID, 2))
    assert [scene.ack("a2"), scene.ack("b1"), scene.read_keys(), scene.ack("a3")] == ["b1", "a4", "", "c1"]


@pytest.mark.parametrize("rule", [{"x_max_length": 2}, {"x_message_ttl": 0}])
@pytest.mark.parametrize("schedule", [FAIR, FAIR | {"x_key_max_unacked": 9}, {"x_order_by": "routing-key"}])
def test_budget_of_an_entry_drops_nothing_that_a_consumer_could_take(rule, schedule):
    scene = Scene(**{"x_order_by": ""} | schedule | rule)
    scene.attach(1)
    assert len(scene.publish(" ".join("abcdefghijklmnopqrst")).split()) == 20


def test_replay_goes_on_while_the_keys_are_read():
    scene = Scene("", x_retain_acked="1h")
    scene.attach(1, 1)
    for name in ("a1", "a2", "a3"):
        scene.ack(scene.publish(name))
    assert [scene.do(start_replay(0, UID, Period())), scene.change(x_retain_acked="1h", **FAIR)] == ["a1", ""]
    scene.do(scene.next_backfill(UID, 2))
    assert [scene.publish("a4"), scene.ack("a1"), scene.ack("a2"), scene.read_keys()] == ["", "a2", "", "a3"]


def test_slices_do_not_depend_on_what_a_replica_traces(monkeypatch):
    scene, seen = Scene("", **FAIR), []
    scene.attach(1)
    monkeypatch.setitem(scene.queue.observer.traced, UID, {})
    monkeypatch.setattr(type(scene.queue.observer), "assigned", lambda *values: seen.append(values[-1]))
    assert (scene.publish("a1 b1 c1"), seen) == ("a1 b1 c1", [1, 2, 3])


def _act(scene, rng, step):
    choice, held = rng.randrange(12), list(scene.held)
    if choice < 3:
        text = " ".join(f"{rng.choice('aaabbcdef')}{step}.{at}" for at in range(rng.randint(1, 7)))
        return scene.publish(text, **rng.choice([{}, {}, {"ttl_ms": 900}, {"delay_ms": 300}]))
    if choice < 8 and held:
        return (scene.ack if choice < 6 else scene.nack)(rng.choice(held))
    if choice == 8:
        return f"{scene.kill(consumer := rng.randint(1, 2))} {scene.attach(consumer, 3)}"
    if choice == 9 and (ready := scene.ready().split()):
        if step % 5:
            return scene.operate(MessageAction.DELETE, rng.choice(ready))
        return scene.do(commands.purge(0, UID))
    return scene.sleep(rng.randrange(600))


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_next_message_is_of_a_key_with_the_fewest_in_work(seed, monkeypatch):
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 1000)
    rng, key_max = random.Random(seed), (1, 2, 9)[seed % 3]
    scene = Scene("", x_max_length=20, **FAIR, **{"x_key_max_unacked": key_max} if key_max < 9 else RETRY)
    for consumer in (1, 2):
        scene.attach(consumer, 3)
    for step in range(100):
        _act(scene, rng, step)
        given = scene.ack(rng.choice(list(scene.held))) if scene.held and step % 3 == 0 else ""
        busy = Counter(name[0] for name in scene.held)
        fewest = min([busy[name[0]] for name in scene.ready().split()], default=key_max)
        assert not given or busy[given[0]] - 1 <= fewest
        assert max(busy.values(), default=0) <= key_max
        assert len(scene.held) == 6 or fewest == key_max


@pytest.mark.parametrize("seed", sweep(range(4), sample=[0]))
def test_replicas_agree_through_all_changes_and_the_queue_drains(seed, monkeypatch):
    monkeypatch.setattr(fair_order, "PARKED_KEYS_MAX", (3, 99)[seed % 2])
    rng, scene = random.Random(seed), Scene("")
    choices = [
        *({"x_order_by": "routing-key"}, FAIR, FAIR, {"x_fair_by": "header:digit"}, {"x_max_length": 9}),
        *({"x_delivery_rate": "5/s"}, {"x_key_delivery_rate": "2/s"}, {"x_key_delivery_rate": "9/s"}),
        *({"x_max_unacked": 4}, {"x_key_max_unacked": 2}, {"x_message_ttl": 3000}, RETRY),
    ]
    for consumer in (1, 2):
        scene.attach(consumer, 3)
    for step in range(100):
        if step % 17 == 0:
            arguments = {key: value for each in rng.sample(choices, 4) for key, value in each.items()}
            scene.change(x_retain_acked="1h", **arguments)
        elif step % 47 == 0:
            scene.do(start_replay(0, UID, Period()))
        elif scene.queue.backfill_pending[1] and step % 2:
            scene.do(scene.next_backfill(UID, 3))
        _act(scene, rng, step)
    scene.read_keys()
    while scene.held or scene.sleep(10_000):
        scene.ack(next(iter(scene.held)))
    assert scene.machine.counts(UID)[:2] == (0, 0)
    assert not scene.queue.kind.parked or not scene.queue.kind.order.busy
