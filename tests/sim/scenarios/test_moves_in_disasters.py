"""A backup is restored, or a majority is lost, at each step of a queue's move between shards."""

from collections.abc import Callable
from itertools import product

import pytest

from cluster.replication.envelope import Envelope
from node.broker.metadata.records import Phase
from node.broker.queues.moves.marks import MoveMarks, Stage
from node.control.queue_moves.coordinator import MoveCoordinator
from node.core import NodeCore
from node.session.topology.moving_queues import MovingQueues, Progress
from tests.amqp_client import Confirmed, Received
from tests.sim.backups import RestoredCluster
from tests.sim.cluster import SimCluster
from tests.sim.recovery import recover, shown_at
from tests.sim.scenarios import test_backups
from tests.sim.scenarios.test_cluster import step
from tests.sim.scenarios.test_partitions import client_of, declare, wait
from tests.sim.scenarios.test_queue_moves import begin, holders, is_at_rest, record_of, until, with_queue
from tests.sim.scenarios.test_recovery import lose
from tests.sim.world import SimNode

STEPS = ("begin", "stop", "seal", "import", "switch", "claim", "end")
INTO_QUEUE = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}


def steps_of(cluster: SimCluster) -> dict[str, Callable[[NodeCore], object]]:
    """Whether a node has applied each step of the next move of `q`."""
    uid, source = record_of(cluster).uid, record_of(cluster).group
    target = source % cluster.shards + 1

    def is_imported(core: NodeCore) -> bool:
        return target in core.shards and core.shards[target].has_queue(uid)

    def has_joined(core: NodeCore) -> bool:
        local = core.frontend.moves._local.get(uid)
        return local is not None and local.progress is not Progress.NOTHING

    return {
        "nothing": lambda _: True,
        "begin": lambda core: core.metadata.moves.active,
        "join": has_joined,  # the target has nothing of the queue yet
        "stop": lambda core: (
            source in core.shards and core.shards[source].state_of(MoveMarks).get(uid).stage is Stage.STOPPING
        ),
        "seal": lambda core: (
            source in core.shards and core.shards[source].state_of(MoveMarks).get(uid).stage is Stage.SEALED
        ),
        "import": is_imported,
        "switch": lambda core: core.metadata.moves.last(uid).phase is Phase.SWITCHED,
        "claim": lambda core: (
            is_imported(core) and not core.shards[target].state_of(MoveMarks).get(uid).nodes
        ),
        "end": lambda core: record_of(cluster).group == target and not core.metadata.moves.active,
        "all": lambda _: False,
    }


def send(cluster: SimCluster, node: int, queue: str, *bodies: bytes) -> None:
    client = client_of(cluster, node)
    for body in bodies:
        client.amqp.publish(1, "", queue, body)
    step(cluster, client, 100)
    assert sum(len(each.seqs) for each in client.events if isinstance(each, Confirmed) and each.ok) == len(
        bodies
    )


def take_all(cluster: SimCluster, node: int) -> list[bytes]:
    """Once no move is active, what a new consumer of `q` gets. It shows that a new message passes, too."""
    until(cluster, lambda: is_at_rest(cluster))
    client = client_of(cluster, node)
    client.amqp.consume(1, "q", no_ack=True)
    step(cluster, client, 3_000)
    send(cluster, node, "q", b"new")
    wait(cluster, 300)  # for the batch of acks
    client.drop()
    *bodies, last = [event.body for event in client.events if isinstance(event, Received)]
    assert last == b"new"
    return bodies


def check_moves_again(cluster: SimCluster) -> None:
    wait(cluster, 100)
    record, node = record_of(cluster), cluster.running()[0]
    target = record.group % cluster.shards + 1
    cluster.cores[node].mover.begin(record.uid, source=record.group, target=target)
    cluster.world.wake(cluster.world.nodes[node])
    wait(cluster, 500)
    assert holders(cluster) == {target} == {record_of(cluster).group}
    assert take_all(cluster, node) == []


