"""The planner, the swaps and the moves of queues even out the disks together, and come to rest."""

import random
from collections import Counter
from dataclasses import replace
from statistics import mean

import pytest

from cluster.membership import planner, roster_changes, swaps
from cluster.membership.disk_shares import DiskShares
from cluster.membership.usage import Disk, Usage
from cluster.roster import Profile, Roster
from node.control.queue_moves import explanation
from node.control.queue_moves.disk_balance import Backlog, Choice, Obstacle, choose_disk_moves
from tests.rosters import roster_of, with_active
from tests.sweeps import sweep

GIB = 1 << 30
DISK = 96 * GIB
STEPS_MAX = 200


class Model:
    """Three nodes with queues of these sizes. What a queue leaves behind is freed only when nothing else happens."""

    def __init__(self, sizes: list[int], *, shards: int = 16, used: int = 1, reserve: int = 10 * GIB) -> None:
        self.roster = roster_of(3, shards)
        self.disks = dict.fromkeys(self.roster.node_names, DISK)
        self.reserve = reserve
        self.backlogs = [Backlog(uid, size) for uid, size in enumerate(sizes)]
        self.homes = [1 + uid % used for uid in range(len(sizes))]
        self.rates = [0] * len(sizes)
        self.dead: Counter[int] = Counter()
        self.recently_low_members: frozenset[int] = frozenset()
        self.received = 0  # bytes, by all nodes

    def join(self, *disks: int, processes: int = 1) -> Model:
        for disk in disks:
            name = f"n{len(self.disks) + 1}"
            self.disks[name] = disk
            self.roster = with_active(self.roster, name, *[f"{name}+{n}" for n in range(2, processes + 1)])
            self._plan(self.usage())
        return self

    def settle(self) -> Model:
        for _ in range(STEPS_MAX):
            usage = self.usage()
            if self._plan(usage) or self._swap(usage) or self._move(usage):
                continue
            if not self.dead and self.recently_low_members == usage.evacuating:
                return self
            self.recently_low_members, self.dead = (
                self.recently_low_members if self.dead else frozenset(),
                Counter(),
            )
        raise AssertionError("no rest")

    def usage(self) -> Usage:
        roster, nothing = self.roster, dict.fromkeys(range(1, self.roster.shard_count + 1), 0)
        usage = Usage(load=dict(nothing), live=dict(nothing))
        for backlog, home, rate in zip(self.backlogs, self.homes, self.rates, strict=True):
            usage.live[home] += backlog.size_bytes
            usage.load[home] += rate
        usage.stored = {gid: size + self.dead[gid] + 4096 for gid, size in usage.live.items()}
        own: Counter[int] = Counter()
        for gid, size in usage.stored.items():
            own.update(dict.fromkeys(roster.placements[gid].voters, size))
        for node, member in roster.members.items():
            name = member.profile.node_name
            free = self.disks[name] - sum([own[each.id] for each in roster.processes_of(name)])
            assert free + self.reserve >= 0, f"{name} overflows"
            usage.free[node] = max(free, 0)
            usage.disks[node] = Disk(own[node], max(own[node] + free, 0), free + self.reserve)
        usage.evacuating = frozenset([node for node, free in usage.free.items() if not free])
        usage.recently_low_members = self.recently_low_members = self.recently_low_members | usage.evacuating
        return usage

    def fills(self) -> list[float]:
        shares = DiskShares(self.roster, self.usage())
        return [shares.held[name] / disk for name, disk in self.disks.items()]

    def choice(self, gid: int, usage: Usage) -> Choice:
        return choose_disk_moves(
            self.roster, usage, gid, [b for b in self.backlogs if self.homes[b.uid] == gid]
        )

    def why(self) -> str:
        usage = self.usage()
        usage.obstacles = {gid: self.choice(gid, usage).obstacle for gid in usage.live}
        return " ".join(explanation.explain_disks(self.roster, usage))

    def _plan(self, usage: Usage) -> bool:
        roster = self.roster
        voting = {gid: each.voters for gid, each in enumerate(roster.placements)}
        placements = planner.plan(roster, roster.members.keys() - usage.evacuating, voting, usage)
        return self._adopt(
            planner.add_and_regroup_shards(replace(roster, placements=placements), voting, usage), usage
        )

    def _swap(self, usage: Usage) -> bool:
        is_calm = not usage.evacuating and not any(each.departure for each in self.roster.members.values())
        return is_calm and self._adopt(swaps.swap(self.roster, usage), usage)

    def _adopt(self, roster: Roster, usage: Usage) -> bool:
        before, self.roster = self.roster, roster
        for gid, size in usage.live.items():
            self.received += size * len({*roster.placements[gid].voters} - {*before.placements[gid].voters})
        return roster != before

    def _move(self, usage: Usage) -> bool:
        for gid in sorted(usage.live, key=usage.size_of, reverse=True):
            if targets := self.choice(gid, usage).targets:
                for uid, target in targets.items():
                    self.homes[uid] = target
                    self.dead[gid] += self.backlogs[uid].size_bytes
                    self.received += 3 * self.backlogs[uid].size_bytes
                return True
        return False


