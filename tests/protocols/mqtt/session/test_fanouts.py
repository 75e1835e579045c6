"""One message for many sessions."""

import gc
import random
import sys
from collections import deque

import pytest

from node.broker.topics.names import matches
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.session.delivery import fan_out
from node.protocols.mqtt.session.delivery.options import identifiers
from node.protocols.mqtt.session.delivery.session_consumer import SessionConsumer, SessionFilters
from node.session.delivery import fanouts
from tests.counting import counted
from tests.node.parts import consumers_of
from tests.protocols.mqtt import client as wire
from tests.protocols.mqtt.session.fleet import Fleet


def test_each_persistent_session_gets_shared_messages_on_its_own_terms(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(fanouts, "TURN_WRITES_MAX", 3)
    fleet = Fleet(1)
    devices = [fleet.persistent(f"d{number}") for number in range(90)]
    narrow = fleet.persistent("narrow", properties={"receive_maximum": 1})
    narrow.subscribe(("all/#", 1))
    for number, device in enumerate(devices):
        device.subscribe(("all/#", number % 3))
    write, alone = SessionConsumer.write, set()
    monkeypatch.setattr(
        SessionConsumer, "write", lambda self, *rest: (alone.add(self.queue), write(self, *rest))
    )
    sent = [("all/a", b"1", 1), ("all/b", b"2", 2), ("all/a", b"3", 1)]
    fleet.connect().send(
        *[wire.publish(topic, body, version=5, qos=qos, packet_id=int(body)) for topic, body, qos in sent]
    )
    for number, device in enumerate(devices):
        got = device.take()
        assert [(each.topic, each.payload, each.qos) for each in got] == [
            (topic, body, min(qos, number % 3)) for topic, body, qos in sent
        ]
    assert (narrow.messages(), alone) == ([("all/a", b"1")], {"mqtt-subscription-narrowqos1"})
    devices[-1].drop()
    assert [(each.packet_id, each.payload) for each in fleet.persistent("d89").take()] == [
        (each.packet_id, each.payload) for each in got
    ]


def test_waiting_messages_for_clean_sessions_become_a_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fan_out, "STEP_SUBSCRIBERS", 1)
    fleet = Fleet(1)
    devices = [fleet.subscriber("#") for _ in range(2)]
    sender, frontend = fleet.connect(), fleet.cores[1].frontend
    session = frontend.sessions()[-1]
    sent = [(topic, b"%d" % number) for number, topic in enumerate("aaaab")]
    for topic, body in sent:
        frontend.receive(session.conn, wire.publish(topic, body, version=5))
    assert [len(each.payloads) for each in session.service.fan_out.pending] == [1, 3, 1]
    sender.send()
    assert ([device.messages() for device in devices], session.pending_bytes) == ([sent] * 2, 0)


def test_few_and_many_filters_match_alike() -> None:
    rng, known = random.Random(1), ["#", "+", "a", "a/#", "a/+", "+/b", "a/b", "/#", "ab/#", "$a/#"]
    for _ in range(50):
        filters, model = SessionFilters(), {}
        for identifier in range(1, 15):
            changed, topic = rng.choice(known), rng.choice(["a", "a/b", "ab", "/a", "$a/b"])
            if rng.random() < 0.7:
                model[changed] = Subscription(1, identifier=identifier)
                filters.add(changed, model[changed])
            else:
                model.pop(changed, None)
                filters.remove(changed)
            options = filters.options_for(topic) or Subscription(0)
            assert {*identifiers(options.identifier)} == {
                model[each].identifier for each in model if matches(each, topic)
            }
            assert [filters.get(each) for each in known] == [model.get(each) for each in known]


def test_a_device_that_has_answered_costs_little_work_and_memory() -> None:
    fleet = Fleet(1)
    device = fleet.persistent("d")
    device.subscribe(("all", 1), ("d/#", 1))
    fleet.connect().publish("all", qos=1, packet_id=1)
    frontend = fleet.cores[1].frontend
    (consumer,) = consumers_of(frontend).by_id.values()
    with counted() as work:
        frontend.receive(consumer.session.conn, b"\x40\x02" + device.take()[0].packet_id.to_bytes(2))
    owners = [consumer, consumer.read_ahead, consumer.progress, consumer.filters, consumer.session.outbound]
    parts = [each for each in gc.get_referents(*owners) if type(each) in (dict, list, tuple, deque)]
    size_bytes = sum([sys.getsizeof(each) for each in owners + parts])
    assert (consumer.limits.unacked, work.lines < 110, size_bytes < 1_400) == (0, True, True)
