"""A replay keeps the order of each key."""

import random

import pytest

from node.broker.queues.ordering import key_order
from node.broker.queues.replay.commands import Period, start_replay
from node.broker.queues.state import history
from tests.broker.queues.ordering.scene import UID, Scene
from tests.sweeps import sweep

REPLAY = start_replay(0, UID, Period())


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr(history, "BLOCK_RUNS", 3)
    monkeypatch.setattr(key_order, "LOOK_AHEAD_RUNS", 6)


def handled(names, **arguments):
    scene = Scene(x_retain_acked="1h", **arguments)
    scene.attach(9)
    scene.publish(names)
    for name in names.split():
        scene.ack(name)
    scene.kill(9)
    return scene


def test_stuck_key_holds_neither_the_replay_nor_new_messages():
    scene = handled("a1 a2 b1 b2", x_max_length=2)
    scene.publish("a3 c1")
    scene.do(REPLAY)
    assert [scene.get(), scene.attach(1), scene.ack("b1")] == ["a1", "b1 c1", "b2"]
    assert [scene.nack("a1"), scene.ack("a1"), scene.ack("a2")] == ["a1", "a2", "a3"]


def test_retained_messages_follow_an_order_that_is_set_or_removed_later():
    scene = handled("a1 b1 a2 b2 a3 b3", x_order_by="")
    scene.change(x_retain_acked="1h", x_order_by="routing-key")
    assert [scene.do(REPLAY), scene.attach(1), scene.read_keys(), scene.ack("b1")] == ["", "", "a1 b1", "b2"]
    assert scene.change(x_retain_acked="1h") == "a2 a3 b3"


@pytest.mark.parametrize("seed", sweep(range(4), sample=[0]))
def test_keys_stay_in_order_through_random_returns(seed):
    rng = random.Random(seed)
    names = [f"{rng.choice('abcd')}{number:02}" for number in range(40)]
    scene, done = handled(" ".join(names[:30])), []
    scene.publish(" ".join(names[30:]))
    scene.attach(1)
    scene.kill(1)
    scene.do(REPLAY)
    scene.attach(2, prefetch=3)
    while scene.held:
        assert len({name[0] for name in scene.held}) == len(scene.held)
        name = rng.choice(list(scene.held))
        if rng.random() < 0.3:
            scene.nack(name)
        else:
            scene.ack(name)
            done.append(name)
    assert sorted(done, key=lambda name: name[0]) == sorted(names)
