"""An upgrade from the real last release is held open, so that each node can go back, and is then finished."""

import shutil
from collections.abc import Iterable
from pathlib import Path
from typing import Any
from urllib.error import HTTPError

import pytest

from cluster.replication.checkpoint import SMALL_STATE_BYTES_MAX
from integration.harness import END_S_MAX, PROGRAM, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from integration.standby.sites import two_sites
from integration.upgrades.filled_cluster import check, cluster_of, filled, has_reached
from integration.upgrades.rolling import KEPT, check_upgraded, old_cluster, set_program, store
from integration.upgrades.standby_steps import await_copy_of_now, publish
from node.broker import version
from node.management.view.upgrade import CURES
from tests.compatibility.releases import NEWEST, program_or_skip, succeed

pytestmark = not_relayed("the release does not keep its shards on storage nodes")


def switch(cluster: Cluster, nodes: Iterable[Node], wanted: tuple[str, ...], *, holds: bool = True) -> None:
    """The nodes are killed, so that the next program must also replay their write-ahead logs."""
    nodes = list(nodes)
    for node in nodes:
        if node.process is not None:
            node.kill()
    for node in nodes:
        set_program(node, wanted, holds=holds and wanted == PROGRAM)
        node.start()
    cluster.wait_ready(nodes)


def await_upgrade(node: Node, **wanted: object) -> None:
    def seen() -> dict[str, Any]:
        upgrade = node.status()["upgrade"] or {}
        return {key: upgrade.get(key) for key in wanted}

    assert wait_for(lambda: seen() == wanted, READY_S_MAX), seen()


def finish(cluster: Cluster, node: Node) -> None:
    done = node.command("upgrade", "finish", "--yes")
    assert done.returncode == 0 and "has ended" in done.stdout, done.stderr
    assert wait_for(lambda: all(has_reached(each, version.NEWEST) for each in cluster.nodes), READY_S_MAX)


def refusal_to_finish(node: Node) -> str:
    done = node.command("upgrade", "finish", "--yes")
    assert done.returncode == 1
    return done.stderr


def test_single_node_is_held_goes_back_and_is_finished(tmp_path: Path) -> None:
    with old_cluster(Cluster(tmp_path, nodes=1), NEWEST) as cluster:
        (node,) = cluster.nodes
        old = node.program
        switch(cluster, [node], PROGRAM)
        store(node)
        for flag in node.api("GET", "feature-flags"):  # as RabbitMQ's operator does after each upgrade
            node.api("PUT", f"feature-flags/{flag['name']}/enable", {})
        printed = node.command("status").stdout
        assert "held open by n1" in printed and f"- {CURES[0][:30]}" in printed and "no alarms" in printed
        assert "nothing was changed" in node.command("upgrade", "finish").stderr

        switch(cluster, [node], old)
        assert cluster.counts("kept", node) == (len(KEPT), 0)
        switch(cluster, [node], PROGRAM)
        finish(cluster, node)
        assert "upgrade_finish_begun" in [each["action"] for each in node.api("GET", "audit")["items"]]

        switch(cluster, [node], PROGRAM)
        finish(cluster, node)
        assert "held" not in node.command("status").stdout
        check_upgraded(cluster)
        assert node.stop() == 0
        set_program(node, old)
        node.start()
        assert node.process is not None and node.process.wait(END_S_MAX) == 2


@pytest.mark.long
@pytest.mark.parametrize("end", ["stopped", "killed"])
def test_last_release_runs_on_all_that_held_nodes_have_stored(tmp_path: Path, end: str) -> None:
    """After a stop it reads their checkpoints, and after a kill it applies their commands."""
    with cluster_of(NEWEST, tmp_path) as cluster:
        old = cluster.nodes[0].program
        switch(cluster, cluster.nodes, PROGRAM)
        with filled(cluster, NEWEST):
            for node in cluster.nodes:
                node.kill() if end == "killed" else node.stop()
        switch(cluster, cluster.nodes, old)
        assert wait_for(lambda: cluster.counts("kept", cluster.nodes[0]) == (len(KEPT), 0), READY_S_MAX)
        for node in cluster.nodes:
            assert node.stop() == 0
        switch(cluster, cluster.nodes, PROGRAM)
        await_upgrade(cluster.nodes[1], state="held", obstacle=None)
        finish(cluster, cluster.nodes[1])
        check(cluster, NEWEST)
        assert not [node.name for node in cluster.nodes if "resync" in node.log()]


