"""Advice after damage, a stall, or work that was cut short. Each test has a cluster in use of its own."""

import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import urlopen

import pytest

from integration import fork_server
from integration.advice.in_use import ClusterInUse
from integration.advice.operator import Operator, follows, url_of
from integration.advice.sites import standby_of
from integration.harness import ANSWER_S_MAX, HOST, READY_S_MAX, Node, wait_for
from integration.helpers import stalls
from integration.helpers.disk_damage import flip_bodies, store_of
from integration.links.proxy import Proxy
from node.storage.restored_store import PARTIAL_DIRECTORY

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")]

MiB = 1 << 20
RECLAIMABLE = "warren_store_reclaimable_bytes"
SOLE_COPIES = {"nodes": 3, "settings": {"shards": 3, "replicas": 1, "move_queues": False}}
SPARE_SHARD = 2
"""Of these three. The names of the MQTT session and of the vhost put their messages into the others."""
SMALL_DISKS = {"replicas": 1, "store_size_bytes_max": "300MiB", "disk_free_bytes_min": "1MiB"}


@pytest.fixture
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ClusterInUse]:
    with ClusterInUse(tmp_path / "east", **{"nodes": 1, **getattr(request, "param", {})}) as cluster:
        yield cluster


def fill(cluster: ClusterInUse, queue: str, size_mib: int) -> None:
    with cluster.channel() as channel:
        for _ in range(size_mib):
            channel.basic_publish("", queue, bytes(MiB))


def line_with(words: str, text: str) -> str:
    """The last one. Empty if there is none."""
    return next((line for line in reversed(text.splitlines()) if words in line), "")


def refusal_to_start(node: Node) -> str:
    earlier = node.log()
    node.start()
    assert node.process is not None and node.process.wait(READY_S_MAX) != 0
    return node.log().removeprefix(earlier)


def holder_of_spare_queue(operator: Operator) -> Node:
    """Give the queue `spare` a shard and a node of its own, so that their loss takes nothing from the flows."""
    cluster = operator.cluster
    cluster.wait_settled()
    cluster.declare("spare")
    for queue, target in (("backlog", 1), ("ledger", 1), ("spare", SPARE_SHARD)):
        if cluster.group_of(queue) != target:
            operator.run(f"queues move {queue} --to-shard {target}")
    holder = cluster.wait_leader(SPARE_SHARD)
    assert holder is not cluster.node
    return holder


@pytest.mark.parametrize("cluster", [SOLE_COPIES], indirect=True, ids=["sole-copies"])
@follows("node/runtime/damage/sole_copy.py: recover", "cluster/membership/outage.py: recover")
def test_only_copy_of_a_shard_goes_on_without_its_damaged_entry(operator: Operator) -> None:
    cluster, node = operator.cluster, holder_of_spare_queue(operator)
    marks = [b"<decays %d>" % number for number in range(8)]  # one bit alone would be corrected
    with cluster.channel() as channel:
        for body in (b"before", b"".join(marks), b"after"):
            channel.basic_publish("", "spare", body)
    node.kill()
    files = [*[each.name for each in store_of(node).glob("journal.*")], "data.mdb"]
    assert sum(flip_bodies(node, marks, name) for name in files)
    node.start()
    alarm = operator.await_alarm("no_leader", having="`warren recover`")
    operator.follow(line_with("no other node has a copy", node.log()) + alarm, "recover", "--yes")
    operator.await_end("no_leader")
    cluster.wait_ready()
    with cluster.channel() as channel:
        bodies = [channel.basic_get("spare", auto_ack=True)[2] for _ in range(3)]
    assert bodies == [b"before", b"after", None]


@pytest.mark.parametrize("cluster", [SOLE_COPIES], indirect=True, ids=["sole-copies"])
@follows("node/runtime/resync.py: recover")
def test_ruined_store_with_an_only_copy_is_given_up(operator: Operator) -> None:
    cluster, node = operator.cluster, holder_of_spare_queue(operator)
    node.stop()
    (store_of(node) / "data.mdb").write_bytes(b"ruined" * MiB)
    refusal = refusal_to_start(node)
    assert f"move {store_of(node)} away" in refusal
    store_of(node).rename(operator.home / "ruined")
    node.start()
    operator.await_alarm("no_leader", having="`warren recover`")
    assert "spare" in operator.follow(refusal, "recover", "--yes")
    operator.await_end("no_leader")
    cluster.wait_ready()


