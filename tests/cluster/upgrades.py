"""A cluster whose programs are exchanged one by one, and back, while nodes submit commands and fail.

Machines write down by which version they apply each command. So members differ at once where one of them changes its
behaviour earlier or later than the others.
"""

import random
from collections.abc import Iterable
from typing import Any

from cluster.multiraft.host import Host
from cluster.replication.state_machine import ApplyContext, Row
from cluster.replication.version import FIRST
from tests.cluster.multiraft.hosts import GROUPS, Cluster, ListMachine
from tests.sim.world import SimNode, World

NEWER = FIRST + 1
NEW_COMMAND = 1 << 63
"""Only programs that know the newer version understand commands with this bit."""
LATE_ROLLBACK_EVERY = 8
"""Every so many stories begin with a rollback that comes too late, which chance rarely brings about."""


class Machine(ListMachine):
    """Its list also says by which version each command was applied."""

    def __init__(self, node: int, newest: int) -> None:
        super().__init__(node)
        self.newest = newest
        self.ways: list[tuple[int, int]] = []  # index, version

    def blank(self) -> Machine:
        return Machine(self.node, self.newest)

    def understands(self, data: bytes, offset: int) -> bool:
        numbers = [int.from_bytes(data[at : at + 8], "big") for at in range(offset, len(data), 8)]
        return super().understands(data, offset) and (
            self.newest >= NEWER or max(numbers, default=0) < NEW_COMMAND
        )

    def apply(self, meta: ApplyContext, data: bytes, offset: int) -> list[Any]:
        self.ways.append((meta.index, self.version))
        plain = [bytes([data[at] & 0x7F]) + data[at + 1 : at + 8] for at in range(offset, len(data), 8)]
        return super().apply(meta, b"".join(plain), 0)

    def checkpoint(self, *, full: bool) -> list[Row]:
        return [*super().checkpoint(full=full), (b"w", repr(self.ways).encode())]

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        found = dict(rows)
        super().restore(found.items())
        self.ways = eval(found[b"w"]) if found else []


class MixedCluster(Cluster):
    """Three nodes, each with the program that `newest` says: by node, the newest version that it knows."""

    def __init__(self, seed: int = 1) -> None:
        self.newest = {1: FIRST, 2: FIRST, 3: FIRST}
        super().__init__(seed)

    def make_machine(self, sim: SimNode) -> ListMachine:
        return Machine(sim.id, self.newest[sim.id])

    def _start(self, world: World, sim: SimNode) -> Host:
        sim.version, sim.last_words, sim.reached = self.newest[sim.id], "", lambda: 0
        host = super()._start(world, sim)
        sim.reached = lambda: host.upgrade.reached
        return host

    def exchange(self, node: int, version: int) -> None:
        """Stop a node, and start it again with a program that knows this version."""
        self.world.crash(node)
        self.rest(1)
        self.newest[node] = version
        self.world.start(node)

    def rest(self, seconds: int = 4) -> None:
        """Let time pass."""
        self.world.run(until_ms=self.world.now_ms + seconds * 1_000)

    def versions(self) -> set[int]:
        """Those that the groups of running nodes have come to."""
        return {self.machines[node][group].version for node in self.alive() for group in GROUPS}

    def tell(self, node: int) -> None:
        """Submit a command to each group that other members know, a new one where they know those."""
        for group in GROUPS:
            may_be_new = self.machines[node][group].version >= NEWER
            self.submit(node, group, flag=NEW_COMMAND if may_be_new else 0)

    def check(self) -> None:
        """All members have applied the same, and in the same way."""
        super().check()
        for group in GROUPS:
            ways = [self.machines[node][group].ways for node in self.world.nodes]  # type: ignore[attr-defined]
            assert all(way == ways[0] for way in ways), f"group {group} was applied in different ways"


class Upgrades(MixedCluster):
    """A random story of upgrades and rollbacks; `play` raises where something is wrong."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.rng = random.Random(seed)
        self.were_all_new = False
        self.is_rollback_late = seed % LATE_ROLLBACK_EVERY == 5

    def play(self, steps: int = 60) -> None:
        """Exchange programs and fail for a while; then all nodes get the new program, and must agree."""
        if self.is_rollback_late:
            self._roll_back_late()
        for _ in range(steps):
            self.rng.choice((self._tell, self._tell, self._exchange, self._fail, self._save))()
            self.world.run(until_ms=self.world.now_ms + self.rng.choice((5, 200, 2_000)))
            self._judge()
        for node in self.world.nodes:
            self.exchange(node, NEWER)
        self.settle()
        for node in self.world.nodes:
            self.tell(node)
        self.rest()
        assert self.versions() == {NEWER}
        self.check()

    def _roll_back_late(self) -> None:
        """A node goes back to the old program after the version has risen, but before its disk knows that."""
        slow = self.world.nodes[3]
        sync_ms = slow.sync_ms
        self.exchange(1, NEWER)
        self.exchange(2, NEWER)
        self.rest(2)
        slow.sync_ms = (5_000, 5_000)
        self.exchange(3, NEWER)
        self.rest(3)
        self._judge()
        self.world.crash(3, kept=0)
        slow.sync_ms = sync_ms
        self.tell(1)
        self.exchange(3, FIRST)
        self.rest(3)

    def _judge(self) -> None:
        self.were_all_new |= set(self.newest.values()) == {NEWER}
        assert self.were_all_new or self.versions() <= {FIRST}, "the version rose before all nodes knew it"

    def _tell(self) -> None:
        for node in self.alive():
            self.tell(node)

    def _exchange(self) -> None:
        node = self.rng.choice(list(self.world.nodes))
        self.exchange(node, self.rng.choice((FIRST, NEWER, NEWER, NEWER)))

    def _fail(self) -> None:
        node = self.rng.choice(list(self.world.nodes))
        if self.world.nodes[node].process is None:
            self.exchange(node, self.newest[node])
        else:
            self.world.crash(node)

    def _save(self) -> None:
        node = self.rng.choice(list(self.world.nodes))
        if self.world.nodes[node].process is not None:
            for group in self.hosts[node].groups.values():
                group.compactor.request()


class BusyUpgrade(Upgrades):
    """Commands are under way all the time while the version rises."""

    def play(self, steps: int = 2_000) -> None:
        for node in self.world.nodes:
            self.exchange(node, NEWER)
        for _ in range(steps):
            if self.versions() == {NEWER}:
                break
            self.tell(1)
            self.world.run(until_ms=self.world.now_ms + 5)
        self.rest()
        assert self.versions() == {NEWER}
        self.check()


def failure(seed: int, story: type[Upgrades] = Upgrades) -> str:
    """What goes wrong in the story of a seed; empty: nothing."""
    try:
        story(seed).play()
    except Exception as error:  # whatever it is, a planted bug shows
        return f"{type(error).__name__}: {error}"
    return ""
