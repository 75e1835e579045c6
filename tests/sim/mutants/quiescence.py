"""Planted bugs of idle groups, which get no ticks."""

import cluster.multiraft.quiescence
from cluster.replication.group import Group
from tests.sim.mutants.members import Patch, found_as


@found_as("no progress")
def a_beat_holds_for_ever(patch: Patch) -> None:
    """Nobody replaces a leader that falls silent."""
    patch.setattr(cluster.multiraft.quiescence, "MISSED_BEATS", 1 << 30)


@found_as("work without ticks")
def a_deferred_command_wakes_nobody(patch: Patch) -> None:
    """It waits for a tick that does not come."""
    original = Group.submit

    def submit(group: Group, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        (group.pipeline.submit if is_deferred else original.__get__(group))(parts, is_deferred=is_deferred)

    patch.setattr(Group, "submit", submit)


MUTANTS = [(a_beat_holds_for_ever, 1), (a_deferred_command_wakes_nobody, 1)]
