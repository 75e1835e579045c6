"""The bytes of an entry that is given up stay beside the store."""

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import HardState
from node.storage import salvage
from node.storage.lmdb import schema
from tests.storage.conftest import Harness, entries
from tests.storage.damage import change_row

BODY = b"body" * 20_000


def test_damaged_row_is_kept_as_it_is_within_a_bound(
    harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """From LMDB, in all its pieces, and from the journal."""
    harness.write(GroupWrite(1, entries=entries(1, 4, BODY), hard_state=HardState(1, 1, 3)))
    harness = harness.reopen()
    change_row(harness, 2, 0)
    harness.write(GroupWrite(1, entries=entries(4, 6, BODY)))
    monkeypatch.setattr(salvage, "SALVAGE_BYTES_MAX", 200_000)
    salvage.salvage(harness.path, {(1, index): harness.store.view(1).raw(index) for index in (2, 4, 5)})
    kept = {
        file.name: file.read_bytes()[schema.ENTRY_HEAD_BYTES :]
        for file in harness.path.with_suffix(".lost").iterdir()
    }
    assert kept == {"1-2": BODY, "1-4": BODY}
    harness.close()
