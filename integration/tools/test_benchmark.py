"""The benchmark's clients on real nodes: each job does all of its work, and counts it truly."""

import contextlib
import zlib
from pathlib import Path

import pika
import pytest

from bench import comparison, generator, streams
from bench.clusters import Remote
from bench.counts import workloads as counts
from bench.generator import Figures, Settings
from bench.workload import Plan, Workload
from bench.workloads import HABITS, ROUTED
from integration.harness import HOST, Cluster
from integration.helpers.tls_cluster import ABOVE, TlsCluster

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


@pytest.mark.long
def test_cued_traffic_with_tls_is_complete_and_in_order(tmp_path: Path) -> None:
    """A burst fills the socket, and each message spans two records."""
    settings: Settings = {"tls": 1, "size": 20_000, "count": 1000, "seconds": SECONDS_MAX}
    with TlsCluster(tmp_path) as secure:
        hosts = [f"{HOST}:{secure.nodes[0].amqp + ABOVE}"]
        generator.run("setup", hosts, settings)
        found = generator.run_within(contextlib.nullcontext(), "traffic", hosts, settings)
    assert (found["confirmed"], found["consumed"], found["disorder"]) == (1000, 1000, 0)


def test_getting_ends_when_the_queue_is_empty(clients: Remote) -> None:
    found = _measure(clients, "get", {"clients": 3})
    assert found["done"] == BACKLOG
    assert found["seconds"] < SECONDS_MAX


@pytest.mark.parametrize("habit", HABITS, ids=lambda habit: habit.name)
def test_each_habit_gets_its_answers(clients: Remote, habit: Workload) -> None:
    comparison.prepare(habit, clients)
    figures = comparison.measure(habit, clients, Plan(1, 0.3, 0))
    comparison.clean(habit, clients)
    assert figures["done"] >= len(clients.hosts)
    assert figures["p50_ms"] > 0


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


def test_messages_differ_as_those_of_an_application(clients: Remote) -> None:
    own: Settings = {"priorities": 9, "expiration": 600_000, "expiration_spread": 60_000}
    settings: Settings = {**ROUTED, **own, "name": "varied", "queues": 2, "producers": 1, "consumers": 0}
    generator.run("setup", clients.hosts, settings)
    generator.run("traffic", clients.hosts, {**settings, "count": 20, "seconds": SECONDS_MAX})
    with pika.Connection(pika.URLParameters(f"amqp://guest:guest@{clients.hosts[0]}")) as connection:
        channel = connection.channel()
        got = [channel.basic_get(f"varied-{number % 2}", auto_ack=True) for number in range(20)]
    generator.run("teardown", clients.hosts, settings)
    methods, properties, bodies = zip(*got, strict=True)
    assert len({method.routing_key for method in methods}) == 20
    assert len({each.message_id for each in properties}) == 20
    assert len({each.headers["traceparent"] for each in properties}) == 20
    assert len({each.expiration for each in properties}) > 10
    assert {each.priority for each in properties} == set(range(10))
    assert len(zlib.compress(b"".join(bodies))) > 0.95 * 20 * 512


def test_a_session_counts_each_run_by_itself_and_consumes_every_queue(clients: Remote) -> None:
    settings: Settings = {**ROUTED, "name": "session", "queues": 5, "consumers": 2}
    generator.run("setup", clients.hosts, settings)
    with generator.session(clients.hosts, settings) as run:
        assert [run({"count": count, "seconds": SECONDS_MAX})["consumed"] for count in (30, 7)] == [30, 7]
        with pytest.raises(generator.LoadError, match="unknown setting"):
            run({"sise": 1})
    generator.run("teardown", clients.hosts, settings)


def test_each_message_of_a_waiting_publisher_costs_calls_envelopes_and_writes() -> None:
    """A majority must write it, so another node must get it and answer."""
    found = counts.count([Workload("counted", "", {"window": 1, "ack": 1})])["counted"]
    assert found.error is None
    assert min(found.values("envelopes") + found.values("wal_writes")) >= 1.9
    assert found.values("calls")[0] > found.values("envelopes")[0]


def test_a_stream_is_replayed_whole(clients: Remote) -> None:
    """A round fails unless each replay brings all that was confirmed."""
    assert (
        streams.write_and_replay(streams.over_amqp(clients), {"size": 128}, Plan(1, 0.05, 0.2))[
            "replaying_rate"
        ]
        > 0
    )
