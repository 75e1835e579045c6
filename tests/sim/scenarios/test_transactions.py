"""Commits that meet a consumer timeout, and commits across shards whose node dies: these may repeat work."""

from itertools import count

import pytest

from node.protocols.amqp091.wire import methods
from tests.amqp_client import ChannelGone, Replied
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.moving import begin, holders
from tests.sim.steps import client_of, started, step, take_all, wait

HOMES = {"a-in": 1, "a-out": 1, "b-in": 2, "b-out": 2}
"""A queue is in the shard that the node of its declaration leads."""
TIMEOUT_MS = 100


def with_queues() -> SimCluster:
    cluster = started()
    for queue, node in HOMES.items():
        client = client_of(cluster, node)
        client.amqp.declare(1, queue, durable=True)
        step(cluster, client, 100)
    groups = {record.name: record.group for record in cluster.cores[1].metadata.topology.queues()}
    assert groups["a-in"] == groups["a-out"] != groups["b-in"] == groups["b-out"]
    return cluster


def commit_and_crash(cluster: SimCluster, ways: dict[str, str], steps: int) -> bool:
    """Node 1 forwards a message on each way, and dies after so many of its turns. Returns whether it has answered."""
    client = SimClient(cluster, 1)
    step(cluster, client, 100)
    client.amqp.open_channel(1)
    for source in ways:
        client.amqp.publish(1, "", source, source.encode())
        client.amqp.get(1, source)
    client.amqp.send(1, methods.TxSelect())
    step(cluster, client, 100)
    for source, target in ways.items():
        client.amqp.publish(1, "", target, source.encode())
    client.amqp.ack(1, len(ways), multiple=True)
    client.amqp.send(1, methods.TxCommit())
    client.flush()
    turns: list[int] = []
    cluster.world.on_turn.append(lambda sim, _: turns.append(sim.id))
    while turns.count(1) < steps:
        cluster.world.run(steps=1)
    cluster.world.on_turn.pop()
    cluster.crash(1)
    return client.events[-1] == Replied(1, methods.TxCommitOk())


@pytest.mark.long
@pytest.mark.parametrize(
    "ways", [{"b-in": "a-out"}, {"a-in": "b-out"}, {"a-in": "b-out", "b-in": "a-out"}], ids=" ".join
)
def test_message_is_in_its_source_or_its_target_wherever_the_node_dies(ways: dict[str, str]) -> None:
    cluster = with_queues()
    found = set()
    for steps in count(1):
        is_answered = commit_and_crash(cluster, ways, steps)
        wait(cluster, 500)
        cluster.world.start(1)
        wait(cluster, 3_000)
        reader = client_of(cluster, 3)
        for source, target in ways.items():
            copies = len(take_all(cluster, reader, source)), len(take_all(cluster, reader, target))
            assert copies in ([(0, 1)] if is_answered else [(1, 0), (1, 1), (0, 1)]), (steps, source)
            found.add(copies)
        if is_answered:
            break
    assert (1, 1) in found


def forwarding(cluster: SimCluster, source: str, targets: list[str]) -> SimClient:
    """A client of node 3 that began 50 ms ago to consume a message, and has forwarded it without a commit."""
    client = SimClient(cluster, 3)
    step(cluster, client, 100)
    client.amqp.open_channel(1)
    client.amqp.declare(1, source, durable=True)
    client.amqp.publish(1, "", source, b"order")
    client.amqp.send(1, methods.TxSelect())
    step(cluster, client, 100)
    client.amqp.send(1, methods.BasicConsume(queue=source, arguments={"x-consumer-timeout": TIMEOUT_MS}))
    step(cluster, client, 50)
    for target in targets:
        client.amqp.publish(1, "", target, b"invoice")
    client.amqp.ack(1, 1)
    return client


def try_commit(cluster: SimCluster, client: SimClient) -> bool:
    client.amqp.send(1, methods.TxCommit())
    step(cluster, client, 200)
    if isinstance(last := client.events[-1], ChannelGone):
        assert last.reply_code == 406 and "rolled back" in last.reply_text
        return False
    assert last == Replied(1, methods.TxCommitOk())
    return True


@pytest.mark.parametrize(
    "targets",
    [
        pytest.param([], marks=pytest.mark.long),
        pytest.param(["a-out"], marks=pytest.mark.long),
        pytest.param(["b-out"], marks=pytest.mark.long),
        ["a-out", "b-out"],
    ],
    ids=" ".join,
)
def test_commit_that_races_with_a_consumer_timeout_does_all_or_nothing(targets: list[str]) -> None:
    cluster, outcomes = with_queues(), set()
    reader = client_of(cluster, 2)
    for wait_ms in range(35, 70, 2):
        client = forwarding(cluster, "a-in", targets)
        step(cluster, client, wait_ms)
        outcomes.add(is_done := try_commit(cluster, client))
        client.drop()
        copies = [len(take_all(cluster, reader, queue)) for queue in ("a-in", *targets)]
        assert copies == [not is_done, *[is_done] * len(targets)], wait_ms
    assert outcomes == {False, True}
    assert cluster.cores[3].frontend.pending_bytes == 0


def test_timeout_waits_for_a_commit_whose_other_shard_loses_its_leader() -> None:
    cluster = with_queues()
    reader, client = client_of(cluster, 1), forwarding(cluster, "a-in", ["b-out"])
    cluster.world.crash(2)
    client.amqp.send(1, methods.TxCommit())
    step(cluster, client, 5_000)
    assert client.events[-1] == Replied(1, methods.TxCommitOk())
    assert [take_all(cluster, reader, queue) for queue in ("a-in", "b-out")] == [[], [b"invoice"]]


def test_commit_fails_if_the_queue_has_moved_since_the_timeout() -> None:
    cluster = with_queues()
    client, reader = forwarding(cluster, "q", ["a-out"]), client_of(cluster, 2)
    step(cluster, client, 3 * TIMEOUT_MS)
    assert take_all(cluster, reader, "q") == [b"order"]
    _, target = begin(cluster)
    wait(cluster, 3_000)
    assert holders(cluster) == {target}
    assert (try_commit(cluster, client), take_all(cluster, reader, "a-out")) == (False, [])


@pytest.mark.parametrize("is_exclusive", [False, True])
def test_queue_of_another_node_takes_no_part_of_a_commit_that_overfills_it(*, is_exclusive: bool) -> None:
    cluster = started()
    owner, client = client_of(cluster, 2), SimClient(cluster, 1)
    limit = {"x-max-length": 2, "x-overflow": "reject-publish"}
    owner.amqp.declare(1, "q", limit, durable=not is_exclusive, exclusive=is_exclusive)
    step(cluster, owner, 200)
    client.amqp.open_channel(1)
    client.amqp.send(1, methods.TxSelect())
    for bodies in ([b"fits"], [b"would fit", b"too many"]):
        for body in bodies:
            client.amqp.publish(1, "", "q", body)
            step(cluster, client, 20)
        client.amqp.send(1, methods.TxCommit())
        step(cluster, client, 200)
    assert client.events[-2] == Replied(1, methods.TxCommitOk())
    assert client.events[-1].reply_code == 406
    assert take_all(cluster, owner, "q") == [b"fits"]
