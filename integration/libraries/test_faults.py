"""Clients of AMQP 1.0 and STOMP publish and consume while their nodes fail. `pytest -s` prints the figures."""

import contextlib
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import pytest

from integration.harness import READY_S_MAX, Node, wait_for
from integration.helpers.cuttable_cluster import CuttableCluster
from integration.libraries.cluster import StompCluster
from integration.libraries.load import PROGRESS, Load
from integration.libraries.runner import LIBRARIES, declare_queues

REPLICAS = 3


class CuttableStompCluster(CuttableCluster, StompCluster):
    pass


class Scene:
    def __init__(self, cluster: CuttableStompCluster, loads: list[Load]) -> None:
        self.cluster = cluster
        self.loads = loads

    def fail_node_of_each(
        self, begin: Callable[[Node], None], end: Callable[[Node], None] | None = None
    ) -> None:
        """Let nodes fail one by one, until each client has lost its own, or no further node may leave."""
        spared = self.loads
        while spared and (end or len(self.cluster.nodes) > REPLICAS):
            self.wait_progress()
            guests = [(node, [each for each in spared if each.is_at(node)]) for node in self.cluster.nodes]
            node, hit = max(guests, key=lambda pair: len(pair[1]))
            assert hit, "no node lists the consumers"
            spared = [each for each in spared if each not in hit]
            self.fail(node, begin, end)

    def fail(self, node: Node, begin: Callable[[Node], None], end: Callable[[Node], None] | None) -> None:
        started = time.monotonic()
        begin(node)
        others = [each for each in self.cluster.nodes if each is not node]
        self.wait_progress()
        self.wait_each(lambda load: any(map(load.is_at, others)))
        print(f"{begin.__name__} {node.name}: all clients went on within {time.monotonic() - started:.1f} s")
        if end:
            end(node)
        self.cluster.wait_ready()

    def wait_progress(self) -> None:
        before = {each: (len(each.confirmed), len(each.received)) for each in self.loads}
        self.wait_each(lambda load: len(load.confirmed) >= before[load][0] + PROGRESS)
        self.wait_each(lambda load: len(load.received) >= before[load][1] + PROGRESS)

    def wait_each(self, condition: Callable[[Load], bool]) -> None:
        for load in self.loads:
            assert wait_for(lambda load=load: condition(load), READY_S_MAX), f"{load.name} is stuck"


@contextlib.contextmanager
def checked_scene(directory: Path, names: Iterable[str], *, nodes: int) -> Iterator[Scene]:
    loads = [Load(name) for name in names]
    if missing := [tool for load in loads for tool in LIBRARIES[load.name].missing_tools]:
        pytest.skip(f"not installed: {missing}")
    for load in loads:
        LIBRARIES[load.name].install()
    with (
        CuttableStompCluster(directory, nodes=nodes, settings={"shards": nodes}) as cluster,
        contextlib.ExitStack() as stack,
    ):
        for load in loads:
            library = LIBRARIES[load.name]
            declare_queues(cluster.nodes[0], load.name)
            variables = {"NAME": load.name, "PORTS": cluster.ports(library.listener)}
            process = stack.enter_context(library.running("load", variables))
            threading.Thread(target=load.read, args=(process.stdout,), daemon=True).start()
        scene = Scene(cluster, loads)
        yield scene
        scene.wait_progress()
        confirmed = {load: load.wait_delivered() for load in loads}
        stack.close()
        assert [load.name for load in loads if load.count_lost(confirmed[load], cluster.nodes[0])] == []
        assert [
            node.log() for node in cluster.nodes + cluster.former_nodes if "Traceback" in node.log()
        ] == []


@pytest.mark.slow
def test_nothing_is_lost_when_a_node_is_cut_off_or_killed(tmp_path: Path) -> None:
    with checked_scene(tmp_path, ("rhea", "stomp-py"), nodes=3) as scene:
        scene.fail_node_of_each(scene.cluster.cut_off, scene.cluster.reconnect)
        scene.fail_node_of_each(Node.kill, Node.start)


@pytest.mark.long
@pytest.mark.alone  # its nodes and clients keep two cores busy
def test_nothing_is_lost_on_five_nodes(tmp_path: Path) -> None:
    with checked_scene(tmp_path, LIBRARIES, nodes=5) as scene:
        cluster = scene.cluster
        for begin, end in ((Node.kill, Node.start), (cluster.cut_off, cluster.reconnect)):
            scene.fail_node_of_each(begin, end)
            scene.fail(cluster.wait_leader(cluster.group_of(f"{scene.loads[0].name}.live")), begin, end)
        scene.fail_node_of_each(cluster.drain)
