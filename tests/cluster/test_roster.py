"""The encoded form of a roster. Stores and backups hold it, so later releases must read it."""

import json
from dataclasses import replace

import pytest

from cluster.membership import roster_changes
from cluster.roster import (
    Formation,
    LeaveReason,
    Member,
    Placement,
    Profile,
    Roster,
    State,
    Tombstone,
    member_name,
)
from tests.rosters import roster_of

STORED = (
    b'{"revision":7,"formation":{"founders":["a","b"],"shards":1,"replicas":3},"replicas":1,"next_id":4,"members":['
    b'{"id":2,"profile":{"name":"b","address":"b:7672","host":"h","zone":"z","store":"s"},"state":"leaving","since":7,'
    b'"departure":"drained","former_addresses":["b:1"]},'
    b'{"id":3,"profile":{"name":"c","address":"","host":"","zone":"","store":""},'
    b'"state":"active","since":4,"departure":null,"former_addresses":[]}],"placements":[[[2,3],3],[[3],3]],'
    b'"tombstones":[{"id":1,"name":"a","departure":"dead","may_rejoin":true}]}'
)
ROSTER = Roster(
    7,
    Formation(("a", "b"), 1, 3),
    1,
    4,
    {
        2: Member(2, Profile("b", "b:7672", "h", "z", "s"), State.LEAVING, 7, LeaveReason.DRAINED, ("b:1",)),
        3: Member(3, Profile("c"), State.ACTIVE, 4),
    },
    (Placement((2, 3), 3), Placement((3,), 3)),
    (Tombstone(1, "a", LeaveReason.DEAD, may_rejoin=True),),
)


def test_stored_form_is_read_and_written() -> None:
    assert Roster.decode(STORED) == ROSTER
    assert Roster.decode(ROSTER.encode()) == ROSTER


def test_fields_of_a_later_release_are_skipped() -> None:
    document = json.loads(STORED) | {"later": 1}
    document["members"][0]["profile"]["rack"] = "r"
    assert Roster.decode(json.dumps(document).encode()) == ROSTER


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\xff",
        b"[" * 100_000,
        b"null",
        STORED.replace(b'"revision":7', b'"revision":"7"'),
        STORED.replace(b'"leaving"', b'"resting"'),
        STORED.replace(b"[[3],3]", b"[[1],1]"),
        STORED.replace(b"[[3],3]", b"[[[3]],[3]]"),
        STORED.replace(b",[[3],3]", b""),
        replace(ROSTER, next_id=3).encode(),
    ],
    ids=range(10),
)
def test_what_is_no_roster_is_a_value_error(data: bytes) -> None:
    with pytest.raises(ValueError):
        Roster.decode(data)


def test_an_id_of_a_newer_roster_is_not_taken_for_a_removed_one() -> None:
    roster = roster_changes.admit(roster_of(3, 1), Profile("n4"), ())
    roster = roster_changes.remove(roster, 4, LeaveReason.DEAD)
    assert [roster.has_removed(node) for node in (3, 4, 5)] == [False, True, False]


def test_the_name_of_a_process_tells_its_node():
    names = [member_name("n1", process) for process in (1, 2, 12)]
    assert names == ["n1", "n1+2", "n1+12"]
    assert {Profile(name).node_name for name in names} == {"n1"}
