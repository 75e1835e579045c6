"""Which message of an ordered queue goes next, and to whom."""

import random

import pytest

from node.broker.queues import commands
from node.broker.queues.browse import MessageState
from node.broker.queues.commands import MessageAction
from node.broker.queues.legacy.empty_moves import export_queue, import_queue
from node.broker.queues.ordering import key_order
from tests.broker.queues.ordering.scene import UID, Scene
from tests.sweeps import sweep

pytestmark = pytest.mark.usefixtures("_small")

RETRY = {"x_delayed_retry_type": "all", "x_delayed_retry_min": 100}
DEEP = " ".join(f"a{number}" for number in range(1, 40))


def started(names, **arguments):
    scene = Scene(**arguments)
    scene.publish(names)
    scene.attach(1)
    return scene


def test_returned_message_goes_before_the_rest_of_its_key():
    scene = started("a1 a2 b1 a3")
    assert list(scene.held) == ["a1", "b1"]
    assert [scene.nack("a1"), scene.ack("a1"), scene.ack("a2", commands.discard)] == ["a1", "a2", "a3"]


def test_backlog_of_a_stuck_key_holds_no_other():
    scene = started(f"{DEEP} b1")
    assert list(scene.held) == ["a1", "b1"]
    assert scene.publish("a40 c1") == "c1"


def test_consumer_that_joins_beside_a_stuck_one_is_served_and_takes_over():
    scene = Scene()
    scene.publish("a1 a2 b1")
    assert [scene.attach(1, 1), scene.attach(2), scene.kill(1), scene.ack("a1")] == ["a1", "b1", "a1", "a2"]


def test_key_waits_for_a_retry_until_the_delivery_limit():
    scene = started("a1 a2", x_delivery_limit=1, x_dead_letter_exchange="dead", **RETRY)
    assert [scene.nack("a1"), scene.publish("b1"), scene.sleep(100), scene.nack("a1")] == [
        "",
        "b1",
        "a1",
        "a2",
    ]
    assert scene.machine.waiting(UID) == (0, 1)


def test_key_is_served_again_after_its_only_message_was_dead_lettered():
    scene = started("a1", x_delivery_limit=0, x_dead_letter_exchange="dead")
    assert [scene.nack("a1"), scene.publish("a2")] == ["", "a2"]


def test_deleting_a_retry_frees_its_key():
    scene = started("a1 a2", **RETRY)
    scene.nack("a1")
    assert scene.operate(MessageAction.DELETE, "a1", MessageState.DELAYED) == "a2"


def test_delayed_message_joins_its_key_when_it_is_due():
    scene = started("b1")
    assert [scene.publish("a1", delay_ms=50), scene.publish("a2 a3"), scene.sleep(50)] == ["", "a2", ""]
    assert [scene.ack("a2"), scene.ack("a3")] == ["a3", "a1"]


def test_consumer_timeout_passes_the_key_on():
    scene = started("a1 a2", x_consumer_timeout=100)
    assert [scene.attach(2), scene.sleep(100), scene.ack("a1")] == ["", "a1", "a2"]


@pytest.mark.parametrize("fairness", [{}, {"x_fair_by": "routing-key"}], ids=str)
def test_message_that_times_out_too_often_frees_its_key(fairness):
    scene = started("a1 a2", x_consumer_timeout=100, x_delivery_limit=1, **fairness)
    assert [scene.attach(2), scene.sleep(100), scene.attach(3), scene.sleep(100)] == ["", "a1", "", "a2"]


def test_expired_message_is_skipped_wherever_it_is_parked():
    scene = started("a1 a2 b1")
    scene.publish("b2", ttl_ms=10)
    scene.publish("b3")
    assert [scene.sleep(20), scene.ack("b1")] == ["", "b3"]


def test_parked_messages_expire_in_time():
    scene = started(DEEP, x_message_ttl=10)
    scene.sleep(10)
    assert scene.machine.counts(UID) == (0, 1, 1)


def test_length_limit_drops_the_oldest():
    scene = started("a1 a2 a3", x_max_length=3)
    scene.kill(1)
    scene.publish("b1")
    assert scene.ready() == "a2 a3 b1"
    scene.publish("b2")
    assert scene.ready() == "a3 b1 b2"


def test_key_stays_busy_through_a_purge():
    scene = started(DEEP)
    scene.do(commands.purge(0, UID))
    assert [scene.publish("a40"), scene.ack("a1")] == ["", "a40"]


def test_get_searches_over_several_entries_and_never_reads_ahead():
    scene = Scene()
    scene.publish(f"{DEEP} b1")
    assert [scene.get(), scene.get(), scene.get(), scene.ack("a1"), scene.get()] == ["a1", "b1", "", "", "a2"]


def test_next_single_active_consumer_waits_for_the_keys_of_the_last():
    scene = started("a1 a2", x_single_active_consumer=True)
    scene.attach(2)
    scene.do(commands.detach(0, 1) + commands.rewind(1, 2))
    assert [scene.publish("b1"), scene.ack("a1")] == ["b1", "a2"]


def test_keys_do_not_gather_at_a_slow_consumer():
    scene = started("a1")
    scene.attach(2)
    for key in "bcdefg":
        assert scene.held[scene.publish(key)][0] == 2
        scene.ack(key)


def test_busy_keys_are_bounded(monkeypatch):
    monkeypatch.setattr(key_order, "BUSY_KEYS_MAX", 2)
    scene = started("a1 b1 c1", **RETRY)
    assert [scene.nack("a1"), scene.ack("b1")] == ["", "c1"]


def test_drained_queue_keeps_nothing_of_its_keys_and_moves_with_its_order():
    scene = started(f"{DEEP} b1")
    scene.kill(1)
    scene.do(commands.purge(0, UID))
    moved = import_queue(UID, export_queue(scene.queue))
    assert (moved.kind.order.busy, moved.kind.order.since, moved.saved_blocks) == ({}, {}, {})


@pytest.mark.parametrize("seed", sweep(range(3), sample=[0]))
def test_next_message_is_always_the_oldest_with_a_free_key(seed):
    rng, scene, alive = random.Random(seed), Scene(), []
    for consumer in (1, 2):
        scene.attach(consumer, 2)
    for step in range(120):
        choice, waiting = rng.randrange(10), [name for name in alive if name not in scene.held]
        if choice < 2 or not waiting:
            names = [f"{rng.choice('aaabbcdef')}{step}.{at}" for at in range(rng.randint(1, 7))]
            alive += names
            scene.publish(" ".join(names))
        elif choice < 6:
            alive.remove(name := rng.choice(list(scene.held)))
            free = [
                each for each in waiting if all(each[0] != held[0] for held in scene.held if held != name)
            ]
            assert scene.ack(name) == "".join(free[:1])
        elif choice == 6:
            scene.nack(rng.choice(list(scene.held)))
        elif choice == 7:
            scene.kill(consumer := rng.randint(1, 2))
            scene.attach(consumer, 2)
        elif choice == 8:
            alive.remove(name := rng.choice(waiting))
            scene.operate(MessageAction.DELETE, name)
        else:
            if step % 2:
                scene.change(x_order_by="header:digit")
            scene.change(x_order_by="routing-key", x_message_ttl=1000 + step, x_max_length_bytes=10_000)
            scene.read_keys()
        firsts = {name[0]: name for name in reversed(alive)}
        assert set(scene.held) <= set(firsts.values())
        assert len(scene.held) == min(4, len(firsts))
        assert scene.ready().split() == [name for name in alive if name not in scene.held]
