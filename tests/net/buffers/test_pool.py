"""How the buffers of one direction share their pool."""

import random

import pytest

from node.net.buffers.kernel import BASE_BYTES
from node.net.buffers.pool import GROWTH_FACTOR, IDLE_S, PERIOD_S, Buffer, Pool
from tests.sweeps import sweep

POOL_BYTES = 32 << 20
LARGEST_BYTES = 6 << 20
STEP_S = 0.05


class Peer(Buffer):
    def __init__(self) -> None:
        super().__init__(0.0)
        self.unread_bytes = 0

    def resize(self, size_bytes: int) -> int:
        assert size_bytes >= self.unread_bytes
        return size_bytes

    def held_bytes(self) -> int:
        return self.unread_bytes


class Scene:
    def __init__(self) -> None:
        self.pool, self.now_s = Pool(POOL_BYTES), 10.0

    def send(self, peers: list[Peer], seconds: float) -> None:
        """Each wants as much as the kernel allows."""
        for _ in range(round(seconds / STEP_S)):
            self.now_s += STEP_S
            for peer in peers:
                self.pool.adjust(peer, min(GROWTH_FACTOR * peer.size_bytes, LARGEST_BYTES), self.now_s)
            self.pool.poll(self.now_s)


def peers(count: int) -> list[Peer]:
    return [Peer() for _ in range(count)]


def test_lone_peer_gets_all_that_it_wants_at_once() -> None:
    scene, lone = Scene(), Peer()
    scene.send([lone], 5 * STEP_S)
    assert lone.size_bytes == LARGEST_BYTES


def test_last_step_is_granted_however_small() -> None:
    scene, lone = Scene(), Peer()
    scene.pool.resize(lone, LARGEST_BYTES - 1)
    scene.send([lone], STEP_S)
    assert lone.size_bytes == LARGEST_BYTES


def test_latecomers_get_as_much_as_those_that_took_the_pool() -> None:
    scene, early, late = Scene(), peers(10), peers(90)
    scene.send(early, 3)
    scene.send(early + late, 5)
    sizes = [each.size_bytes for each in early + late]
    assert POOL_BYTES / 200 < min(sizes) <= max(sizes) < POOL_BYTES / 50


def test_idle_peers_give_way_to_steady_traffic() -> None:
    scene, idle, fast = Scene(), peers(300), Peer()
    scene.send(idle, 3)
    scene.send([], IDLE_S)
    scene.send([fast], 3 * PERIOD_S)
    assert fast.size_bytes == LARGEST_BYTES


def test_bursts_take_no_window_from_anybody() -> None:
    scene, idle = Scene(), peers(300)
    scene.send(idle, 3)
    before = [each.size_bytes for each in idle]
    for _ in range(5):
        scene.send([], IDLE_S)
        scene.send(peers(100), PERIOD_S / 2)
    assert [each.size_bytes for each in idle] == before


def test_blocked_peers_keep_their_windows() -> None:
    scene, blocked = Scene(), peers(10)
    scene.send(blocked, 3)
    before = [each.size_bytes for each in blocked]
    for each in blocked:
        each.unread_bytes = 1
    scene.send(peers(10), 3 * IDLE_S)
    assert [each.size_bytes for each in blocked] == before


def test_buffers_follow_a_smaller_limit() -> None:
    scene, busy, idle = Scene(), peers(3), peers(3)
    scene.send(busy + idle, 3)
    scene.pool.bytes_max //= 8
    scene.send(busy, 2 * IDLE_S)
    assert scene.pool.size_bytes <= scene.pool.bytes_max


@pytest.mark.parametrize("seed", sweep(range(5), sample=[0]))
def test_sizes_never_exceed_the_pool_and_return_with_their_sockets(seed: int) -> None:
    scene, present, dice = Scene(), peers(1), random.Random(seed)
    for _ in range(40):
        present += peers(dice.randrange(30))
        scene.send(dice.sample(present, dice.randrange(len(present))), dice.choice([STEP_S, 2 * PERIOD_S]))
        assert sum(each.size_bytes - BASE_BYTES for each in present) == scene.pool.size_bytes <= POOL_BYTES
        if len(present) > 1:
            scene.pool.remove(present.pop(dice.randrange(len(present))))
    for each in present:
        scene.pool.remove(each)
    assert scene.pool.size_bytes == 0
