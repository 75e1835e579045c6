"""Messages that many queues multiply are cut, paused or refused by their cost, before they are in the log."""

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata import changes
from node.session.channels import commit
from node.session.flow_control.charges import FANOUT
from node.session.flow_control.memory_guard import Room
from node.session.publishing import fanout_window
from tests.contract.broker import VHOST, Broker
from tests.contract.client import DONE, REFUSED, WAITING
from tests.contract.situations import RESERVE_BYTES, TRANSACTIONAL, forwarding, set_alarm
from tests.node.parts import memory_guard_of, pressure_of

FAIR = {"x-fair-by": "routing-key"}


def add_queue(broker: Broker, name: str, topic: str, arguments: dict) -> None:
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    broker.change(
        changes.declare_queue(0, VHOST, name, arguments=arguments, group=1, session=0, **flags),
        changes.bind_queue(0, VHOST, name, "amq.topic", topic, {}, session=0),
    )


@pytest.fixture(autouse=True)
def costly_topic(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    """A piece for the topic `t` has two messages."""
    broker.require_topics()
    monkeypatch.setattr(fanout_window, "PIECE_BYTES_MAX", 5_000)
    for number in range(4):
        add_queue(broker, f"fair{number}", "t", FAIR)


def stored(broker: Broker) -> int:
    core = broker.cores[1]
    return core.shards[1].counts(core.metadata.topology.queue(VHOST, "fair0").uid)[0]


def leave_room(broker: Broker, free_bytes: int) -> None:
    broker.cores[1].memory_reports.report(*Room(free_bytes, RESERVE_BYTES))


def test_burst_is_cut_to_the_room_and_others_go_on(broker: Broker) -> None:
    publisher, other = broker.client(), broker.client()
    add_queue(broker, "own", "u", {})
    leave_room(broker, 1_000)
    assert publisher.publish(count=21) is WAITING
    assert (stored(broker), other.publish("u")) == (2, DONE)
    set_alarm(broker, Health.LOW_ON_MEMORY)
    before = stored(broker)
    broker.wait(3_000)
    assert stored(broker) == before
    set_alarm(broker, Health(0))
    broker.wait(1_500)
    assert (publisher.outcome, stored(broker)) == (DONE, 21)
    assert memory_guard_of(broker.cores[1]).is_measured(FANOUT)
    assert pressure_of(broker.cores[1]).pending_bytes == 0


def test_client_that_is_gone_does_not_wait_for_the_end_of_an_alarm(broker: Broker) -> None:
    publisher = broker.client()
    leave_room(broker, 0)
    assert publisher.publish(count=5) is WAITING
    publisher.hang_up()
    broker.wait(1_500)
    assert (stored(broker), pressure_of(broker.cores[1]).pending_bytes) == (0, 0)


@TRANSACTIONAL
def test_commit_waits_for_room(broker: Broker) -> None:
    worker = forwarding(broker)
    leave_room(broker, 0)
    assert (worker.commit(), stored(broker)) == (WAITING, 0)
    set_alarm(broker, Health(0))
    broker.wait(1_500)
    assert (worker.outcome, stored(broker)) == (DONE, 1)
    assert memory_guard_of(broker.cores[1]).is_measured(FANOUT)


@TRANSACTIONAL
def test_commit_that_exceeds_the_room_is_refused(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commit, "PIECE_BYTES_MAX", 1)
    worker = forwarding(broker)
    leave_room(broker, 1_000)
    assert (worker.commit(), stored(broker)) == (REFUSED, 0)


@TRANSACTIONAL
def test_dead_letters_wait_for_room(broker: Broker) -> None:
    route = {"x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": "t"}
    add_queue(broker, "source", "u", {"x-max-length": 0, **route})
    publisher = broker.client()
    leave_room(broker, 0)
    assert (publisher.publish("u", count=3), stored(broker)) == (DONE, 0)
    set_alarm(broker, Health(0))
    assert stored(broker) == 3
