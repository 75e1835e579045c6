"""Advice that changes members, sites or the disk. Each test has a cluster in use of its own."""

from collections.abc import Iterator
from pathlib import Path

import pika
import pytest

from integration.advice.in_use import LOGIN, ClusterInUse
from integration.advice.operator import Operator, follows, url_of
from integration.advice.sites import standby_of
from integration.harness import READY_S_MAX, wait_for
from integration.helpers.disk_damage import flip_bodies, store_of
from integration.mqtt.device import Device

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

SMALL_DISK = {"shards": 1, "store_size_bytes_max": "200MiB", "disk_free_bytes_min": "1MiB"}
IMPATIENT = "from node.management.alarms import members; members.MOVE_WAITING_MS_MAX = 1_000"


@pytest.fixture
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ClusterInUse]:
    with ClusterInUse(tmp_path / "east", **{"nodes": 1, **getattr(request, "param", {})}) as cluster:
        yield cluster


@pytest.fixture
def standby(request: pytest.FixtureRequest, cluster: ClusterInUse, tmp_path: Path) -> Iterator[ClusterInUse]:
    with standby_of(cluster, tmp_path / "west", nodes=getattr(request, "param", 1)) as standby:
        yield standby


@pytest.mark.long
@pytest.mark.parametrize("cluster", [{"nodes": 4}], indirect=True, ids=["four"])
@follows(
    "node/cli/commands/members.py: drain {}",
    "node/runtime/removal.py: undrain {}",
    "cluster/recovery/plan.py: drain {}",
    "cluster/membership/outage.py: drain {}",
    "node/management/alarms/members.py: replicas {}",
)
def test_nodes_leave_return_and_are_lost(operator: Operator) -> None:
    cluster = operator.cluster
    first, second, third, fourth = cluster.nodes
    operator.follow(operator.fail("drain --all-but n1 n2 n3 m4"), "drain")
    assert wait_for(lambda: not fourth.is_running, READY_S_MAX)
    cluster.check_flows()

    fourth.start()
    assert wait_for(lambda: "`warren undrain" in fourth.log(), READY_S_MAX)
    operator.follow(fourth.log(), "undrain")
    cluster.wait_ready()
    cluster.wait_settled()
    cluster.check_flows()

    fourth.kill()
    alarm, refusal = operator.await_alarm("nodes_down"), operator.fail("recover --lost n4")
    assert "n4" in operator.follow(operator.doctor("nodes"), "status", succeeds=None)
    operator.follow(alarm + refusal, "drain")
    operator.await_end("nodes_down")
    cluster.forget(fourth)
    cluster.wait_settled()
    cluster.check_flows()

    assert all(cluster.wait_caught_up(group, first) for group in range(3))
    second.kill()
    third.kill()
    alarm = operator.await_alarm("no_majority", having="start n2, n3")
    assert "majority" in operator.follow(operator.fail("replicas 2"), "status", succeeds=None)
    assert "Disaster recovery in the manual" in alarm
    operator.run("recover --lost n2,n3 --yes")
    operator.await_end("no_majority")
    operator.follow(operator.await_alarm("few_replicas"), "replicas")
    operator.await_end("few_replicas")


@pytest.mark.long
@pytest.mark.parametrize("cluster", [{"nodes": 3}], indirect=True, ids=["three"])
@follows("cluster/membership/outage.py: recover --lost {}")
def test_one_of_two_replicas_is_lost(operator: Operator) -> None:
    cluster = operator.cluster
    operator.run("replicas 2")
    cluster.wait_settled()
    victim = next(node for node in map(cluster.wait_leader, (1, 2)) if node is not cluster.nodes[0])
    victim.kill()
    operator.follow(operator.await_alarm("nodes_down"), "recover", "--yes")
    operator.await_end("nodes_down")
    cluster.forget(victim)


@pytest.mark.long
@pytest.mark.parametrize("cluster", [{"nodes": 3}], indirect=True, ids=["three"])
@follows("node/management/alarms/replicas.py: recover")
def test_message_is_damaged_on_all_nodes(operator: Operator) -> None:
    cluster, mark = operator.cluster, b"the one that decays"
    cluster.declare("spare")
    with cluster.channel() as channel:
        for body in (b"before", mark, b"after"):
            channel.basic_publish("", "spare", body.center(1000, b"."))
    assert all(cluster.wait_caught_up(cluster.group_of("spare"), node) for node in cluster.nodes)
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        files = [*[each.name for each in store_of(node).glob("journal.*")], "data.mdb"]
        assert sum(flip_bodies(node, [mark], name) for name in files)
        node.start()
    operator.follow(operator.await_alarm("damaged_messages"), "recover", "--yes")
    operator.await_end("damaged_messages")
    cluster.wait_ready()