@pytest.mark.parametrize(("nodes", "after"), [*[(3, each) for each in STEPS], (5, "seal"), (5, "switch")])
def test_restore_has_each_confirmed_message_once_and_ends_the_move(
    nodes: int, after: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Dead letters are the confirmed messages that wait for the move. Before the seal, the queue has one itself."""
    cluster, client = with_queue(nodes)
    declare(cluster, client, "dying", INTO_QUEUE, durable=True)
    for node in (1, 2):  # the restored node has the id of the first
        consumer = client_of(cluster, node)
        consumer.amqp.consume(1, "q", "c")
        step(cluster, consumer, 100)
    unacked = [b"unacked"] if after in ("begin", "stop") else []
    send(cluster, 1, "q", *unacked)
    has_reached = steps_of(cluster)[after]

    def is_stopped() -> bool:
        return any(map(has_reached, cluster.cores.values()))

    with monkeypatch.context() as stopping:
        for actor, script in ((MoveCoordinator, MoveCoordinator._ask), (MovingQueues, MovingQueues._reach)):
            # A stopped script submits nothing, and waits for ever.
            stopping.setattr(
                actor, script.__name__, lambda *all_, go=script: iter([None]) if is_stopped() else go(*all_)
            )
        source, target = begin(cluster)
        until(cluster, is_stopped)
        send(cluster, 3, "dying", b"1", b"2")
        taken = test_backups.finish(cluster, 2, test_backups.begin(cluster, 2))

    restored = RestoredCluster(taken)
    assert has_reached(restored.cores[1]) and is_at_rest(restored) == (after == "end")
    wait(restored, 1_500)
    assert sorted(take_all(restored, 1)) == [b"1", b"2", *unacked]
    group = source if unacked else target
    assert holders(restored) == {group} == {record_of(restored).group}
    assert restored.cores[1].shards[group].counts(record_of(restored).uid)[:2] == (0, 0)
    check_moves_again(restored)


CHEAP = {
    ("nothing", "all", "all"),
    ("begin", "stop", "all"),
    ("begin", "seal", "join"),
    ("switch", "nothing", "all"),
    ("all", "all", "join"),
}
KNOWN = [
    pytest.param(*each, marks=() if each in CHEAP else pytest.mark.long)
    for each in product(
        ("nothing", "begin", "switch", "all"),
        ("nothing", "stop", "seal", "all"),
        ("join", "import", "all"),
    )
]
"""The last step that the survivor has in the metadata, the source and the target."""


@pytest.mark.parametrize(("in_metadata", "in_source", "in_target"), KNOWN)
def test_recovery_keeps_what_the_survivor_has_whichever_steps_it_lacks(
    in_metadata: str, in_source: str, in_target: str
) -> None:
    """The two other nodes end the move, and then confirm a message."""
    cluster, _ = with_queue()
    uid, source = record_of(cluster).uid, record_of(cluster).group
    target, survivor = source % 2 + 1, cluster.cores[1].host.handles[source].leader % 3 + 1
    lost = [node for node in cluster.running() if node != survivor]
    steps, starved = steps_of(cluster), set[int]()
    last_steps = {0: steps[in_metadata], source: steps[in_source], target: steps[in_target]}

    def starve(sim: SimNode, envelope: Envelope) -> None:
        starved.update([gid for gid, has in last_steps.items() if has(cluster.cores[survivor])])
        envelope.messages = [
            (gid, message)
            for gid, message in envelope.messages
            if gid not in starved or survivor not in (sim.id, message.target)
        ]

    cluster.world.on_send.append(starve)
    begin(cluster)
    moves = cluster.cores[lost[0]].metadata.moves
    until(cluster, lambda: moves.last(uid).id and not moves.active)
    wait(cluster, 2_000)  # for an election, if the survivor was a leader
    send(cluster, lost[0], "q", b"confirmed")
    wait(cluster, 300)
    group = cluster.cores[lost[0]].metadata.topology.queue_by_uid(uid).group
    assert group == (source if in_metadata == "nothing" else target), "every node must stop publishing"
    kept = [b"confirmed"] * cluster.cores[survivor].shards[group].counts(uid)[0]
    lose(cluster, *lost)
    cluster.world.on_send.remove(starve)

    names = [f"n{node}" for node in lost]
    assert [each["name"] for each in shown_at(cluster, survivor, *names)["queues_at_risk"]] == ["q"]
    recover(cluster, survivor, *names)
    assert take_all(cluster, survivor) == kept
    check_moves_again(cluster)