@follows("node/runtime/restored_start.py: restore")
def test_interrupted_restore_is_repeated(operator: Operator) -> None:
    cluster, node, data = operator.cluster, operator.cluster.node, operator.cluster.node.home / "data"
    cluster.declare("bulk")
    fill(cluster, "bulk", 64)
    operator.run("backup backups")
    node.stop()
    shutil.rmtree(data)
    arguments = [str(operator.home / "backups"), "--config", str(node.file)]
    with subprocess.Popen([*fork_server.COMMAND, "restore", *arguments]) as restore:
        wait_for((data / PARTIAL_DIRECTORY).exists, READY_S_MAX, every_s=0.001)
        restore.kill()
    assert restore.returncode == -signal.SIGKILL
    operator.follow(refusal_to_start(node), "restore", shlex.join(arguments))
    cluster.restart(node)
    assert cluster.counts("bulk", node) == (64, 0)
    for link in ("tap", "paris"):  # a restore pauses them
        operator.run(f"links resume {link}")


def break_off_switch(operator: Operator, standby: ClusterInUse, proxy: Proxy) -> str:
    """The primary dies when it has retired, before its answer has passed. Returns what the promotion prints."""
    primary = operator.cluster.node
    with ThreadPoolExecutor() as threads:
        promotion = threads.submit(operator.fail, "standby promote", WARREN_URL=url_of(standby.node))
        try:
            operator.await_alarm("retired")
        finally:
            primary.kill()
            proxy.cut()
        printed = promotion.result()
    primary.start()
    operator.await_alarm("retired")
    return printed


@follows(
    "node/runtime/standby/promotion.py: standby unretire",
    "node/runtime/standby/following.py: standby unretire",
)
def test_primary_serves_again_after_a_switch_that_broke_off(operator: Operator) -> None:
    cluster = operator.cluster
    with (
        Proxy([cluster.node.http], stall_at=b"PUT /api/standby/retirement") as proxy,
        standby_of(cluster, operator.home / "west", port=proxy.ports[0]) as standby,
    ):

        def status() -> str:
            return operator.run("standby status", succeeds=None, WARREN_URL=url_of(standby.node))

        printed = break_off_switch(operator, standby, proxy)
        assert wait_for(lambda: "finish the switch" in status(), READY_S_MAX, 0.2), status()
        operator.follow(printed + status(), "standby unretire", "--yes")
        operator.await_end("retired")
        assert wait_for(lambda: standby.node.command("standby", "status").returncode == 0, READY_S_MAX, 0.2)


@follows("node/storage/data_directory.py: standby promote")
def test_copy_of_a_standby_that_has_lost_its_setting_is_promoted(operator: Operator) -> None:
    with standby_of(operator.cluster, operator.home / "west") as standby:
        node, settings = standby.node, standby.node.file.read_text()
        node.stop()
        node.file.write_text(settings.replace("standby_of =", "# standby_of ="))
        refusal = refusal_to_start(node)
        node.file.write_text(settings)
        node.start()
        assert wait_for(lambda: node.command("standby", "status").returncode == 0, READY_S_MAX, 0.2)
        operator.follow(refusal, "standby promote", WARREN_URL=url_of(node))
        node.stop()
        node.file.write_text(settings.replace("standby_of =", "# standby_of ="))
        standby.restart(node)
        standby.check_flows()
    operator.run("standby unretire --yes")
    operator.await_end("retired")


@pytest.mark.parametrize("cluster", [{"nodes": 3}], indirect=True, ids=["three"])
@follows("node/management/alarms/availability.py: drain {}")
def test_node_with_a_stalled_disk_is_taken_out(operator: Operator) -> None:
    cluster = operator.cluster
    with stalls.own_disk(cluster.directory / "n4") as disk:
        (sick,) = cluster.add()
        with stalls.frozen(disk):
            cluster.check_flows()
            operator.follow(operator.await_alarm("peer_slow_disk"), "drain")
            operator.await_end("peer_slow_disk")
            cluster.forget(sick)
            cluster.check_flows()
        assert wait_for(lambda: not sick.is_running, READY_S_MAX)


