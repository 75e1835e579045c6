"""A file of another version is read if an engine knows it. Otherwise it is refused, and never taken for damaged."""

import os
import struct
from functools import partial
from pathlib import Path

import lmdb
import pytest

from cluster.interfaces import GroupWrite
from node.storage.errors import DamagedStore, UnknownVersion
from node.storage.journal import codec, record
from tests.storage.conftest import FIRST, Harness, entries

WRITTEN = entries(1, 9, b"x" * 70_000)
VERSION_AT = 20
"""Of a meta page of LMDB 0.9."""


def killed(path: Path) -> None:
    """A directory with some entries in LMDB, and some in the journal only."""
    harness = Harness(path)
    harness.store.form(1, FIRST)
    harness.write(GroupWrite(1, entries=WRITTEN[:4]))
    harness = harness.reopen()
    harness.write(GroupWrite(1, entries=WRITTEN[4:]))
    harness.crash()


def assert_intact(path: Path, engine: int = 0) -> None:
    harness = Harness(path)
    assert harness.environment.lmdb.lib_version()[0] == engine
    assert harness.store.view(1).entries(1, 9, 1 << 40) == WRITTEN
    harness.close()


def put_version(path: Path, version: int, pages: tuple[int, ...]) -> None:
    with (path / "data.mdb").open("r+b") as file:
        for page in pages:
            os.pwrite(
                file.fileno(), struct.pack("=I", version), page * os.sysconf("SC_PAGE_SIZE") + VERSION_AT
            )


@pytest.mark.parametrize("engine", [0, 1])
def test_store_opens_with_the_engine_that_wrote_it(tmp_path: Path, engine: int) -> None:
    """Whichever engine is the default of py-lmdb."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(lmdb, "open", partial(lmdb.open, lib_version=engine))
        killed(tmp_path)
    for _ in range(2):
        assert_intact(tmp_path, engine)


def test_unknown_version_of_lmdb_is_refused_and_left_alone(tmp_path: Path) -> None:
    killed(tmp_path)
    put_version(tmp_path, 9, (0, 1))
    with pytest.raises(UnknownVersion, match="data version 9"):
        Harness(tmp_path)
    put_version(tmp_path, 1, (0, 1))
    assert_intact(tmp_path)


@pytest.mark.parametrize("page", [0, 1])
def test_meta_pages_of_different_versions_are_damage(tmp_path: Path, page: int) -> None:
    """No LMDB writes that."""
    killed(tmp_path)
    put_version(tmp_path, 9, (page,))
    with pytest.raises(DamagedStore):
        Harness(tmp_path)


def test_unknown_version_of_the_journal_is_refused_and_left_alone(tmp_path: Path) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(record, "MAGIC", b"wjr2")
        patch.setattr(codec, "header", record.header)
        killed(tmp_path)
    with pytest.raises(UnknownVersion, match="records of version 'wjr2'"):
        Harness(tmp_path)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(record, "MAGIC", b"wjr2")
        patch.setattr(codec, "header", record.header)
        assert_intact(tmp_path)


def test_changed_bit_in_the_version_of_a_record_is_damage(tmp_path: Path) -> None:
    """The checksum shows that the record was of this version."""
    killed(tmp_path)
    with (tmp_path / "journal.0").open("r+b") as file:
        file.write(b"wjr3")
    with pytest.raises(DamagedStore):
        Harness(tmp_path)
