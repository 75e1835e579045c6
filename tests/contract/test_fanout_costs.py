"""Messages that many queues multiply are cut, paused or refused by their cost, before they are in the log."""

import pytest

from cluster.replication.envelope import Health
from node.broker.metadata import changes
from node.session.channels import commit
from node.session.flow_control.charges import FANOUT
from tests.contract.broker import VHOST, Broker
from tests.contract.client import DONE, REFUSED, WAITING, Outcome
from tests.contract.driver import Message
from tests.contract.fixtures import costly_topic  # noqa: F401
from tests.contract.situations import (
    TRANSACTIONAL,
    add_queue,
    forwarding,
    leave_room,
    set_alarm,
    stored,
)
from tests.node.parts import memory_guard_of, pressure_of

pytestmark = [pytest.mark.usefixtures("costly_topic"), pytest.mark.rotates("dialect", 2)]


def test_burst_is_cut_to_the_room_and_others_go_on(broker: Broker) -> None:
    publisher, other = broker.client(), broker.client()
    add_queue(broker, "own", "u", {})
    broker.wait(3_000)  # the shard creates the queues, which needs room of its own
    leave_room(broker, 1_000)
    assert publisher.publish(count=21) is WAITING
    piece = 1 if broker.dialect.protocol == "toy" else 2  # the toy submits each message by itself
    assert (stored(broker), other.publish("u")) == (piece, DONE)
    set_alarm(broker, Health.LOW_ON_MEMORY)
    before = stored(broker)
    broker.wait(3_000)
    assert stored(broker) == before
    set_alarm(broker, Health(0))
    broker.wait(1_500)
    assert (publisher.outcome, stored(broker)) == (DONE, 21)
    assert memory_guard_of(broker.cores[1]).is_measured(FANOUT)
    assert pressure_of(broker.cores[1]).pending_bytes == 0


@pytest.mark.parametrize("free_bytes", [pytest.param(20_000, marks=pytest.mark.long), 1 << 30])
def test_burst_of_a_client_that_hangs_up_at_once_arrives_in_order(broker: Broker, free_bytes: int) -> None:
    witness, publisher, bodies = broker.subscriber(), broker.client(), [b"%d" % each for each in range(15)]
    assert publisher.publish(body=bodies[0]) is DONE
    leave_room(broker, free_bytes)
    for body in bodies[1:]:
        publisher.driver.publish(Message("t", body), is_confirmed=False)
    publisher.link.send(publisher.driver.data_to_send())
    publisher.hang_up()
    broker.wait_until(lambda: stored(broker) == len(bodies))
    broker.wait()
    assert (witness.bodies, pressure_of(broker.cores[1]).pending_bytes) == (bodies, 0)


def test_publisher_goes_on_if_the_rest_of_its_burst_has_lost_its_queues(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.protocols.mqtt.session.publishing.publisher.SUBMITTED_BYTES_MAX", 1)
    publisher = broker.client()
    add_queue(broker, "own", "u", {})
    leave_room(broker, 1_000)
    publisher.publish(count=9)
    broker.change(
        *[changes.unbind_queue(0, VHOST, f"fair{each}", "amq.topic", "t", {}, session=0) for each in range(4)]
    )
    broker.wait(1_500)
    assert publisher.publish("u") is DONE


def test_client_that_is_gone_does_not_wait_for_the_end_of_an_alarm(broker: Broker) -> None:
    publisher = broker.client()
    leave_room(broker, 0)
    assert publisher.publish(count=5) is WAITING
    publisher.hang_up()
    broker.wait(1_500)
    assert (stored(broker), pressure_of(broker.cores[1]).pending_bytes) == (0, 0)


def test_client_that_is_gone_does_not_refill_what_is_freed_during_an_alarm(broker: Broker) -> None:
    publisher = broker.client()
    leave_room(broker, 1_000)
    assert publisher.publish(count=41) is WAITING
    publisher.hang_up()
    set_alarm(broker, Health.LOW_ON_MEMORY)
    leave_room(broker, 1_000)
    broker.wait(1_500)
    assert stored(broker) < 41
    assert pressure_of(broker.cores[1]).pending_bytes == 0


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
@pytest.mark.parametrize(("keys", "expected"), [(1, (DONE, 20)), (20, (REFUSED, 0))])
def test_large_commit_costs_its_runs_and_not_its_messages(
    broker: Broker, monkeypatch: pytest.MonkeyPatch, keys: int, expected: tuple[Outcome, int]
) -> None:
    if broker.dialect.protocol == "stomp":
        pytest.skip("each SEND of a transaction is a run")
    monkeypatch.setattr(commit, "PIECE_BYTES_MAX", 1)
    add_queue(broker, "tenants", "t", {"x-fair-by": "header:tenant"})
    worker = forwarding(broker)
    for number in range(19):
        worker.driver.forward(Message("t", b"x", {"tenant": str(number % keys)}))
    leave_room(broker, 10_000)
    assert (worker.commit(), stored(broker)) == expected


@TRANSACTIONAL
def test_dead_letters_wait_for_room(broker: Broker) -> None:
    """Only the first one finds its targets empty."""
    route = {"x-dead-letter-exchange": "amq.topic", "x-dead-letter-routing-key": "t"}
    add_queue(broker, "source", "u", {"x-max-length": 0, **route})
    publisher = broker.client()
    leave_room(broker, 0)
    assert (publisher.publish("u", count=3), stored(broker)) == (DONE, 1)
    set_alarm(broker, Health(0))
    assert stored(broker) == 3
