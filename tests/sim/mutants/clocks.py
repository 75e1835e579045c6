"""Planted bugs in cluster time; see `tests.sim.mutants.general`."""

from typing import Any

import pytest

from cluster.cluster_time import Clock, LogTime
from cluster.multiraft.directory import GroupDirectory

Patch = pytest.MonkeyPatch


def leaders_go_by_their_own_clock(patch: Patch) -> None:
    """What other clocks say is ignored."""
    patch.setattr(Clock, "observe", lambda clock, node, clock_ms: None)


def the_fastest_clock_is_believed(patch: Patch) -> None:
    """One clock is taken for a majority."""
    original = Clock.set_nodes
    patch.setattr(Clock, "set_nodes", lambda clock, _count, *others: original(clock, 1, *others))


def a_log_that_is_ahead_waits_for_the_clocks(patch: Patch) -> None:
    """The bug of a node that had started with its clock an hour ahead: all delays stood still for an hour."""
    original = LogTime.now

    def now(time: Any) -> int:
        time.lead_ms = 0
        return original(time)

    patch.setattr(LogTime, "now", now)


def a_lead_is_measured_between_entries_only(patch: Patch) -> None:
    """A log that is ahead goes on from its newest entry, which may wait for a long time for the next."""

    original = LogTime.now

    def now(time: Any) -> int:
        time.lead_ms = 0
        ts = original(time)
        return ts + (time.lead_ms > 0)

    patch.setattr(LogTime, "now", now)


def what_is_due_goes_by_the_clock_of_the_node(patch: Patch) -> None:
    """The log says that it is time, and nobody checks it."""
    patch.setattr(GroupDirectory, "log_time", lambda directory, group: directory.groups[0].raft.clock.now_ms)


MUTANTS: list[tuple[Any, int]] = [
    (leaders_go_by_their_own_clock, 18),
    (the_fastest_clock_is_believed, 19),
    (a_log_that_is_ahead_waits_for_the_clocks, 34),
    (a_lead_is_measured_between_entries_only, 34),
    (what_is_due_goes_by_the_clock_of_the_node, 34),
]
"""As those of `tests.sim.mutants.general`."""
