"""Which crashes count as damage of the store. test_damage.py has a real one."""

import os
from pathlib import Path

import pytest

import node.storage
from node.storage.crash_marker import CRASH_FILE, CRASHES_MAX, CrashMarker
from node.storage.errors import DamagedStore

PACKAGE = Path(node.storage.__file__).parent


def record_crashes(directory: Path, source: Path) -> None:
    stack = f'Stack (most recent call first):\n  File "{source}", line 7 in read\n'
    (directory / CRASH_FILE).write_text(f"Fatal Python error: Bus error\n\n{stack}" * CRASHES_MAX)


@pytest.mark.parametrize("source", ["group_log.py", "lmdb/integrity.py", "lmdb/meta_table.py"])
def test_crashes_anywhere_in_the_package_count(tmp_path: Path, source: str) -> None:
    record_crashes(tmp_path, PACKAGE / source)
    with pytest.raises(DamagedStore, match="ended by a signal"):
        CrashMarker(tmp_path)


def test_crashes_of_other_code_do_not_count(tmp_path: Path) -> None:
    record_crashes(tmp_path, PACKAGE.parent / "app.py")
    CrashMarker(tmp_path).close()


def test_bus_errors_on_a_full_disk_do_not_count_even_once_it_has_space(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    record_crashes(tmp_path, PACKAGE / "group_log.py")
    disk = os.statvfs(tmp_path)
    with pytest.MonkeyPatch.context() as full:
        full.setattr(os, "statvfs", lambda _: os.statvfs_result((*disk[:3], 0, 0, *disk[5:])))
        CrashMarker(tmp_path).close()
    assert "is full" in caplog.text
    CrashMarker(tmp_path).close()
