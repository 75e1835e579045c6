"""The faults of the soak test, one after the other. Each ends when the cluster is whole again.

The first node is never restarted, because a restart would hide what its process leaks.
"""

import itertools
import shutil
import time
from collections.abc import Callable, Iterator

from integration.harness import Cluster, Node
from integration.soak.sites import Primary

LASTS_S = 15

Fault = Callable[[Primary, Node], None]


def kill(_: Primary, node: Node) -> None:
    node.kill()
    time.sleep(LASTS_S)
    node.start()


def freeze(_: Primary, node: Node) -> None:
    node.pause()
    time.sleep(LASTS_S)
    node.resume()


def partition(cluster: Primary, node: Node) -> None:
    cluster.cut_off(node)
    time.sleep(LASTS_S)
    cluster.reconnect(node)


def restart(_: Primary, node: Node) -> None:
    assert node.stop() == 0, node.log()[-2000:]
    node.start()


def lose_disk(_: Cluster, node: Node) -> None:
    node.kill()
    shutil.rmtree(node.home / "data")
    node.start()


def schedule(cluster: Primary) -> Iterator[tuple[Fault, Node]]:
    """Without end, and with each kind of fault on each node that may have it."""
    every, restartable = itertools.cycle(cluster.nodes), itertools.cycle(cluster.nodes[1:])
    for fault in itertools.cycle((kill, freeze, restart, partition, lose_disk)):
        yield fault, next(every if fault in (freeze, partition) else restartable)


def inject(fault: Fault, cluster: Primary, node: Node) -> None:
    fault(cluster, node)
    cluster.wait_ready()
    cluster.wait_recovered()
