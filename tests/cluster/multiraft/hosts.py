"""Simulated hosts whose groups replicate simple machines instead of a broker."""

import random
from collections.abc import Iterable, Mapping
from typing import Any

from cluster.membership.placement import first_configuration
from cluster.multiraft.host import Host, HostOptions
from cluster.replication.state_machine import ApplyContext, Row, StateMachine
from cluster.types import TRANSIENT_GROUP_BASE, GroupId
from node.relay.frames import FrameCodec
from tests.rosters import roster_of
from tests.sim.world import SimNode, World

GROUPS = (0, 1, 2)
GROUP = 1


class ListMachine(StateMachine):
    """Appends u64 commands to one list; the command is (origin, number)."""

    version = 1
    is_save_due = is_counting = False

    def __init__(self, node: int) -> None:
        self.node = node
        self.reports: list[tuple[int, int, int]] = []  # (index, origin, number)
        self.gone: list[tuple[int, int]] = []
        self._dirty = False

    def blank(self) -> ListMachine:
        return ListMachine(self.node)

    def understands(self, data: bytes, offset: int) -> bool:
        return (len(data) - offset) % 8 == 0

    def apply(self, meta: ApplyContext, data: bytes, offset: int) -> list[Any]:
        effects = []
        for at in range(offset, len(data), 8):
            number = int.from_bytes(data[at : at + 8], "big")
            self.reports.append((meta.index, meta.origin, number))
            if meta.origin == self.node:
                effects.append(number)
        self._dirty = True
        return effects

    def origin_gone(self, meta: ApplyContext) -> list[Any]:
        self.gone.append((meta.index, meta.origin))
        self._dirty = True
        return []

    def live(self) -> Mapping[int, int]:
        return {}

    def serves(self) -> bool:
        return False

    def take_dead(self) -> list[int]:
        return []

    def checkpoint(self, *, full: bool) -> list[Row]:
        return [(b"s", repr((self.reports, self.gone)).encode())]

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        """Nothing to compare."""
        return {}, 0

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        found = dict(rows)
        self.reports, self.gone = eval(found[b"s"]) if found else ([], [])


class Cluster:
    """Three hosts in a world, each submitting numbers to every group."""

    def __init__(self, seed: int, nodes: int = 3) -> None:
        self.machines: dict[int, dict[int, ListMachine]] = {}
        self.hosts: dict[int, Host] = {}
        self.submitted: dict[tuple[int, int], list[tuple[int, int]]] = {}  # (node, group): (boot, number)
        self.done: dict[tuple[int, int], list[int]] = {}
        self.number = 0
        self.world = World(seed, nodes, self._start)
        for sim in self.world.nodes.values():
            for group in GROUPS:
                sim.disk.form(group, first_configuration(group, tuple(self.world.nodes), 3))
        self.world.on_turn.append(self._on_turn)
        for node in self.world.nodes:
            self.world.start(node)

    def make_machine(self, sim: SimNode) -> ListMachine:
        return ListMachine(sim.id)

    def _start(self, world: World, sim: SimNode) -> Host:
        machines = {GroupId(group): self.make_machine(sim) for group in GROUPS}
        machines[GroupId(TRANSIENT_GROUP_BASE + sim.id)] = self.make_machine(sim)
        self.machines[sim.id] = dict(machines)  # type: ignore[arg-type]
        options = HostOptions(
            sim.id,
            roster_of(len(world.nodes), len(GROUPS) - 1),
            sim.boot,
            election_ticks=10,
            heartbeat_ticks=2,
            version=sim.version,
        )
        draw = random.Random(world.random.random()).randint
        host = Host(options, sim.disk, machines, draw, world.now_ms, frames=FrameCodec())  # type: ignore[arg-type]
        self.hosts[sim.id] = host
        return host

    def _on_turn(self, sim: SimNode, turn: Any) -> None:
        for group, effects in turn.effects:
            self.done.setdefault((sim.id, group), []).extend(effects)

    def submit(self, node: int, group: int, flag: int = 0) -> int:
        self.number += 1
        sim = self.world.nodes[node]
        self.hosts[node].submit(group, ((self.number | flag).to_bytes(8, "big"),))
        self.submitted.setdefault((node, group), []).append((sim.boot, self.number))
        self.world.wake(sim)
        return self.number

    def alive(self) -> list[int]:
        return [node for node, sim in self.world.nodes.items() if sim.process is not None]

    def settle(self, seconds: int = 20) -> None:
        """Heal everything and let the cluster come to rest."""
        world = self.world
        world.heal()
        for node, sim in world.nodes.items():
            world.resume(node)
            if sim.process is None:
                world.start(node)
        for a in world.nodes:
            for b in world.nodes:
                if a != b:
                    world.plan_connect(a, b)
        world.run(until_ms=world.now_ms + seconds * 1000)

    def check(self) -> None:
        """Everywhere the same; each epoch's numbers in order, once; what was reported done is there."""
        for group in GROUPS:
            lists = [self.machines[node][group].reports for node in self.world.nodes]
            assert all(reports == lists[0] for reports in lists), f"group {group} differs"
            for node in self.world.nodes:
                mine = [number for _, origin, number in lists[0] if origin == node]
                assert len(mine) == len(set(mine)), "twice"
                assert mine == sorted(mine), "out of order"
                boots: dict[int, list[int]] = {}
                for boot, number in self.submitted.get((node, group), []):
                    boots.setdefault(boot, []).append(number)
                arrived = set(mine)
                for boot, numbers in boots.items():
                    flags = [number in arrived for number in numbers]
                    if not self.hosts[node].directory[group].pipeline.epoch > (
                        boot << 16
                    ):  # never reset, still alive
                        assert all(flags), f"node {node} group {group} lost {numbers}"
                for number in self.done.get((node, group), []):
                    assert number in arrived, f"{number} was reported done"


class CountingMachine(StateMachine):
    """Counts what it is told, and replies with the index."""

    version = 1
    is_save_due = is_counting = False

    def __init__(self) -> None:
        self.applied = 0
        self.gone: list[int] = []

    def blank(self) -> CountingMachine:
        return CountingMachine()

    def understands(self, data: bytes, offset: int) -> bool:
        return True

    def apply(self, meta: ApplyContext, data: bytes, offset: int) -> list[Any]:
        self.applied += len(data) - offset
        return [meta.index] if len(data) > offset else []

    def origin_gone(self, meta: ApplyContext) -> list[Any]:
        self.gone.append(meta.origin)
        return []

    def live(self) -> Mapping[int, int]:
        return {}

    def serves(self) -> bool:
        return False

    def take_dead(self) -> list[int]:
        return []

    def checkpoint(self, *, full: bool) -> list[Row]:
        return []

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        """Nothing to compare."""
        return {}, 0

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        pass


def with_learners(cluster: Cluster) -> Cluster:
    """No placement is carried out, so each node keeps the replicas that a new cluster begins with."""
    for host in cluster.hosts.values():
        host.membership.tick = lambda _now_ms: None  # type: ignore[assignment, method-assign]
    return cluster


def with_leader() -> tuple[Cluster, int]:
    cluster = with_learners(Cluster(seed=1, nodes=4))
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    return cluster, cluster.hosts[1].groups[GROUP].leader
