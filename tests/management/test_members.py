"""What a node reports of members that join, leave or are down: moves, their reasons, readiness and alarms."""

import re
from dataclasses import replace
from functools import partial

import pytest

from cluster.membership import roster_changes
from cluster.roster import Profile
from tests.management.watched import Watched
from tests.node.parts import groups_of
from tests.sim.limits import Limits


def test_join_and_drain_show_as_moves_and_raise_no_alarm() -> None:
    watched = Watched(3, step_ms=50)
    watched.cluster.join("n4")
    watched.run_until(watched.moves)
    assert [(move.kind, move.node) for move in watched.moves()] == [("join", "n4")]
    watched.settle()
    members = watched.first.status().members
    assert [(each.state, each.votes) for each in members] == [
        ("active", each.votes_wanted) for each in members
    ]
    assert "is joining the cluster: 0 of 1 groups and 0 MiB are copied" in watched.seen_unready[4]
    watched.drain("n2")
    groups = len(watched.cluster.roster.placements)
    assert [(move.kind, move.node, move.groups) for move in watched.moves()] == [("drain", "n2", groups)]
    watched.settle()
    watched.step_ms = 250
    watched.run(12_000)
    assert [member.name for member in watched.first.status().members] == ["n1", "n3", "n4"]
    assert "is leaving the cluster" in watched.seen_unready[2]
    assert watched.seen_alarms == set()


def test_no_move_is_left_only_once_each_node_has_just_its_own_replicas() -> None:
    watched = Watched(3, step_ms=50)
    watched.seen_unready.clear()
    for name in ("n4", "n5"):
        watched.cluster.join(name)
    watched.run_until(lambda: len(watched.first.status().members) == 5)
    watched.run_until(lambda: not watched.moves())
    status = watched.first.status()
    assert len(status.shards) > 3
    assert all(shard.leader and len(shard.replicas) == 3 for shard in status.shards[1:])
    assert [each.votes for each in status.members] == [each.votes_wanted for each in status.members]
    assert {reason for node in (1, 2, 3) for reason in watched.seen_unready[node]} == {None}


def test_node_stays_ready_when_a_shard_that_it_copies_loses_its_leader() -> None:
    watched = Watched(5)
    watched.settle()
    watched.step_ms = 1
    cores = watched.cluster.cores
    watched.cluster.request(1, partial(roster_changes.set_replicas, replicas=5))

    def copies() -> list[int]:
        return [
            node
            for node, core in cores.items()
            for group in groups_of(core).values()
            if group.gateway is not None and node not in group.configuration.voters
        ]

    watched.run_until(copies)
    node = copies()[0]
    for group in groups_of(cores[node]).values():
        if group.gateway is not None and node not in group.configuration.voters:
            group.gateway.leader = 0  # as when no status has come for a while
    assert watched.status(node).unready_reason() is None
    assert watched.status(node).alarms() == []


