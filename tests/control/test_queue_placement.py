"""Which shard a new queue gets, which queues move, and that the moves come to rest."""

import random
from collections import Counter
from collections.abc import Iterable

import pytest

from cluster.roster import Roster
from node.control.queue_placement import (
    MOVES_MAX,
    PACKED_BYTES_MAX,
    PACKED_QUEUES_MAX,
    SCATTER_ALLOWANCE,
    QueuePlacement,
    choose,
    choose_moves,
    packing_target,
)
from tests.cluster.membership.plans import refined
from tests.node.parts import groups_of, handles_of, membership_of
from tests.rosters import roster_of, with_active
from tests.sim.cluster import SimCluster
from tests.sim.steps import client_of, placed, ready_cluster, record_of, step

NINE = refined(roster_of(9, 16))
PROCESSES = refined(with_active(roster_of(1, 16), "n1+2", "n1+3", "n1+4"))


def shards_of(roster: Roster, declarers: Iterable[int], *, is_among_first: bool = False) -> list[int]:
    """The shard of each queue that clients of these members declare, one after the other."""
    counts = dict.fromkeys(range(1, roster.shard_count + 1), 0)
    chosen = []
    for node in declarers:
        shard = choose(roster, node, counts, list(counts), is_among_first=is_among_first)
        counts[shard] += 1
        chosen.append(shard)
    return chosen


def leaders(roster: Roster, declarers: Iterable[int], *, is_among_first: bool = False) -> list[int]:
    return [
        roster.placements[shard].leader
        for shard in shards_of(roster, declarers, is_among_first=is_among_first)
    ]


def test_each_process_of_a_node_packs_its_queues_and_keeps_them_packed() -> None:
    counts = dict.fromkeys(range(1, PROCESSES.shard_count + 1), 0) | Counter(shards_of(PROCESSES, [1] * 60))
    used = [shard for shard, count in counts.items() if count]
    assert len({PROCESSES.placements[shard].leader for shard in used}) == len(used) == 4
    moved = [choose_moves(PROCESSES, shard, counts, iter(range(60))) for shard in used]
    assert sum(map(len, moved)) <= 4


def test_queues_of_one_client_spread_over_all_nodes() -> None:
    assert sorted(Counter(leaders(NINE, [4] * 18)).values()) == [1, 2, 2, 2, 2, 2, 2, 2, 3]
    many = Counter(leaders(NINE, [4] * 900))
    assert many.pop(4) == 125 and set(many.values()) == {96, 97}


def test_clients_on_all_nodes_keep_their_queues() -> None:
    few_each = [node for node in NINE.members for _ in range(3)]
    in_turns = list(NINE.members) * 20
    assert leaders(NINE, few_each + in_turns) == few_each + in_turns


def test_burst_of_declarations_on_all_nodes_stays_with_its_clients() -> None:
    cluster = placed(4, 4)
    clients = {node: client_of(cluster, node) for node in cluster.cores}
    for number in range(8):
        for node, client in clients.items():
            client.amqp.declare(1, f"q{node}.{number}")
            step(cluster, client, 30)
            assert cluster.roster.placements[record_of(cluster, f"q{node}.{number}").group].leader == node


@pytest.mark.parametrize("seed", range(5))
def test_clients_that_the_kernel_has_scattered_keep_their_first_queues(seed: int) -> None:
    declarers = random.Random(seed).choices(list(PROCESSES.members), k=60)
    assert leaders(PROCESSES, declarers, is_among_first=True) == declarers


def test_first_queues_spread_too_if_all_clients_are_in_one_place() -> None:
    assert leaders(PROCESSES, [1] * 400, is_among_first=True).count(1) <= 125 + SCATTER_ALLOWANCE
    assert leaders(NINE, [4] * 18, is_among_first=True) == leaders(NINE, [4] * 18)


def test_three_nodes_spread_only_many_queues() -> None:
    chosen = leaders(roster_of(3, 16), [2] * 150)
    assert set(chosen[:64]) == {2}
    assert Counter(chosen) == {1: 43, 2: 64, 3: 43}


@pytest.mark.parametrize("declarers", [[2] * 1000, [1, 2, 3] * 333], ids=["at one node", "at all nodes"])
def test_three_nodes_pack_their_queues_into_a_shard_each(declarers: list[int]) -> None:
    assert len(set(shards_of(roster_of(3, 16), declarers))) == 3


def test_packed_shards_fill_one_after_the_other_and_then_evenly() -> None:
    chosen = shards_of(roster_of(1, 4), [1] * (4 * PACKED_QUEUES_MAX + 8))
    assert chosen == sorted([1, 2, 3, 4] * PACKED_QUEUES_MAX) + [1, 2, 3, 4] * 2


@pytest.mark.parametrize(("each", "shards"), [(2, 9), (4, 9), (5, 18), (9, 27)])
def test_larger_cluster_packs_a_few_queues_and_no_move_undoes_that(each: int, shards: int) -> None:
    homes = shards_of(NINE, list(NINE.members) * each)
    assert len(set(homes)) == shards
    assert settle(homes) == 0


