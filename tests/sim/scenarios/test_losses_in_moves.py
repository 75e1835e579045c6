"""A move meets a loss for good: of all replicas of its target, or of a message that it must still copy."""

import pytest

from cluster.repair import entry_repair
from node.control.queue_moves.coordinator import MoveCoordinator
from node.control.queue_moves.transfers import Activity, Transfer
from node.session.topology.queue_creation import QueueCreator
from tests.amqp_client import Received
from tests.management.api.simulated import SimulatedApi
from tests.node.parts import host_of, known_leader, memory_guard_of
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import lose
from tests.sim.recovery import await_service, carry_out, plan_at, shown_at
from tests.sim.scenarios.move_steps import keepers, steps_of
from tests.sim.scenarios.moving import arrive, begin, send, take_all_after_move
from tests.sim.scenarios.spread_shards import names, placed, queue_at
from tests.sim.steps import client_of, declare, publish, record_of, started, step, until, wait
from tests.sim.streams.actors import offset_of
from tests.sweeps import sweep


@pytest.mark.parametrize("is_source_lost", sweep([False, True], sample=[False]))
def test_emptied_target_confirms_nothing_that_the_queue_loses(
    is_source_lost: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What only the lost node had confirmed is gone, so the plan and the outcome name the queue."""
    cluster = placed(5, replicas=1)
    uid, source = queue_at(cluster, 1, "q")
    has_ended = steps_of(cluster)["end"]
    with monkeypatch.context() as slow:
        slow.setattr(MoveCoordinator, "_is_on_all_voters", lambda *_: False)
        slow.setattr(MoveCoordinator, "_undo_if_lost", lambda _, task, *__: task.sleep(50))
        _, target = begin(cluster)
        until(cluster, lambda: has_ended(cluster.cores[1]))
        send(cluster, 1, "q", b"only in the target")
        lost = cluster.roster.placements[target].voters + (1,) * is_source_lost
        lose(cluster, *lost)
        wait(cluster, 2_000)
        node = cluster.running()[-1]
        at_risk = shown_at(cluster, node, *names(lost))["queues_at_risk"]
        carry_out(cluster, node, plan_at(cluster, node, *names(lost)))
        wait(cluster, 2_000)
        client = client_of(cluster, node)
        (is_confirmed,) = publish(cluster, client, "q")
    until(cluster, lambda: cluster.cores[node].metadata.topology.queue_by_uid(uid).group == source)
    client.amqp.publish(1, "", "q", b"deferred")
    client.flush()
    outcome = await_service(cluster, node)["queues_at_risk"]
    assert take_all_after_move(cluster, node) == [b"x"] * (3 * (not is_source_lost) + is_confirmed) + [
        b"deferred"
    ]
    for shown in (at_risk, outcome):
        assert [(each["name"], each["loses_all"]) for each in shown] == [("q", is_source_lost)]
    assert keepers(cluster, uid) == {record_of(cluster).group}


def test_gateway_creates_a_queue_once_while_its_move_is_unsettled(monkeypatch: pytest.MonkeyPatch) -> None:
    """A later creation could follow its deletion, and would revive it."""
    cluster = with_kind("quorum", 4, monkeypatch)
    monkeypatch.setattr(MoveCoordinator, "_is_on_all_voters", lambda *_: False)
    _, target = begin(cluster)
    core = cluster.cores[max(cluster.gateways(target))]
    until(cluster, lambda: core.metadata.moves.unsettled and record_of(cluster).group == target)
    creator = QueueCreator(core, memory_guard_of(core))
    assert not creator.is_created(record_of(cluster))
    creator.ensure(record_of(cluster))
    assert creator.is_created(record_of(cluster))


def send_damaged(cluster: SimCluster) -> tuple[int, int]:
    """The middle one of three messages is damaged on all replicas. Returns its group and its entry."""
    for body in (b"before", b"damaged", b"behind"):
        send(cluster, 1, "q", body)
    gid = record_of(cluster).group
    for node, group in cluster.replicas(gid).items():
        disk = cluster.world.nodes[node].disk
        (index,) = [each for each in group.machine.live() if b"damaged" in disk.data(gid, each)]
        disk.damage(gid, index)
    return gid, index


def with_kind(kind: str, nodes: int, monkeypatch: pytest.MonkeyPatch) -> SimCluster:
    monkeypatch.setattr(entry_repair, "GIVE_UP_MS", 1_000)
    cluster = started(nodes, 2)
    until(cluster, cluster.is_placed)
    declare(cluster, client_of(cluster, 1), "q", {"x-queue-type": kind}, durable=True)
    return cluster


@pytest.mark.parametrize(
    ("kind", "nodes"), [pytest.param("quorum", 3, marks=pytest.mark.long), ("stream", 3), ("quorum", 4)]
)
def test_sealed_queue_arrives_and_skips_what_is_damaged_on_all_replicas(
    kind: str, nodes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With four nodes, its consumer is on the one without a replica."""
    cluster = with_kind(kind, nodes, monkeypatch)
    with monkeypatch.context() as slow:
        cut_over = Transfer._cut_over

        def late_cut_over(transfer: Transfer):
            yield from transfer._job.sleep(1_500)
            return (yield from cut_over(transfer))

        slow.setattr(Transfer, "_cut_over", late_cut_over)
        _, target = begin(cluster)
        entry = send_damaged(cluster)
        arrive(cluster, target)
    assert any(entry in host_of(core).repair.lost for core in cluster.cores.values()), "it raises the alarm"
    arrive(cluster, begin(cluster)[1])

    send(cluster, 1, "q", b"new")
    client = client_of(cluster, max(cluster.gateways(record_of(cluster).group), default=1))
    client.amqp.consume(
        1, "q", no_ack=True, arguments={"x-stream-offset": "first"} if kind == "stream" else {}
    )
    step(cluster, client, 500)
    got = [each for each in client.events if isinstance(each, Received)]
    assert [each.body for each in got] == [b"before", b"behind", b"new"]
    assert kind != "stream" or list(map(offset_of, got)) == [0, 2, 3]
    if kind == "stream":
        assert (
            SimulatedApi(cluster, 1, {})("GET", "queues/%2F/q/messages?state=retained").json["unreadable"]
            == 1
        )


def test_queue_whose_damage_shows_before_the_seal_serves_and_moves_once_that_is_gone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = with_kind("quorum", 3, monkeypatch)
    send_damaged(cluster)
    source, target = begin(cluster)
    running = cluster.cores[known_leader(cluster.cores[1], source)].loops.moves.transfers.running
    until(cluster, lambda: [each.activity for each in running.values()] == [Activity.AWAITS_REPAIR])
    client = client_of(cluster, 1)
    client.amqp.consume(1, "q", no_ack=True)
    client.flush()
    arrive(cluster, target)
    assert [each.body for each in client.events if isinstance(each, Received)] == [b"before", b"behind"]
