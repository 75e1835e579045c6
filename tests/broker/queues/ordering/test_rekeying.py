"""The order of a running queue is set, changed or removed."""

import pytest

from cluster.types import Entry
from node.broker.effects import Recall
from node.broker.queues import commands
from node.broker.queues.handlers import reconfigure
from node.broker.queues.machine import QueueMachine
from node.broker.queues.ordering import key_order
from node.broker.version import Behaviour
from node.control import backfill
from tests.broker.queues.driver import config
from tests.broker.queues.ordering.scene import UID, Scene
from tests.control.lone_leader import LoneLeader

pytestmark = pytest.mark.usefixtures("_small")


def test_key_waits_for_all_its_messages_that_were_out_before():
    scene = Scene("")
    scene.publish("a1 a2 a3 a4 b1")
    assert scene.attach(1, 3) == "a1 a2 a3"
    assert [scene.change(x_order_by="routing-key"), scene.attach(2), scene.read_keys()] == ["", "", "b1"]
    assert [scene.nack("a3"), scene.nack("a1"), scene.publish("c1")] == ["", "", "c1"]
    assert [scene.ack("a2"), scene.ack("a1"), scene.ack("a3")] == ["a1", "a3", "a4"]


def test_nothing_overtakes_returned_messages_beyond_the_look_ahead(monkeypatch):
    monkeypatch.setattr(key_order, "LOOK_AHEAD_RUNS", 1)
    scene = Scene("")
    scene.publish("a1 a2 b1 b2")
    scene.attach(1, 3)
    scene.change(x_order_by="routing-key")
    scene.kill(1)
    assert [scene.attach(2), scene.read_keys(), scene.ack("a1")] == ["a1", "", "a2 b1"]


def test_unsent_messages_are_recalled():
    scene = Scene("")
    scene.attach(1)
    table = commands.QueueConfig.decode(config(x_order_by="routing-key")).arguments
    assert scene.submit(commands.change_queue(0, UID, 1, table)) == [(1, Recall(1, False, True))]


def test_parked_messages_keep_their_places_under_another_key_and_under_none():
    scene = Scene()
    scene.attach(1)
    assert scene.publish("a1 a2 a11 a12 a21 a22") == "a1"
    assert [scene.change(x_order_by="header:digit"), scene.publish("b2"), scene.read_keys()] == ["", "", "a2"]
    assert [scene.change(), scene.nack("a1")] == ["a11 a12 a21 a22 b2", "a1"]


def test_order_turns_priorities_off_for_new_messages():
    scene = Scene("", x_max_priority=5)
    scene.publish("a1", priority=2)
    scene.change(x_order_by="routing-key", x_max_priority=5)
    scene.publish("a2")
    scene.publish("a3", priority=5)
    assert [scene.read_keys(), scene.attach(1), scene.ack("a1"), scene.ack("a2")] == ["", "a1", "a2", "a3"]


def test_returned_message_goes_before_a_former_priority_while_the_keys_are_unread():
    scene = Scene("", x_max_priority=5)
    assert [scene.attach(1, 1), scene.publish("a1"), scene.publish("a2", priority=3)] == ["", "a1", ""]
    assert [scene.change(x_order_by="routing-key", x_max_priority=5), scene.nack("a1")] == ["", "a1"]


def test_leader_reads_a_bounded_number_of_keys_for_one_command(monkeypatch):
    monkeypatch.setattr(reconfigure, "BACKFILL_RUNS_MAX", 6)
    scene = Scene("")
    for key in "abcde":
        scene.publish(f"{key}1 {key}2 {key}3")
    scene.change(x_order_by="routing-key")
    assert scene.attach(1) == "a1"
    leader = LoneLeader(
        backfill.BACKFILL_JOB_KIND,
        lambda index: Entry(index=index, term=1, ts=0, kind=0, data=scene._log[index]),
    )
    for expected in ("b1", "c1 d1", "e1"):
        (command,) = leader.step(scene.machine)
        assert scene.do(command) == expected


def test_argument_that_an_older_release_stored_begins_with_the_upgrade(monkeypatch):
    monkeypatch.setattr(QueueMachine, "version", Behaviour.RELEASE_0_4)
    scene = Scene()
    scene.publish("a1 a2 a3 b1")
    assert scene.attach(1, 2) == "a1 a2"
    monkeypatch.setattr(QueueMachine, "version", Behaviour.RELEASE_0_5)
    assert [scene.attach(2), scene.read_keys(), scene.ack("a1"), scene.ack("a2")] == ["", "b1", "", "a3"]


def test_group_id_that_an_older_release_stored_begins_with_the_upgrade(monkeypatch):
    monkeypatch.setattr(QueueMachine, "version", Behaviour.RELEASE_0_5)
    scene = Scene("group-id")
    scene.publish("a1 a2 a3 b1")
    assert scene.attach(1, 2) == "a1 a2"
    monkeypatch.setattr(QueueMachine, "version", Behaviour.RELEASE_1_0)
    assert [scene.attach(2), scene.read_keys(), scene.ack("a1"), scene.ack("a2")] == ["", "b1", "", "a3"]


def test_getter_that_has_read_ahead_before_is_counted_right():
    scene = Scene("")
    scene.publish("a1 a2")
    assert scene.get() == "a1 a2"
    scene.change(x_order_by="routing-key")
    assert [scene.read_keys(), scene.publish("b1"), scene.get()] == ["", "", "b1"]
    assert scene.machine.counts(UID) == (0, 3, 0)
