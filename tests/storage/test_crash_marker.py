"""Which crashes count as damage of the store. test_damage.py has a real one."""

from pathlib import Path

import pytest

import node.storage
from node.storage.crash_marker import FAULTS, FAULTS_MAX, CrashMarker
from node.storage.errors import DamagedStore

PACKAGE = Path(node.storage.__file__).parent


def record_crashes(directory: Path, source: Path) -> None:
    stack = f'Stack (most recent call first):\n  File "{source}", line 7 in read\n'
    (directory / FAULTS).write_text(f"Fatal Python error: Bus error\n\n{stack}" * FAULTS_MAX)


@pytest.mark.parametrize("source", ["group_log.py", "lmdb/integrity.py", "lmdb/meta_table.py"])
def test_crashes_anywhere_in_the_package_count(tmp_path: Path, source: str) -> None:
    record_crashes(tmp_path, PACKAGE / source)
    with pytest.raises(DamagedStore, match="ended by a signal"):
        CrashMarker(tmp_path)


def test_crashes_of_other_code_do_not_count(tmp_path: Path) -> None:
    record_crashes(tmp_path, PACKAGE.parent / "app.py")
    CrashMarker(tmp_path).close()
