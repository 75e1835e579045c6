"""An ordered queue with a backlog becomes fair by the same key. It knows its keys throughout the backfill."""

import random

import pytest

from node.broker.queues.handlers import reconfigure
from node.broker.queues.replay.commands import Period, start_replay
from tests.broker.queues.ordering.scene import UID, Scene
from tests.sweeps import sweep

pytestmark = pytest.mark.usefixtures("_small")
ORDERED = {"x_order_by": "routing-key"}
FAIR = ORDERED | {"x_fair_by": "routing-key"}
RATED = ORDERED | {"x_key_delivery_rate": "100/s"}
RETRY = {"x_delayed_retry_type": "all", "x_delayed_retry_min": 700}


@pytest.fixture(autouse=True)
def _any_backlog(monkeypatch):
    monkeypatch.setattr(reconfigure, "UNPACED_PARKING_MAX", 0)


def test_message_that_was_out_before_a_replay_stays_behind_it():
    scene = Scene(x_retain_acked="1h")
    scene.attach(1)
    assert [scene.publish("a1 a2 a3"), scene.ack("a1")] == ["a1", "a2"]
    scene.do(start_replay(0, UID, Period()))
    scene.change(x_retain_acked="1h", **FAIR)
    scene.read_keys()
    assert [scene.nack("a2"), scene.ack("a1"), scene.ack("a2")] == ["a1", "a2", "a3"]


def test_returned_messages_need_no_backfill():
    scene = Scene()
    scene.attach(1)
    scene.publish("a1 b1 a2")
    scene.kill(1)
    scene.change(**RATED)
    assert sorted(scene.attach(2).split()) == ["a1", "b1"]


def test_retry_beyond_the_backfill_holds_up_no_other_key():
    scene = Scene(**RETRY)
    scene.attach(1)
    assert [scene.publish("a1 a2"), scene.publish("b1"), scene.nack("b1")] == ["a1", "b1", ""]
    scene.change(**FAIR, **RETRY)
    scene.do(scene.next_backfill(UID, 1))
    assert scene.ack("a1") == "a2"


@pytest.mark.parametrize("seed", sweep(range(18), sample=[0, 1]))
def test_keys_stay_in_order_through_changes_in_the_middle_of_a_backfill(seed):
    rng, rules = random.Random(seed), RETRY if seed % 2 else {}
    scene, sent, done = Scene("routing-key" if seed % 3 else "", **rules), [], []

    def publish():
        sent.extend([f"{rng.choice('aabcd')}{len(sent) + each}" for each in range(4)])
        scene.publish(" ".join(sent[-4:]))

    for _ in range(4):
        publish()
    scene.change(**ORDERED, **rules)
    scene.attach(consumer := 1, 3)
    for step in range(400):
        draw = rng.uniform(0 if step < 50 else 0.5, 1)
        if draw < 0.2:
            more = rng.choice(({}, {"x_max_length_bytes": 1 << 20}, {"x_message_ttl": 1 << 30}))
            scene.change(**rng.choice((ORDERED, ORDERED, FAIR, RATED)), **rules, **more)
        elif draw < 0.3:
            publish()
        elif draw < 0.35:
            scene.kill(consumer)
            scene.attach(consumer := consumer + 1, rng.randint(1, 4))
        elif draw < 0.5 and scene.held:
            scene.nack(rng.choice(list(scene.held)))
        elif draw < 0.7 and scene.machine.backfill_pending:
            scene.do(scene.next_backfill(UID, rng.randint(1, 2)))
        elif scene.held:
            done.append(rng.choice(list(scene.held)))
            scene.ack(done[-1])
        elif len(done) < len(sent):
            scene.sleep(700)
        assert len({name[0] for name in scene.held}) == len(scene.held)
    assert sorted(done, key=lambda name: name[0]) == sorted(sent, key=lambda name: name[0])
