"""One command tells a healthy, a slow and a stuck worker apart, with real clocks and sockets."""

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import pika
import pytest

from integration.harness import ANSWER_S_MAX, READY_S_MAX, Cluster, wait_for

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

JOBS_S = {"healthy": 0.02, "slow": 1.5, "stuck": None}


@contextmanager
def _workers(
    cluster: Cluster, prefix: str, stuck_after_ms: int, until: dict[str, str]
) -> Iterator[dict[str, Any]]:
    """Runs the workers, each at a node of its own, until they have these states. Yields their rows by name.

    Read their times before they close: pika then rejects what it has not dispatched, and a rejection is timed too.
    """
    with ExitStack() as stack:
        workers = []
        for node, (name, job_s) in zip(cluster.nodes, JOBS_S.items(), strict=True):
            parameters = pika.URLParameters(node.url)
            parameters.client_properties = {"connection_name": name}
            connection = stack.enter_context(pika.BlockingConnection(parameters))
            channel, queue = connection.channel(), f"{prefix}.{name}"
            arguments = {"x-stuck-after": stuck_after_ms} if job_s is None else {}
            channel.queue_declare(queue, durable=True, arguments=arguments)
            channel.basic_qos(prefetch_count=1)

            def take(
                channel: Any, method: Any, *_: Any, job_s: float | None = job_s, queue: str = queue
            ) -> None:
                def finish() -> None:
                    channel.basic_ack(method.delivery_tag)
                    channel.basic_publish("", queue, b"job")

                if job_s is not None:
                    channel.connection.call_later(job_s, finish)

            channel.basic_consume(queue, take)
            for _ in range(2):
                channel.basic_publish("", queue, b"job")
            workers.append(connection)

        def look() -> dict[str, Any] | None:
            end_s = time.monotonic() + 0.5
            while time.monotonic() < end_s:
                for worker in workers:
                    worker.process_data_events(0.001)
            rows = {row["client_name"]: row for row in cluster.nodes[0].api("GET", "consumers")}
            is_reached = {name: row["state"] for name, row in rows.items()} == until and rows["slow"][
                "ack_rate"
            ]
            return rows if is_reached else None

        assert wait_for(look, READY_S_MAX)
        listed = json.loads(cluster.nodes[0].command("consumers", "--json").stdout)
        yield {row["client_name"]: row for row in listed}


def test_workers_are_timed_at_each_node(cluster: Cluster) -> None:
    """Until it counts as stuck, one that acks nothing is only slow."""
    with _workers(
        cluster, "quick", 3_600_000, {"healthy": "healthy", "slow": "slow", "stuck": "slow"}
    ) as rows:
        healthy = cluster.nodes[0].api("GET", "queues/%2F/quick.healthy")
        slow = cluster.nodes[0].api("GET", "queues/%2F/quick.slow")
    assert (rows["stuck"]["ack_rate"], rows["stuck"]["oldest_unacked_ms"] >= 1_000) == (0, True)
    assert healthy["time_at_consumer"]["mean_ms"] >= 19
    assert slow["time_at_consumer"]["mean_ms"] >= 1_499
    assert slow["time_in_queue"]["p99_ms"] > 1_000


@pytest.mark.long
def test_stuck_worker_comes_first(cluster: Cluster) -> None:
    with _workers(cluster, "long", 2_000, {name: name for name in JOBS_S}) as rows:
        assert (next(iter(rows)), rows["stuck"]["state_reason"]) == ("stuck", "no_acks")


@pytest.mark.parametrize("auto_ack", [False, True])
def test_length_limit_holds_for_a_consumer_that_stops_reading(cluster: Cluster, auto_ack: bool) -> None:
    """It then gets what its socket has taken, and the latest messages."""
    queue, count, got = f"paused.{auto_ack}", 60, list[int]()
    with (
        pika.BlockingConnection(pika.URLParameters(cluster.nodes[0].url)) as publishing,
        pika.BlockingConnection(pika.URLParameters(cluster.nodes[1].url)) as paused,
    ):
        channel = publishing.channel()
        channel.queue_declare(queue, durable=True, arguments={"x-max-length": 3})
        channel.confirm_delivery()
        paused.channel().basic_consume(queue, lambda *delivery: got.append(delivery[3][0]), auto_ack=auto_ack)
        for number in range(count):
            channel.basic_publish("", queue, bytes([number]) * 500_000)
        assert wait_for(
            lambda: channel.queue_declare(queue, passive=True).method.message_count == 3, ANSWER_S_MAX
        )
        assert wait_for(lambda: paused.process_data_events(0.1) or count - 1 in got, ANSWER_S_MAX)
        channel.queue_delete(queue)
    assert (got, len(got) < count // 2) == ([*range(len(got) - 3), count - 3, count - 2, count - 1], True)
