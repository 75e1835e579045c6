"""Blank nodes elect one founder, whatever DNS tells each of them."""

import random

import pytest

from cluster.membership.bootstrap import NO_STORE
from cluster.membership.founder_election import Ballot, FounderElection


def run(seed: int, size: int, electors: int) -> list[int]:
    """The winners. Answers arrive one by one, so those of a round are of different ages."""
    draw = random.Random(seed)
    stores = [f"store {number}" for number in draw.sample(range(100), size)]
    elections = [FounderElection[int](store, electors) for store in stores]
    views = [set() for _ in stores]
    to_ask, ballots = [[] for _ in stores], [{} for _ in stores]
    winners, joined = [], set()
    for step in range(6000):
        if step % 150 == 0:
            shared = {each for each in range(size) if step >= 3000 or draw.random() < 0.7}
            views = [shared if step >= 3000 or draw.random() < 0.8 else view for view in views]
        node = draw.randrange(size)
        if node in winners or node in joined:
            continue
        if not to_ask[node]:
            if elections[node].count(ballots[node]):
                winners.append(node)
            to_ask[node], ballots[node] = sorted(views[node] | elections[node].candidates), {}
        elif (other := to_ask[node].pop()) in winners or other in joined:
            joined.add(node)
        else:
            ballots[node][other] = Ballot(stores[other], elections[other].view)
    return winners


@pytest.mark.parametrize(("size", "electors"), [(2, 2), (3, 3), (4, 3), (5, 3), (7, 4)])
def test_exactly_one_node_wins(size: int, electors: int) -> None:
    assert [seed for seed in range(60) if len(run(seed, size, electors)) != 1] == []


def test_node_that_has_had_a_candidate_wins_no_view_without_it() -> None:
    election = FounderElection[str]("b", 3)
    assert not election.count({each: Ballot(each, b"") for each in "abc"})
    for _ in range(2):
        assert not election.count({each: Ballot(each, election.view) for each in "bcd"})
    assert election.candidates == {"a"}


def test_node_that_is_not_at_the_name_never_wins() -> None:
    assert not FounderElection[str]("a", 1).count({})
    assert FounderElection[str]("a", 1).count({"a": Ballot("a", b"")})


@pytest.mark.parametrize("other", [None, Ballot(NO_STORE, b"")])
def test_silent_node_or_former_member_stops_the_election(other: Ballot | None) -> None:
    election = FounderElection[str]("a", 1)
    assert not election.count({"a": Ballot("a", b""), "b": other})
    assert election.view == b""
