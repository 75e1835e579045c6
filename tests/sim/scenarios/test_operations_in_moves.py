"""A move meets a late cancellation, a drain, a delay, or a node that stands still."""

from node.control.queue_moves import copy_sender
from node.message.properties import BasicProperties
from tests.management.api.resources.topology.moves import COUNT, MOVE, Site
from tests.node.parts import roster_at
from tests.sim.cutovers import counts_of
from tests.sim.scenarios.moving import arrive, begin, filled
from tests.sim.steps import client_of, record_of, step, until, wait


def test_cancellation_after_the_seal_strands_no_queue_although_a_node_dies():
    site = Site()
    cluster, uid = site.cluster, record_of(site.cluster).uid
    source, target = begin(cluster)
    until(cluster, lambda: cluster.cores[1].shards[source].is_sealed(uid))
    cluster.crash(3)
    assert site.api("DELETE", MOVE).status < 500
    until(
        cluster,
        lambda: record_of(cluster).group == target and not cluster.cores[1].frontend.moves.is_moving(uid),
    )
    assert counts_of(cluster, uid) == (COUNT, 0, 0)


def test_consumer_goes_on_when_all_nodes_of_the_source_are_drained_during_the_copy(monkeypatch):
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 2_000)
    site = Site(nodes=6)
    cluster, uid = site.cluster, record_of(site.cluster).uid
    leaving = cluster.roster.placements[site.source].voters
    staying = min(site.apis.keys() - set(leaving))
    client, core = client_of(cluster, staying), cluster.cores[staying]
    client.amqp.qos(1, 10)
    client.amqp.consume(1, "q")
    step(cluster, client, 100)
    site.begin(bytes_per_s=10_000)
    assert (
        site.apis[staying]("POST", "cluster/drain", {"names": [f"n{node}" for node in leaving]}).status == 200
    )
    assert core.metadata.moves.plans
    until(cluster, lambda: len(roster_at(core).members) == 3 and not core.metadata.moves.plans, 90_000)
    client.amqp.ack(1, 10, multiple=True)
    step(cluster, client, 500)
    assert core.shards[site.target].counts(uid) == (COUNT - 20, 10, 1)


def test_delayed_message_is_due_neither_earlier_nor_later():
    cluster, uid = filled(0)
    client = client_of(cluster, 1)
    client.amqp.publish(1, "", "q", b"", BasicProperties(headers={"x-delay": 4_000}))
    due_ms = cluster.world.now_ms + 4_000
    step(cluster, client, 1_000)
    arrive(cluster, begin(cluster)[1])
    until(cluster, lambda: counts_of(cluster, uid)[0])
    assert due_ms <= cluster.world.now_ms < due_ms + 300


def test_time_that_a_node_has_missed_does_not_end_its_wait_for_the_source(monkeypatch):
    cluster, uid = filled(3)
    core, (source, target) = cluster.cores[2], begin(cluster)
    until(cluster, lambda: core.shards[source].is_sealed(uid))
    submit = core.submit
    monkeypatch.setattr(
        core, "submit", lambda group, *rest, **more: group == source or submit(group, *rest, **more)
    )
    monkeypatch.setattr(core, "has_sealed", lambda *_: False)
    until(cluster, lambda: core.metadata.topology.queue_by_uid(uid).group == target)
    wait(cluster, 20)
    cluster.world.machines[2].clock_ms += 3_600_000
    wait(cluster, 150)
    assert core.frontend.moves.is_moving(uid)
    until(cluster, lambda: not core.frontend.moves.is_moving(uid))
