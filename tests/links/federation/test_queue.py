"""Federated queues: messages move towards consumers that have room, and nowhere else."""

from itertools import permutations

import pytest

from node.links.federation.queue import IDLE_RELEASE_MS
from node.protocols.amqp091.wire import methods
from tests.links.federation.workers import Worker, fill, work


@pytest.fixture
def pair(net):
    """Each pulls from the other."""
    a, b = net.site("a").queue(), net.site("b").queue()
    a.pull_from(b)
    b.pull_from(a)
    net.wait(2)
    return a, b


def test_nothing_moves_without_a_real_consumer(net, pair):
    a, b = pair
    fill(a, 10)
    Worker(b, **{"x-priority": -1})
    assert b.take("q") == []
    net.wait(70)
    assert a.counts() == (10, 0, 0)
    assert (b.link()["state"], b.link()["stalled_s"]) == ("running", 0)


@pytest.mark.parametrize("prefetch", [1, 7])
def test_a_stuck_consumer_draws_only_its_prefetch(net, pair, prefetch):
    a, b = pair
    fill(a, 100)
    Worker(b, prefetch)
    net.wait(5)
    assert (a.counts(), b.counts()) == ((100 - prefetch, 0, 0), (0, prefetch, 1))


def test_the_consumers_of_the_upstream_come_first(net, pair):
    a, b = pair
    near, far = Worker(a, 3), Worker(b, 3)
    net.wait(1)
    fill(a, 4)
    work(net, 1, near, far)
    assert (near.numbers(), far.numbers()) == ([0, 1, 2], [3])


def test_a_fast_consumer_is_not_bound_by_its_prefetch(net, pair):
    a, b = pair
    fill(a, 1_000)
    worker = Worker(b)
    work(net, 6, worker, rounds=100)
    assert worker.numbers() == list(range(1_000))


@pytest.mark.parametrize(
    ("prefetch", "rounds"), [pytest.param(1, 1, marks=pytest.mark.long), (1, 20), (10, 3)]
)
def test_messages_do_not_bounce_between_busy_sides(net, pair, prefetch, rounds):
    a, b = pair
    count = 30 * prefetch * rounds
    workers = [Worker(a, prefetch), Worker(b, prefetch)]
    net.wait(1)
    fill(a, count)
    work(net, 8, *workers, rounds=rounds)
    assert sorted(workers[0].numbers() + workers[1].numbers()) == list(range(count))
    assert len(workers[1].done) > count / 5
    paths = [
        (each.properties.headers or {}).get("x-received-from", []) for one in workers for each in one.done
    ]
    assert {hop["visit-count"] for path in paths for hop in path} == {1}
    assert a.link()["forwarded"] <= count / 10


def test_two_idle_sides_of_a_mesh_share_the_backlog_of_the_third(net):
    sites = [net.site(host).queue() for host in "abc"]
    for site, other in permutations(sites, 2):
        site.pull_from(other, name=other.broker.name)
    fill(sites[0], 1_000)
    workers = [Worker(site) for site in sites[1:]]
    work(net, 8, *workers, rounds=30)
    assert sorted(workers[0].numbers() + workers[1].numbers()) == list(range(1_000))
    # A consumer that runs dry also takes from the other's read-ahead, but only what it has room for.
    assert sum(row["forwarded"] for site in sites for row in site.links()) < 1_500


def test_a_length_limit_drops_nothing_that_was_pulled(net):
    a, b = net.site("a").queue(), net.site("b").queue(arguments={"x-max-length": 2})
    fill(a, 100)
    b.pull_from(a)
    worker = Worker(b, 5)
    work(net, 10, worker, rounds=3)
    assert worker.numbers() == list(range(100))


def test_a_message_follows_the_consumers_there_and_back(net, pair):
    a, b = pair
    a.do(methods.QueueBind(0, "q", "amq.direct", "k"))
    b.queue("other")
    a.publish("k", exchange="amq.direct", headers={"x-dedup-id": "1", "CC": ["other"]})
    for site in (b, a, b):
        worker = Worker(site)
        net.wait(1)
        worker.leave()
    (got,) = b.take("q")
    headers = got.properties.headers
    path = [(hop["uri"], hop["queue"], hop["visit-count"]) for hop in headers.pop("x-received-from")]
    assert path == [("amqp://a/%2F", "q", 2), ("amqp://b/%2F", "q", 1)]
    original = {"exchange": "amq.direct", "routing-key": "k", "cc": ["other"]}
    assert (headers.pop("x-dedup-id"), len(headers.pop("x-dedup-stamp"))) == ("1", 24)
    assert headers == {f"x-original-{name}": value for name, value in original.items()}
    assert b.take("other") == []


def test_a_message_returns_through_nodes_that_add_no_stamps(net, pair, monkeypatch):
    """As RabbitMQ and release 1.1 do."""
    monkeypatch.setattr("node.session.channels.channel.places_of", lambda *_: [])
    a, b = pair
    fill(a, 1, headers={"x-dedup-id": "1"})
    for site in (b, a) * 3:
        worker = Worker(site)
        net.wait(1)
        assert site.counts()[1] == 1
        worker.leave()


HOP = {"uri": "amqp://a/%2F", "queue": "q"}


@pytest.mark.parametrize(
    "path", ["text", [1], [HOP | {"visit-count": "x"}, HOP | {"visit-count": (1 << 63) - 1}]]
)
def test_a_malformed_path_stops_nothing(net, pair, path):
    a, b = pair
    fill(a, 1, headers={"x-received-from": path})
    worker = Worker(b)
    work(net, 1, worker)
    assert len(worker.done[0].properties.headers["x-received-from"]) == 1


def test_broken_connections_neither_lose_nor_repeat(net):
    a, b = net.site("a").queue(), net.site("b").queue()
    fill(a, 600)
    b.pull_from(a, reconnect_delay=0.01)
    worker = Worker(b, 10)
    for _ in range(120):
        net.tick()
        for _ in range(net.rng.randrange(12)):
            net.step()
        worker.work()
        if net.wires and net.rng.random() < 0.3:
            net.rng.choice(net.wires).cut()
    work(net, 20, worker)
    assert worker.numbers() == list(range(600))


def test_messages_under_way_are_not_kept_for_a_queue_without_consumers(net, pair):
    a, b = pair
    worker = Worker(b, 5)
    net.wait(1)
    fill(a, 5)
    net.wire_to("a").cut()
    worker.leave()
    net.wait(5)
    assert a.counts() == (0, 5, 0)
    net.wait(IDLE_RELEASE_MS / 1000)
    assert a.counts() == (5, 0, 0)


def test_an_auto_delete_upstream_is_not_deleted_with_its_messages(net):
    a, b = net.site("a"), net.site("b").queue(auto_delete=True)
    b.pull_from(a, prefetch_count=2)
    net.wait(2)
    fill(a, 10)
    worker = Worker(b)
    work(net, 4, worker)
    assert worker.numbers() == list(range(10))


def test_a_deleted_upstream_queue_returns_only_for_a_consumer(net, pair):
    a, b = pair
    a.do(methods.QueueDelete(queue="q"))
    net.wait(45)
    assert a.topology.queue("/", "q") is None
    assert "NOT_FOUND" in b.link()["reason"]
    Worker(b)
    net.wait(12)
    assert a.counts() == (0, 0, 1)
