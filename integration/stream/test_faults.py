"""The stream clients publish and read behind HAProxy while nodes are killed. `pytest -s` prints the figures."""

import contextlib
import threading
from collections import Counter
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Node, wait_for
from integration.libraries.load import PROGRESS, Load
from integration.stream.clients import CLIENTS, installed
from integration.stream.cluster import behind_haproxy, read_over_amqp

pytestmark = pytest.mark.long


def wait_progress(loads: list[Load]) -> None:
    for load, goal in [(each, max(each.confirmed, default=0) + PROGRESS) for each in loads]:
        assert wait_for(lambda load=load, goal=goal: goal in load.received, READY_S_MAX), (
            f"{load.name} is stuck"
        )


def count_faults(load: Load, confirmed: set[int], node: Node) -> tuple[int, int, int]:
    """The numbers that are lost, stored twice, and delivered twice."""
    stream = f"{load.name}.live"
    stored = Counter(
        map(int, read_over_amqp(node, stream, node.api("GET", f"queues/%2F/{stream}")["messages"]))
    )
    received = Counter(load.received)
    lost = len(confirmed - (stored.keys() & received.keys()))
    faults = lost, stored.total() - len(stored), received.total() - len(received)
    print(
        "{}: confirmed {}, lost {}, stored twice {}, delivered twice {}".format(
            load.name, len(confirmed), *faults
        )
    )
    assert list(stored) == sorted(stored)
    return faults


def test_nothing_is_lost_or_stored_twice_while_each_node_is_killed(tmp_path: Path) -> None:
    """So each publisher and each consumer loses its node, and each stream its leader."""
    libraries, loads = [installed(name) for name in CLIENTS], [Load(name) for name in CLIENTS]
    with behind_haproxy(tmp_path) as cluster:
        with contextlib.ExitStack() as stack:
            for library, load in zip(libraries, loads, strict=True):
                process = stack.enter_context(
                    library.running("load", {"NAME": load.name, "PORT": str(cluster.port)})
                )
                threading.Thread(target=load.read, args=(process.stdout,), daemon=True).start()
            wait_progress(loads)
            for node in cluster.nodes:
                node.kill()
                wait_progress(loads)
                cluster.restart(node)
            confirmed = {load: load.wait_delivered() for load in loads}
        faults = {load.name: count_faults(load, confirmed[load], cluster.nodes[0]) for load in loads}
        # The Java client subscribes again at the last offset that it has got, and not at the one after it.
        repeats = faults["java"][2]
        assert repeats <= len(cluster.nodes)
        assert faults == dict.fromkeys(CLIENTS, (0, 0, 0)) | {"java": (0, 0, repeats)}
