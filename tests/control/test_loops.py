"""The table of control loops: when it calls each hook, and what a bug in one loop costs."""

from collections import Counter

import pytest

from node.control.hollower import Hollower
from node.control.loops import PASS_TICKS
from node.control.retiring import RetirementController
from node.session.control_loop import ControlLoop, Service
from tests.node.single_node import SingleNode


class Counting(Service):
    def __init__(self):
        self.calls, self.is_busy = Counter(), True

    def on_turn(self):
        self.calls["turn"] += 1

    def tick(self):
        self.calls["tick"] += 1
        return self.is_busy

    def start_pass(self):
        self.calls["pass"] += 1

    def on_metadata(self):
        self.calls["metadata"] += 1


def fail(_loop):
    raise ZeroDivisionError


class Failing(Counting):
    is_active = True
    on_turn = tick = start_pass = on_metadata = fail


def node_with(*loops):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("tests.node.single_node.mqtt_services", lambda *_: loops)
        node = SingleNode()
    for loop in loops:
        loop.calls.clear()
    return node


def test_each_loop_of_the_product_is_in_the_table():
    loops = {each for each in ControlLoop.__subclasses__() if each.__module__.startswith("node.")}
    assert loops - set(map(type, SingleNode().core.loops._table)) == {Service}


def test_ticks_and_passes_come_at_their_periods_and_turns_only_to_an_active_loop():
    node = node_with(loop := Counting())
    loop.period_ticks, loop.has_more = 5, True
    node.wait(2 * PASS_TICKS)
    assert (loop.calls, node.core.has_pending_work()) == ({"tick": 8, "pass": 2}, False)
    loop.is_active = True
    assert (node.core.has_pending_work(), node.core.flush(node.now_ms).more, loop.calls["turn"]) == (
        True,
        True,
        1,
    )


def test_a_busy_loop_keeps_the_node_awake():
    node = node_with(loop := Counting())
    node.wait(10 * PASS_TICKS)
    assert loop.calls["tick"] == 10 * PASS_TICKS
    loop.is_busy = False
    node.wait(10 * PASS_TICKS)
    assert node.core.tick(node.now_ms + 50), "it is idle"


@pytest.mark.plants_faults
def test_a_bug_in_one_loop_holds_up_no_other():
    node = node_with(before := Counting(), Failing(), after := Counting())
    before.is_active = after.is_active = True
    node.declare("q")
    node.wait(PASS_TICKS)
    assert (after.calls, len(after.calls)) == (before.calls, 4)


@pytest.mark.parametrize(("kind", "hook"), [(Hollower, "tick"), (RetirementController, "on_metadata")])
def test_a_bug_in_a_critical_loop_ends_the_node(monkeypatch, kind, hook):
    node = SingleNode()
    monkeypatch.setattr(kind, hook, fail)
    with pytest.raises(ZeroDivisionError):
        node.declare("q") or node.wait(1)
