"""Only one member has the state after an entry that is damaged everywhere, and its log is too short to be elected."""

import pytest

from cluster.membership.placement import first_configuration
from cluster.raft.membership import MembershipChange, Operation
from tests.cluster.multiraft.hosts import GROUP, Cluster
from tests.sim.world import SimNode


class Stuck(Cluster):
    """`ahead` has applied the entries at `indexes`, and is then cut off while the other two go on."""

    def __init__(self) -> None:
        super().__init__(seed=1, nodes=4)
        self.run(3_000)
        voters = first_configuration(GROUP, tuple(self.world.nodes), 3).voters
        self.leader = self.hosts[voters[0]].groups[GROUP].leader
        self.ahead, self.third = [node for node in voters if node != self.leader]
        (self.spare,) = set(self.world.nodes) - set(voters)
        for host in self.hosts.values():
            host.membership.tick = lambda _: None  # it would take a change back
        self.write(4)
        self.indexes = [index for index, _, _ in self.machines[self.ahead][GROUP].reports]
        for node in set(self.world.nodes) - {self.ahead}:
            self.world.cut(node, self.ahead)
        self.write(2)
        self.world.on_damage = self._rebuild

    def run(self, ms: int) -> None:
        self.world.run(until_ms=self.world.now_ms + ms)

    def write(self, count: int) -> None:
        for _ in range(count):
            self.submit(self.leader, GROUP)
            self.run(100)

    def change(self, operation: Operation) -> None:
        group = self.hosts[self.leader].groups[GROUP]
        assert group.raft.propose_membership(MembershipChange(((operation, self.spare),)))
        self.write(2)

    def _rebuild(self, sim: SimNode) -> None:
        self.world.crash(sim.id)
        sim.disk.empty(GROUP, first_configuration(GROUP, tuple(self.world.nodes), 3))
        self.world.after(10, lambda: self.world.start(sim.id))

    def damage_and_check_repair(self, *indexes: int) -> None:
        self.write(2)
        reports, stuck = list(self.machines[self.leader][GROUP].reports), (self.leader, self.third)
        for node in (*stuck, self.spare):
            self.world.crash(node)
        for node in self.world.nodes:
            for index in indexes:
                self.world.nodes[node].disk.damage(GROUP, index)
        self.settle(0)
        deadline_ms = self.world.now_ms + 30_000
        for node in (*stuck, self.ahead):
            while self.machines[node][GROUP].reports != reports:
                assert self.world.now_ms < deadline_ms, f"n{node} does not get past the damage"
                self.run(200)
            assert self.hosts[node].groups[GROUP].raft.own_configuration is None


def test_one_damaged_entry() -> None:
    cluster = Stuck()
    cluster.damage_and_check_repair(cluster.indexes[1])


def test_several_damaged_entries() -> None:
    cluster = Stuck()
    cluster.damage_and_check_repair(cluster.indexes[0], cluster.indexes[2])


def test_first_entry_of_a_term() -> None:
    cluster = Stuck()
    cluster.damage_and_check_repair(1)


@pytest.mark.parametrize("changes", [[Operation.ADD_LEARNER], [Operation.ADD_LEARNER, Operation.REMOVE]])
def test_membership_changes_follow_in_the_longer_logs(changes: list[Operation]) -> None:
    cluster = Stuck()
    for operation in changes:
        cluster.change(operation)
    cluster.damage_and_check_repair(cluster.indexes[1])
