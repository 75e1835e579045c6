"""Whole nodes move busy queues to their clients, and apart, without disturbing a client."""

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.control.queue_moves import busy_queues, policy, traffic
from node.session.topology.moving_queues import MovingQueues
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.moving import Stream
from tests.sim.steps import client_of, record_of, until, wait

FOLLOW_MS = 5_000
"""A queue follows its clients within this time, if it does."""


@pytest.fixture(autouse=True)
def _scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(traffic, "WINDOW_PASSES", 1)
    monkeypatch.setattr(traffic, "BUSY_WINDOWS_MIN", 2)
    monkeypatch.setattr(traffic, "BUSY_PER_S", 3)
    monkeypatch.setattr(policy, "STEADY_PASSES", 2)
    monkeypatch.setattr(policy, "ABORT_COOLDOWN_MS", 0)
    monkeypatch.setattr(policy, "BACKOFF_MS_MIN", 100)


def with_streams(*seats: tuple[int, int, int]) -> tuple[SimCluster, list[Stream]]:
    """Four nodes. A seat has the nodes of a queue's leader, publisher and consumer."""
    cluster, streams = formed(4, 4), []
    shards = {place.leader: gid for gid, place in enumerate(cluster.roster.placements)}
    for number, (leader, *nodes) in enumerate(seats):
        flags = {"durable": True, "exclusive": False, "auto_delete": False}
        declaration = changes.declare_queue(
            0, "/", f"q{number}", arguments={}, group=shards[leader], session=0, **flags
        )
        cluster.cores[1].submit(METADATA_GROUP, declaration)
        streams.append(Stream(*[client_of(cluster, node) for node in nodes], f"q{number}", period_ms=200))
    for core in cluster.cores.values():
        core.loops.moves.policy.is_enabled = True
    return cluster, streams


def leaders(cluster: SimCluster, streams: list[Stream]) -> list[int]:
    return [cluster.roster.placements[record_of(cluster, each.queue).group].leader for each in streams]


def outcomes(cluster: SimCluster) -> tuple[int, int]:
    movers = [core.loops.moves.coordinator for core in cluster.cores.values()]
    return sum(each.moved for each in movers), sum(each.aborted for each in movers)


def test_queues_follow_their_publishers_and_the_numbers_do_not_undo_that() -> None:
    cluster, streams = with_streams((1, 4, 4), (2, 4, 1), (3, 4, 2))
    until(cluster, lambda: outcomes(cluster) == (3, 0), 14_000)
    wait(cluster, 3_000)
    assert leaders(cluster, streams) == [4, 4, 4] and outcomes(cluster) == (3, 0)
    for stream in streams:
        stream.check()
    wait(cluster, 4_000)
    assert outcomes(cluster) == (3, 0), "nor while they are idle"


def test_leaders_that_decide_at_once_do_not_overload_one_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(busy_queues, "MEAN_LOAD_MIN", 1)
    cluster, streams = with_streams((1, 4, 1), (2, 4, 2), (3, 4, 3))
    policies = [core.loops.moves.policy for core in cluster.cores.values()]
    passes = [each.start_pass for each in policies]
    for each in policies:
        monkeypatch.setattr(each, "start_pass", lambda: None)
    for _ in range(12):
        wait(cluster, 1_000)
        for start_pass in passes:
            start_pass()
    assert leaders(cluster, streams).count(4) == 1


def test_shards_exchange_their_queues_at_the_same_time() -> None:
    cluster, streams = with_streams((1, 2, 3), (2, 1, 4))
    policies = [core.loops.moves.policy for core in cluster.cores.values()]
    for each in policies:
        each.is_enabled = False
    wait(cluster, 500)
    first, second = [record_of(cluster, each.queue) for each in streams]
    for record, target in ((first, second.group), (second, first.group)):
        cluster.cores[1].loops.moves.coordinator.begin(record.uid, source=record.group, target=target)
    until(cluster, lambda: len(cluster.cores[1].metadata.moves.active) == 2)
    wait(cluster, 1_000)
    assert leaders(cluster, streams) == [2, 1] and outcomes(cluster) == (2, 0)
    for stream in streams:
        stream.check()


@pytest.mark.parametrize(("gap_ms", "outcome"), [(600, (1, 0)), (900, (0, 1))])
def test_cutover_waits_for_members_that_stop_one_after_the_other(
    monkeypatch: pytest.MonkeyPatch, gap_ms: int, outcome: tuple[int, int]
) -> None:
    """As saturated members do. Together they have `SLOW_DRAIN_MS_MAX`."""
    cluster, (stream,) = with_streams((1, 4, 4))
    stop, late = MovingQueues._stop_publishing, [core.frontend.moves for core in cluster.cores.values()]
    monkeypatch.setattr(
        MovingQueues, "_stop_publishing", lambda node, *rest: node in late or stop(node, *rest)
    )
    until(cluster, lambda: cluster.cores[1].metadata.moves.active)
    for core in cluster.cores.values():
        core.loops.moves.policy.is_enabled = False
    while late:
        wait(cluster, gap_ms)
        late.pop()
    wait(cluster, 500)
    assert outcomes(cluster) == outcome
    stream.check()


def test_busy_queues_of_one_shard_spread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(busy_queues, "MEAN_LOAD_MIN", 1)
    monkeypatch.setattr(policy, "choose_moves", lambda *_: {})
    cluster, streams = with_streams((1, 1, 1), (1, 1, 1))
    until(cluster, lambda: outcomes(cluster) == (1, 0), 12_000)
    wait(cluster, 3_000)
    assert len(set(leaders(cluster, streams))) == 2 and outcomes(cluster) == (1, 0)
    for stream in streams:
        stream.check()


def test_queue_whose_consumer_holds_a_message_follows_too() -> None:
    cluster, (stream,) = with_streams((1, 4, 4))
    holder = client_of(cluster, 4)
    holder.amqp.qos(1, 1)
    holder.amqp.consume(1, stream.queue)
    holder.flush()
    until(cluster, lambda: outcomes(cluster) == (1, 0), FOLLOW_MS)
    assert leaders(cluster, [stream]) == [4]


def test_backlog_does_not_follow(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(policy, "BUSY_QUEUE_BYTES_MAX", 10)
    cluster, (stream,) = with_streams((1, 4, 4))
    holder = client_of(cluster, 4)
    holder.amqp.consume(1, stream.queue)
    holder.flush()
    wait(cluster, FOLLOW_MS)
    assert outcomes(cluster) == (0, 0)


def test_nothing_follows_without_move_queues() -> None:
    cluster, _ = with_streams((1, 4, 4))
    cluster.cores[1].loops.moves.policy.is_enabled = False
    wait(cluster, FOLLOW_MS)
    assert outcomes(cluster) == (0, 0)
