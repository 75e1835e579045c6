"""Spring AMQP on three nodes, with the properties of docs/guide/java.md. `pytest -s` prints the figures."""

import contextlib
import threading
import time
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Cluster, wait_for
from integration.libraries.runner import SPRING_AMQP, SPRING_AMQP_LOAD
from integration.libraries.spring import variables
from integration.stream.cluster import StreamCluster

pytestmark = pytest.mark.long

DURABLE = "shared", "exclusive", "transacted", "stream", "amqp10"
TEMPORARY = "anonymous", "auto-delete"
"""These queues may end with the connection, so their listeners only have to go on."""
PROGRESS = 100
"""Messages of each listener between two steps."""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    if SPRING_AMQP.missing_tools:
        pytest.skip(f"not installed: {SPRING_AMQP.missing_tools}")
    SPRING_AMQP.install()
    with StreamCluster(tmp_path, nodes=3) as running:
        yield running
        assert running.tracebacks() == []


def test_scenes(cluster: Cluster) -> None:
    assert SPRING_AMQP.play(variables(cluster)) == SPRING_AMQP.transcript.read_text()


class Printed:
    """The numbers that the publisher, the requester and each listener have printed."""

    def __init__(self) -> None:
        self.numbers: dict[str, list[str]] = {
            who: [] for who in ("confirmed", "replied", *DURABLE, *TEMPORARY)
        }
        self.longest_pause_s = dict.fromkeys(self.numbers, 0.0)

    def read(self, lines: Iterable[str]) -> None:
        last: dict[str, float] = {}
        with contextlib.suppress(ValueError):  # the pipe is closed at the end; a bad line stops all progress
            for line in lines:
                who, number = line.rstrip().split(": ")
                self.numbers[who].append(number)
                now = time.monotonic()
                self.longest_pause_s[who] = max(self.longest_pause_s[who], now - last.get(who, now))
                last[who] = now

    def wait_progress(self) -> None:
        goals = {who: len(numbers) + PROGRESS for who, numbers in self.numbers.items()}

        def stuck() -> list[str]:
            return [who for who, goal in goals.items() if len(self.numbers[who]) < goal]

        assert wait_for(lambda: not stuck(), READY_S_MAX), stuck()


@pytest.mark.parametrize("container", ["simple", "direct"])
def test_listeners_outlive_their_node(cluster: Cluster, container: str) -> None:
    printed = Printed()
    with SPRING_AMQP_LOAD.running(container, variables(cluster)) as process:
        threading.Thread(target=printed.read, args=(process.stdout,), daemon=True).start()
        printed.wait_progress()
        for node in cluster.nodes:
            node.kill()
            printed.wait_progress()
            cluster.restart(node)
            printed.wait_progress()
        confirmed = set(printed.numbers["confirmed"])
        wait_for(lambda: all(confirmed <= set(printed.numbers[who]) for who in DURABLE), READY_S_MAX)
    print(
        f"confirmed {len(confirmed)}; pauses",
        {who: round(s, 1) for who, s in printed.longest_pause_s.items()},
    )
    for who in (*DURABLE, *TEMPORARY):
        received = printed.numbers[who]
        lost = confirmed - set(received)
        print(f"{who}: lost {len(lost)}, repeated {len(received) - len(set(received))}")
        assert who in TEMPORARY or not lost
