"""A disk without a free byte ends no node: the node starts, takes part in purges, and recovers."""

import contextlib
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pika
import pytest

from integration.backup.commands import api_url
from integration.harness import ANSWER_S_MAX, READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.disk_damage import BLOCK_BYTES, store_of
from integration.helpers.relayed_mode import not_relayed
from integration.mqtt.cluster import MqttCluster
from integration.mqtt.device import Device
from integration.nothing_lost import connected
from node.cli.main import main

SETTINGS = {"shards": 1, "disk_free_bytes_min": "40MiB"}
BODY = bytes(500_000)


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of its own, with 80 MiB for the journal and 80 MiB for the rest."""
    if os.geteuid() != 0 or shutil.which("mount") is None:
        pytest.skip("a full disk needs root, to mount a small one")
    place = tmp_path / "disk"
    place.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", "size=160m", "warren-test", str(place)]
    mounted = subprocess.run(command, capture_output=True, text=True)
    if mounted.returncode:
        pytest.skip(f"a full disk needs a small file system: {mounted.stderr.strip()}")
    yield place
    subprocess.run(["umount", str(place)], check=True)


def fill_up(disk: Path) -> None:
    """Another program takes every byte that it can get."""
    with (disk / ".other").open("ab", buffering=0) as file, contextlib.suppress(OSError):
        while True:
            file.write(bytes(1 << 16))
    assert shutil.disk_usage(disk).free == 0


def publish(node: Node, count: int) -> None:
    with connected(node) as channel:
        channel.confirm_delivery()
        channel.queue_declare("bulk", durable=True)
        for _ in range(count):
            channel.basic_publish("", "bulk", BODY)


def disk_alarm(node: Node) -> str:
    return "".join(alarm["text"] for alarm in node.status()["alarms"] if alarm["name"] == "disk")


@not_relayed("it fills the disk under the replica on the client's own node")
def test_node_starts_purges_and_recovers_without_a_free_byte(tmp_path: Path, small_disk: Path) -> None:
    """It is killed with a journal that LMDB lacks. After the purge, the free pages of LMDB end the alarm."""
    cluster = Cluster(tmp_path / "cluster", nodes=1, settings={**SETTINGS, "disk_free_bytes_min": 0})
    (node,) = cluster.nodes
    (node.home / "data").symlink_to(small_disk)
    with cluster:
        publish(node, 90)
        node.kill()
        (small_disk / "warren.pid").unlink()
        fill_up(small_disk)
        node.file.write_text(node.file.read_text().replace("bytes_min = 0", 'bytes_min = "40MiB"'))
        cluster.restart(node)
        assert wait_for(lambda: disk_alarm(node), ANSWER_S_MAX)
        with connected(node) as channel:
            assert channel.queue_purge("bulk").method.message_count == 90
        assert wait_for(lambda: not disk_alarm(node), ANSWER_S_MAX)
        publish(node, 20)
        assert node.stop() == 0
        assert "Traceback" not in node.log()


@pytest.mark.long
@not_relayed("it fills the disk under the replica on the client's own node")
def test_full_disk_gets_unused_space_back_and_its_node_survives_the_next_time(
    tmp_path: Path, small_disk: Path
) -> None:
    """In the end, the store has more holes than the disk has space, and must use its own pages again and again."""
    subprocess.run(["mount", "-o", "remount,size=800m", str(small_disk)], check=True)
    cluster = Cluster(tmp_path / "cluster", nodes=1, settings=SETTINGS)
    (node,) = cluster.nodes
    (node.home / "data").symlink_to(small_disk)

    def purge(count: int) -> None:
        with connected(node) as channel:
            assert channel.queue_purge("bulk").method.message_count == count
        assert wait_for(lambda: node.api("GET", "cluster/disks")[0]["used_bytes"] < 20 << 20, ANSWER_S_MAX)
        assert wait_for(lambda: not disk_alarm(node), ANSWER_S_MAX), node.log()

    with cluster:
        publish(node, 1_100)
        purge(1_100)
        fill_up(small_disk)
        assert main(["disks", "shrink", "--url", api_url(node)]) == 0
        assert shutil.disk_usage(small_disk).free > 400 << 20
        publish(node, 300)
        for count in (300, 130, 130):
            node.kill()
            fill_up(small_disk)
            cluster.restart(node)
            purge(count)
            publish(node, 130)
        assert node.stop() == 0
        assert "Traceback" not in node.log()


@pytest.mark.long
@not_relayed("it fills the disk under the replicas on the client's own node")
def test_eviction_in_one_process_ends_the_alarm_of_the_other(tmp_path: Path, small_disk: Path) -> None:
    """The session is in one store. The other has no free pages, so it needs the space from the file system."""
    subprocess.run(["mount", "-o", "remount,size=800m", str(small_disk)], check=True)
    settings = {"shards": 2, "processes": 2, "cluster_port_step": 5, "disk_free_bytes_min": "200MiB"}
    cluster = MqttCluster(tmp_path / "cluster", settings, nodes=1, is_relayed=False)
    (node,) = cluster.nodes
    (node.home / "data").symlink_to(small_disk)
    with cluster:
        with Device(node, "camera", is_persistent=True) as camera:
            camera.subscribe("camera")
        with Device(node) as publisher:
            for _ in range(800):  # more than the disk holds
                publisher.publish("camera", BODY)
        assert wait_for(lambda: shutil.disk_usage(small_disk).free > 200 << 20, ANSWER_S_MAX), node.log()
        with Device(node, "camera", is_persistent=True) as camera:
            assert not camera.is_session_present


@pytest.mark.long
def test_node_that_has_missed_more_than_it_can_hold_lives_and_recovers(
    tmp_path: Path, small_disk: Path
) -> None:
    """It stops catching up, can be restarted so, and makes a majority again after a purge."""
    cluster = Cluster(tmp_path / "cluster", settings=SETTINGS)
    one, two, small = cluster.nodes
    (small.home / "data").symlink_to(small_disk)
    with cluster:
        small.stop()
        publish(one, 240)
        fill_up(small_disk)
        for _ in range(2):
            small.start()
            assert wait_for(lambda: "does not catch up" in disk_alarm(small), ANSWER_S_MAX), small.log()
            small.kill()
        small.start()
        assert wait_for(lambda: disk_alarm(small), ANSWER_S_MAX)
        one.api("DELETE", "queues/%2F/bulk/contents")
        assert wait_for(lambda: not disk_alarm(small), ANSWER_S_MAX), small.log()
        assert cluster.wait_caught_up(1, small)
        two.kill()
        publish(one, 2)
        assert wait_for(lambda: cluster.counts("bulk", small) == (2, 0), ANSWER_S_MAX)


@pytest.mark.long
def test_member_without_space_for_a_new_store_waits_for_it(tmp_path: Path, small_disk: Path) -> None:
    """It stays alive, says why it is not ready, and goes on by itself."""
    cluster = Cluster(tmp_path / "cluster", settings=SETTINGS)
    small = cluster.nodes[2]
    (small.home / "data").symlink_to(small_disk)
    with cluster:
        small.stop()
        shutil.rmtree(small_disk / "store")
        fill_up(small_disk)
        small.start()
        assert wait_for(lambda: "waits for disk space" in str(small.status()["alarms"]), ANSWER_S_MAX)
        (small_disk / ".other").unlink()
        cluster.wait_ready()


@pytest.fixture
def btrfs(tmp_path: Path) -> Iterator[Path]:
    if os.geteuid() != 0 or shutil.which("mkfs.btrfs") is None:
        pytest.skip("a full btrfs needs root and btrfs-progs")
    image, place = tmp_path / "image", tmp_path / "disk"
    place.mkdir()
    image.touch()
    os.truncate(image, 600 << 20)
    subprocess.run(["mkfs.btrfs", "--quiet", str(image)], check=True, capture_output=True)
    mounted = subprocess.run(["mount", "-o", "loop", str(image), str(place)], capture_output=True, text=True)
    if mounted.returncode:
        pytest.skip(f"a full btrfs needs a loop device: {mounted.stderr.strip()}")
    yield place
    subprocess.run(["umount", str(place)], check=True)
    image.unlink()


def test_swap_file_on_btrfs_is_overwritten_in_place(btrfs: Path) -> None:
    program = """
