"""A backup is restored, or a majority is lost, at each step of a queue's move between shards."""

from itertools import product

import pytest

from cluster.replication.envelope import Envelope
from node.control.jobs import Job
from node.control.queue_moves import copy_sender
from node.control.queue_moves.coordinator import MoveCoordinator
from node.session.topology.moving_queues import MovingQueues
from tests.amqp_client import Received
from tests.node.parts import known_leader
from tests.sim import backups
from tests.sim.backups import RestoredCluster
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import lose
from tests.sim.recovery import recover, shown_at
from tests.sim.scenarios.move_steps import STEPS, keepers, steps_of
from tests.sim.scenarios.moving import begin, holders, is_at_rest, send, take_all_after_move, with_queue
from tests.sim.steps import client_of, declare, record_of, started, step, until, wait
from tests.sim.streams.actors import offset_of
from tests.sim.world import SimNode
from tests.sweeps import sweep

BACKLOG = [b"a", b"b", b"c"]
INTO_QUEUE = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}


def check_moves_again(cluster: SimCluster) -> None:
    wait(cluster, 100)
    record, node = record_of(cluster), cluster.running()[0]
    target = record.group % cluster.shards + 1
    cluster.cores[node].loops.moves.coordinator.begin(record.uid, source=record.group, target=target)
    cluster.world.wake(cluster.world.nodes[node])
    wait(cluster, 500)
    assert holders(cluster) == {target} == {record_of(cluster).group}
    assert take_all_after_move(cluster, node) == []


@pytest.mark.parametrize(
    ("nodes", "after"),
    sweep(
        product((3, 5), STEPS),
        sample=[(3, "messages"), (3, "import"), (5, "seal")],
    ),
)
def test_restore_has_each_confirmed_message_once_and_ends_the_move(
    nodes: int, after: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Dead letters are the confirmed messages that wait for the move. Consumers hold those of the queue."""
    cluster, client = with_queue(nodes)
    declare(cluster, client, "dying", INTO_QUEUE, durable=True)
    for node in (1, 2):  # the restored node has the id of the first
        consumer = client_of(cluster, node)
        consumer.amqp.consume(1, "q", "c")
        step(cluster, consumer, 100)
    send(cluster, 1, "q", *BACKLOG)
    monkeypatch.setattr(copy_sender, "WINDOW_BYTES", 1)
    has_reached = steps_of(cluster)[after]

    def is_stopped() -> bool:
        return any(map(has_reached, cluster.cores.values()))

    with monkeypatch.context() as stopping:
        for actor, script in (
            (MoveCoordinator, MoveCoordinator._ask),
            (MovingQueues, MovingQueues._reach),
            (Job, Job.ask),
        ):
            # A stopped script submits nothing, and waits for ever.
            stopping.setattr(
                actor,
                script.__name__,
                lambda *all_, go=script, **named: iter([None]) if is_stopped() else go(*all_, **named),
            )
        source, _ = begin(cluster)
        until(cluster, is_stopped)
        send(cluster, 3, "dying", b"1", b"2")
        taken = backups.finish(cluster, 2, backups.begin(cluster, 2))

    restored = RestoredCluster(taken)
    assert has_reached(restored.cores[1]) and is_at_rest(restored) == (after in ("end", "trim"))
    wait(restored, 1_500)
    assert take_all_after_move(restored, 1) == [*BACKLOG, b"1", b"2"]
    group = record_of(restored).group
    assert keepers(restored, record_of(restored).uid) == {group} and (
        group != source or after in ("begin", "stop")
    )
    assert restored.cores[1].shards[group].counts(record_of(restored).uid)[:2] == (0, 0)
    check_moves_again(restored)


CHEAP = {
    ("nothing", "all", "all"),
    ("begin", "stop", "all"),
    ("begin", "seal", "join"),
    ("switch", "nothing", "all"),
    ("switch", "stop", "join"),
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
    cluster, _ = with_queue()
    send(cluster, 1, "q", *BACKLOG)
    survivor, has_last = recover_from_move(cluster, in_metadata, in_source, in_target)
    assert take_all_after_move(cluster, survivor) == BACKLOG + [b"confirmed"] * has_last
    assert keepers(cluster, record_of(cluster).uid) == {record_of(cluster).group}
    check_moves_again(cluster)


def test_stream_whose_import_is_lost_gives_out_no_offset_again() -> None:
    cluster = with_arguments({"x-queue-type": "stream"})
    survivor, _ = recover_from_move(cluster, "all", "all", "join")
    until(cluster, lambda: is_at_rest(cluster))
    send(cluster, survivor, "q", b"new")
    client = client_of(cluster, survivor)
    client.amqp.consume(1, "q", no_ack=True, arguments={"x-stream-offset": "first"})
    step(cluster, client, 100)
    *old, new = [(offset_of(each), each.body) for each in client.events if isinstance(each, Received)]
    assert old == list(enumerate(BACKLOG)) and new[0] > len(BACKLOG)


def test_twin_in_a_source_that_has_lost_its_seal_forwards_no_dead_letters() -> None:
    cluster = with_arguments({"x-message-ttl": 1_500, "x-dead-letter-exchange": "amq.fanout"})
    client, uid = client_of(cluster, 1), record_of(cluster).uid
    declare(cluster, client, "dead", durable=True)
    client.amqp.bind(1, "dead", "amq.fanout", "")
    step(cluster, client, 50)
    dead, target = record_of(cluster, "dead"), record_of(cluster).group % 2 + 1
    cluster.cores[1].loops.moves.coordinator.begin(dead.uid, source=dead.group, target=target)
    cluster.world.wake(cluster.world.nodes[1])
    until(cluster, lambda: record_of(cluster, "dead").group == target and is_at_rest(cluster))
    survivor, _ = recover_from_move(cluster, "begin", "stop", "all")
    until(cluster, lambda: keepers(cluster, uid) == {target})
    wait(cluster, 2_000)
    assert cluster.cores[survivor].shards[target].counts(dead.uid)[0] == len(BACKLOG) + 1


def with_arguments(arguments: dict) -> SimCluster:
    cluster = started(3, 2)
    until(cluster, cluster.is_placed)
    declare(cluster, client_of(cluster, 1), "q", arguments, durable=True)
    send(cluster, 1, "q", *BACKLOG)
    return cluster


def recover_from_move(
    cluster: SimCluster, in_metadata: str, in_source: str, in_target: str
) -> tuple[int, bool]:
    """The two other nodes end the move, and then confirm a message. Returns the survivor, and whether it has that."""
    uid, source = record_of(cluster).uid, record_of(cluster).group
    target, survivor = source % 2 + 1, known_leader(cluster.cores[1], source) % 3 + 1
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
    has_last = cluster.cores[survivor].shards[group].counts(uid)[0] > len(BACKLOG)
    lose(cluster, *lost)
    cluster.world.on_send.remove(starve)

    names = [f"n{node}" for node in lost]
    assert "q" in [each["name"] for each in shown_at(cluster, survivor, *names)["queues_at_risk"]]
    recover(cluster, survivor, *names)
    return survivor, has_last
