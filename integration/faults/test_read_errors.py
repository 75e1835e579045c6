"""A disk that refuses a read ends no node of a cluster, and costs no data. Under LMDB's map, that is a SIGBUS."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
from pika.exceptions import AMQPError

from cluster.interfaces import GroupWrite
from integration.faults.kept_queue import fill, has_all, tag, wait_healed
from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.bad_blocks import Disk, mounted
from integration.helpers.disk_damage import store_of
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from node.storage.environment import Environment
from node.storage.errors import ReadError
from node.storage.journal.record import RowLocation
from tests.storage.conftest import FIRST, SEGMENT_BYTES, Harness, entry

pytestmark = [pytest.mark.long, not_relayed("it damages every replica")]

LINE = "cannot be read (Input/output error)"


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Disk]:
    with mounted(tmp_path) as disk:
        yield disk


def has_said_it_once(node: Node) -> bool:
    assert wait_for(lambda: LINE in node.log(), READY_S_MAX), node.last_words()
    return node.log().count(LINE) == 1 and "Traceback" not in node.log()


def test_all_nodes_meet_read_errors_at_once(disk: Disk) -> None:
    with Cluster(disk.path, settings={"shards": 1}) as cluster:
        fill(cluster)
        one, two, three = cluster.nodes
        three.kill()
        one.stop()
        two.stop()
        disk.spoil(store_of(one) / "data.mdb", tag(100))
        disk.spoil(store_of(two) / "data.mdb", tag(101))
        disk.spoil(store_of(three) / "journal.0", tag(10))
        for node in cluster.nodes:
            node.start()
        assert all(map(has_said_it_once, cluster.nodes))
        wait_healed(cluster)
        assert has_all(three)
        for node in cluster.nodes:
            assert not [fd for fd in Path(f"/proc/{node.pid}/fd").iterdir() if "damaged" in str(fd.resolve())]


def test_single_node_stops_and_has_everything_once_its_disk_works(disk: Disk) -> None:
    with Cluster(disk.path, nodes=1, settings={"shards": 1}) as cluster:
        fill(cluster)
        (node,) = cluster.nodes
        node.stop()
        disk.spoil(store_of(node) / "data.mdb", tag(100))
        for starts in (1, 2):
            node.start()
            assert node.process is not None and node.process.wait(READY_S_MAX) == 1
            assert node.log().count(LINE) == starts
        disk.mend()
        cluster.restart(node)
        assert has_all(node)


def test_short_read_of_the_journal_is_not_filled_with_zeros(disk: Disk) -> None:
    """The flusher would store them in the place of the entry."""
    harness = Harness(disk.path / "store")
    harness.store.form(1, FIRST)
    harness.write(GroupWrite(1, entries=[entry(1, tag(1).center(50_000))]))
    harness.crash()
    disk.spoil(harness.path / "journal.0", tag(1))
    environment = Environment(harness.path, cluster="c", node="n1", segment_bytes=SEGMENT_BYTES)
    with pytest.raises(ReadError, match=r"journal\.0"):
        environment.journal.read(RowLocation(1, 0, 0, 50_000))
    environment.close()


AS_PROCESS_1 = """
import os, sys
os.execlp("unshare", "unshare", "--pid", "--kill-child", "--mount-proc", sys.executable, *sys.argv[1:])
"""


def test_running_nodes_rebuild_under_a_supervisor_and_as_the_first_process_of_a_container(disk: Disk) -> None:
    """A start does not read an entry that has left the Raft log."""
    with Cluster(disk.path, settings={"shards": 1}) as cluster:
        fill(cluster)
        one, two, _ = cluster.nodes
        with connected(one) as channel:
            channel.confirm_delivery()
            channel.queue_declare("later", durable=True)
            for _ in range(20):
                channel.basic_publish("", "later", bytes(1 << 20))
        one.program = ("-c", AS_PROCESS_1, *one.program)
        two.file.write_text(f"{two.file.read_text()}processes = 2\ncluster_port_step = 10\n")
        for node in (one, two):
            node.stop()
            disk.spoil(store_of(node) / "data.mdb", tag(1))
            node.start()
            assert wait_for(partial(is_well, node), READY_S_MAX)
            with suppress(AMQPError, OSError):
                peek(node)
            assert has_said_it_once(node)
            assert wait_for(partial(is_well, node), READY_S_MAX)
        assert one.log().partition(LINE)[0].count("serves AMQP") == 2, "it met the error while it served"
        assert has_all(one)
        assert "has ended" not in two.log()
        one.kill()


def is_well(node: Node) -> bool:
    """The harness knows a ready node by its process id, which is another one in a container."""
    return not store_of(node).with_suffix(".damaged").exists() and node.status()["is_ready"]


def peek(node: Node) -> None:
    with connected(node) as channel:
        for _ in range(2):
            channel.basic_get("kept")
