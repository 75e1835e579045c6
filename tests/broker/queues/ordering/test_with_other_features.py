"""Order and replay where they meet MQTT sessions, moves, upgrades and each other."""

import random

import pytest

from node.broker.queues import commands
from node.broker.queues.browse import MessageState
from node.broker.queues.commands import MessageAction
from node.broker.queues.commands.links import attach_link, release_link
from node.broker.queues.legacy.empty_moves import export_queue
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.commands import import_queue
from node.broker.queues.mqtt import commands as mqtt
from node.broker.queues.replay.commands import Period, cancel_replay, start_replay
from node.broker.version import Behaviour
from tests.broker.queues.ordering.scene import GETTER, UID, Scene
from tests.sweeps import sweep

pytestmark = pytest.mark.usefixtures("_small")
REPLAY = start_replay(0, UID, Period())
CHOICES = {
    "x_order_by": ["routing-key", "routing-key", "header:digit"],
    "x_retain_acked": ["3s", "1h", "1h"],
    "x_message_ttl": [0, 900, 5000],
    "x_max_length": [3, 20],
    "x_max_length_bytes": [40, 1 << 62],
    "x_delivery_limit": [1],
    "x_delayed_retry_min": [300],
    "x_consumer_timeout": [2000],
    "x_consumer_disconnected_timeout": [700],
    "x_dead_letter_exchange": ["dead"],
}


def connect_mqtt(scene, number):
    """On node 2."""
    command = mqtt.open_session(
        1, number, 1, "c", "u", clean_start=False, expiry_s=1 << 30, will=b"", will_delay_s=0
    )
    effects = scene.submit(command, origin=2)
    session = effects[-1][1].value[0]
    scene.note(
        effects + scene.submit(mqtt.attach_session(0, number, session, UID, number, window=2), origin=2)
    )


def test_replicas_agree_when_the_node_of_an_mqtt_session_dies_with_a_busy_key():
    scene = Scene()
    connect_mqtt(scene, 5)
    assert [scene.publish("a1 a2"), scene.attach(1)] == ["a1", ""]
    scene.end(2)
    assert not scene.machine.leader_tasks().unfinished


def test_queue_that_moves_from_a_shard_of_the_older_version_takes_up_its_order(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(QueueMachine, "version", Behaviour.RELEASE_0_4)
        exported = export_queue(Scene().queue)
    scene = Scene()
    scene.do(import_queue(0, UID, 1, exported))
    assert [scene.attach(1), scene.publish("a1 a2")] == ["", "a1"]


def test_new_order_lets_no_message_overtake_a_backlog_of_low_priority():
    scene = Scene("", x_quorum_priorities=True)
    scene.publish("a1", priority=1)
    scene.change(x_order_by="routing-key", x_quorum_priorities=True)
    scene.do(scene.next_backfill(UID, 8))
    scene.publish("a2", priority=1)
    assert scene.attach(1) == "a1"


def test_late_backfill_of_a_former_leader_does_not_set_the_rekeying_back():
    scene = Scene("")
    for name in ("a1", "a2", "a3"):
        scene.publish(name)
    scene.change(x_order_by="routing-key")
    scene.do(first := scene.next_backfill(UID, 1))
    scene.do(scene.next_backfill(UID, 1))
    pending = scene.queue.backfill_pending
    scene.do(first)
    assert scene.queue.backfill_pending == pending


def test_returned_message_of_a_replay_stays_ahead_of_one_that_was_delayed():
    scene = Scene(x_retain_acked="1h")
    scene.attach(1)
    scene.publish("a2", delay_ms=10)
    assert [scene.publish("a1"), scene.ack("a1"), scene.sleep(10), scene.ack("a2")] == ["a1", "", "a2", ""]
    assert [scene.publish("a3"), scene.do(REPLAY), scene.nack("a3")] == ["a3", "", "a1"]
    assert [scene.nack("a1"), scene.ack("a1"), scene.ack("a2")] == ["a1", "a2", "a3"]


def random_arguments(rng, fixed):
    likely = ("x_order_by", "x_retain_acked")
    names = [name for name in CHOICES if rng.random() < (0.7 if name in likely else 0.25)]
    return {"x_order_by": "", **fixed, **{name: rng.choice(CHOICES[name]) for name in names}}


def random_command(rng, scene):
    consumer, state = rng.randint(1, 3), rng.choice([MessageState.READY, MessageState.DELAYED])
    selection = [each for each in scene.browsed(state).values() if rng.random() < 0.3]
    return rng.choice(
        [
            REPLAY,
            REPLAY,
            start_replay(0, UID, Period(scene.now_ms - 3000, scene.now_ms - 1000)),
            rng.choice([cancel_replay, commands.purge])(0, UID),
            commands.set_read_ahead(consumer, rng.randint(1, 5)),
            commands.rewind(rng.choice([consumer, GETTER]), rng.randint(1, 9)),
            commands.resize_window(consumer, rng.randrange(4)),
            rng.choice([commands.close_session, commands.detach])(0, consumer),
            commands.get_some(1, GETTER, GETTER, UID, rng.randrange(3)),
            commands.pause_queue(0, UID, is_paused=rng.random() < 0.2, by=""),
            commands.message_op(0, UID, rng.choice(list(MessageAction)), scene.now_ms + 500, selection),
            attach_link(0, 3, 3, UID, prefetch=2, priority=0, link=1, sequence=rng.getrandbits(32)),
            release_link(UID, 1),
        ]
    )


@pytest.mark.parametrize("seed", sweep(range(4), sample=[0]))
def test_replicas_agree_and_release_each_message_under_any_mix_of_features(seed):
    rng = random.Random(seed)
    fixed = {
        "x_max_priority": seed % 2 * 2,
        "x_quorum_priorities": seed % 4 > 1,
        "x_delayed_retry_type": "all",
    }
    scene = Scene(**random_arguments(rng, fixed))
    for step in range(200):
        match rng.randrange(20):
            case 0 | 1 | 2:
                names = [f"{rng.choice('abc')}{step}.{at}" for at in range(rng.randint(1, 5))]
                options = rng.choice(
                    [{}, {}, {"delay_ms": 400}, {"ttl_ms": 1500}, {"priority": 1}, {"priority": 9}]
                )
                scene.publish(" ".join(names), **options)
            case 3 | 4 | 5 | 6 | 7 if scene.held:
                rng.choice([scene.ack, scene.ack, scene.nack])(rng.choice(list(scene.held)[-4:]))
            case 8:
                scene.attach(rng.randint(1, 2), rng.randrange(4))
            case 9:
                scene.change(**random_arguments(rng, fixed))
            case 10 | 11 | 12 if scene.machine.backfill_pending:
                scene.do(scene.next_backfill(UID, 8))
            case 13:
                scene.sleep(rng.randrange(1500))
            case 14 if step % 2:
                connect_mqtt(scene, 100 + step)
            case 14:
                scene.note(scene.end(rng.randint(1, 2)))
            case _:
                scene.do(random_command(rng, scene))
    scene.do(commands.delete_queue(0, UID, if_unused=False, if_empty=False))
    scene.do(commands.drop_outbox(UID))
    assert not scene.machine.live()
