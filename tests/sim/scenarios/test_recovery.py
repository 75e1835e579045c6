"""A majority is lost for good, and the others go on."""

from dataclasses import replace

import pytest

from cluster.membership.roster_changes import ChangeRefused
from node.broker.metadata.records import RECOVERED_VHOST
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import cut, lose, restart
from tests.sim.recovery import Interrupted, ask_all, carry_out, depths, plan_at, recover, shown_at
from tests.sim.steps import client_of, declare, publish, started, wait


def test_survivor_that_restarts_alone_knows_the_last_definitions():
    """It checks the administrator's login by them."""
    cluster = started()
    declare(cluster, client_of(cluster, 2), "last", durable=True)
    wait(cluster, 1_200)
    lose(cluster, 2, 3)
    restart(cluster, 1)
    plan = shown_at(cluster, 1, "n2", "n3")
    assert [queue["name"] for queue in plan["queues_at_risk"]] == ["last"]


def test_queue_whose_declaration_is_lost_is_kept_without_its_time_to_live():
    """Node 5 gets the entries of the shards, and none of the metadata."""
    cluster = SimCluster(1, 5, 2, replicas=5)
    wait(cluster, 2_000)

    def starve(_sim, envelope):
        envelope.messages = [each for each in envelope.messages if each[0] or each[1].target != 5]

    cluster.world.on_send.append(starve)
    client = client_of(cluster, 3)
    declare(cluster, client, "q", {"x-message-ttl": 20_000, "x-max-priority": 3}, durable=True)
    assert publish(cluster, client, "q", 3) == [True] * 3
    uid = cluster.cores[3].metadata.topology.queue("/", "q").uid
    lose(cluster, 1, 2, 3, 4)
    cluster.world.on_send.remove(starve)
    outcome = recover(cluster, 5, "n1", "n2", "n3", "n4")
    assert [(each["vhost"], each["name"]) for each in outcome["recovered_queues"]] == [
        (RECOVERED_VHOST, f"queue-{uid}")
    ]
    wait(cluster, 1_500)
    restart(cluster, 5)
    wait(cluster, 22_000)
    metadata = cluster.cores[5].metadata
    assert depths(cluster, 5) == {uid: 3}
    assert metadata.topology.queue_by_uid(uid).arguments == {"x-max-priority": 3}
    assert metadata.accounts.permission("guest", RECOVERED_VHOST) is not None
    assert uid not in metadata.uid_gaps
    assert uid + 1 in metadata.uid_gaps


def test_group_that_kept_its_quorum_is_not_restarted_and_not_named():
    cluster = started(nodes=5, shards=4)
    voters = {gid: set(each.voters) for gid, each in enumerate(cluster.roster.placements)}
    lose(cluster, 1, 2)
    plan = plan_at(cluster, 4, "n1", "n2")
    stopped = [gid for gid, nodes in voters.items() if len(nodes - {1, 2}) * 2 <= len(nodes)]
    assert stopped
    assert [each.group for each in plan.restarts] == stopped
    assert not recover(cluster, 4, "n1", "n2")["are_definitions_at_risk"]


def test_plan_that_is_out_of_date_is_refused_before_anything_changes():
    cluster = started(nodes=5)
    client = client_of(cluster, 3)
    cut(cluster, *[(1, other) for other in range(2, 6)])
    declare(cluster, client, "q", durable=True)
    wait(cluster, 3_000)
    lose(cluster, 3, 4, 5)
    cluster.crash(2)
    wait(cluster, 100)
    plan = plan_at(cluster, 1, "n2", "n3", "n4", "n5")
    cluster.world.start(2)
    wait(cluster, 200)
    with pytest.raises(ChangeRefused, match="n2 is alive"):
        carry_out(cluster, 1, plan)
    with pytest.raises(ChangeRefused, match="has changed since the plan was shown"):
        carry_out(cluster, 1, replace(plan, lost=("n3", "n4", "n5")))
    assert cluster.roster.generation == 0


def test_second_run_names_the_queues_of_the_groups_that_the_first_has_restarted():
    cluster = started()
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    group = cluster.cores[1].metadata.topology.queue("/", "q").group
    lose(cluster, 2, 3)

    def force_one(request):
        if request.force:
            ask_all(
                cluster, 1, replace(request, force=[each for each in request.force if each.group == group])
            )
            raise Interrupted

    with pytest.raises(Interrupted):
        carry_out(cluster, 1, plan_at(cluster, 1, "n2", "n3"), force_one)
    wait(cluster, 100)
    plan = shown_at(cluster, 1, "n2", "n3")
    assert group not in [each["group"] for each in plan["groups"]]
    assert [queue["name"] for queue in plan["queues_at_risk"]] == ["q"]
    assert recover(cluster, 1, "n2", "n3")["generation"] == 1


def test_cluster_is_recovered_twice():
    cluster = started(nodes=5)
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    lose(cluster, 3, 4, 5)
    recover(cluster, 1, "n3", "n4", "n5")
    wait(cluster, 3_000)
    assert publish(cluster, client_of(cluster, 1), "q", 2) == [True] * 2
    lose(cluster, 1)
    outcome = recover(cluster, 2, "n1")
    assert (outcome["generation"], outcome["queues_at_risk"]) == (2, []), "two voters confirm only together"
    assert list(depths(cluster, 2).values()) == [2]


def test_survivor_that_is_behind_names_the_queues_that_another_one_knows():
    cluster = started(nodes=5)
    cut(cluster, *[(1, other) for other in range(2, 6)])
    wait(cluster, 3_000)
    declare(cluster, client_of(cluster, 5), "q", durable=True)
    for node in (3, 4, 5):
        cluster.retire(node)
    wait(cluster, 3_000)
    lose(cluster)
    plan = shown_at(cluster, 1, "n3", "n4", "n5")
    assert cluster.cores[1].metadata.topology.queue("/", "q") is None
    assert [queue["name"] for queue in plan["queues_at_risk"]] == ["q"]


@pytest.mark.parametrize("lost", [("n2", "n3"), ("n3",)])
def test_blank_replacement_sends_the_operator_to_a_survivor(lost):
    """It would take the password of a new cluster."""
    cluster = started()
    lose(cluster, 3)
    cluster.crash(2)
    wait(cluster, 3_000)
    cluster.resync(cluster.world.nodes[2])
    cluster.world.start(2)
    wait(cluster, 500)
    with pytest.raises(ChangeRefused, match="run the command at n1"):
        plan_at(cluster, 2, *lost)
    assert not any(recover(cluster, 1, *lost)["waiting"].values())
