"""Planted bugs in how groups come to a newer version: the stories of `upgrades.py` have to notice every one of them."""

from collections import UserDict
from typing import Any

import pytest

from cluster.membership.upgrade import Upgrade
from cluster.replication import version
from cluster.replication.group import Group
from cluster.replication.version import FIRST
from cluster.types import SnapshotMeta
from tests.cluster.raft.mutants import Mutant, after
from tests.sim import world

Patch = pytest.MonkeyPatch


def nodes_that_are_away_are_not_asked(patch: Patch) -> None:
    """The version rises when all nodes that are there know it."""
    original = Upgrade.__init__

    class Present(UserDict[int, Any]):
        def values(self) -> Any:
            return [peer for peer in self.data.values() if peer.up]

    def begin(upgrade: Any, newest: int, groups: Any, peers: Any, **options: bool) -> None:
        present = Present()
        present.data = peers
        original(upgrade, newest, groups, present, **options)

    patch.setattr(Upgrade, "__init__", begin)


def the_leader_does_not_wait_for_the_entry(patch: Patch) -> None:
    """It behaves as the new version when it proposes that."""
    after(patch, Group, "propose_version", lambda group, number: setattr(group.machine, "version", number))


def a_restart_brings_the_newest_version(patch: Patch) -> None:
    """What stands in the log from before the rise is applied in the new way."""
    original = Group.__init__

    def begin(group: Any, *parts: Any, newest: int, **options: Any) -> None:
        original(group, *parts, newest=newest, **options)
        group.machine.version = newest

    patch.setattr(Group, "__init__", begin)


def the_snapshot_does_not_say_its_version(patch: Patch) -> None:
    """A group that begins from it behaves as the first version again."""

    def forget(*position: Any) -> SnapshotMeta:
        return SnapshotMeta(*position[:-1], FIRST)

    patch.setattr("cluster.replication.compactor.SnapshotMeta", forget)


def old_programs_are_let_in(patch: Patch) -> None:
    """Whoever returns with an old program gets entries that it does not know."""
    patch.setattr(world, "incompatibility", lambda _newest, _reached: "")


def an_old_program_passes_over_the_entry(patch: Patch) -> None:
    """It goes on in the old way, as if it knew the version."""
    patch.setattr(
        version, "effective_version", lambda _group, number, newest: max(min(number, newest), FIRST)
    )


MUTANTS: list[tuple[Mutant, int]] = [
    (nodes_that_are_away_are_not_asked, 2),
    (a_restart_brings_the_newest_version, 1),
    (the_snapshot_does_not_say_its_version, 2),
    (old_programs_are_let_in, 5),
    (an_old_program_passes_over_the_entry, 10),
]
"""The mutants, each with a seed that told once: tried first, so that the test is quick."""

BUSY_MUTANTS = [(the_leader_does_not_wait_for_the_entry, 1)]
