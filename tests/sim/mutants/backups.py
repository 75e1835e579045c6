"""Planted bugs of backup and restore. `tests/sim/backups.py` finds them."""

from typing import Any

import pytest

from cluster.backup import manager, restore
from cluster.backup.cut import PositionPoll
from cluster.backup.export import GroupCut
from cluster.backup.pin_set import PinSet
from cluster.replication import group, origin
from cluster.replication.compactor import Compactor
from tests.sim import backups

Patch = pytest.MonkeyPatch


def groups_are_cut_independently(patch: Patch) -> None:
    """Each replica is current, but they are not of one instant."""
    patch.setattr(PinSet, "is_at", lambda pin_set, indexes: True)
    patch.setattr(PositionPoll, "is_at_rest", True)


def a_cut_trusts_the_freeze(patch: Patch) -> None:
    """No ReadIndex proves that nothing more was committed."""
    patch.setattr(PinSet, "unanswered", lambda pin_set: [])


def a_cut_has_only_the_shards_of_the_first_roster(patch: Patch) -> None:
    original = manager.choose_holders

    def choose(node: int, roster: Any, *others: Any) -> dict[int, int]:
        holders = original(node, roster, *others)
        return {gid: holders[gid] for gid in range(roster.formation.shards + 1)}

    patch.setattr(manager, "choose_holders", choose)


def a_checkpoint_changes_under_a_backup(patch: Patch) -> None:
    original = Compactor.pin_entries

    def pin_entries(compactor: Compactor, backup: object, index: int) -> None:
        original(compactor, backup, index)
        compactor.unpin_checkpoint(backup)

    patch.setattr(Compactor, "pin_entries", pin_entries)


def entries_are_trimmed_under_a_backup(patch: Patch) -> None:
    original = Compactor.pin_entries
    patch.setattr(Compactor, "pin_entries", lambda compactor, backup, index: original(compactor, backup, 0))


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
    def restored_rows(rows: Any, *, is_rollback: bool) -> list[tuple[bytes, bytes]]:
        rows = list(rows)
        roster = [(key, value) for key, value in rows if key == restore.ROSTER_ROW]
        return [*restore.restored_rows(rows, is_rollback=is_rollback), *roster]

    patch.setattr(backups, "restored_rows", restored_rows)


MUTANTS = [
    (groups_are_cut_independently, 2),
    (a_cut_trusts_the_freeze, 1),
    (a_cut_has_only_the_shards_of_the_first_roster, 1),
    (a_checkpoint_changes_under_a_backup, 2),
    (entries_are_trimmed_under_a_backup, 8),
    (gathered_rows_miss_the_next_checkpoint, 1),
    (a_backup_is_never_released, 1),
    (old_origins_outlive_a_restore, 4),
    (a_restore_keeps_old_epochs, 4),
    (a_restore_keeps_the_old_roster, 1),
]
