"""Bad operation: one clear line, the right exit code, and nothing lost."""

import os
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import pika
import pika.exceptions
import pytest

from integration import fork_server
from integration.harness import ANSWER_S_MAX, END_S_MAX, HOST, SECRET, Cluster, claim_ports, wait_for
from integration.nothing_lost import connected

DISK = "120m"


def warren(*arguments: str, variables: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    """Run the command to its end."""
    return fork_server.run(arguments, END_S_MAX, variables)


def assert_refused(done: subprocess.CompletedProcess[str], code: int, *words: str) -> None:
    """Exactly one line that begins with the command's name and names what is wrong."""
    assert done.returncode == code, done.stderr
    lines = [line for line in done.stderr.splitlines() if line.startswith("warren: ")]
    assert len(lines) == 1 and len(done.stderr.splitlines()) == 1, done.stderr
    for word in words:
        assert word in lines[0]
    assert "Traceback" not in done.stderr


@pytest.fixture
def ports() -> Iterator[list[int]]:
    """For AMQP, HTTP and the cluster, and one more."""
    lock, base = claim_ports(4)
    with lock:
        yield list(range(base, base + 4))


def serve(ports: Sequence[int], data: Path, *more: str) -> tuple[str, ...]:
    """Arguments of a node alone."""
    amqp, http, cluster = ports[:3]
    addresses = ("--amqp", f"{HOST}:{amqp}", "--http", f"{HOST}:{http}", "--cluster", f"{HOST}:{cluster}")
    return ("serve", "--name", "n1", "--data", str(data), *addresses, *more)


@pytest.mark.parametrize("taken", [0, 1, 2], ids=["amqp", "http", "cluster"])
def test_port_in_use(ports: list[int], tmp_path: Path, taken: int) -> None:
    """The line names the address and its purpose; the port's owner is not disturbed."""
    # A node that is alone opens no cluster port.
    peers = ("--peers", f"n1={HOST}:{ports[2]},n2={HOST}:{ports[3]}")
    with socket.create_server((HOST, ports[taken])):
        done = warren(*serve(ports, tmp_path / "data", *peers), variables={"WARREN_CLUSTER_SECRET": SECRET})
    assert_refused(done, 1, f"{HOST}:{ports[taken]}", ("amqp", "http", "cluster")[taken])


def test_data_directory_in_use(ports: list[int], tmp_path: Path) -> None:
    """A second process is refused with the first one's number, and the first one goes on."""
    with Cluster(tmp_path, nodes=1) as cluster:
        (node,) = cluster.nodes
        done = warren(*serve(ports, node.home / "data"))
        assert_refused(done, 1, str(node.home / "data"), "in use", str(node.pid))
        with connected(node) as channel:
            channel.queue_declare("goes-on")


def test_data_directory_of_another_cluster(ports: list[int], tmp_path: Path) -> None:
    """Nothing of it is touched, and its own cluster finds all of it."""
    cluster = Cluster(tmp_path, nodes=1, name="first")
    (node,) = cluster.nodes
    with cluster:
        with connected(node) as channel:
            channel.queue_declare("kept", durable=True)
            channel.confirm_delivery()
            channel.basic_publish("", "kept", b"x")
        assert node.stop() == 0
        foreign = serve(ports, node.home / "data", "--cluster-name", "second")
        assert_refused(warren(*foreign), 1, str(node.home / "data"), "'first'", "'second'")
        renamed = [
            each if each != "n1" else "n7"
            for each in serve(ports, node.home / "data", "--cluster-name", "first")
        ]
        assert_refused(warren(*renamed), 1, str(node.home / "data"), "'n1'", "'n7'")
        cluster.restart(node)
        with connected(node) as channel:
            assert channel.basic_get("kept", auto_ack=True)[2] == b"x"


def test_data_directory_of_something_else(ports: list[int], tmp_path: Path) -> None:
    """A directory with other files is not used."""
    (tmp_path / "holiday.jpg").write_bytes(b"x")
    assert_refused(warren(*serve(ports, tmp_path)), 1, str(tmp_path), "holiday.jpg")
    assert [each.name for each in tmp_path.iterdir() if not each.name.startswith("warren.")] == [
        "holiday.jpg"
    ]


def test_data_directory_is_a_file(ports: list[int], tmp_path: Path) -> None:
    """The line names it."""
    (tmp_path / "file").write_bytes(b"")
    assert_refused(warren(*serve(ports, tmp_path / "file")), 1, str(tmp_path / "file"))


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (b"name = ", ("cannot read configuration",)),
        (b"\xff\xfe\x00", ("cannot read configuration",)),
        (b'colour = "red"', ("there is no setting", "colour")),
        (b"shards = 0", ("shards",)),
        (b'amqp = "nowhere"', ("amqp",)),
        (b'peers = "n1=127.0.0.1:1,n1=127.0.0.1:2"', ("peers", "n1")),
        (b'name = "n9"\npeers = "n1=127.0.0.1:1"', ("peers", "n9")),
    ],
    ids=["cut", "binary", "unknown", "bounds", "address", "twice", "not-a-member"],
)
def test_bad_configuration(tmp_path: Path, text: bytes, words: Sequence[str]) -> None:
    """Exit code 2, and a line that names file or setting."""
    file = tmp_path / "warren.toml"
    file.write_bytes(text)
    assert_refused(warren("serve", "--config", str(file)), 2, *words)


