"""Runs that stage a story which chance rarely tells. They have the product's bounds, and all checks of a random run."""

from functools import partial

from node.broker.queues import commands
from tests.sim.clients.actors import Consumer, Probe, Publisher
from tests.sim.cluster import SimClient
from tests.sim.limits import Limits
from tests.sim.run import Run

GRACE_MS = 1_000
QUEUE = "q0"


class ScriptedRun(Run):
    """No features, and no faults but damaged rows, the disk faults of its seed, and those of `_play`."""

    def __init__(self, seed: int, *, nodes: int, has_fixed_members: bool, is_calm: bool = False) -> None:
        super().__init__(seed, has_fixed_members=has_fixed_members, nodes=nodes)
        self.limits = Limits(silent_ms_max=GRACE_MS, actor_ms=50)
        self.features = []
        self.is_calm, self.is_upgraded = is_calm, False

    def _wait(self, ms: int) -> None:
        self.world.run(until_ms=self.world.now_ms + ms)


class StaleNode(ScriptedRun):
    """A node stands still while it is assigned messages, and goes on when they have gone to other consumers.

    It is cut off by then: otherwise it would learn of the assignments and of their end in the same turn.
    """

    def __init__(self, seed: int) -> None:
        super().__init__(seed, nodes=3, has_fixed_members=True)

    def _create_clients(self) -> None:
        cores = self.cluster.cores
        leader = cores[1].host.handles[self.groups[QUEUE]].leader
        self._stale = next(node for node in cores if node != leader)
        self.actors += [
            Publisher(self, "publisher", [("", QUEUE, (QUEUE,))], (leader,)),
            *[Consumer(self, f"steady{n}", QUEUE, mode="drain", nodes=(n,)) for n in (leader, self._stale)],
        ]

    def _play(self, events: int) -> None:
        world, node = self.world, self._stale
        self._wait(500)
        world.pause(node)
        self._wait(GRACE_MS // 2)
        world.isolate(node)
        self._wait(2 * GRACE_MS)
        with self._step_of_its_own():
            world.heal()  # only so that it reads what has arrived before the cut
            world.resume(node)
            world.isolate(node)
        self._wait(200)


class OlderDisk(ScriptedRun):
    """Of the two nodes that have the newest messages, one stops, and one comes back with an older disk."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, nodes=3, has_fixed_members=True)

    def _create_clients(self) -> None:
        self.actors.append(Publisher(self, "publisher", [("", QUEUE, (QUEUE,))], (1,)))

    def _play(self, events: int) -> None:
        world = self.world
        self.faults.stop()
        self.faults.copy_disk(2)
        self._wait(GRACE_MS)
        world.isolate(3)
        self._wait(2 * GRACE_MS)
        with self._step_of_its_own():
            world.reconnect(3)
            self.faults.old_disk(2)
            world.crash(1)
        self._wait(2 * GRACE_MS)


class Outage(ScriptedRun):
    """Two of five nodes are down for longer than it takes to replace a single one."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, nodes=5, has_fixed_members=False)
        self.limits.dead_node_ms = 3 * GRACE_MS // 2

    def _create_clients(self) -> None:
        self.actors.append(Publisher(self, "publisher", [("", QUEUE, (QUEUE,))]))

    def _play(self, events: int) -> None:
        self.faults.stop()
        self._wait(GRACE_MS)
        with self._step_of_its_own():
            self.world.crash(4)
            self.world.crash(5)
        self._wait(3 * GRACE_MS)


class RemovedNode(ScriptedRun):
    """A node is replaced behind a partition, which then ends."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, nodes=4, has_fixed_members=False)
        self.limits.dead_node_ms = GRACE_MS

    def _create_clients(self) -> None:
        self.actors.append(Publisher(self, "publisher", [("", QUEUE, (QUEUE,))], (2,)))

    def _play(self, events: int) -> None:
        self.faults.stop()
        self._wait(GRACE_MS)
        self.world.isolate(1)
        self._until(lambda: self.model.roster.has_removed(1), "the node is replaced")
        self._wait(2 * GRACE_MS)
        self.world.heal()
        self._wait(GRACE_MS)
        self.world.reconnect(1)


class StalledDisk(ScriptedRun):
    """The disk of a leader finishes no write for a while. All nodes have clients, and one has no replica."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, nodes=4, has_fixed_members=True)
        self.limits.actor_ms = 200

    def _create_clients(self) -> None:
        for node in self.cluster.cores:
            self.actors += [
                Publisher(self, f"publisher{node}", [("", QUEUE, (QUEUE,))], (node,)),
                Consumer(self, f"steady{node}", QUEUE, mode="drain", nodes=(node,)),
            ]

    def _play(self, events: int) -> None:
        self._wait(500)
        leader = self.cluster.cores[1].host.handles[self.groups[QUEUE]].leader
        with self._step_of_its_own():
            client = SimClient(self.cluster, leader)
        self._wait(100)
        self.world.stall_disk(leader)
        self._wait(100)
        probes = [Probe(self, node, ("", QUEUE, (QUEUE,))) for node in self.cluster.cores if node != leader]
        self.actors += probes
        self._until(lambda: all(probe.confirms for probe in probes), "the other nodes confirm", 5_000)
        self._until(lambda: not client.is_open, "its client is sent away", 10_000)
        self._wait(GRACE_MS)
        self.world.stall_disk(leader, is_stalled=False)


class IdleCluster(ScriptedRun):
    """All groups are quiescent when a node falls silent, and when a command comes for which nobody waits."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, nodes=3, has_fixed_members=True)

    def _create_clients(self) -> None:
        """None: they would wake the groups."""

    def _play(self, events: int) -> None:
        self.faults.stop()
        hosts = {node: core.host for node, core in self.cluster.cores.items()}
        groups = [group for host in hosts.values() for group in host.groups.values()]
        self._until(lambda: all(group.is_quiescent for group in groups), "the groups are quiescent")
        shard = self.groups[QUEUE]
        leader = hosts[1].groups[shard].leader
        with self._step_of_its_own():
            hosts[leader].submit(shard, commands.tick(), is_deferred=True)
        self._wait(GRACE_MS)
        self._until(lambda: all(group.is_quiescent for group in groups), "the groups are quiescent again")
        self.world.pause(leader)
        others = [host.groups[shard] for node, host in hosts.items() if node != leader]
        self._until(lambda: any(group.leads for group in others), "another node leads", 2 * GRACE_MS)
        with self._step_of_its_own():
            self.world.resume(leader)


class CalmFounders(ScriptedRun):
    """Three nodes have three shards, and nothing happens to them."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, nodes=3, has_fixed_members=False, is_calm=True)
        self.shards = 3

    def _play(self, events: int) -> None:
        self.faults.stop()
        self._wait(GRACE_MS)


class CalmDrain(ScriptedRun):
    """One of four nodes is drained while the others have clients, and nothing fails."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, nodes=4, has_fixed_members=False, is_calm=True)

    def _play(self, events: int) -> None:
        self.faults.stop()
        self._wait(500)
        self.cluster.request(1, partial(self.cluster.cores[1].host.membership.drain, names=["n4"]))
        self._until(lambda: self.model.roster.has_removed(4), "the drain ends")


SCRIPTS = {
    "stale": StaleNode,
    "old-disk": OlderDisk,
    "outage": Outage,
    "removed": RemovedNode,
    "stall": StalledDisk,
    "idle": IdleCluster,
    "calm": CalmFounders,
    "drain": CalmDrain,
}
"""By their names in hunt.py."""
