"""A background batch shares the round of the next batch, waits for one tick at most, and holds up nothing."""

import pytest

from cluster.multiraft.host import Host
from tests.cluster.multiraft.hosts import Cluster

GROUP = 1
ACK, MESSAGE = 1, 2


class Scene:
    """A leader and a follower, driven by hand from the moment that the follower has sent a background batch."""

    def __init__(self) -> None:
        self.cluster = cluster = Cluster(1)
        cluster.world.run(until_ms=cluster.world.now_ms + 5000)
        hosts = sorted(cluster.hosts.values(), key=lambda host: host.groups[GROUP].leads)
        self.follower, self.leader = hosts[0], hosts[-1]
        self._last_index = self.leader.groups[GROUP].raft.last_index
        self.follower.directory.submit_background(GROUP, (ACK.to_bytes(8, "big"),))
        self.turn(self.follower)

    def turn(self, host: Host) -> None:
        turn = host.flush(host.clock.now_ms)
        if host is self.follower:
            self.leader.receive(turn.envelopes[self.leader.node])
        self.cluster.world.carry_out(self.cluster.world.nodes[host.node], turn)

    def proposed(self) -> int:
        return self.leader.groups[GROUP].raft.last_index - self._last_index


def test_it_makes_no_round_before_the_next_tick_of_the_leader() -> None:
    scene = Scene()
    scene.turn(scene.leader)
    assert scene.proposed() == 0
    scene.leader.tick(scene.leader.clock.now_ms)
    scene.turn(scene.leader)
    assert scene.proposed() == 1


@pytest.mark.parametrize("origin", ["leader", "follower"])
def test_it_goes_ahead_of_the_next_batch_of_any_node(origin: str) -> None:
    scene = Scene()
    host = getattr(scene, origin)
    host.submit(GROUP, (MESSAGE.to_bytes(8, "big"),))
    scene.turn(host)
    assert scene.proposed() == 2
    scene.cluster.settle(2)
    assert [number for _, _, number in scene.cluster.machines[host.node][GROUP].reports] == [ACK, MESSAGE]


def test_a_barrier_does_not_wait_for_the_tick() -> None:
    scene = Scene()
    scene.follower.handles[GROUP].barrier(7)
    scene.turn(scene.follower)
    assert scene.proposed() == 2


def test_it_goes_ahead_of_the_end_of_its_origin() -> None:
    scene = Scene()
    scene.leader.groups[GROUP].propose_origin_gone(
        scene.follower.node, scene.follower.directory[GROUP].pipeline.epoch
    )
    scene.cluster.settle(2)
    assert [number for _, _, number in scene.cluster.machines[scene.leader.node][GROUP].reports] == [ACK]


def test_it_survives_the_death_of_the_leader_that_holds_it() -> None:
    scene = Scene()
    scene.follower.groups[GROUP].machine.version = scene.leader.groups[GROUP].version
    scene.cluster.world.crash(scene.leader.node)
    scene.cluster.settle(5)
    assert [number for _, _, number in scene.cluster.machines[scene.follower.node][GROUP].reports] == [ACK]


def test_it_is_neither_load_nor_a_sample_of_latency() -> None:
    group = Scene().follower.groups[GROUP]
    assert group.pipeline.pending
    assert not group.pipeline.is_busy
    assert not group.answers.until
