"""Real processes join a cluster, move, are renamed, leave it and return."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.features.joining import address, peers, start, wait_logged, wait_members
from integration.harness import END_S_MAX, HOST, READY_S_MAX, Cluster, Node, wait_for
from node.cli.http_client import RequestError
from node.cli.status import fetch
from tests.management.advice import advice_of


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Ports and directories for four nodes. Each test starts them with settings of its own."""
    cluster = Cluster(tmp_path, 4)
    yield cluster
    cluster.close()


def test_one_node_grows_and_a_drained_node_returns_only_when_it_is_welcome(cluster: Cluster) -> None:
    n1, n2, n3, n4 = cluster.nodes
    start(n2, seeds=[address(n4), address(n2), f"localhost:{n1.cluster}"], shards=5)
    wait_logged(n2, "waits for a seed that has a cluster")
    start(n1, replicas=1)
    cluster.wait_ready([n1, n2])
    assert "shards = 5 has no effect: this cluster has 2" in n2.log()
    n1.api("PUT", "queues/%2F/kept", {"durable": True})
    start(n3, peers=peers(n2, n3, n4))
    cluster.wait_ready([n3])

    n2.api("PUT", "cluster/members/n1/drain")
    assert n1.process is not None and n1.process.wait(END_S_MAX) == 0
    wait_members(n3, {"n2": 2, "n3": 3})
    start(n1, seeds=address(n3))
    wait_logged(n1, "was drained, and is no member any more: stop it, or let it join again")
    n2.api("DELETE", "cluster/members/n1/drain")
    cluster.wait_ready([n1])
    wait_members(n1, {"n1": 4, "n2": 2, "n3": 3})
    assert n1.api("GET", "queues/%2F/kept")["durable"]
    assert wait_for(lambda: not (n1.home / "data/store.former").exists(), READY_S_MAX)


def test_members_move_and_are_renamed_while_their_settings_stay_stale(cluster: Cluster) -> None:
    n1, n2, n3, n4 = cluster.nodes
    founders, seeds = peers(n1, n2, n3), [address(n1)]
    for node in (n1, n2, n3):
        start(node, peers=founders)
    cluster.wait_ready([n1, n2, n3])
    assert wait_for(lambda: all(each["host"] for each in n1.status()["members"]), READY_S_MAX)

    n3.stop()
    start(n3, name="n2", former_name="n3", seeds=seeds)
    assert n3.process is not None and n3.process.wait(END_S_MAX) == 1
    assert "belongs to node 'n3', and another member has the name 'n2'" in n3.log()
    start(n3, name="third", former_name="n3", cluster=address(n4), seeds=seeds)
    wait_members(n1, {"n1": 1, "n2": 2, "third": 3})
    assert "node third is the new name of node n3" in n1.log()

    # No stored address is right any more, and only the seeds lead to the others.
    for node in (n1, n2, n3):
        node.stop()
    seeds = [f"127.0.0.2:{node.cluster}" for node in (n1, n2)]
    start(n1, cluster=seeds[0], seeds=seeds)
    start(n2, cluster=seeds[1], seeds=seeds)
    start(n3, name="third", seeds=seeds)
    cluster.wait_ready([n1, n2, n3])
    wait_members(n2, {"n1": 1, "n2": 2, "third": 3})


def test_refused_joiner_is_told_why_and_joins_with_corrected_settings(cluster: Cluster) -> None:
    n1, n2, n3, n4 = cluster.nodes
    start(n1)
    start(n2, seeds=address(n1), cluster_name="other")
    start(n3, seeds=address(n1), name="n1")
    start(n4, seeds=address(n1), cluster_secret="another-secret-than-n1")
    for node, reason in (
        (n2, "it has the cluster_name 'other', the cluster has 'warren'"),
        (n3, "another node of the name 'n1' is running"),
        (n4, "has another cluster_secret than this node"),
    ):
        wait_logged(node, reason)
        assert not node.status()["is_ready"] and reason in node.status()["alarms"][0]["text"]
        assert node.stop() == 0
    wait_members(n1, {"n1": 1})
    start(n2, seeds=address(n1), name="second")
    cluster.wait_ready([n2])


@pytest.mark.long
def test_dead_node_is_replaced_and_joins_again_when_it_wakes(cluster: Cluster) -> None:
    n1, n2, n3, n4 = cluster.nodes
    settings = {"dead_node_timeout_s": 1, "session_grace_ms": 2000}
    for node in (n1, n2, n3):
        start(node, peers=peers(n1, n2, n3), **settings)
    start(n4, seeds=address(n1), **settings)
    cluster.wait_ready()
    n3.pause()
    wait_members(n1, {"n1": 1, "n2": 2, "n4": 4})
    n3.resume()
    wait_members(n1, {"n1": 1, "n2": 2, "n3": 5, "n4": 4})
    cluster.wait_ready([n3])


