"""x-delivery-rate and x-max-unacked, for a queue and for each key."""

import pytest

from node.broker.queues import commands
from node.broker.queues.ordering import limits
from tests.broker.queues.ordering.scene import UID, Scene, names

pytestmark = pytest.mark.usefixtures("_small")


def test_rate_is_for_all_consumers_and_gets_and_counts_redeliveries():
    scene = Scene("", x_delivery_rate="60/m")
    scene.publish("a1 a2 a3")
    assert [scene.attach(1), scene.attach(2), scene.get(), scene.nack("a1")] == ["a1", "", "", ""]
    assert [scene.sleep(749), scene.sleep(1), scene.sleep(999), scene.sleep(1)] == ["", "a1", "", "a2"]


def test_idle_queue_saves_one_burst_and_has_no_timer():
    scene = Scene("", x_delivery_rate="20/s")
    scene.attach(1)
    assert [scene.sleep(60_000), scene.machine.due_ts, scene.publish(names("a", 9))] == ["", 0, names("a", 6)]


def test_late_timers_cost_nothing_of_the_rate():
    scene = Scene("", x_delivery_rate="7/s")
    scene.attach(1)
    scene.publish(names("a", 50))
    for _ in range(25):
        scene.now_ms += 240
        scene.do(commands.tick())
    assert len(scene.held) == 2 + 6 * 7


def test_rate_goes_on_under_an_earlier_clock():
    scene = Scene("", x_delivery_rate="1/s")
    scene.attach(1)
    scene.publish("a1 a2")
    scene.now_ms -= 500_000
    assert [scene.attach(2), scene.sleep(1000)] == ["", "a2"]


def test_only_a_changed_rate_forgets_its_debt():
    scene = Scene("", x_delivery_rate="1/h")
    scene.attach(1)
    assert [scene.publish("a1 a2 a3"), scene.change(x_delivery_rate="1/h", x_max_unacked=9)] == ["a1", ""]
    assert [scene.change(x_delivery_rate="1/s"), scene.change()] == ["a2", "a3"]


def test_max_unacked_is_spread_over_consumers():
    scene = Scene("", x_max_unacked=2)
    scene.attach(1)
    scene.attach(2)
    assert [scene.publish("a1 a2 a3 a4"), scene.get(), scene.ack("a1")] == ["a1 a2", "", "a3"]
    assert [scene.kill(2), scene.change(x_max_unacked=3)] == ["a2", "a4"]


def test_limited_queue_keeps_its_priorities_also_when_it_overflows():
    scene = Scene("", x_max_unacked=1, x_max_priority=3, x_max_length=2)
    scene.attach(1)
    assert [scene.publish("a1 a2 a3"), scene.publish("b1", priority=2)] == ["a1", ""]
    assert [scene.ack("a1"), scene.ack("b1")] == ["b1", "a3"]


def test_expired_message_takes_no_token():
    scene = Scene("", x_fair_by="routing-key", x_key_delivery_rate="1/s", x_key_max_unacked=1)
    scene.attach(1)
    scene.publish("b1 b2 a1")
    scene.publish("a2", ttl_ms=10)
    assert [scene.publish("a3"), scene.ack("a1"), scene.sleep(750)] == ["", "", "a3"]


def test_ordered_key_waits_for_its_token_and_for_its_ack():
    scene = Scene(x_key_delivery_rate="1/s")
    scene.attach(1)
    assert [scene.publish("a1 a2"), scene.nack("a1"), scene.publish("b1")] == ["a1", "", "b1"]
    assert [scene.sleep(5000), scene.ack("a1")] == ["a1", "a2"]


def test_buckets_are_bounded_and_go_when_they_are_full(monkeypatch):
    monkeypatch.setattr(limits, "BUCKETS_MAX", 5)
    scene = Scene("", x_fair_by="routing-key", x_key_delivery_rate="1/m")
    scene.attach(1)
    assert [len(scene.publish("a b c d e f g").split()), len(scene.sleep(60_000).split())] == [5, 2]
    scene.sleep(60_000)
    assert (scene.queue.kind.limits.buckets.pack(), scene.machine.due_ts) == ({}, 0)
    assert scene.machine.counts(UID)[:2] == (0, 7)
