"""The backlog of a stalled subscriber goes to the disk of a real node, and comes back whole and in order."""

import random
import resource
import struct
from collections.abc import Iterator
from pathlib import Path

import pika
import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

MIB = 1 << 20
BODY_BYTES = 64 << 10
FILLER = random.Random(1).randbytes(2 * BODY_BYTES)
DISK_METRIC = "warren_exclusive_backlog_disk_bytes"


@pytest.fixture
def node(tmp_path: Path, memory_bytes: int) -> Iterator[Node]:
    with Cluster(tmp_path, nodes=1, settings={"memory_bytes_max": memory_bytes}) as running:
        yield running.nodes[0]


def body_of(number: int) -> bytes:
    return struct.pack(">I", number) + FILLER[number % BODY_BYTES :][: BODY_BYTES - 4]


def connect(node: Node) -> pika.BlockingConnection:
    """It has no heartbeats, and fails if it is blocked for long."""
    return pika.BlockingConnection(
        pika.URLParameters(f"{node.url}?heartbeat=0&blocked_connection_timeout={READY_S_MAX}")
    )


def publish(node: Node, count: int) -> None:
    with connect(node) as publisher:
        channel = publisher.channel()
        for number in range(count - 1):
            channel.basic_publish("", "events", body_of(number))
        channel.confirm_delivery()
        channel.basic_publish("", "events", body_of(count - 1))


def spill_file_bytes(node: Node) -> int:
    """What the file system says that the node's file without a name takes."""
    files = [each for each in Path(f"/proc/{node.pid}/fd").iterdir() if each.exists()]
    in_data = [each.stat() for each in files if str(each.readlink()).startswith(f"{node.home}/data/")]
    return sum([each.st_blocks * 512 for each in in_data if not each.st_nlink])


@pytest.mark.parametrize(
    ("memory_bytes", "backlog_bytes"),
    [(256 * MIB, 96 * MIB), pytest.param(256 * MIB, 768 * MIB, marks=pytest.mark.long)],
    ids=["96 MiB", "768 MiB"],
)
def test_backlog_of_a_stalled_subscriber_comes_back_whole(
    node: Node, memory_bytes: int, backlog_bytes: int
) -> None:
    count = backlog_bytes // BODY_BYTES
    with connect(node) as subscriber:
        channel = subscriber.channel()
        channel.queue_declare("events", exclusive=True)
        channel.basic_qos(prefetch_count=200)
        publish(node, 1)
        deliveries = channel.consume("events", inactivity_timeout=READY_S_MAX)
        next(deliveries)  # it reads no further for now
        publish(node, count)
        assert wait_for(lambda: spill_file_bytes(node) > backlog_bytes - memory_bytes // 4, READY_S_MAX)
        assert node.metric(DISK_METRIC) == pytest.approx(spill_file_bytes(node), abs=16 * MIB)
        for number, (method, _, body) in zip(range(count), deliveries, strict=False):
            assert body == body_of(number)
            if number % 64 == 63:
                channel.basic_ack(method.delivery_tag, multiple=True)
        assert wait_for(lambda: spill_file_bytes(node) < MIB, READY_S_MAX)
    peak_bytes = node.take_peak_bytes()
    print(f"peak memory: {peak_bytes >> 20} MiB")
    assert peak_bytes < memory_bytes


@pytest.mark.parametrize("memory_bytes", [256 * MIB])
def test_node_outlives_a_disk_that_takes_no_more(node: Node) -> None:
    """No file of the node may grow beyond the size of those that it has."""
    count, limit_bytes = 64 * MIB // BODY_BYTES, 10 * MIB
    with connect(node) as subscriber:
        channel = subscriber.channel()
        channel.queue_declare("events", exclusive=True)
        resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (limit_bytes, resource.RLIM_INFINITY))
        publish(node, count)
        assert wait_for(lambda: "the disk takes no more" in str(node.status()["alarms"]), READY_S_MAX)
        deliveries = channel.consume("events", auto_ack=True, inactivity_timeout=READY_S_MAX)
        for number, (_, _, body) in zip(range(count), deliveries, strict=False):
            assert body == body_of(number)
        assert wait_for(lambda: not node.status()["alarms"], READY_S_MAX)