def test_packed_queues_spread_evenly_over_the_leaders_of_a_grown_cluster() -> None:
    homes = [1, 2, 3] * 6
    settle(homes)
    assert Counter(NINE.placements[home].leader for home in homes) == dict.fromkeys(NINE.members, 2)


def pack(roster: Roster, counts: dict[int, int], large: frozenset[int] = frozenset()) -> int:
    """Move one queue at a time until no shard wants to. Returns the number of moves."""
    for moves in range(10_000):
        wanted = [
            (source, target) for source in counts if (target := packing_target(roster, source, counts, large))
        ]
        if not wanted:
            return moves
        counts[wanted[-1][0]] -= 1
        counts[wanted[-1][1]] += 1
    raise AssertionError("no rest")


@pytest.mark.parametrize(("each", "shards"), [(1, 3), (80, 3), (200, 7), (251, 16)])
def test_spread_queues_are_packed_and_keep_their_leaders(each: int, shards: int) -> None:
    roster = roster_of(3, 16)
    counts = dict.fromkeys(range(1, 17), each)
    shares = Counter(roster.placements[shard].leader for shard in Counter(counts).elements())
    assert pack(roster, counts) == each * (16 - shards)
    assert len([count for count in counts.values() if count]) == shards
    assert Counter(roster.placements[shard].leader for shard in Counter(counts).elements()) == shares


@pytest.mark.parametrize("queues", [5, 200, 2_000])
def test_packing_leaves_new_queues_where_they_were_placed(queues: int) -> None:
    roster = roster_of(3, 16)
    assert pack(roster, dict.fromkeys(range(1, 17), 0) | Counter(shards_of(roster, [2] * queues))) == 0


def test_no_queue_is_packed_into_a_large_shard() -> None:
    counts = {1: 9, 2: 2, 3: 1}
    pack(roster_of(1, 3), counts, frozenset((1,)))
    assert counts == {1: 9, 2: 3, 3: 0}


def test_shard_with_a_large_backlog_gets_no_new_queue() -> None:
    cluster = SimCluster(1, nodes=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 4000)
    core = cluster.cores[1]
    first = core.place("/", "a")
    assert core.place("/", "b") == first
    membership_of(core).lifecycle.usage.stored[first] = PACKED_BYTES_MAX
    assert core.place("/", "c") != first


def test_stream_avoids_the_shards_that_store_much_more_than_another() -> None:
    core = ready_cluster().cores[1]
    own = core.place("/", "a")
    assert core.place("/", "b", is_stream=True) == own
    stored, smallest = membership_of(core).lifecycle.usage.stored, own % 3 + 1
    stored |= dict.fromkeys(core.shards, 9 * PACKED_BYTES_MAX) | {smallest: 8 * PACKED_BYTES_MAX}
    assert (core.place("/", "c"), core.place("/", "d", is_stream=True)) == (own, smallest)


def test_shard_without_a_leader_or_behind_in_version_is_the_last_choice() -> None:
    core = ready_cluster().cores[1]
    placement, groups = (
        QueuePlacement(handles_of(core), membership_of(core), core.metadata),
        groups_of(core),
    )
    groups[1].raft.leader = 0
    groups[2].machine.version -= 1
    assert {placement.choose_shard("/", f"q{n}") for n in range(9)} == {3}
    groups[3].raft.leader = 0
    assert placement.choose_shard("/", "q") == 2


def settle(homes: list[int], stuck: frozenset[int] = frozenset()) -> int:
    """Move queues until no shard wants to. `homes`: the shard of each, by uid. Returns the number of moves."""
    shards, moves = range(1, NINE.shard_count + 1), 0
    while moves < 10_000:
        before = moves
        for source in shards:
            movable = (uid for uid, home in enumerate(homes) if home == source and uid not in stuck)
            chosen = choose_moves(NINE, source, {gid: homes.count(gid) for gid in shards}, movable)
            assert len(chosen) <= MOVES_MAX
            for uid, target in chosen.items():
                homes[uid] = target
            moves += len(chosen)
        if moves == before:
            return moves
    raise AssertionError("no rest")


@pytest.mark.parametrize(("queues", "counts"), [(16, {1}), (27, {1, 2}), (160, {5, 6, 7})])
def test_new_shards_get_their_share(queues: int, counts: set[int]) -> None:
    homes = [1 + uid % 16 for uid in range(queues)]
    assert settle(homes) <= queues * 11 / 27
    assert set(Counter(homes).values()) <= counts


def test_moved_queues_go_to_the_members_that_lead_the_fewest() -> None:
    homes = [1] * 9
    settle(homes)
    assert {NINE.placements[home].leader for home in homes} == set(NINE.members)


@pytest.mark.parametrize("seed", range(20))
def test_moves_come_to_rest(seed: int) -> None:
    rng = random.Random(seed)
    count = rng.randint(1, 200)
    homes = [rng.randint(1, rng.randint(1, NINE.shard_count)) for _ in range(count)]
    assert settle(homes, frozenset(rng.sample(range(count), count // 4))) <= 2 * count
