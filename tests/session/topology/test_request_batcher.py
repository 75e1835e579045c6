"""Clients that declare, bind and consume at the same time share their rounds, and hold up nobody for long."""

from collections.abc import Iterator

import pytest

from cluster.cluster_time import TICK_MS
from node.session.topology import request_batcher
from tests.node.parts import context_of, groups_of
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.cluster import SimClient
from tests.sim.scenarios.latency import ROUND_MS, answer_ms, took_ms

QUEUES = 8


def prepare(client: SimClient, name: str, done: list[str]) -> Iterator[None]:
    for queue in [f"{name}-{number}" for number in range(QUEUES)]:
        yield client.amqp.declare(1, queue, durable=True)
        yield client.amqp.bind(1, queue, "amq.fanout")
        yield client.amqp.consume(1, queue, queue)
    done.append(name)


def costs(count: int) -> tuple[int, int, int]:
    """The entries, envelopes and milliseconds for so many clients, which begin one after the other."""
    fleet, done, envelopes = Fleet(), list[str](), []
    clients = [fleet.amqp(1 + number % 3) for number in range(count)]
    groups, began_ms = groups_of(fleet.cores[1]).values(), fleet.world.now_ms
    before = sum([group.applied for group in groups])
    fleet.world.on_send.append(lambda _, envelope: envelopes.append(envelope))
    for number, client in enumerate(clients):
        steps = prepare(client, str(number), done)
        client.on_event = lambda _, steps=steps: next(steps, None)
        next(steps)
        client.flush()
        fleet.wait(1)
    took_ms(fleet, lambda: len(done) == count)
    assert len(fleet.queue_names()) == count * QUEUES
    return sum([group.applied for group in groups]) - before, len(envelopes), fleet.world.now_ms - began_ms


def test_crowd_shares_its_rounds_and_a_few_clients_never_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    crowd, few = costs(21), costs(9)
    monkeypatch.setattr(request_batcher, "BATCHING_REQUESTS_MIN", 1_000)
    apart = costs(21)
    assert few == costs(9)
    assert crowd[0] < 0.9 * apart[0] and crowd[1] < 0.9 * apart[1]


def test_request_waits_at_most_once_for_clients_that_do_not_return() -> None:
    fleet = Fleet()
    other, *crowd = [fleet.amqp(1) for _ in range(10)]
    for number, client in enumerate(crowd):
        client.amqp.declare(1, f"q{number}", durable=True)
        client.flush()
    took_ms(fleet, lambda: any(client.events for client in crowd))
    for number, ms_max in enumerate((TICK_MS + ROUND_MS, ROUND_MS, ROUND_MS)):
        other.amqp.declare(1, f"other{number}", durable=True)
        assert answer_ms(fleet, other) <= ms_max
    assert not context_of(fleet.cores[1]).batcher.is_batching
