"""A settlement waits for the publishes before it, so a job and its result are never both gone."""

import pytest

from cluster.replication.envelope import Health
from tests.contract.broker import Broker
from tests.contract.client import DONE, Client
from tests.contract.driver import Message
from tests.contract.fixtures import costly_topic  # noqa: F401
from tests.contract.situations import TRANSACTIONAL, leave_room, set_alarm, stored
from tests.node.parts import consumers_of, pressure_of
from tests.sim.cutovers import cutover

pytestmark = pytest.mark.each_choice

FANOUT = pytest.mark.usefixtures("costly_topic")


def worker_with_job(broker: Broker) -> tuple[Client, int]:
    """Also returns the uid of the queue of jobs."""
    broker.require_topics()
    worker = broker.subscriber("jobs")
    consumers = list(consumers_of(broker.cores[1]).by_id.values())
    if not consumers:
        pytest.skip("the subscription has no queue")
    assert broker.client().publish("jobs") is DONE
    return worker, consumers[-1].uid


def finish_job(broker: Broker, worker: Client, settlement: str = "ack", *, is_one_read: bool = True) -> None:
    worker.driver.publish_result(Message("t", b"result"))
    result = worker.driver.data_to_send()
    getattr(worker.driver, settlement)()
    for data in (
        [result + worker.driver.data_to_send()] if is_one_read else [result, worker.driver.data_to_send()]
    ):
        worker.link.send(data)
        broker.wait(500)


def held(broker: Broker, uid: int) -> int:
    core = broker.cores[1]
    return sum(core.queues[core.metadata.topology.queue_by_uid(uid).group].counts(uid)[:2])


@FANOUT
@pytest.mark.parametrize("is_one_read", [True, False])
def test_ack_waits_with_a_fanout_for_room(broker: Broker, is_one_read: bool) -> None:
    worker, jobs = worker_with_job(broker)
    leave_room(broker, 0)
    finish_job(broker, worker, is_one_read=is_one_read)
    assert (held(broker, jobs), stored(broker)) == (1, 0)
    set_alarm(broker, Health(0))
    broker.wait(1_500)
    assert (held(broker, jobs), stored(broker), pressure_of(broker.cores[1]).pending_bytes) == (0, 1, 0)


@FANOUT
@TRANSACTIONAL
def test_requeue_waits_too(broker: Broker) -> None:
    worker, _ = worker_with_job(broker)
    leave_room(broker, 0)
    finish_job(broker, worker, "give_back")
    assert len(worker.messages) == 1
    set_alarm(broker, Health(0))
    broker.wait(1_500)
    assert (len(worker.messages), stored(broker)) == (2, 1)


@FANOUT
def test_ack_is_dropped_with_the_result_of_a_client_that_is_gone(broker: Broker) -> None:
    worker, jobs = worker_with_job(broker)
    leave_room(broker, 0)
    finish_job(broker, worker)
    worker.hang_up()
    broker.wait(1_500)
    if broker.cores[1].metadata.topology.queue_by_uid(jobs) is None:
        pytest.skip("the queue ends with its subscriber")
    assert (held(broker, jobs), stored(broker), pressure_of(broker.cores[1]).pending_bytes) == (1, 0, 0)


@pytest.mark.parametrize("hangs_up", [False, True])
def test_ack_waits_with_a_result_for_a_queue_that_moves(start, hangs_up: bool) -> None:
    broker = start(shards=2)
    (worker, jobs), results = worker_with_job(broker), broker.add_store().uid
    with cutover(broker, results, "before the claim"):
        finish_job(broker, worker)
        assert held(broker, jobs) == 1
        if hangs_up:
            worker.hang_up()
    broker.wait(500)
    assert held(broker, results) == 1
    assert broker.cores[1].metadata.topology.queue_by_uid(jobs) is None or held(broker, jobs) == 0