def test_first_node_that_follows_its_alarm_founds_no_second_cluster(cluster: Cluster) -> None:
    n1, n2, n3, _ = cluster.nodes

    def alarm(node: Node = n1) -> str | None:
        return next((each["text"] for each in node.status()["alarms"] if each["name"] == "no_seeds"), None)

    start(n1)
    cluster.wait_ready([n1])
    assert alarm() is None
    start(n2, seeds=address(n1))
    start(n3, seeds=address(n1))
    cluster.wait_ready([n1, n2, n3])
    n1.api("PUT", "queues/%2F/kept", {"durable": True})
    assert wait_for(lambda: all(each["votes"] == 3 for each in n2.status()["members"]), READY_S_MAX)
    assert alarm(n2) is None
    with advice_of("no_seeds", alarm) as text:
        n1.stop()
        shutil.rmtree(n1.home / "data")
        start(n1, seeds=text.split('"')[1])
        cluster.wait_ready([n1, n2, n3])
    assert n1.api("GET", "queues/%2F/kept")["durable"]


def test_founder_without_its_disk_waits_for_a_silent_seed_and_then_resyncs(cluster: Cluster) -> None:
    """n1 could bootstrap a cluster by itself, as it did at first."""
    n1, n2, n3, _ = cluster.nodes
    start(n1)
    start(n2, seeds=address(n1))
    start(n3, seeds=address(n1))
    cluster.wait_ready([n1, n2, n3])
    n1.api("PUT", "queues/%2F/kept", {"durable": True})
    assert wait_for(lambda: all(each["votes"] == 3 for each in n2.status()["members"]), READY_S_MAX)
    for node in (n1, n2, n3):
        node.stop()
    shutil.rmtree(n1.home / "data")
    start(n1, peers=peers(n1), seeds=[address(n1), address(n2)])
    wait_logged(n1, f"bootstraps no cluster while a seed may have one: {address(n2)} does not answer")
    n2.start()
    n3.start()
    cluster.wait_ready([n1, n2, n3])
    assert n1.api("GET", "queues/%2F/kept")["durable"]


def test_waiting_node_does_not_log_a_password_as_wrong(cluster: Cluster) -> None:
    n1, n2, *_ = cluster.nodes
    start(n1, peers=peers(n1, n2), trust_loopback=False)
    wait_logged(n1, "waits for all nodes")
    with pytest.raises(RequestError, match="401"):
        fetch(f"http://guest:guest@{HOST}:{n1.http}", "/status", timeout_s=READY_S_MAX)
    wait_logged(n1, "knows no users yet")


def test_single_nodes_with_a_secret_start_although_they_share_the_cluster_port(cluster: Cluster) -> None:
    n1, n2, *_ = cluster.nodes
    start(n1)
    cluster.wait_ready([n1])
    start(n2, cluster=address(n1))
    cluster.wait_ready([n2])
    assert "no node can join this one: cluster address" in n2.log()


@pytest.mark.long
def test_only_a_seed_can_tell_a_node_that_it_was_drained_while_it_was_down(cluster: Cluster) -> None:
    n1, n2, n3, _ = cluster.nodes
    start(n1, replicas=1)
    start(n2, seeds=address(n1))
    cluster.wait_ready([n1, n2])
    n2.api("PUT", "cluster/members/n2/drain")
    assert n2.process is not None and n2.process.wait(END_S_MAX) == 0
    # Without this file it knows nothing of its removal, and no member but n1.
    (n2.home / "data/warren.roster.json").unlink()
    start(n3, seeds=address(n1))
    cluster.wait_ready([n3])
    n3.api("PUT", "cluster/members/n1/drain")
    assert n1.process is not None and n1.process.wait(END_S_MAX) == 0
    start(n2, seeds=address(n3))
    wait_logged(n2, "was drained, and is no member any more: stop it")


@pytest.mark.long
def test_node_that_wakes_after_another_has_taken_its_name_stays_outside(cluster: Cluster) -> None:
    n1, n2, n3, n4 = cluster.nodes
    for node in (n1, n2, n3):
        start(node, peers=peers(n1, n2, n3))
    cluster.wait_ready([n1, n2, n3])
    assert wait_for(lambda: all(each["host"] for each in n1.status()["members"]), READY_S_MAX)
    n3.pause()
    start(n4, name="n3", seeds=address(n1))
    cluster.wait_ready([n4])
    n3.resume()
    wait_logged(n3, "another node of the name 'n3' is running")
    wait_members(n1, {"n1": 1, "n2": 2, "n3": 3})
    assert n4.status()["is_ready"]