@pytest.mark.long
def test_wiped_node_that_has_just_copied_a_large_state_goes_back(tmp_path: Path) -> None:
    """Such a snapshot is staged in the store, where the last release must find it."""
    with old_cluster(Cluster(tmp_path, settings={"shards": 1}), NEWEST) as cluster:
        first, _, wiped = cluster.nodes
        old = first.program
        switch(cluster, cluster.nodes, PROGRAM)
        count, padding = 100, "x" * (SMALL_STATE_BYTES_MAX // 25)
        with connected(first) as channel:
            for number in range(count):
                channel.queue_declare(f"q{number}", durable=True, arguments={"note": f"{number}{padding}"})
            channel.confirm_delivery()
            for _ in range(80):  # so that the log is compacted
                channel.basic_publish("", "q0", bytes(1 << 20))
            channel.queue_purge("q0")
        for node in cluster.nodes:
            assert node.stop() == 0
        shutil.rmtree(wiped.home / "data")
        switch(cluster, cluster.nodes, PROGRAM)
        cluster.wait_recovered()
        assert wiped.metric("warren_snapshot_received_bytes_total") > SMALL_STATE_BYTES_MAX
        await_upgrade(wiped, state="held", held_by=["n1", "n2", "n3"])
        log_length = len(wiped.log())

        switch(cluster, [wiped], old)

        assert wiped.status()["queue_count"] == count
        assert not {"resync", "damage", "Traceback"} & set(wiped.log()[log_length:].split())


@pytest.mark.long
def test_one_holder_is_enough_and_finish_needs_all_nodes(tmp_path: Path) -> None:
    with old_cluster(Cluster(tmp_path), NEWEST) as cluster:
        holder, second, last = cluster.nodes
        store(holder)
        switch(cluster, [holder], PROGRAM)
        switch(cluster, [second], PROGRAM, holds=False)
        await_upgrade(second, held_by=["n1"], not_held_by=["n2"], older=["n3"], down=[])
        assert "the last release runs on n3" in refusal_to_finish(second)
        last.kill()
        await_upgrade(second, down=["n3"])
        assert "cannot end without n3" in refusal_to_finish(second)
        with pytest.raises(HTTPError, match="400"):
            second.api("POST", "cluster/upgrade/finish", {})

        switch(cluster, [last], PROGRAM, holds=False)
        (joiner,) = cluster.add()
        await_upgrade(joiner, state="held", not_held_by=["n2", "n3", "n4"], obstacle=None)
        assert "Set hold_upgrade on n2, n3, n4 too" in joiner.command("upgrade").stdout
        assert not any(has_reached(node, version.NEWEST) for node in cluster.nodes)

        finish(cluster, joiner)
        holder.kill()
        shutil.rmtree(holder.home / "data")
        cluster.restart(holder)
        await_upgrade(holder, state="finished")
        check_upgraded(cluster)


@pytest.mark.long
def test_upgrade_ends_by_itself_when_no_node_holds_it_any_more(tmp_path: Path) -> None:
    with old_cluster(Cluster(tmp_path), NEWEST) as cluster:
        switch(cluster, cluster.nodes, PROGRAM)
        for node in cluster.nodes:
            await_upgrade(node, state="held", obstacle=None)
            switch(cluster, [node], PROGRAM, holds=False)
        await_upgrade(cluster.nodes[0], state="finished")


@pytest.mark.long
@pytest.mark.parametrize(("nodes", "processes"), [(1, 1), (3, 2)])
def test_new_cluster_is_not_held(tmp_path: Path, nodes: int, processes: int) -> None:
    with Cluster(tmp_path, nodes, {"hold_upgrade": True, "processes": processes, "shards": 2}) as cluster:
        await_upgrade(cluster.nodes[-1], state="finished", cures=[])


@pytest.mark.long
def test_node_with_several_processes(tmp_path: Path) -> None:
    with old_cluster(Cluster(tmp_path, 1, {"processes": 2, "shards": 2}), NEWEST) as cluster:
        (node,) = cluster.nodes
        cluster.wait_settled()
        store(node)
        for wanted in (PROGRAM, node.program, PROGRAM):
            assert node.stop() == 0
            switch(cluster, [node], wanted)
        await_upgrade(node, state="held", held_by=["n1"], not_held_by=[], obstacle=None)
        finish(cluster, node)
        check_upgraded(cluster)


@pytest.mark.long
def test_backup_of_a_held_cluster_is_restored_by_either_release_and_stays_held(tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    with old_cluster(Cluster(tmp_path, nodes=1), NEWEST) as cluster:
        (node,) = cluster.nodes
        old = node.program
        switch(cluster, [node], PROGRAM)
        store(node)
        assert node.command("backup", str(backup)).returncode == 0
        for wanted in (old, PROGRAM):
            assert node.stop() == 0
            shutil.rmtree(node.home / "data")
            set_program(node, wanted, holds=wanted == PROGRAM)
            succeed(wanted, "restore", backup, "--config", node.file)
            cluster.restart(node)
            assert cluster.counts("kept", node) == (len(KEPT), 0)
        await_upgrade(node, state="held")
        switch(cluster, [node], old)
        assert cluster.counts("kept", node) == (len(KEPT), 0)


@pytest.mark.long
def test_standby_of_either_release_follows_a_held_primary_and_stays_held_when_promoted(
    tmp_path: Path,
) -> None:
    old = program_or_skip(NEWEST)
    confirmed: list[bytes] = []
    with two_sites(tmp_path, with_way_back=False, program=old) as (east, west):
        switch(east, east.nodes, PROGRAM)
        for wanted in (old, PROGRAM, old, PROGRAM):
            for node in west.nodes:
                node.kill()
                set_program(node, wanted, holds=wanted == PROGRAM)
                node.start()
            publish(east.nodes[0], confirmed)
            await_copy_of_now(west)

        assert "planned switch" in west.standby("promote")

        west.wait_ready()
        west.wait_settled()
        await_upgrade(west.nodes[0], state="held", obstacle=None)
        switch(west, west.nodes, old)
        with connected(west.nodes[-1]) as channel:
            assert channel.take("orders", len(confirmed), within_s=READY_S_MAX) == confirmed
