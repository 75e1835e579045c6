"""Planted bugs of a standby and of its primary. `tests/sim/standby/` finds them."""

from typing import Any

from cluster.backup import rounds, stream
from cluster.backup.export import Cut
from cluster.backup.stream import Header
from cluster.replication.cut_changes import CutChanges
from cluster.standby.copy import RecoveryPoint
from cluster.standby.follower import Follower
from node.session.frontend import Frontend
from tests.sim.mutants.members import Patch, found_as


@found_as("copy is no cut")
def a_cut_misses_deleted_rows(patch: Patch) -> None:
    original = CutChanges.note_rows
    patch.setattr(
        CutChanges,
        "note_rows",
        lambda cut_changes, rows: original(cut_changes, [row for row in rows if row[1] is not None]),
    )


@found_as("copy is no cut")
def dead_entries_go_before_the_commit(patch: Patch) -> None:
    """Only a crash between the two steps would show it to a client."""
    original = Follower.__init__

    def init(follower: Follower, copy: Any, *others: Any) -> None:
        copy.commit = lambda *arguments: (copy.delete_dead(), type(copy).commit(copy, *arguments))
        original(follower, copy, *others)

    patch.setattr(Follower, "__init__", init)


@found_as("cut is no instant")
def a_copy_is_reported_younger_than_it_is(patch: Patch) -> None:
    original = RecoveryPoint.of

    def of(header: Header) -> RecoveryPoint:
        return original(header._replace(time_ms=header.time_ms + 100))

    patch.setattr(RecoveryPoint, "of", of)


@found_as("copy is no cut")
def a_round_builds_on_a_past_that_was_rolled_back(patch: Patch) -> None:
    for module in (rounds, stream):
        patch.setattr(module, "incarnation_at", lambda known, index: 0)


@found_as("confirmed after the retirement")
def a_retired_node_takes_new_clients(patch: Patch) -> None:
    patch.setattr(Frontend, "set_retired", lambda frontend, is_retired: None)


@found_as("no progress: the copy drops dead entries")
def a_cut_misses_dead_entries(patch: Patch) -> None:
    """A standby that restarts, or meets another replica, gets rid of them all the same."""
    patch.setattr(CutChanges, "note_entries", lambda cut_changes, **indexes: None)


@found_as("no progress: all rounds are released")
def a_round_keeps_its_entries_pinned(patch: Patch) -> None:
    patch.setattr(Cut, "release", lambda cut: None)


MUTANTS = [
    (a_cut_misses_deleted_rows, 3),
    (dead_entries_go_before_the_commit, 3),
    (a_copy_is_reported_younger_than_it_is, 3),
    (a_retired_node_takes_new_clients, 7),
    (a_cut_misses_dead_entries, 3),
    (a_round_keeps_its_entries_pinned, 3),
]

ROLLBACK_MUTANTS = [(a_round_builds_on_a_past_that_was_rolled_back, 3)]