def full(queues: int = 24, **options: int) -> Model:
    return Model([DISK // queues] * queues, **options)


@pytest.mark.parametrize(("shards", "processes"), [(16, 1), (16, 2), (1, 1)])
def test_three_new_nodes_take_half_and_nothing_is_copied_twice(shards: int, processes: int) -> None:
    model = full(shards=shards).join(DISK, DISK, DISK, processes=processes).settle()
    assert model.fills() == [0.5] * 6 and model.received == 3 * DISK // 2
    assert model.why() == explanation.DISKS_EVEN_TEXT


@pytest.mark.each_choice
@pytest.mark.parametrize("used", [1, 3, 16])
@pytest.mark.parametrize("disks", [(1,), (1, 1), (1, 1, 1), (0.5, 1, 2), (4, 4, 4), (1,) * 6], ids=str)
def test_new_nodes_end_the_alarm(disks: tuple[float, ...], used: int) -> None:
    model = full(used=used).join(*[int(each * DISK) for each in disks]).settle()
    assert not model.usage().evacuating
    assert max(model.fills()) <= 1.25 * 3 / (3 + sum(disks)), model.why()


@pytest.mark.parametrize("joining", [1, 2, 3])
def test_new_nodes_get_their_share_before_any_alarm(joining: int) -> None:
    model = Model([2 * GIB] * 24).join(*[DISK] * joining).settle()
    assert max(model.fills()) <= 1.25 * mean(model.fills())
    assert model.received <= 3 * 48 * GIB


def test_shard_that_fits_nowhere_leaves_a_drained_node_in_parts() -> None:
    model = Model([2 * GIB] * 24).join(30 * GIB, 30 * GIB)
    model.roster = roster_changes.drain(model.roster, ["n3"], {})
    assert all(3 not in each.voters for each in model.settle().roster.placements)


def test_small_difference_moves_nothing() -> None:
    model = Model([GIB // 16] * 24).join(DISK, DISK, DISK).settle()
    assert set(model.homes) == {1}


def test_queues_keep_their_zones_unless_a_disk_is_full() -> None:
    for size, is_moved in ((2 * GIB, False), (4 * GIB, True)):
        model = Model([size] * 24)
        model.roster = full().join(DISK, DISK, DISK).roster
        model.disks = dict.fromkeys(model.roster.node_names, DISK)
        for node, zone in enumerate("abcddd", 1):
            model.roster = roster_changes.set_profile(model.roster, node, Profile(f"n{node}", zone=zone))
        assert bool(model.choice(1, model.usage()).targets) == is_moved


def test_operator_learns_what_is_in_the_way() -> None:
    assert "so large" in full(1).join(DISK, DISK, DISK).settle().why()
    assert "add nodes until 3 have room" in full(reserve=GIB).join(DISK).settle().why()
    assert full().join(GIB).settle().why() == explanation.ALL_FULL_TEXT
    for obstacle, words in (
        (Obstacle.SHARED, "fanout"),
        (Obstacle.BOUND, "sessions"),
        (Obstacle.PLACED, "operator"),
        (Obstacle.SPLIT, "colocation group"),
    ):
        model = full().join(DISK, DISK, DISK)
        model.backlogs = [each._replace(obstacle=obstacle) for each in model.backlogs]
        assert words in model.settle().why() and not model.received


@pytest.mark.parametrize("obstacle", [Obstacle.SHARED, Obstacle.BOUND])
def test_fullest_disk_with_much_room_gets_no_advice_to_make_room(obstacle: Obstacle) -> None:
    model = Model([DISK // 4 // 24] * 24).join(DISK, DISK, DISK)
    model.backlogs = [each._replace(obstacle=obstacle) for each in model.backlogs]
    why = model.settle().why()
    assert "fullest disks" in why and why.endswith(explanation.ENOUGH_ROOM_TEXT) and "add nodes" not in why


def drawn(seed: int) -> Model:
    rng = random.Random(seed)
    weights = [rng.lognormvariate(0, rng.choice((0.1, 1.5))) for _ in range(rng.choice((3, 24, 100)))]
    total, shards = rng.choice((0.2, 0.6, 0.95, 1.01)) * DISK, rng.choice((3, 16))
    model = Model(
        [int(total * each / sum(weights)) for each in weights], shards=shards, used=rng.choice((1, 3))
    )
    model.rates = [rng.choice((0, 0, 0, 20_000)) for _ in weights]
    for _ in range(2):
        disks = [rng.choice((DISK // 2, DISK, DISK, 2 * DISK)) for _ in range(rng.randint(1, 3))]
        model.join(*disks, processes=rng.choice((1, 1, 2))).settle()
    return model


@pytest.mark.parametrize("seed", [197, 1392, 1957, 4453])
def test_spillover_shard_and_other_shards_do_not_chase_each_other(seed: int) -> None:
    """In 197 and 1392 a large shard could even out the votes. In the others, overfull nodes are equally full."""
    model = drawn(seed)
    assert model.received <= 2 * 3 * sum([each.size_bytes for each in model.backlogs])


@pytest.mark.parametrize("seed", sweep([*range(300), 2035, 3457], sample=[*range(6), 2035, 3457]))
def test_any_cluster_comes_to_rest_and_says_why(seed: int) -> None:
    """While a node is overfull, a swap for the load could undo a move of queues in 2035, and a plan in 3457."""
    model = drawn(seed)
    assert model.received <= 4 * 3 * sum([each.size_bytes for each in model.backlogs])
    assert model.why() != explanation.MEASURING_TEXT
