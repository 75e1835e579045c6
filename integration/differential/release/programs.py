"""Two clusters side by side, each of one program."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from integration.harness import HOST, Cluster, Node
from integration.mqtt.cluster import MqttCluster

SETTINGS = {"shards": 2}


class Pair(NamedTuple):
    """The node of each cluster that clients use."""

    release: Node
    present: Node

    @property
    def amqp(self) -> list[tuple[str, int]]:
        return [(HOST, node.amqp) for node in self]


@contextlib.contextmanager
def running(
    directory: Path,
    release: tuple[str, ...],
    present: tuple[str, ...],
    *,
    nodes: int = 1,
    has_mqtt: bool = True,
) -> Iterator[Pair]:
    """Args: release, present: as `Node.program`."""
    kind = MqttCluster if has_mqtt else Cluster
    with contextlib.ExitStack() as stack:
        used = []
        for name, program in (("release", release), ("present", present)):
            cluster = kind(directory / name, settings=SETTINGS, nodes=nodes, is_relayed=False)
            for node in cluster.nodes:
                node.program = program
            used.append(stack.enter_context(cluster).nodes[-1])
        yield Pair(*used)
