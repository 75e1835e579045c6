"""Planted bugs of backup and restore. `tests/sim/backups.py` finds them."""

from typing import Any

import pytest

from cluster.backup import restore
from cluster.backup.cut import Round
from cluster.backup.export import GroupCut
from cluster.replication import group, origin
from cluster.replication.compactor import Compactor

Patch = pytest.MonkeyPatch


def groups_are_cut_independently(patch: Patch) -> None:
    """Each replica is current, but they are not of one instant."""
    patch.setattr(Round, "is_at_rest", True)


def a_cut_trusts_the_freeze(patch: Patch) -> None:
    """No ReadIndex proves that nothing more was committed."""
    patch.setattr(Round, "unanswered", lambda round_: [])


def a_checkpoint_changes_under_a_backup(patch: Patch) -> None:
    original = Compactor.hold

    def hold(compactor: Compactor, index: int) -> None:
        original(compactor, index)
        compactor.release_checkpoint()

    patch.setattr(Compactor, "hold", hold)


def entries_are_trimmed_under_a_backup(patch: Patch) -> None:
    original = Compactor.hold
    patch.setattr(Compactor, "hold", lambda compactor, index: original(compactor, 0))


def gathered_rows_miss_the_next_checkpoint(patch: Patch) -> None:
    original = Compactor.gather

    def gather(compactor: Compactor) -> Any:
        gathered: Any = original(compactor)
        rows = dict(gathered)
        gathered.clear()
        return rows

    patch.setattr(Compactor, "gather", gather)


def a_backup_is_never_released(patch: Patch) -> None:
    patch.setattr(GroupCut, "release", lambda cut: None)


def old_origins_outlive_a_restore(patch: Patch) -> None:
    """Their consumers keep their unacked messages."""
    patch.setattr(group, "RESTORED_EPOCH", -1)


def a_restore_keeps_old_epochs(patch: Patch) -> None:
    patch.setattr(origin, "restored_row", lambda value: value)


def a_restore_keeps_the_old_roster(patch: Patch) -> None:
    patch.setattr(restore, "ROSTER_ROW", b"")


MUTANTS = [
    (groups_are_cut_independently, 1),
    (a_cut_trusts_the_freeze, 1),
    (a_checkpoint_changes_under_a_backup, 2),
    (entries_are_trimmed_under_a_backup, 6),
    (gathered_rows_miss_the_next_checkpoint, 1),
    (a_backup_is_never_released, 1),
    (old_origins_outlive_a_restore, 2),
    (a_restore_keeps_old_epochs, 2),
    (a_restore_keeps_the_old_roster, 1),
]
