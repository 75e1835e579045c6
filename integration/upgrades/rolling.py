"""An upgrade, rolling under traffic or with a stop, and the check of what it must keep."""

import asyncio

import pika

import node as present
from integration import nothing_lost
from integration.harness import PROGRAM, READY_S_MAX, SECRET, Cluster, Node, wait_for
from integration.nothing_lost import connected
from tests.compatibility.releases import program_or_skip

STEP_MESSAGES = 100
"""So many messages are confirmed in each mix of old and new nodes."""
KEPT = [b"%d" % number for number in range(20)]
HOLD_LINE = "hold_upgrade = true\n"
_SECRET_LINE = f'cluster_secret = "{SECRET}"\n'


class RollingUpgrade(nothing_lost.Run):
    """Publishers and consumers work on all nodes, while one node after the other gets another program."""

    def __init__(self, cluster: Cluster, steps: list[tuple[Node, tuple[str, ...]]]) -> None:
        super().__init__(cluster, nothing_lost.Options(messages=0, kills_min=len(steps), rate=150))
        self._steps = steps

    async def _disturb(self) -> None:
        for node, wanted in self._steps:
            await self._confirm_more()
            assert await asyncio.to_thread(node.stop) == 0, node.log()
            node.program = wanted
            await asyncio.to_thread(self.cluster.restart, node)
            assert await asyncio.to_thread(wait_for, self._is_shown_whole, READY_S_MAX)
        await self._confirm_more()
        self.result.kills = len(self._steps)

    def _is_shown_whole(self) -> bool:
        """Whether each node, of either program, has the counts of all queues."""
        listed = [node.api("GET", "queues") for node in self.cluster.nodes]
        return all(rows and all("messages" in row for row in rows) for rows in listed)

    async def _confirm_more(self) -> None:
        wanted = self.history.confirmed + STEP_MESSAGES
        await self._wait(lambda: self.history.confirmed >= wanted, "confirmed")


def old_cluster[C: Cluster](cluster: C, release: str) -> C:
    """Let all nodes begin with the program of a release. The first one knows no secret."""
    old = program_or_skip(release)
    for node in cluster.nodes:
        node.program = old
        if release == "0.1.0":
            node.file.write_text(node.file.read_text().replace(_SECRET_LINE, ""))
    return cluster


def set_program(node: Node, wanted: tuple[str, ...], *, holds: bool = False) -> None:
    """For its next start. The last release refuses the setting that holds an upgrade."""
    node.program = wanted
    node.file.write_text(node.file.read_text().replace(HOLD_LINE, "") + (HOLD_LINE if holds else ""))


def start_new(cluster: Cluster, nodes: list[Node]) -> None:
    """Start nodes that are down with the present program, and wait until they serve."""
    for node in nodes:
        node.file.write_text(node.file.read_text().replace(_SECRET_LINE, "") + _SECRET_LINE)
        node.program = PROGRAM
        node.start()
    cluster.wait_ready(nodes)


def store(node: Node) -> None:
    """Leave messages that are ready, and as many that are delayed."""
    delayed = pika.BasicProperties(delivery_mode=2, headers={"x-delay": 3_600_000})
    with connected(node) as channel:
        channel.queue_declare("kept", durable=True)
        channel.confirm_delivery()
        for body in KEPT:
            channel.basic_publish("", "kept", body, pika.BasicProperties(delivery_mode=2))
            channel.basic_publish("", "kept", body, delayed)


def check_upgraded(cluster: Cluster) -> None:
    """Each node runs the present program, has what `store` left, and has nothing to complain of."""

    def states() -> list[tuple[object, ...]]:
        return [
            (status["version"], status["alarms"], queue["ready"], queue["delayed"])
            for status in (node.status() for node in cluster.nodes)
            for queue in status["queues"]
            if queue["name"] == "kept"
        ]

    expected = [(present.__version__, [], len(KEPT), len(KEPT))] * len(cluster.nodes)
    assert wait_for(lambda: states() == expected, READY_S_MAX), states()
    with connected(cluster.nodes[-1]) as channel:
        assert channel.take("kept", len(KEPT), within_s=READY_S_MAX) == KEPT
    assert [node.name for node in cluster.nodes if "Traceback" in node.log()] == []
