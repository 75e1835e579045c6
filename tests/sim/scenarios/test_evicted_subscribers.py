"""The exclusive queue of a stalled subscriber is evicted from a full disk, and the subscriber is told."""

import pytest

from node.control import exclusive_backlogs
from node.control.eviction import loop as eviction
from node.control.eviction import stalls
from node.control.usage_reports import DiskGauges, Space
from node.protocols.amqp091.wire import methods as m
from node.session.flow_control.unread_deliveries import SocketBacklog
from tests.amqp_client import Replied
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, step, wait

BODY = bytes(16 << 10)
COUNT = 64
BACKLOG_BYTES = COUNT * len(BODY)
STALL_MS = 3_000
REVIEW_MS = STALL_MS + 6_000


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> SimCluster:
    monkeypatch.setattr(exclusive_backlogs, "SHARE_BYTES_MAX", 128 << 10)
    monkeypatch.setattr(eviction, "MARGIN_BYTES_MIN", 64 << 10)
    monkeypatch.setattr(stalls, "STALL_MS", STALL_MS)
    return formed(1, 1)


def subscriber(cluster: SimCluster, name: str, *, consumes: bool = True) -> SimClient:
    client = client_of(cluster, 1)
    declare(cluster, client, name, exclusive=True)
    client.amqp.bind(1, name, "amq.fanout")
    client.amqp.qos(1, 1)
    if consumes:
        client.amqp.consume(1, name)
    step(cluster, client, 100)
    return client


def fill_disk(cluster: SimCluster, space: Space = Space(BACKLOG_BYTES)) -> None:  # noqa: B008 - a tuple
    publisher = client_of(cluster, 1)
    for _ in range(COUNT):
        publisher.amqp.publish(1, "amq.fanout", "", BODY)
        step(cluster, publisher, 20)
    cluster.cores[1].loops.usage_reports._disk = DiskGauges(free_bytes=lambda: 0, space=lambda: space)


def queues_of(cluster: SimCluster) -> list[str]:
    return sorted([each.name for each in cluster.cores[1].metadata.topology.queues()])


def methods_of(client: SimClient) -> list[object]:
    return [each.method for each in client.events if isinstance(each, Replied)]


def test_subscribers_with_the_same_backlog_are_all_cancelled(cluster: SimCluster) -> None:
    clients = [subscriber(cluster, name) for name in "ab"]
    fill_disk(cluster)
    wait(cluster, REVIEW_MS)
    loops = cluster.cores[1].loops
    assert (queues_of(cluster), loops.exclusive_backlogs.disk_bytes) == ([], 0)
    assert loops.eviction.losses.messages == {"exclusive_queue": 2 * COUNT}
    assert all(each.is_open and type(methods_of(each)[-1]) is m.BasicCancel for each in clients)


def test_owner_that_no_cancel_would_reach_is_closed_with_the_reason(cluster: SimCluster) -> None:
    client = subscriber(cluster, "a", consumes=False)
    fill_disk(cluster)
    wait(cluster, REVIEW_MS)
    assert not client.is_open
    assert f"exclusive queue 'a' was deleted with {COUNT} messages" in str(client.events[-1])


def test_slow_subscriber_stays_and_so_does_a_stalled_one_whose_end_would_free_nothing(
    cluster: SimCluster,
) -> None:
    slow = subscriber(cluster, "slow")
    subscriber(cluster, "stalled")
    fill_disk(cluster)
    for tag in range(1, 8):
        slow.amqp.ack(1, tag)
        step(cluster, slow, STALL_MS - 1_000)
    assert queues_of(cluster) == ["slow", "stalled"]


@pytest.mark.parametrize(("read_bytes_per_s", "expected"), [(0, []), (1_000, ["a"])])
def test_subscriber_that_still_reads_what_it_was_sent_has_not_stalled(
    cluster: SimCluster, read_bytes_per_s: int, expected: list[str]
) -> None:
    subscriber(cluster, "a")
    fill_disk(cluster)
    cluster.cores[1].frontend.watch_sockets(
        lambda _: SocketBacklog(1 << 20, (1 << 20) - read_bytes_per_s * cluster.world.now_ms // 1_000)
    )
    wait(cluster, REVIEW_MS)
    assert queues_of(cluster) == expected


@pytest.mark.parametrize(
    "space",
    [
        pytest.param(Space(3 * BACKLOG_BYTES), id="something else fills the disk"),
        pytest.param(Space(BACKLOG_BYTES, is_disk=False), id="the store is at its own limit"),
    ],
)
def test_stalled_subscriber_stays_unless_it_is_the_cause(cluster: SimCluster, space: Space) -> None:
    subscriber(cluster, "a")
    fill_disk(cluster, space)
    wait(cluster, REVIEW_MS)
    assert queues_of(cluster) == ["a"]
