"""The parts of a queue, where their inner order matters."""

import pytest

from node.broker.queues import commands, engine
from node.broker.queues.commands import QueueConfig
from node.broker.queues.state.consumer import HELD_SHIFT, Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import ATTEMPTS_MAX, PLAIN_TRAITS, RETURNS_MAX, Run, slice_of
from node.broker.version import NEWEST
from tests.broker.queues.driver import config, enqueue
from tests.broker.queues.replicas import Replicas


def run(index: int, first: int, count: int, returns: int = 0, failures: int = 0) -> Run:
    """Return a run of entry `index` at command offset 18."""
    return (index, 18, first, count, returns, failures, PLAIN_TRAITS)


def consumer() -> Consumer:
    """Return a consumer without limit."""
    return Consumer((1, 1), (1, 1), window=1 << 62, attached=True)


def test_requeue_counts_returns_and_failures_of_each_piece() -> None:
    """A run is one again only where its pieces have the same history."""
    queue = Queue(7, QueueConfig())
    queue.requeue([run(1, 0, 2), run(1, 2, 2)], failed=False, now=0)
    queue.requeue([run(1, 4, 2)], failed=True, now=0)
    queue.requeue([run(1, 6, 2, 1)], failed=False, now=0)
    assert list(queue.base.returned) == [run(1, 0, 4, 1), run(1, 4, 2, 1, 1), run(1, 6, 2, 2)]
    assert queue.ready_count == 8


def test_requeue_merges_in_old_order() -> None:
    """Whatever the order in which pieces come back, the oldest is taken first."""
    queue = Queue(7, QueueConfig())
    queue.requeue([run(5, 0, 1), run(2, 0, 1), run(9, 0, 1)], failed=False, now=0)
    queue.requeue([run(6, 0, 1), run(1, 0, 1)], failed=False, now=0)
    queue.put(run(10, 0, 3))
    assert [queue.take(2)[0] for _ in range(7)] == [1, 2, 5, 6, 9, 10, 10]
    assert queue.ready_count == 0


def test_releases_never_add_up_to_a_possible_duplicate() -> None:
    queue = Queue(7, QueueConfig())
    queue.requeue([run(1, 0, 1, RETURNS_MAX)], failed=False, now=0)
    assert slice_of(queue.take(1), 1, 0, NEWEST).redelivery == (0, 0)


def test_attempts_stop_counting_at_their_bound() -> None:
    """A message that is returned for ever still fits its row."""
    queue = Queue(7, QueueConfig())
    queue.requeue([run(1, 0, 1, ATTEMPTS_MAX, ATTEMPTS_MAX)], failed=True, now=0)
    assert list(queue.base.returned) == [run(1, 0, 1, ATTEMPTS_MAX, ATTEMPTS_MAX)]


def test_held_run_is_cut_at_chunk_borders() -> None:
    """One id is always found in the chunk of its number; a release joins nothing and loses nothing."""
    taker = consumer()
    size = 1 << HELD_SHIFT
    assert taker.hold(run(1, 0, 3 * size)) == 1
    assert {number: len(held) for number, held in taker.chunks.items()} == {0: 1, 1: 1, 2: 1, 3: 1}
    assert taker.release(size - 1, size + 1) == [run(1, size - 2, 1), run(1, size - 1, 2)]
    assert sum(r[3] for r in taker.release(0, 1 << 64)) == 3 * size - 3
    assert (taker.unacked, taker.chunks) == (0, {})


def test_release_from_the_middle_keeps_both_ends() -> None:
    """The ids of what stays do not change."""
    taker = consumer()
    taker.hold(run(1, 0, 10))
    taker.hold(run(2, 0, 10))
    assert taker.release(4, 12) == [run(1, 3, 7), run(2, 0, 2)]
    assert taker.release(4, 12) == []
    assert taker.chunks == {0: [(1, run(1, 0, 3)), (13, run(2, 2, 8))]}
    assert taker.hold(run(3, 0, 1)) == 21


def test_a_timer_without_work_changes_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is left of a message that has gone. `Replicas` has one that restarts before each entry, without this timer."""
    monkeypatch.setattr(engine, "ASSIGN_SLICES_MAX", 1)
    replicas = Replicas()
    replicas.submit(commands.create_queue(0, 7, config(x_message_ttl=10_000)))
    replicas.submit(enqueue([7], 1))
    replicas.now_ms += 5_000
    for _ in range(3):
        replicas.submit(enqueue([7], 1))
    replicas.submit(commands.attach(0, 1, 1, 7, prefetch=1, no_ack=False, exclusive=False, priority=0))
    replicas.submit(commands.set_read_ahead(1, 3))
    replicas.now_ms += 5_000
    replicas.submit(commands.tick())
    assert replicas.machine.counts(7) == (3, 1, 1)
