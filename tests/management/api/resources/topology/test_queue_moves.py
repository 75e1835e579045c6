"""An operator moves a queue, watches it and changes their mind, through any node."""

import pytest

from cluster.replication.envelope import Health
from node.control.queue_moves import copy_sender, transfers
from node.management.queue_moves import WAIT_REASONS
from node.session.interfaces import QueueMoved
from node.session.topology.moving_queues import MovingQueues
from tests.management.api.resources.topology.moves import COUNT, MOVE, QUEUE, Site, add_user, moves_at
from tests.management.api.simulated import apis_of
from tests.node.parts import health_of, membership_of
from tests.sim.cluster import SimCluster
from tests.sim.steps import client_of, declare, record_of, until, wait


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Site:
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 2_000)
    return Site()


def test_each_activity_has_its_words() -> None:
    assert WAIT_REASONS.keys() == set(transfers.Activity)


def test_each_node_shows_the_progress(site: Site) -> None:
    add_user(site.cluster, "stranger", "monitoring")
    site.begin_slowly()
    for api in site.apis.values():
        (move,) = moves_at(api)
        assert (move["queue"], move["to_shard"], move["state"]) == ("q", site.target, "copying")
        assert 20 < move["percent"] < 100 and move["copied_bytes"] > 10_000
    assert [move["queue"] for move in moves_at(site.api, "stranger")] == [None]
    assert site.rest() == site.target
    assert site.api("GET", MOVE).json == {"shard": site.target, "move": None, "given_up": None}


def test_move_that_waits_for_a_node_names_it_and_can_be_cancelled(site: Site) -> None:
    site.cluster.crash(3)
    wait(site.cluster, 3_000)
    site.begin()
    wait(site.cluster, 500)
    (move,) = moves_at(site.api)
    assert (move["state"], move["percent"]) == ("waiting", 100) and "n3" in move["waits_for"]
    assert [site.api("DELETE", MOVE).status for _ in range(2)] == [204, 404]
    assert site.rest() == site.source
    records = site.api("GET", "audit?count=2").json["items"]
    assert [(each["user"], each["name"], each["action"]) for each in records] == [
        ("guest", "q", "move_cancelled"),
        ("guest", "q", "move_begun"),
    ]


def test_drain_of_a_dead_node_ends_the_wait_for_it() -> None:
    site = Site(nodes=4)
    site.cluster.crash(4)
    wait(site.cluster, 3_000)
    site.begin()
    assert site.api("PUT", "cluster/members/n4/drain").status == 204
    assert site.rest() == site.target


def test_move_is_listed_without_a_majority_and_goes_on_after_restarts(site: Site) -> None:
    site.begin_slowly()
    for node in (2, 3):
        site.cluster.crash(node)
    wait(site.cluster, 5_000)
    assert "no leader" in moves_at(site.api)[0]["waits_for"]
    for node in (2, 3):
        site.cluster.world.start(node)
    assert site.rest() == site.target
    assert apis_of(site.cluster)[2]("GET", QUEUE).json["messages"] == COUNT


def test_last_request_decides(site: Site) -> None:
    site.begin_slowly()
    assert site.api("POST", MOVE, {}).json["move"]["to_shard"] == site.target
    assert site.begin(site.source, 20_000)["move"] is None
    site.begin_slowly()
    site.begin(site.third)
    assert site.rest() == site.third
    until(site.cluster, lambda: not site.copied_bytes())
    assert site.api("GET", QUEUE).json["messages"] == COUNT


def test_queue_follows_another_to_where_that_is_going(site: Site) -> None:
    declare(site.cluster, site.client, "other", durable=True)
    site.begin_slowly()
    site.api("POST", "queues/%2F/other/move", {"with": "q"})
    assert site.rest() == record_of(site.cluster, "other").group == site.target


def test_without_a_destination_it_goes_to_another_shard(site: Site) -> None:
    assert site.api("GET", "cluster").json["why_no_moves"]
    assert site.api("POST", MOVE).status == 200
    assert site.rest() != site.source


