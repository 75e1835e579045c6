"""Where busy queues go, and that their moves come to rest, also beside swaps."""

import random
from collections import Counter
from dataclasses import replace

import pytest

from cluster.membership.swaps import swap
from cluster.membership.usage import Usage
from cluster.roster import Roster
from node.control.queue_moves.busy_queues import BusyQueue, QueueBalancer
from node.control.queue_moves.traffic import BUSY_WINDOWS_MIN, Traffic
from node.control.queue_placement import PACKED_BYTES_MAX
from tests.cluster.membership.plans import refined, usage_of
from tests.rosters import roster_of
from tests.sweeps import sweep

NINE = refined(roster_of(9, 16))
LOAD = 10_000


def shard_of(leader: int, roster: Roster = NINE) -> int:
    return next(gid for gid, place in enumerate(roster.placements) if gid and place.leader == leader)


def queue(uid: int, shard: int, publishers: list[int], consumers: list[int], load: int = LOAD) -> BusyQueue:
    sides = [{node: load / len(nodes) for node in nodes} for nodes in (publishers, consumers)]
    return BusyQueue(uid, shard, load, [Traffic(*sides)] * BUSY_WINDOWS_MIN)


def measured(queues: list[BusyQueue], roster: Roster = NINE) -> Usage:
    load: Counter[int] = Counter()
    for each in queues:
        load[each.shard] += int(each.load)
    return usage_of(roster, load)


def moves(queues: list[BusyQueue], source: int, usage: Usage, roster: Roster = NINE) -> dict[int, int]:
    leader = roster.placements[source].leader
    led = [each for each in queues if roster.placements[each.shard].leader == leader]
    return QueueBalancer(roster, usage, led).choose_moves(
        source, [each for each in led if each.shard == source]
    )


def at_rest(queues: list[BusyQueue], roster: Roster = NINE) -> tuple[list[int], int]:
    """The leader of each queue once nothing moves or is swapped any more, and how many moves that took."""
    moved = 0
    for _ in range(20 * len(queues)):
        usage = measured(queues, roster)
        sources = sorted({each.shard for each in queues})
        if chosen := next(filter(None, (moves(queues, gid, usage, roster) for gid in sources)), None):
            moved += len(chosen)
            for uid, gid in chosen.items():
                queues[uid] = queues[uid]._replace(shard=gid, last_placement=roster.placements[gid])
        elif (swapped := swap(roster, usage)) != roster:
            roster = swapped
        else:
            return [roster.placements[each.shard].leader for each in queues], moved
    raise AssertionError("no rest")


def test_queue_goes_to_its_publisher_and_to_the_busiest_shard_there() -> None:
    far = queue(0, shard_of(1), [5], [6])
    busiest = max(gid for gid, place in enumerate(NINE.placements) if place.leader == 5)
    assert moves([far], far.shard, usage_of(NINE, {far.shard: LOAD, busiest: 100})) == {0: busiest}


def test_queue_with_publishers_everywhere_goes_to_a_replica_at_its_consumer() -> None:
    (leader,), moved = at_rest([queue(0, shard_of(1), list(NINE.members), [8])])
    assert moved == 1 and 8 in NINE.placements[shard_of(leader)].voters


@pytest.mark.parametrize(
    ("publishers", "consumers"), [([1], [9]), ([1, 5], [1, 5]), (list(NINE.members), list(NINE.members))]
)
def test_queue_stays_for_little_gain(publishers: list[int], consumers: list[int]) -> None:
    assert at_rest([queue(0, shard_of(1), publishers, consumers)]) == ([1], 0)


def test_clients_must_have_stayed() -> None:
    before, now = queue(0, shard_of(1), [9], [9]), queue(0, shard_of(1), [5], [5])
    arrived = now._replace(windows=[before.windows[0], *now.windows[1:]])
    assert not moves([arrived], now.shard, measured([now]))


def test_busy_queues_of_one_shard_spread_although_all_clients_are_there() -> None:
    leaders, _ = at_rest([queue(uid, shard_of(1), [1], [1]) for uid in range(4)])
    assert len(set(leaders)) == 4