@pytest.mark.parametrize("cluster", [{"settings": SMALL_DISK}], indirect=True, ids=["small"])
@follows(
    "node/management/alarms/disk_advice.py: replay --drop {}",
    "node/management/alarms/disk_advice.py: streams truncate --before-offset next {}",
    "node/management/alarms/disk_advice.py: remove --state delayed --all {}",
)
def test_disk_alarm_frees_only_what_it_names(operator: Operator) -> None:
    cluster, node = operator.cluster, operator.cluster.node
    kinds = {"-kept's": {"x-retain-acked": "7D"}, "`log`": {"x-queue-type": "stream"}, "later $on": {}}
    with cluster.channel("paris") as channel:
        for name, arguments in kinds.items():
            cluster.declare(name, arguments, "paris")
            properties = pika.BasicProperties(headers={} if arguments else {"x-delay": 3_600_000})
            for _ in range(40):
                channel.basic_publish("", name, bytes(1 << 20), properties)
        while channel.basic_get("-kept's", auto_ack=True)[0]:
            pass
    node.stop()
    node.file.write_text(node.file.read_text().replace('"1MiB"', '"130MiB"'))
    cluster.restart(node)
    operator.await_alarm("disk", having="retain")  # the advice grows as the node replays its log
    operator.follow(operator.await_alarm("disk", having="delayed"), "{}")
    operator.await_end("disk")


@pytest.mark.long
@pytest.mark.parametrize(
    "cluster", [{"settings": SMALL_DISK | {"disk_free_bytes_min": "60MiB"}}], indirect=True, ids=["small"]
)
@follows(
    "node/management/alarms/clients.py: mqtt delete session CLIENT",
)
def test_session_that_would_be_evicted_next_is_deleted(operator: Operator) -> None:
    """The alarm tells of what has happened, so it stays for its hour."""
    node = operator.cluster.node
    for name in ("camera", "scrapped"):
        with Device(node, name, is_persistent=True, login=LOGIN) as device:
            device.subscribe(name)
    with Device(node, login=LOGIN) as publisher:
        for _ in range(400):
            publisher.publish("camera", bytes(500_000))
    alarm = operator.await_alarm("sessions_evicted")
    assert "scrapped" in operator.follow(alarm, "mqtt sessions")
    operator.follow(alarm, "mqtt delete session", CLIENT="scrapped")
    assert "scrapped" not in operator.run("mqtt sessions")


@pytest.mark.long
@pytest.mark.parametrize("cluster", [{"nodes": 4, "patch": IMPATIENT}], indirect=True, ids=["four"])
@follows(
    "node/management/alarms/members.py: queues move QUEUE --cancel",
    "node/management/alarms/members.py: undrain {}",
    "node/cli/commands/members.py: drain {}",
    "node/cli/commands/members.py: undrain {}",
)
def test_moves_that_wait_for_a_node_are_cancelled_or_awaited(operator: Operator) -> None:
    cluster = operator.cluster
    cluster.wait_settled()
    shard = cluster.group_of("backlog")
    leaders = {cluster.wait_leader(group).name for group in (0, shard)}
    away = next(node for node in cluster.nodes[1:] if node.name not in leaders)
    leaving = next(node.name for node in reversed(cluster.nodes) if node is not away)
    away.pause()  # a drain is refused once the others have noticed
    cluster.node.api("POST", "cluster/drain", {"names": [leaving]})
    away.kill()

    interrupted = operator.interrupt(f"drain {leaving}", at="drain")
    operator.follow(operator.await_alarm("move_stuck", having="undrain"), "undrain")
    operator.await_end("move_stuck")
    assert "stays a member" in operator.follow(interrupted, "undrain")

    operator.run(f"queues move backlog --to-shard {shard % 2 + 1} --no-wait")
    leader = cluster.wait_leader(shard)
    alarm = operator.await_alarm("move_stuck", leader, having="--cancel")
    assert "backlog" in operator.follow(alarm, "nodes")
    operator.follow(alarm, "queues move", QUEUE="backlog")
    assert wait_for(lambda: "--cancel" not in operator.alarm("move_stuck", leader), READY_S_MAX)
    assert cluster.group_of("backlog") == shard

    cluster.restart(away)
    cluster.wait_settled()
    assert f"{leaving} is no member" in operator.follow(interrupted, "drain")


