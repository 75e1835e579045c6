"""A client that settles only some messages of a run makes every replica keep more, so it needs room for that."""

import pytest

from cluster.replication.envelope import Health
from node.protocols import unacked
from node.session.flow_control import windows
from node.session.flow_control.memory_guard import Room
from tests.contract.broker import WITNESS, Broker
from tests.contract.client import DONE, Client
from tests.contract.situations import TRANSACTIONAL, set_alarm
from tests.node.parts import context_of

COUNT = 60
BODIES = [b"%d" % number for number in range(COUNT)]

pytestmark = [TRANSACTIONAL, pytest.mark.rotates("dialect", 1)]


@pytest.fixture
def worker(broker: Broker, monkeypatch: pytest.MonkeyPatch) -> Client:
    """It holds all messages."""
    monkeypatch.setattr(unacked, "GAPS_STEP", 10)
    worker, publisher = broker.subscriber(), broker.client(WITNESS)
    for body in BODIES:
        assert publisher.publish(body=body) is DONE
    assert worker.bodies == BODIES
    return worker


def leave_gaps(broker: Broker, worker: Client, room: Room) -> None:
    broker.cores[1].memory_reports.report(*room)
    worker.driver.ack_every_second()
    worker.link.send(worker.driver.data_to_send())
    broker.wait(100)


def test_acks_wait_for_a_measurement_when_their_gaps_use_up_the_room(broker: Broker, worker: Client) -> None:
    gate = context_of(broker.cores[1].frontend).gate
    leave_gaps(broker, worker, Room(3_000, 1_000))
    assert gate.paused
    broker.wait(2_000)
    assert (worker.is_open, gate.paused) == (True, {})


def test_client_that_holds_more_than_its_share_is_closed_without_room(broker: Broker, worker: Client) -> None:
    leave_gaps(broker, worker, Room(0, 1_000))
    assert not worker.is_open


def test_client_with_an_unusual_prefetch_is_closed_before_it_causes_an_alarm(
    broker: Broker, worker: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(windows, "USUAL_PREFETCH_MAX", 10)
    leave_gaps(broker, worker, Room(3_000, 1_000))
    assert not worker.is_open


def test_client_within_its_share_goes_on_during_an_alarm(broker: Broker, worker: Client) -> None:
    set_alarm(broker, Health.LOW_ON_MEMORY)
    leave_gaps(broker, worker, Room(0, 128 << 10))
    assert worker.is_open
