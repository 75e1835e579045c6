"""The decision about damage takes the least step that helps, and an inferred term is the true one."""

from itertools import combinations_with_replacement, product
from typing import Any

import pytest

from cluster.repair.decision import Copy, Extent, Need, Situation, Step, decide
from cluster.repair.start import StoredReplica, step_for_replica
from cluster.repair.terms import EntryInDoubt, infer_terms

UNKNOWN, INTACT, APPLIED, DAMAGED, ABSENT = Copy
ENTRY, REPLICA, STORE = Extent
RUNS = {"is_running": True}
CROWDED = {"is_set_aside": True, "has_room": False}


@pytest.mark.parametrize(
    ("extent", "peers", "more", "step"),
    [
        (REPLICA, (), RUNS | {"is_in_memory": True}, Step.REWRITE),
        (REPLICA, (UNKNOWN, UNKNOWN), {}, Step.REBUILD_REPLICA),
        (REPLICA, (), {}, Step.GIVE_UP),
        (ENTRY, (UNKNOWN, UNKNOWN), RUNS | {"need": Need.NOBODY}, Step.COMPACT),
        (ENTRY, (UNKNOWN, UNKNOWN), RUNS | {"need": Need.FOLLOWER}, Step.FETCH),
        (ENTRY, (APPLIED, APPLIED), RUNS | {"need": Need.FOLLOWER}, Step.COMPACT),
        (ENTRY, (APPLIED, UNKNOWN), RUNS | {"need": Need.READER}, Step.FETCH),
        (ENTRY, (APPLIED, APPLIED), RUNS | {"need": Need.READER}, Step.GIVE_UP),
        (ENTRY, (APPLIED, DAMAGED), RUNS, Step.REBUILD_REPLICA),
        (ENTRY, (APPLIED, DAMAGED), RUNS | {"is_first": False}, Step.WAIT),
        (ENTRY, (APPLIED, ABSENT), RUNS, Step.WAIT),
        (ENTRY, (APPLIED, ABSENT), RUNS | {"has_vote": False}, Step.REBUILD_REPLICA),
        (ENTRY, (APPLIED,), RUNS, Step.WAIT),
        (ENTRY, (APPLIED, APPLIED), RUNS | {"learner_count": 1}, Step.WAIT),
        (STORE, (INTACT, DAMAGED), RUNS, Step.REBUILD_STORE),
        (STORE, (INTACT, UNKNOWN), RUNS, Step.WAIT),
        (STORE, (DAMAGED, DAMAGED), RUNS, Step.WAIT),
        (STORE, (), RUNS, Step.WAIT),
        (STORE, (INTACT, INTACT), RUNS | {"has_room": False}, Step.AWAIT_ROOM),
        (ENTRY, (APPLIED, APPLIED), RUNS | {"has_room": False}, Step.AWAIT_ROOM),
        (ENTRY, (APPLIED, UNKNOWN), RUNS | {"has_room": False}, Step.FETCH),
        (STORE, (INTACT, INTACT), {"is_set_aside": True}, Step.REBUILD_STORE),
        (STORE, (INTACT, DAMAGED), CROWDED, Step.DISCARD),
        (STORE, (INTACT, INTACT), CROWDED | {"may_be_last_copy": True}, Step.AWAIT_ROOM),
        (STORE, (INTACT, UNKNOWN), CROWDED, Step.AWAIT_ROOM),
        (STORE, (DAMAGED, DAMAGED), CROWDED, Step.AWAIT_ROOM),
        (STORE, (INTACT,), CROWDED, Step.AWAIT_ROOM),
    ],
)
def test_least_step(extent: Extent, peers: tuple[Copy, ...], more: dict[str, Any], step: Step) -> None:
    assert decide(Situation(extent=extent, peers=peers, **more)) is step


@pytest.mark.parametrize(
    ("damaged", "step", "last_step"),
    [
        (None, Step.REBUILD_REPLICA, Step.REBUILD_REPLICA),
        ((), Step.WAIT, Step.WAIT),
        ((2, 5), Step.FETCH, Step.FETCH),
        ((2, 6, 8), Step.FETCH, Step.REBUILD_REPLICA),
        ((2, 9), Step.REBUILD_REPLICA, Step.REBUILD_REPLICA),
    ],
)
def test_step_of_a_start(damaged: tuple[int, ...] | None, step: Step, last_step: Step) -> None:
    replica = None if damaged is None else StoredReplica(checkpoint=5, committed=8, damaged_entries=damaged)
    assert step_for_replica(replica, 2, can_rebuild_later=True) is step
    assert step_for_replica(replica, 2, can_rebuild_later=False) is last_step


def test_start_gives_up_no_replica_for_peers_that_do_not_exist() -> None:
    stuck = StoredReplica(checkpoint=5, committed=8, damaged_entries=(6,))
    assert {step_for_replica(each, 0, can_rebuild_later=True) for each in (None, stuck)} == {Step.GIVE_UP}


def test_group_keeps_a_majority_and_its_state_if_all_running_nodes_decide_at_once() -> None:
    for extent, count in product(Extent, range(1, 6)):
        for copies in product((INTACT, APPLIED, DAMAGED, ABSENT), repeat=count):
            situations = [
                Situation(
                    extent=extent,
                    peers=copies[:node] + copies[node + 1 :],
                    is_running=True,
                    is_first=DAMAGED not in copies[:node],
                )
                for node in range(count)
                if copies[node] is DAMAGED
            ]
            if gone := sum(decide(each) in (Step.REBUILD_REPLICA, Step.REBUILD_STORE) for each in situations):
                assert 2 * (count - gone - copies.count(ABSENT)) > count and {INTACT, APPLIED} & {*copies}


def test_group_keeps_a_majority_and_its_state_if_all_crowded_nodes_decide_at_once() -> None:
    """A node that has set its store aside is absent for the others."""
    discards = 0
    for count in range(1, 6):
        for copies in product((INTACT, DAMAGED, ABSENT), repeat=count):
            steps = [
                decide(Situation(extent=STORE, peers=copies[:node] + copies[node + 1 :], **CROWDED))
                for node in range(count)
                if copies[node] is ABSENT
            ]
            if Step.DISCARD in steps:
                discards += 1
                assert 2 * (count - copies.count(ABSENT)) > count and INTACT in copies
    assert discards


def test_term_is_inferred_exactly_if_only_one_log_fits() -> None:
    logs = list(combinations_with_replacement((1, 2, 3), 4))
    for log, hits, committed in product(logs, product((False, True), repeat=4), (2, 4)):
        stored = [None if is_hit else term for term, is_hit in zip(log, hits, strict=True)]
        fitting = [each for each in logs if all(a in (None, b) for a, b in zip(stored, each, strict=True))]
        try:
            starts = infer_terms(stored, compacted=(0, 1), committed=committed, current_term=3)
        except EntryInDoubt:
            assert len(fitting) > 1 or any(hits[committed:])
        else:
            inferred = tuple(max(term for at, term in starts if at <= index) for index in range(1, 5))
            assert fitting == [inferred] and not any(hits[committed:])