def test_drain_that_waits_names_the_node_and_becomes_an_alarm(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.management.alarms.members.MOVE_WAITING_MS_MAX", 5_000)
    watched = Watched(4)
    watched.cluster.crash(2)
    watched.drain("n4")
    watched.run(3_000)
    assert (watched.moves()[0].waits_for, watched.alarms()) == ("n2 is down", {})
    watched.run_until(watched.alarms)
    assert watched.alarms() == {
        "move_stuck": "the drain of n4 waits because n2 is down; "
        "remove that cause, or cancel it with `warren undrain n4`"
    }
    watched.cluster.world.start(2)
    watched.settle()
    assert watched.alarms() == {}


def test_drain_waits_for_the_only_other_node_of_its_zone() -> None:
    watched = Watched(5)
    cluster = watched.cluster
    for node, zone in enumerate("aaabb", start=1):
        cluster.register(node, replace(cluster.profiles[node], zone=zone))
    watched.run_until(lambda: all(each.profile.zone for each in cluster.roster.members.values()))
    watched.settle()
    cluster.crash(5)
    watched.run(3_000)
    watched.drain("n4")
    watched.run(5_000)
    assert [move.waits_for for move in watched.moves() if move.node == "n4"] == ["n5 is down"]
    assert all({4, 5} & {*each.voters} for each in cluster.roster.placements)
    cluster.world.start(5)
    watched.settle()
    assert 4 not in cluster.roster.members and all(5 in each.voters for each in cluster.roster.placements)


def test_change_of_replicas_is_a_move_from_its_first_moment() -> None:
    """The planner follows one revision later."""
    watched = Watched(5)
    watched.step_ms = 50
    watched.cluster.request(1, partial(roster_changes.set_replicas, replicas=5))
    watched.run_until(lambda: watched.first.status().replicas == 5)
    assert [move.kind for move in watched.moves()] == ["rebalance"]
    watched.settle()
    assert watched.first.status().failures_tolerated == 2
    watched.cluster.request(1, partial(roster_changes.set_replicas, replicas=7))
    watched.run_until(watched.alarms)
    assert watched.alarms()["few_replicas"].startswith("the shards have 5 of the 7 replicas")


@pytest.mark.parametrize("nodes", [1, 2])
def test_small_cluster_has_no_alarm_about_its_replicas(nodes: int) -> None:
    watched = Watched(nodes, step_ms=50)
    assert (watched.moves(), watched.seen_alarms) == ([], set())


def test_silent_node_says_when_it_is_replaced_or_why_not() -> None:
    watched = Watched(4, Limits(dead_node_ms=30_000))
    watched.cluster.crash(4)
    watched.run(5_500)
    assert watched.note("n4") == "is replaced in 24 s unless it returns"
    small = Watched(3, Limits(dead_node_ms=30_000))
    small.cluster.crash(3)
    small.run(3_000)
    assert small.note("n3") == "is not replaced: no other node can take over its replicas"


def test_no_replacement_is_announced_while_a_group_has_no_majority() -> None:
    watched = Watched(7, Limits(dead_node_ms=30_000))
    placements = watched.cluster.roster.placements
    lost = [node for node in placements[2].voters if node != 1][:2]
    for node in lost:
        watched.cluster.crash(node)
    watched.run(5_500)
    stopped = ", ".join(
        [str(gid) for gid, each in enumerate(placements) if gid and set(lost) < set(each.voters)]
    )
    assert re.fullmatch(
        f"is not replaced: groups? {stopped} ha(s|ve) no majority: start .*`warren recover .*",
        watched.note(f"n{lost[0]}"),
    )


def test_progress_of_a_drain_never_falls_back() -> None:
    watched = Watched(4)
    watched.step_ms = 2
    watched.drain("n2")
    done = []
    while moves := [move for move in watched.moves() if move.kind == "drain"]:
        done.append(moves[0].groups_done or 0)
        watched.run(2)
    assert done == sorted(done)
    assert done[0] < done[-1] == len(watched.cluster.roster.placements)


def test_alarms_say_how_to_go_back_after_pods_were_taken_away(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.management.alarms.members.DOWN_MS_MAX", 6_000)
    watched = Watched(5)
    for node in range(1, 6):
        watched.cluster.register(node, Profile(f"shop-warren-{node - 1}"))
    watched.run(3_000)
    watched.cluster.crash(4)
    watched.run_until(lambda: "nodes_down" in watched.alarms())
    assert "scale back" not in watched.alarms()["nodes_down"], "the last pod runs"
    watched.cluster.crash(5)
    watched.run(1_000)
    assert "scale back to 5 pods" in watched.alarms()["nodes_down"]
    watched.cluster.crash(3)
    watched.run_until(lambda: "no_majority" in watched.alarms())
    assert "nodes_down" not in watched.alarms()
    assert "scale back to 5 pods" in watched.alarms()["no_majority"]


@pytest.mark.parametrize(
    ("hosts", "zones", "alarm"),
    [
        ("aaa", "", None),
        ("abc", "xxy", None),
        ("aab", "", "n1, n2 share the host 'a', without which 3 of 3 groups have no majority"),
        ("aabc", "", None),  # the planner can avoid it
    ],
)
def test_alarm_about_voters_that_fail_together(hosts: str, zones: str, alarm: str | None) -> None:
    watched = Watched(len(hosts))
    for node, host in enumerate(hosts, start=1):
        watched.cluster.register(node, Profile(f"n{node}", host=host, zone=zones[node - 1 : node]))
    watched.run(3_000)
    watched.settle()
    assert watched.alarms() == ({"placement": f"{alarm}: add a node on another host"} if alarm else {})


def test_pauses_of_a_busy_node_do_not_hide_a_dead_one() -> None:
    watched = Watched(3)
    world = watched.cluster.world
    watched.cluster.crash(3)
    for _ in range(4):
        watched.run(5_000)
        world.pause(1)
        world.run(until_ms=world.now_ms + 2_000)
        world.resume(1)
    watched.run(3_000)
    assert watched.alarms(1)["nodes_down"].startswith("n3 is down")
