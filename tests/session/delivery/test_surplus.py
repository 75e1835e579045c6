"""Limited queues behind the session's shortcuts, and behind a prefetch that a channel shares, as Celery's does."""

import pytest

from cluster.cluster_time import TICK_MS
from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client
from tests.session.loopback import Loopback

PREFETCH = 10


def wait(broker: Loopback, time_ms: int) -> None:
    for _ in range(time_ms // TICK_MS):
        broker.tick(TICK_MS)


def bodies(client: Client) -> list[bytes]:
    return [each.body for each in client.take() if each.body]


def busy_worker(broker: Loopback, arguments: dict[str, object], *, no_ack: bool = False) -> Client:
    """It consumes from `jobs`, but the messages of another queue fill its prefetch."""
    worker = broker.connect().login().open()
    worker.send(1, m.BasicQos(prefetch_count=PREFETCH, global_=True))
    worker.send(1, m.QueueDeclare(queue="other", durable=True), m.BasicConsume(queue="other"))
    worker.send(1, m.QueueDeclare(queue="jobs", durable=True, arguments=arguments))
    worker.send(1, m.BasicConsume(queue="jobs", no_ack=no_ack))
    worker.publish("other", *[b"other"] * PREFETCH)
    assert len(bodies(worker)) == PREFETCH
    worker.publish("jobs", *[b"job"] * 50)
    return worker


@pytest.mark.parametrize("no_ack", [False, True])
def test_rate_does_not_gather_behind_a_full_prefetch(no_ack: bool) -> None:
    broker = Loopback()
    worker = busy_worker(broker, {"x-delivery-rate": "3/s"}, no_ack=no_ack)
    wait(broker, 1_800)
    worker.send(1, m.BasicAck(0, multiple=True))
    assert 1 <= len(bodies(worker)) <= 2
    wait(broker, 2_000)
    assert len(bodies(worker)) >= 6


def test_busy_worker_does_not_lose_its_turn_at_a_slow_rate() -> None:
    broker = Loopback()
    worker = busy_worker(broker, {"x-delivery-rate": "1/m"})
    wait(broker, 5_000)
    worker.send(1, m.BasicAck(1))
    assert bodies(worker) == [b"job"]


def test_busy_worker_leaves_the_limit_to_an_idle_one() -> None:
    broker = Loopback()
    busy_worker(broker, {"x-max-unacked": 5})
    idle = broker.connect().login().open()
    idle.send(1, m.BasicConsume(queue="jobs"))
    wait(broker, TICK_MS)
    assert len(bodies(idle)) == 5


def test_quiet_key_does_not_wait_for_a_second_prefetch() -> None:
    broker = Loopback()
    worker = busy_worker(broker, {"x-fair-by": "header:tenant"})
    worker.publish("jobs", b"quiet", headers={"tenant": "b"})
    wait(broker, 2 * TICK_MS)
    worker.send(1, m.BasicAck(2, multiple=True))
    wait(broker, TICK_MS)
    assert bodies(worker) == [b"job", b"quiet"]


def test_message_for_an_exclusive_queue_does_not_bypass_its_rate() -> None:
    client = Loopback().connect().login().open()
    client.send(1, m.QueueDeclare(queue="q", exclusive=True, arguments={"x-delivery-rate": "1/m"}))
    client.send(1, m.BasicConsume(queue="q", no_ack=True))
    for body in (b"1", b"2"):
        client.publish("q", body)
    assert bodies(client) == [b"1"]


@pytest.mark.parametrize("no_ack", [False, True])
def test_quick_gets_find_the_room_that_their_acks_have_made(no_ack: bool) -> None:
    client = Loopback().connect().login().open()
    client.send(1, m.QueueDeclare(queue="q", durable=True, arguments={"x-max-unacked": 1}))
    client.publish("q", *[b"job"] * 20)
    for _ in range(20):
        got = client.call(m.BasicGet(queue="q", no_ack=no_ack), m.BasicGetOk)
        if not no_ack:
            client.call(m.BasicGet(queue="q"), m.BasicGetEmpty)
            client.send(1, m.BasicAck(got.delivery_tag))


def test_requeue_uses_up_one_turn_of_a_rate() -> None:
    broker = Loopback()
    client = broker.connect().login().open()
    client.send(1, m.QueueDeclare(queue="q", durable=True, arguments={"x-delivery-rate": "1/s"}))
    client.send(1, m.BasicConsume(queue="q"))
    client.publish("q", b"job")
    wait(broker, 1_100)
    client.send(1, m.BasicReject(1, requeue=True))
    assert bodies(client) == [b"job"] * 2