@pytest.mark.long
@pytest.mark.parametrize(
    "cluster", [{"nodes": 3, "settings": {"scrub_bytes_per_s_max": "4GiB"}}], indirect=True, ids=["three"]
)
@follows("node/management/scrubs.py: disks scrub")
def test_clean_scrub_ends_the_alarm_of_one_that_has_repaired(operator: Operator) -> None:
    cluster, node, mark = operator.cluster, operator.cluster.node, b"the one that decays"
    cluster.declare("spare")
    with cluster.channel() as channel:
        channel.basic_publish("", "spare", body := mark.center(3000, b"."))
    assert cluster.wait_caught_up(cluster.group_of("spare"), node)
    node.stop()
    cluster.restart(node)  # now LMDB has the message
    assert flip_bodies(node, [mark])
    assert "now repaired" in operator.run("disks scrub n1")
    operator.follow(operator.await_alarm("scrub"), "disks scrub")
    operator.await_end("scrub")
    with cluster.channel() as channel:
        assert channel.basic_get("spare", auto_ack=True)[2] == body


@pytest.mark.long
@pytest.mark.parametrize(
    "cluster", [{"settings": {"move_queues": False, "replicas": 2}}], indirect=True, ids=["by-hand"]
)
@follows(
    "node/control/queue_moves/explanation.py: queues move",
    "node/runtime/local_roster.py: replicas",
)
def test_commands_do_what_the_settings_do_not(operator: Operator) -> None:
    cluster, node = operator.cluster, operator.cluster.node
    for queue in ("backlog", "ledger", "jobs.wait"):
        target = cluster.group_of(queue) % 2 + 1
        operator.follow(operator.run("nodes"), "queues move", f"{queue} --to-shard {target}")
        assert cluster.group_of(queue) == target
    operator.run("replicas 1")
    node.stop()
    cluster.restart(node)
    (warning,) = [line for line in node.log().splitlines() if "replicas = 2 has no effect" in line]
    operator.follow(warning, "replicas", "2")
    node.stop()
    cluster.restart(node)
    assert node.log().count("replicas = 2 has no effect") == 1


@pytest.mark.parametrize("cluster", [{"has_links": False}], indirect=True, ids=["no-links"])
@follows(
    "node/management/doctor/security.py: users add NAME --tag administrator",
    "node/management/doctor/security.py: users delete {}",
)
def test_guest_is_replaced(operator: Operator) -> None:
    printed = operator.doctor("guest")
    operator.follow(printed, "users add", "--password secret", NAME="anna")
    operator.variables["WARREN_URL"] = url_of(operator.cluster.node, "anna:secret")
    operator.follow(printed, "users delete")
    assert operator.doctor("guest") == ""


@follows(
    "node/management/standbys.py: standby forget {}",
    "node/cli/standby_report.py: standby forget {}",
)
def test_lost_standby_is_forgotten(operator: Operator, standby: ClusterInUse) -> None:
    standby.node.pause()
    printed = operator.await_alarm("standby_behind") + operator.fail("standby status")
    standby.node.resume()
    operator.follow(printed, "standby status", succeeds=None, WARREN_URL=url_of(standby.node))
    standby.node.kill()
    operator.await_alarm("standby_behind")
    operator.follow(printed, "standby forget")
    operator.await_end("standby_behind")


@follows(
    "node/cli/commands/standby.py: standby promote",
    "node/management/standbys.py: standby unretire",
    "node/cli/standby_report.py: standby unretire",
)
def test_switch_is_made_and_abandoned(operator: Operator, standby: ClusterInUse) -> None:
    there = url_of(standby.node)
    operator.follow(operator.fail("queues", WARREN_URL=there), "standby status", WARREN_URL=there)
    operator.follow(operator.fail("standby unretire", WARREN_URL=there), "standby promote", WARREN_URL=there)
    standby.check_flows()
    standby.node.kill()
    printed = operator.await_alarm("retired") + operator.fail("standby status")
    operator.follow(printed, "standby unretire", "--yes")
    operator.await_end("retired")


@pytest.mark.long
@pytest.mark.parametrize("standby", [3], indirect=True, ids=["three"])
@follows(
    "node/runtime/standby/status.py: standby promote --force",
    "node/cli/commands/standby.py: standby promote --wait-for-replicas",
)
def test_standby_takes_the_place_of_a_lost_primary(operator: Operator, standby: ClusterInUse) -> None:
    operator.cluster.node.kill()
    operator.cluster, operator.variables["WARREN_URL"] = standby, url_of(standby.node)
    alarm, late = operator.await_alarm("standby_behind"), standby.nodes[-1]
    late.kill()
    printed = operator.follow(alarm, "standby promote")
    late.start()
    assert "every group has all its replicas" in operator.follow(printed, "standby promote")
    operator.await_end("standby_behind")
    for link in ("tap", "paris"):  # a forced switch pauses them
        operator.run(f"links resume {link}")