@follows("node/management/scrubs.py: disks scrub")
def test_scrub_that_could_not_open_a_file_is_repeated(operator: Operator) -> None:
    journal = store_of(operator.cluster.node) / "journal.0"
    mislaid = journal.rename(operator.home / journal.name)
    operator.fail("disks scrub")
    alarm = operator.await_alarm("scrub", having="cannot go on")
    mislaid.rename(journal)
    assert "no damage" in operator.follow(alarm, "disks scrub")
    operator.await_end("scrub")


@follows("node/management/status.py: disks shrink")
def test_space_that_a_metric_calls_unused_is_given_back(operator: Operator) -> None:
    cluster, node = operator.cluster, operator.cluster.node
    table = store_of(node) / "data.mdb"
    cluster.declare("bulk")
    fill(cluster, "bulk", 128)
    assert wait_for(lambda: table.stat().st_blocks * 512 > 60 * MiB, READY_S_MAX)
    node.api("DELETE", "queues/%2F/bulk")
    assert wait_for(lambda: node.metric(RECLAIMABLE) > 50 * MiB, READY_S_MAX, 0.2)
    with urlopen(f"http://{HOST}:{node.http}/metrics", timeout=ANSWER_S_MAX) as answer:
        description = line_with(f"# HELP {RECLAIMABLE}", answer.read().decode())
    blocks = table.stat().st_blocks
    operator.follow(description, "disks shrink")
    assert (blocks - table.stat().st_blocks) * 512 > 40 * MiB
    assert wait_for(lambda: node.metric(RECLAIMABLE) < 10 * MiB, READY_S_MAX, 0.2), node.metric(RECLAIMABLE)


def even_out_by_hand(operator: Operator, obstacle: str) -> None:
    """Put two large queues on one of two nodes, and move one of them as `warren nodes` says."""
    cluster = operator.cluster
    cluster.wait_settled()
    for queue in ("bulk.1", "bulk.2"):
        cluster.declare(queue)
        for shard in (2, 1) if cluster.group_of(queue) == 1 else (1,):
            operator.run(f"queues move {queue} --to-shard {shard}")
        fill(cluster, queue, 45)
    sentence = wait_for(lambda: line_with(obstacle, operator.run("nodes")), READY_S_MAX, 0.5)
    assert sentence, operator.run("nodes")
    operator.follow(sentence, "queues move", "bulk.2 --to-shard 2")
    is_even = wait_for(lambda: "The disks are evenly used" in operator.run("nodes"), READY_S_MAX, 0.5)
    assert is_even, operator.run("nodes")
    assert [cluster.counts(queue, cluster.node) for queue in ("bulk.1", "bulk.2")] == [(45, 0), (45, 0)]


@pytest.mark.parametrize(
    "cluster",
    [{"nodes": 2, "settings": SMALL_DISKS | {"move_queues": False}}],
    indirect=True,
    ids=["by-hand"],
)
@follows("node/control/queue_moves/explanation.py: queues move")
def test_disks_are_evened_out_while_the_balancer_is_off(operator: Operator) -> None:
    even_out_by_hand(operator, "move_queues is off on its leader")


@pytest.mark.parametrize("cluster", [{"nodes": 2, "settings": SMALL_DISKS}], indirect=True, ids=["small"])
@follows("node/control/queue_moves/explanation.py: queues move")
def test_disks_are_evened_out_after_an_operator_has_filled_one(operator: Operator) -> None:
    even_out_by_hand(operator, "an operator has moved a queue there")


@pytest.mark.parametrize("cluster", [SOLE_COPIES], indirect=True, ids=["sole-copies"])
@follows("node/cli/commands/members.py: replicas {}")
def test_interrupted_wait_for_more_replicas_is_resumed(operator: Operator) -> None:
    cluster = operator.cluster
    away = next(node for node in cluster.nodes[1:] if node is not cluster.wait_leader(0))
    away.pause()
    interrupted = operator.interrupt("replicas 3", at="rebalanced")
    away.resume()
    assert "while all queues go on: 1" in operator.follow(interrupted, "replicas")
    cluster.wait_settled()
