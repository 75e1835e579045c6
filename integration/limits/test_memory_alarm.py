"""What grows without end raises the memory alarm before a cap ends the node, and the node recovers."""

import contextlib
import struct
from collections.abc import Callable
from pathlib import Path

import pytest
from pika.exceptions import ConnectionClosedByBroker

from integration.cgroups.container import contained
from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_client import Raw, method, short
from integration.limits.many_messages import QUEUE, Limit, expiring, fill, under_rlimit
from integration.limits.tenants import channel_at

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

CAP_BYTES = 256 << 20
CLIENTS, BURST = 25, 8
"""A connection waits for the commit of each request, so several share the commits."""
ENTITIES_MAX = 2_000_000
NO_TABLE = struct.pack(">I", 0)


def _queue(number: int) -> bytes:
    """queue.declare, durable and with no-wait; and a purge with no-wait, which makes its shard create the queue."""
    name = b"\0\0" + short(f"queue-{number}")
    return method(1, 50, 10, name + b"\x12" + NO_TABLE) + method(1, 50, 30, name + b"\1")


def _binding(number: int) -> bytes:
    """queue.bind with no-wait."""
    names = short("queue-0") + short("amq.topic") + short(f"orders.{number}.*")
    return method(1, 50, 20, b"\0\0" + names + b"\1" + NO_TABLE)


def _alarms(node: Node) -> list[str]:
    return [alarm["name"] for alarm in node.status()["alarms"]]


def _declare_until_refused(node: Node, request: Callable[[int], bytes]) -> int:
    """Returns about how many were declared."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Raw(node, READY_S_MAX)).open() for _ in range(CLIENTS)]
        clients[0].send(_queue(0))
        assert clients[0].is_alive()
        for first in range(0, ENTITIES_MAX, CLIENTS * BURST):
            for number, client in enumerate(clients):
                client.send(b"".join(map(request, range(first + number, first + CLIENTS * BURST, CLIENTS))))
            if not all(client.is_alive() for client in clients):
                return first
    raise AssertionError("nothing was refused")


def _declare_large_queues(node: Node) -> None:
    """They come slowly, so that the alarm refuses them, and not the size of a burst."""
    with channel_at(node) as channel:
        for number in range(2_000):
            channel.queue_declare(f"q{number}", durable=True, arguments={"x-note": f"{number:05}" * 20_000})
            channel.connection.sleep(0.02)


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 3])
def test_declaration_is_refused_only_for_an_alarm_that_stays(tmp_path: Path, nodes: int) -> None:
    """Large arguments make large checkpoints, whose rows raise the alarm long before the queues would."""
    settings = {"memory_bytes_max": 160 << 20}
    with Cluster(tmp_path, nodes=nodes, is_relayed=False, settings=settings) as cluster:
        with pytest.raises(ConnectionClosedByBroker, match="until the memory alarm ends"):
            _declare_large_queues(cluster.nodes[0])
        assert not wait_for(lambda: all("memory" not in _alarms(node) for node in cluster.nodes), 10)


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("request_", "limit"),
    [
        pytest.param(_queue, under_rlimit, id="queues-rlimit"),
        pytest.param(_binding, under_rlimit, id="bindings-rlimit"),
        pytest.param(_queue, contained, id="queues-cgroup", marks=pytest.mark.cgroup_v2),
    ],
)
def test_node_refuses_more_starts_again_and_recovers(
    tmp_path: Path, request_: Callable[[int], bytes], limit: Limit
) -> None:
    """The limit is the kernel's alone: nobody has set memory_bytes_max."""
    cluster = Cluster(tmp_path, nodes=1)
    (node,) = cluster.nodes
    with limit(cluster.nodes, CAP_BYTES), cluster:
        print(_declare_until_refused(node, request_), "were declared")
        assert node.is_running, node.log()[-2000:]
        assert "memory" in node.log()
        node.kill()
        node.start()
        cluster.wait_ready(timeout_s=300)
        print("alarms after the start:", _alarms(node))
        node.api("DELETE", "vhosts/%2F")
        assert wait_for(lambda: not _alarms(node), 300, every_s=1)
        node.api("PUT", "vhosts/again", {})
        node.api("PUT", "queues/again/new", {"durable": True})


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_consumer_that_never_settles_gets_no_more_than_the_node_can_hold(tmp_path: Path) -> None:
    """It has no prefetch. The node also outlives the return of all its messages, and a kill after that."""
    messages = 300_000
    cluster = Cluster(tmp_path, nodes=1)
    (node,) = cluster.nodes

    def is_all_ready() -> bool:
        return [queue["ready"] for queue in node.status()["queues"]] == [messages]

    with under_rlimit(cluster.nodes, CAP_BYTES), cluster:
        node.api("PUT", f"queues/%2F/{QUEUE}", {"durable": True})
        fill(node, expiring, messages)
        with Raw(node, timeout_s=5).open() as client:
            client.send(method(1, 60, 20, b"\0\0" + short(QUEUE) + short("") + b"\0" + NO_TABLE))
            assert client.socket.recv(1 << 20), node.log()[-2000:]
            with contextlib.suppress(TimeoutError):
                client.end()  # it reads until nothing more comes
            print(node.status()["queues"])
            assert node.status()["queues"][0]["ready"] > 0
        assert wait_for(is_all_ready, 300, every_s=1), node.log()[-2000:]
        node.kill()
        node.start()
        cluster.wait_ready(timeout_s=300)
        assert wait_for(is_all_ready, 300, every_s=1), node.log()[-2000:]
