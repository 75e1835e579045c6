"""Spring Boot's transacted listeners roll back, and lose their node. `pytest -s` prints the figures."""

import contextlib
import threading
from collections.abc import Iterable
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, Node, wait_for
from integration.libraries.runner import SPRING_JMS

NAME = "spring"
QUEUES = f"{NAME}.orders", f"{NAME}.live"
"""They are in two shards, so each commit of the listener spans both."""
KILLS = 2
PROGRESS = 100
"""Invoices between two steps."""


class Printed:
    """Orders are numbers. An invoice is the number of its order, and an id."""

    def __init__(self) -> None:
        self.confirmed: list[str] = []
        self.received: list[str] = []
        self.rolled_back: list[str] = []

    def read(self, lines: Iterable[str]) -> None:
        events = {"confirmed": self.confirmed, "received": self.received, "rolled back": self.rolled_back}
        with contextlib.suppress(ValueError):  # the pipe is closed at the end; a bad line stops all progress
            for line in lines:
                event, value = line.rstrip().split(": ")
                events[event].append(value)

    @property
    def billed(self) -> set[str]:
        return {invoice.split()[0] for invoice in self.received.copy()}

    def wait_progress(self) -> None:
        goal = len(self.billed) + PROGRESS
        assert wait_for(lambda: len(self.billed) >= goal, READY_S_MAX), "the application is stuck"


def node_of_listener(cluster: Cluster) -> Node | None:
    consumers = cluster.nodes[0].api("GET", "consumers")
    names = {
        each["channel_details"]["node"] for each in consumers if each["queue"]["name"] == f"{NAME}.orders"
    }
    return next((node for node in cluster.nodes if node.name in names), None)


@pytest.mark.long
def test_nothing_is_lost_and_no_rollback_is_seen(tmp_path: Path) -> None:
    if SPRING_JMS.missing_tools:
        pytest.skip(f"not installed: {SPRING_JMS.missing_tools}")
    SPRING_JMS.install()
    printed = Printed()
    with Cluster(tmp_path, nodes=3) as cluster:
        for node, queue in zip(cluster.nodes, QUEUES, strict=False):  # each node takes a shard that it leads
            node.api("PUT", f"queues/%2F/{queue}", {"durable": True})
        assert len({cluster.group_of(queue) for queue in QUEUES}) == len(QUEUES)
        variables = {"NAME": NAME, "PORTS": ",".join(str(node.amqp) for node in cluster.nodes)}
        with SPRING_JMS.running("load", variables) as process:
            threading.Thread(target=printed.read, args=(process.stdout,), daemon=True).start()
            for _ in range(KILLS):
                printed.wait_progress()
                print("shards", [cluster.group_of(queue) for queue in QUEUES])
                node = wait_for(lambda: node_of_listener(cluster), READY_S_MAX)
                node.kill()
                printed.wait_progress()
                node.start()
                cluster.wait_ready()
            confirmed = set(printed.confirmed)
            wait_for(lambda: confirmed <= printed.billed, READY_S_MAX)
        assert [node.log() for node in cluster.nodes if "Traceback" in node.log()] == []
    lost, seen = confirmed - printed.billed, set(printed.rolled_back) & set(printed.received)
    print(
        f"confirmed {len(confirmed)}, lost {len(lost)}, rolled back {len(printed.rolled_back)}, "
        f"of those seen {len(seen)}, billed twice {len(set(printed.received)) - len(printed.billed)}"
    )
    assert (lost, seen) == (set(), set())
    assert len(printed.rolled_back) >= PROGRESS // 5