def test_configuration_missing(tmp_path: Path) -> None:
    """A file that is not there, and one that may not be read."""
    assert_refused(warren("serve", "--config", str(tmp_path / "none")), 2, str(tmp_path / "none"))
    assert_refused(warren("serve", "--config", str(tmp_path)), 2, str(tmp_path))


def test_bad_variable(ports: list[int], tmp_path: Path) -> None:
    """The line names the variable."""
    done = warren(*serve(ports, tmp_path / "data"), variables={"WARREN_SHARDS": "many"})
    assert_refused(done, 2, "WARREN_SHARDS")


def test_bad_usage() -> None:
    """A wrong flag, and a command that does not exist."""
    assert_refused(warren("serve", "--colour", "red"), 2, "--colour")
    assert_refused(warren("dance"), 2, "dance")


def test_nobody_answers_status(ports: list[int]) -> None:
    """`warren status` of a node that is not there."""
    port = ports[0]
    assert_refused(warren("status", "--url", f"http://{HOST}:{port}"), 1, str(port))


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of its own that fills up soon."""
    if os.geteuid() != 0 or shutil.which("mount") is None:
        pytest.skip("a full disk needs root, to mount a small one")
    place = tmp_path / "disk"
    place.mkdir()
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={DISK}", "warren-test", str(place)],
        capture_output=True,
        text=True,
    )
    if mounted.returncode:
        pytest.skip(f"a full disk needs a small file system: {mounted.stderr.strip()}")
    yield place
    subprocess.run(["umount", str(place)], check=True)


def test_emptied_queue_lets_publishers_go_on(tmp_path: Path) -> None:
    """While they wait, nothing new comes that would push the deleted messages out of the store."""
    settings = {"store_size_bytes_max": "300MiB", "disk_free_bytes_min": "200MiB"}
    with Cluster(tmp_path, nodes=1, settings=settings) as cluster:
        (node,) = cluster.nodes

        def alarms() -> list[str]:
            return [alarm["name"] for each in cluster.holders for alarm in each.status()["alarms"]]

        def publish() -> None:
            with connected(node) as channel:
                for _ in range(400):
                    channel.basic_publish("", "large", b"x" * 300_000, pika.BasicProperties(delivery_mode=2))

        node.api("PUT", "queues/%2F/large", {"durable": True})
        publisher = threading.Thread(target=publish, daemon=True)
        publisher.start()
        assert wait_for(lambda: "disk" in alarms(), ANSWER_S_MAX)
        node.api("DELETE", "queues/%2F/large/contents")
        publisher.join(ANSWER_S_MAX)
        assert not publisher.is_alive(), alarms()


def test_full_disk_at_the_start(ports: list[int], small_disk: Path) -> None:
    """A node that cannot even begin says so."""
    with (small_disk / "warren.ballast").open("wb", buffering=0) as file, suppress(OSError):
        while True:
            file.write(b"x" * 65536)
    done = warren(*serve(ports, small_disk))
    assert_refused(done, 1, str(small_disk))


def test_terminated_in_the_middle_of_traffic(tmp_path: Path) -> None:
    """SIGTERM: clients are closed with 320, the exit code is 0, and what was confirmed is there."""
    with Cluster(tmp_path) as cluster:
        node = cluster.nodes[0]
        assert node.process is not None
        process, confirmed, closed = node.process, 0, ""
        with connected(node) as channel:
            channel.queue_declare("terminated", durable=True)
            channel.confirm_delivery()
            deadline = time.monotonic() + END_S_MAX
            try:
                while time.monotonic() < deadline:
                    channel.basic_publish("", "terminated", b"%d" % confirmed)
                    confirmed += 1
                    if confirmed == 100:
                        process.terminate()
            except pika.exceptions.AMQPError as error:
                closed = repr(error)
        assert "320" in closed, closed
        assert process.wait(END_S_MAX) == 0
        with connected(cluster.nodes[1]) as channel:
            assert channel.queue_declare("terminated", passive=True).method.message_count >= confirmed
