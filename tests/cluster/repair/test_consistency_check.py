"""Replicas that have become different find it out by themselves, and know which one is wrong if it can be known."""

from typing import Any

import pytest

from cluster.replication.checksums import Divergence
from tests.cluster.multiraft.hosts import Cluster
from tests.sim.world import SimNode

GROUP = 1
COMPARE_MS = 1_000


@pytest.fixture(autouse=True)
def often(monkeypatch: pytest.MonkeyPatch) -> None:
    """A minute has 1,200 ticks."""
    monkeypatch.setattr("cluster.repair.consistency_check.COMPARE_MS", COMPARE_MS)
    monkeypatch.setattr("cluster.repair.consistency_check.FIRST_CHECK_DELAY_MS", 100)


class Compared(Cluster):
    """Hosts that have compared their states once; notes what they say of it."""

    def __init__(self) -> None:
        super().__init__(seed=1)
        self.found: dict[int, list[Divergence]] = {node: [] for node in self.world.nodes}
        self.begins: list[int] = []
        self.doomed = 0  # this node's process ends when a divergence is found
        self.world.on_turn.append(self._note)
        self.run(4_000)

    def _note(self, sim: SimNode, turn: Any) -> None:
        self.found[sim.id] += turn.divergences
        if turn.divergences and self.doomed:
            self.world.crash(self.doomed)
        if turn.resync:
            self.begins.append(sim.id)
            self.world.crash(sim.id)

    def run(self, ms: int) -> None:
        """Let time pass."""
        self.world.run(until_ms=self.world.now_ms + ms)

    def drift(self, *nodes: int) -> None:
        """Have the machines of some nodes come to checksums of their own for the thing 8."""
        for machines in self.machines.values():
            machines[GROUP].checksums = lambda start, size: ({7: 1, 8: 0}, 0)  # type: ignore[method-assign]
        for node in nodes:
            sums = {7: 1, 8: node}
            self.machines[node][GROUP].checksums = lambda start, size, sums=sums: (sums, 0)  # type: ignore[method-assign]

    def compare(self) -> None:
        """Have something applied and compared."""
        self.submit(1, GROUP)
        self.run(COMPARE_MS + 1_500)

    def indexes(self) -> list[int]:
        """How far each replica of the group has come."""
        return [host.groups[GROUP].applied for host in self.hosts.values()]


def test_replicas_that_are_the_same_say_nothing() -> None:
    """And a group in which nothing happens is not compared again: an idle cluster stays idle."""
    hosts = Compared()
    hosts.compare()
    before = hosts.indexes()
    hosts.run(3 * COMPARE_MS)
    assert hosts.indexes() == before
    assert not any(hosts.found.values())


@pytest.mark.parametrize("wrong", [1, 2, 3])
def test_replica_against_a_majority_is_wrong_and_resyncs(wrong: int) -> None:
    """Whether it leads the group or not. All nodes see it, and the others have no doubt about themselves."""
    hosts = Compared()
    hosts.drift(wrong)
    hosts.compare()
    for found in hosts.found.values():
        assert [(one.wrong, one.entities) for one in found] == [((wrong,), (8,))]
    assert hosts.begins == [wrong]


def test_replicas_without_a_majority_are_left_to_people() -> None:
    """Three that say three things: nobody is taken for wrong, nobody gives up its store."""
    hosts = Compared()
    hosts.drift(1, 2, 3)
    hosts.compare()
    hosts.compare()
    for found in hosts.found.values():
        assert [(one.sides, one.wrong) for one in found] == [(((1,), (2,), (3,)), ())]  # told once
    assert hosts.begins == []


def test_two_replicas_wait_for_the_third_to_judge_them() -> None:
    """While it is down they differ and cannot tell who is right; when it is back the wrong one is named."""
    hosts = Compared()
    hosts.world.crash(3)
    hosts.run(2_000)
    hosts.drift(2)
    hosts.compare()
    assert [(one.sides, one.wrong) for one in hosts.found[1]] == [(((1,), (2,)), ())]
    assert hosts.begins == []
    hosts.world.start(3)
    hosts.drift(2)
    hosts.run(2_000)
    hosts.compare()
    assert hosts.found[1][-1].wrong == (2,)
    assert hosts.begins == [2]


def test_a_wrong_replica_stays_while_another_node_is_down() -> None:
    """It may have what nobody else who is up has."""
    hosts = Compared()
    hosts.drift(2)
    hosts.doomed = 3
    hosts.compare()
    assert hosts.found[2][-1].wrong == (2,)
    assert hosts.begins == []
    hosts.doomed = 0
    hosts.world.start(3)
    hosts.drift(2)
    hosts.run(2_000)
    assert hosts.begins == [2]


def test_a_disagreement_is_over_when_a_later_comparison_finds_none() -> None:
    """The alarm goes by itself."""
    hosts = Compared()
    hosts.drift(1, 2, 3)
    hosts.compare()
    assert len(list(hosts.hosts[1].consistency_check.divergences)) == 1
    for node in hosts.world.nodes:
        del hosts.machines[node][GROUP].checksums  # type: ignore[attr-defined]
    hosts.compare()
    hosts.compare()
    hosts.compare()
    assert list(hosts.hosts[1].consistency_check.divergences) == []


def test_logs_that_differ_are_found_though_the_states_are_the_same() -> None:
    """A state machine never sees the bodies of messages."""
    hosts = Compared()
    hosts.hosts[2].groups[GROUP].rolling_hash.value ^= 1
    hosts.compare()
    assert hosts.found[1][0].wrong == (2,)


def test_a_log_of_unknown_history_is_compared_from_now_on() -> None:
    """As it is with a data directory of a version that kept no checksum of the log."""
    hosts = Compared()
    hosts.hosts[2].groups[GROUP].rolling_hash.value = 0
    hosts.compare()
    hosts.compare()
    assert not any(hosts.found.values())
    assert len({host.groups[GROUP].rolling_hash.value for host in hosts.hosts.values()} - {0}) == 1