def test_advice_to_make_room_comes_only_while_a_disk_is_low(site: Site) -> None:
    def advice() -> str:
        wait(site.cluster, 1_000)
        return str(site.api("GET", "cluster").json["why_no_moves"][-1])

    assert "add nodes" not in advice().lower()
    health_of(site.cluster.cores[2]).set_shortage(Health.LOW_ON_DISK)
    assert "To make room on n2," in advice() and advice().endswith("until there are more than 3.")
    health_of(site.cluster.cores[2]).shortage &= ~Health.LOW_ON_DISK
    assert "add nodes" not in advice().lower()


def test_cluster_with_one_shard_does_not_blame_its_disks() -> None:
    cluster = SimCluster(1, 1, 1)
    wait(cluster, 1_500)
    add_user(cluster, "guest", "administrator")
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    assert apis_of(cluster)[1]("POST", MOVE).json["reason"].endswith("the cluster has only one shard")


def test_deleted_queue_leaves_no_move_and_no_copy(site: Site) -> None:
    site.begin_slowly()
    site.client.amqp.delete(1, "q")
    declare(site.cluster, site.client, "q", durable=True)
    until(site.cluster, lambda: not site.copied_bytes())
    assert moves_at(site.api) == [] and site.api("GET", QUEUE).json["messages"] == 0


def test_changes_during_the_copy_arrive(site: Site) -> None:
    site.begin_slowly()
    assert site.api("PATCH", QUEUE, {"arguments": {"x-max-length": 5, "x-message-ttl": 9_000}}).status == 204
    assert site.api("PUT", f"{QUEUE}/pause").status == 204
    assert site.rest() == site.target
    queue = site.api("GET", QUEUE).json
    assert (queue["messages"], queue["state"]) == (5, "paused")


def test_refusals_say_why_and_leave_no_record(site: Site) -> None:
    declare(site.cluster, site.client, "own", exclusive=True)
    for path, body, reason in (
        (MOVE, {"shard": 0}, "no shard 0"),
        (MOVE, {"shard": 4}, "from 1 to 3"),
        (MOVE, {"shard": "x"}, "shard must be"),
        (MOVE, {"shard": 1, "with": "q"}, "either"),
        (MOVE, {"with": "nobody"}, "no queue 'nobody'"),
        (MOVE, {"with": "own"}, "exclusive"),
        ("queues/%2F/own/move", {}, "exclusive"),
        (MOVE, {"shard": site.target}, "n2 has 0.0 MiB left"),
    ):
        membership_of(site.cluster.cores[1]).lifecycle.usage.free[2] = 1000
        answer = site.api("POST", path, body)
        assert answer.status == 400 and reason in answer.json["reason"]
    assert not site.api("GET", "audit?action=move_begun").json["items"]


def test_room_that_other_moves_need_is_not_given_twice(site: Site) -> None:
    """The bodies alone would fit."""
    declare(site.cluster, site.client, "other", durable=True)
    site.begin_slowly()
    membership_of(site.cluster.cores[1]).lifecycle.usage.free[2] = 1010 * COUNT
    shard = record_of(site.cluster, "other").group % 3 + 1
    assert "other moves need" in site.api("POST", "queues/%2F/other/move", {"shard": shard}).json["reason"]


def test_move_that_is_given_up_says_why(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    stop, late, logged = MovingQueues._stop_publishing, site.cluster.cores[2].frontend.moves, []
    monkeypatch.setattr(MovingQueues, "_stop_publishing", lambda own, *rest: own is late or stop(own, *rest))
    monkeypatch.setattr(transfers, "CUTOVER_ATTEMPTS_MAX", 2)
    site.cluster.world.on_turn.append(lambda _, turn: logged.extend(turn.outputs))
    begun = site.begin()["move"]
    wait(site.cluster, 2_000)
    assert moves_at(site.api)[0]["waits_for"].startswith("n2 did not")
    assert site.rest() == site.source
    wait(site.cluster, 500)
    (cause,) = [
        each.given_up_because for each in logged if type(each) is QueueMoved and each.given_up_because
    ]
    for api in site.apis.values():
        given_up = api("GET", MOVE).json["given_up"]
        assert given_up == {"to_shard": site.target, "since_ms": begun["since_ms"], "cause": cause}
