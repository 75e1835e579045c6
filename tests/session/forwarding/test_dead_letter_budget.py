"""A backlog of dead letters goes in small steps, and the steps grow while more letters keep coming."""

import pytest

from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.forwarding import dead_lettering
from tests.session.client import content
from tests.session.loopback import Loopback

STEP_LETTERS = 10
"""Of a backlog whose letters all differ."""
SOURCES = ("first", "second")


class Scene:
    """Queues that drop each message as a dead letter. Only `step` forwards them."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        work_max = STEP_LETTERS * (1 + dead_lettering.UNLIKE_LETTER_WORK)
        monkeypatch.setattr(dead_lettering, "STEP_WORK_MAX", work_max)
        self.broker = Loopback()
        self.client = self.broker.connect().login().open()
        self.client.call(m.QueueDeclare(queue="grave", durable=True), m.QueueDeclareOk)
        arguments = {"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "grave"}
        for name in SOURCES:
            self.client.call(m.QueueDeclare(queue=name, durable=True, arguments=arguments), m.QueueDeclareOk)
        monkeypatch.setattr(self.broker, "_forward_dead_letters", lambda: None)
        self.forwarded_count = 0

    def step(self, arriving_count: int = 0) -> int:
        """So many messages come to each queue first. Returns how many letters go."""
        for name in SOURCES if arriving_count else ():
            ids = [BasicProperties(message_id=f"{number:04}") for number in range(arriving_count)]
            self.client.write(b"".join(content(1, name, b"body", properties=each) for each in ids))
        self.broker.dead_letter_jobs.step(self.broker.machines)
        self.broker.run()
        grave = self.client.call(m.QueueDeclare(queue="grave", passive=True), m.QueueDeclareOk)
        before, self.forwarded_count = self.forwarded_count, grave.message_count
        return self.forwarded_count - before


def test_backlog_goes_in_small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene(monkeypatch)
    counts = [scene.step(50), *[scene.step() for _ in range(15)]]
    assert sum(counts) == 100
    assert max(counts) <= 2 * STEP_LETTERS


def test_steps_keep_up_with_an_inflow_far_above_their_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene(monkeypatch)
    counts = [scene.step(50) for _ in range(12)]
    assert sum(counts[4:]) >= 8 * 100 - 50


def test_steps_stay_bounded_under_any_inflow(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene(monkeypatch)
    counts = [scene.step(400) for _ in range(6)]
    assert max(counts) <= 2 * STEP_LETTERS * dead_lettering.INFLOW_DISCOUNT