import fcntl, pathlib, sys
from node.system import swap
directory, FS_IOC_GETFLAGS, FS_NOCOW_FL = pathlib.Path(sys.argv[1]), 0x80086601, 0x00800000
swap.start(directory, limit_bytes=0, share=1.0, disk_free_bytes_min=0)
(file,) = [each for each in pathlib.Path("/proc/self/fd").iterdir() if each.resolve().parent == directory]
assert int.from_bytes(fcntl.ioctl(int(file.name), FS_IOC_GETFLAGS, bytes(4)), sys.byteorder) & FS_NOCOW_FL
"""
    subprocess.run([sys.executable, "-c", program, btrfs.resolve()], check=True)


@pytest.mark.long
@not_relayed("it fills the disk under the replica on the client's own node")
@pytest.mark.parametrize("has_snapshot", [False, True])
def test_full_btrfs_ends_no_node(tmp_path: Path, btrfs: Path, *, has_snapshot: bool) -> None:
    """After a snapshot every write needs new space, so the node waits. Otherwise it purges on its reserve."""
    cluster = Cluster(tmp_path / "cluster", nodes=1, settings=SETTINGS | {"disk_free_bytes_min": 0})
    (node,) = cluster.nodes
    (btrfs / "data").mkdir()
    (node.home / "data").symlink_to(btrfs / "data")
    with cluster:
        publish(node, 20)
        if has_snapshot:
            subprocess.run(["btrfs", "subvolume", "snapshot", str(btrfs), str(btrfs / "old")], check=True)
        for _ in range(3):  # a sync frees what was set aside for delayed writes
            with (btrfs / ".other").open("ab", buffering=0) as file, contextlib.suppress(OSError):
                while True:
                    file.write(bytes(4096))
            subprocess.run(["sync", "--file-system", str(btrfs)], check=True)
        assert wait_for(lambda: disk_alarm(node), ANSWER_S_MAX)
        if has_snapshot:
            assert wait_for(lambda: "wait for space" in disk_alarm(node), ANSWER_S_MAX)
        else:
            with connected(node) as channel:
                assert channel.queue_purge("bulk").method.message_count == 20
        (btrfs / ".other").unlink()
        subprocess.run(["sync", "--file-system", str(btrfs)], check=True)
        assert wait_for(lambda: not disk_alarm(node), ANSWER_S_MAX)
        cluster.wait_ready()
        publish(node, 5)
        assert cluster.counts("bulk", node)[0] == (25 if has_snapshot else 5)
        assert node.stop() == 0


@not_relayed("it fills the store of the client's own node")
@pytest.mark.parametrize(
    ("arguments", "headers"),
    [({"x-retain-acked": "7D"}, {}), ({"x-queue-type": "stream"}, {}), ({}, {"x-delay": 3_600_000})],
    ids=["retained", "stream", "delayed"],
)
def test_command_in_the_alarm_frees_what_no_consumer_does(
    tmp_path: Path, arguments: dict[str, str], headers: dict[str, int]
) -> None:
    """The consumer of the stream acks nothing."""
    settings = {"shards": 1, "store_size_bytes_max": "160MiB", "disk_free_bytes_min": "1MiB"}
    with Cluster(tmp_path, nodes=1, settings=settings) as cluster:
        (node,) = cluster.nodes
        with connected(node) as channel:
            channel.confirm_delivery()
            channel.queue_declare("-odd name", durable=True, arguments=arguments)
            for _ in range(120):
                channel.basic_publish("", "-odd name", BODY, pika.BasicProperties(headers=headers))
                if "x-retain-acked" in arguments:
                    assert channel.basic_get("-odd name", auto_ack=True)[0]
        assert node.stop() == 0
        node.file.write_text(node.file.read_text().replace('"1MiB"', '"110MiB"'))
        cluster.restart(node)
        with connected(node) as channel:
            if "x-queue-type" in arguments:
                channel.basic_qos(prefetch_count=1000)
                channel.basic_consume("-odd name", lambda *_: None, arguments={"x-stream-offset": "first"})
            (command,) = wait_for(lambda: re.findall("`warren ([^`]*)`", disk_alarm(node)), ANSWER_S_MAX)
            assert main(shlex.split(command.replace(" -- ", f" --url {api_url(node)} -- "))) == 0
            assert wait_for(lambda: not disk_alarm(node), ANSWER_S_MAX)


@pytest.mark.long
@not_relayed("it damages the store under a replica")
@pytest.mark.parametrize("is_kept", [False, True], ids=["the peers have all", "it may have a last copy"])
def test_damaged_store_and_its_successor_never_fill_the_disk(
    tmp_path: Path, small_disk: Path, *, is_kept: bool
) -> None:
    subprocess.run(["mount", "-o", "remount,size=470m", str(small_disk)], check=True)
    cluster = Cluster(tmp_path / "cluster", settings={**SETTINGS, "scrub_bytes_per_s_max": "32MiB"})
    one, _, small = cluster.nodes
    (small.home / "data").symlink_to(small_disk)
    quarantine = small_disk / "store.damaged"

    def awaits_room() -> bool:
        with contextlib.suppress(OSError):
            return any("no room for them beside" in each["text"] for each in small.status()["alarms"])
        return False

    with cluster:
        publish(one, 300)
        assert cluster.wait_caught_up(1, small)
        small.stop()
        if is_kept:
            store_of(small).rename(quarantine)  # without the label of its cluster
        else:
            with (store_of(small) / "data.mdb").open("r+b") as file:
                file.write(bytes(2 * BLOCK_BYTES))
        small.start()
        assert wait_for(awaits_room, READY_S_MAX), small.log()
        publish(one, 5)
        if is_kept:
            assert "which is kept" in small.log() and awaits_room()
            shutil.move(quarantine, tmp_path / "other disk")
        cluster.wait_recovered(2 * READY_S_MAX)
        assert not quarantine.exists() and cluster.counts("bulk", small) == (305, 0)
        assert "MiB are free" not in small.log() and "Traceback" not in small.log()
