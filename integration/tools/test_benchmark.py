"""The benchmark's clients on real nodes: each job does all of its work, and counts it truly."""

import pytest

from bench import comparison
from bench.clusters import Remote
from bench.generator import Figures, Settings
from bench.workload import Plan, Workload
from integration.harness import HOST, Cluster

SECONDS_MAX = 30
BACKLOG = 200


@pytest.fixture
def clients(cluster: Cluster) -> Remote:
    return Remote("warren", [f"{HOST}:{node.amqp}" for node in cluster.nodes])


def _measure(clients: Remote, job: str, settings: Settings) -> Figures:
    workload = Workload("tested", "", {"seconds": SECONDS_MAX, "backlog": BACKLOG, **settings}, job=job)
    comparison.prepare(workload, clients)
    try:
        return comparison.measure(workload, clients, Plan(1, SECONDS_MAX, 0.0))
    finally:
        comparison.clean(workload, clients)


def test_a_consumer_with_a_prefetch_of_one_empties_a_full_queue(clients: Remote) -> None:
    """The first message may come in one read with the answer to basic.consume."""
    found = _measure(clients, "traffic", {"producers": 0, "prefetch": 1, "ack": 1, "warmup": 0})
    assert BACKLOG - 1 <= found["consumed"] <= BACKLOG
    assert found["seconds"] < SECONDS_MAX


def test_getting_ends_when_the_queue_is_empty(clients: Remote) -> None:
    found = _measure(clients, "get", {"clients": 3})
    assert found["done"] == BACKLOG
    assert found["seconds"] < SECONDS_MAX


def test_jobs_take_about_as_long_as_if_no_worker_was_ever_idle(clients: Remote) -> None:
    """Chance may find a better order than that of the queue, but never one that takes about half of the time."""
    found = _measure(clients, "work", {"clients": 10})
    assert found["done"] == BACKLOG
    assert found["over_best"] > 1 / 1.9
    assert found["idle_trips"] == found["idle_max_ms"] / found["trip_max_ms"]


def test_consumers_catch_up_while_a_producer_goes_on(clients: Remote) -> None:
    found = _measure(clients, "traffic", {"prefetch": 100, "ack": 10, "window": 10, "warmup": 0})
    assert found["caught_up_s"] < SECONDS_MAX
    assert found["missing"] == 0


def test_latency_is_known_for_the_start_and_the_end_of_a_run(clients: Remote) -> None:
    """Also if nothing comes in the first sixth of its time, as with a broker that stalls."""
    found = _measure(clients, "traffic", {"backlog": 0, "seconds": 0.06, "rate": 20})
    assert found["share"] == pytest.approx(found["consume_rate"] / found["publish_rate"])
    assert found["p99_growth"] == found["last_p99_ms"] / found["first_p99_ms"]


def test_a_publisher_that_may_be_one_message_ahead_waits_for_its_consumer(clients: Remote) -> None:
    """Whenever it is counted, at most one message is on its way; and it goes on when that one is consumed."""
    found = _measure(clients, "traffic", {"backlog": 0, "seconds": 0.6, "ahead": 1, "ack": 1})
    assert abs(found["publish_rate"] - found["consume_rate"]) * found["seconds"] < 2.5
    assert found["consumed"] > 1
    assert found["missing"] == 0


def test_celery_does_the_tasks_that_are_sent(clients: Remote) -> None:
    found = _measure(clients, "celery", {"count": 20})
    assert found["done"] == 20
    assert 0 < found["rate"] <= found["publish_rate"]