def test_queues_with_little_load_stay_together() -> None:
    assert at_rest([queue(uid, shard_of(1), [1], [1], load=500) for uid in range(4)]) == ([1] * 4, 0)


def test_clients_on_one_node_do_not_draw_all_queues_there() -> None:
    leaders, _ = at_rest([queue(uid, shard_of(uid % 9 + 1), [1], [1]) for uid in range(36)])
    assert max(Counter(leaders).values()) <= 6


def test_evenly_spread_clients_get_their_queues() -> None:
    publishers = random.Random(1).sample([*NINE.members] * 2, 18)
    queues = [queue(uid, shard_of(uid % 9 + 1), [node], [node]) for uid, node in enumerate(publishers)]
    assert at_rest(queues)[0] == publishers


def test_queue_waits_until_the_load_of_its_next_leader_is_known() -> None:
    far = queue(0, shard_of(1), [5], [5])
    balancer = QueueBalancer(NINE, measured([far]), [far], [(shard_of(2), shard_of(5))])
    assert not balancer.choose_moves(far.shard, [far])
    assert balancer.follows_clients(far), "no other move takes it meanwhile"


@pytest.mark.parametrize(("load", "is_moved"), [(LOAD // 10, True), (3 * LOAD, False)])
def test_leader_that_gives_a_queue_away_takes_one_if_it_had_room_even_before(
    load: int, is_moved: bool
) -> None:
    far, leaving = queue(0, shard_of(1), [5], [5]), queue(1, shard_of(5), [2], [2], load=load)
    balancer = QueueBalancer(NINE, measured([far, leaving]), [far], [(leaving.shard, shard_of(2))])
    assert balancer.choose_moves(far.shard, [far]) == ({0: leaving.shard} if is_moved else {})


def test_queue_does_not_follow_again_after_a_swap_has_taken_its_shard_away() -> None:
    swapped = queue(0, shard_of(1), [5], [5])._replace(last_placement=NINE.placements[shard_of(5)])
    assert not moves([swapped], swapped.shard, measured([swapped]))
    reconnected = swapped._replace(windows=queue(0, 0, [9], [9]).windows)
    assert moves([reconnected], swapped.shard, measured([swapped]))


def test_queue_avoids_fewer_zones_low_disks_and_large_shards() -> None:
    far, voters = queue(0, shard_of(1), [5], [5]), NINE.placements[shard_of(5)].voters
    usage = measured([far])
    members = {
        node: replace(each, profile=replace(each.profile, zone="a" if node in voters else each.name))
        for node, each in NINE.members.items()
    }
    large = {gid: PACKED_BYTES_MAX for gid, place in enumerate(NINE.placements) if place.voters == voters}
    assert moves([far], far.shard, usage)
    assert not moves([far], far.shard, usage, replace(NINE, members=members))
    assert not moves([far], far.shard, replace(usage, recently_low_members=frozenset(voters[:1])))
    assert not moves([far], far.shard, replace(usage, stored=large))


@pytest.mark.parametrize("seed", sweep(range(200), sample=range(8)))
def test_moves_and_swaps_come_to_rest(seed: int) -> None:
    rng = random.Random(seed)
    roster = refined(roster_of(rng.randint(4, 9), 16))
    nodes = rng.sample([*roster.members], rng.randint(1, len(roster.members)))
    shards = rng.sample(range(1, roster.shard_count + 1), rng.choice((1, 3, roster.shard_count)))
    queues = [
        queue(
            uid,
            rng.choice(shards),
            rng.choices(nodes, k=rng.choice((1, 1, 2))),
            rng.choices(nodes, k=rng.choice((1, 1, 3))),
            load=rng.choice((LOAD, rng.randint(500, 3 * LOAD))),
        )
        for uid in range(rng.choice((2, 8, 30)))
    ]
    assert at_rest(queues, roster)[1] <= 3 * len(queues)
