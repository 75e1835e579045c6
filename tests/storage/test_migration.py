"""Data directories of earlier formats are taken over. test_releases.py does that with what real releases wrote."""

from pathlib import Path

import lmdb
import pytest

from cluster.interfaces import GroupWrite
from node.storage.errors import DamagedStore, UnknownVersion
from node.storage.journal import record
from node.storage.journal.journal import SEGMENTS
from tests.storage.conftest import FIRST, MAP_BYTES, SEGMENT_BYTES, Harness, entries


def convert_to_legacy(path: Path, stored_format: str, **others: str) -> bytes:
    """Give a directory that was closed the shape of an earlier format. Returns the seed of its journal."""
    with lmdb.open(str(path), max_dbs=9, map_size=MAP_BYTES) as environment:
        meta = environment.open_db(b"meta")
        with environment.begin(write=True) as txn:
            rows = {bytes(name): bytes(value) for name, value in txn.cursor(meta)}
            for name, value in rows.items():
                txn.put(name, value[4:], db=meta)
            flushed = rows[b"journal"][4:].split()[0]
            for name, value in {"format": stored_format, "journal": flushed.decode(), **others}.items():
                txn.put(name.encode(), value.encode(), db=meta)
            txn.delete(b"groups", db=meta)
    for segment in range(SEGMENTS):
        file = path / f"journal.{segment}"
        file.write_bytes(bytes(SEGMENT_BYTES))
    return rows[b"uuid"][4:]


def written(path: Path) -> None:
    """A directory with three entries, closed."""
    harness = Harness(path)
    harness.store.form(1, FIRST)
    harness.write(GroupWrite(1, entries=entries(1, 4)))
    harness.close()


def test_legacy_directory_is_migrated(tmp_path: Path) -> None:
    """With what it holds; it is an intact directory of the present format then."""
    written(tmp_path)
    convert_to_legacy(tmp_path, "5")
    harness = Harness(tmp_path)
    for last in (3, 4, 5):
        assert harness.store.view(1).entries(1, last + 1, 1 << 40) == entries(1, last + 1)
        harness.write(GroupWrite(1, entries=entries(last + 1, last + 2)))
        harness = harness.reopen()
    harness.close()
    (tmp_path / "journal.0").unlink()
    with pytest.raises(DamagedStore):
        Harness(tmp_path)


def killed_legacy(path: Path, *, torn: int = 0) -> None:
    """A directory of format 5 whose journal has entries 4, 5 and 6 in records 8, 9 and 10; one may lack its end."""
    written(path)
    seed = convert_to_legacy(path, "5", journal="7")
    for sequence in (8, 9, 10):
        body = record.encode([GroupWrite(1, entries=entries(sequence - 4, sequence - 3))])
        data = b"".join([record.header(sequence, body, seed), *body.meta, *body.rows])
        (path / f"journal.{sequence % SEGMENTS}").write_bytes(data[:-1] if sequence == torn else data)


@pytest.mark.parametrize(("torn", "last"), [(0, 6), (10, 5)])
def test_legacy_journal_is_flushed_into_lmdb(tmp_path: Path, torn: int, last: int) -> None:
    """A torn record at its end was never acknowledged."""
    killed_legacy(tmp_path, torn=torn)
    harness = Harness(tmp_path)
    view = harness.store.view(1)
    assert view.entries(1, view.last_index() + 1, 1 << 40) == entries(1, last + 1)
    harness.close()


@pytest.mark.parametrize("torn", [8, 9])
def test_legacy_journal_with_a_gap_is_damaged(tmp_path: Path, torn: int) -> None:
    killed_legacy(tmp_path, torn=torn)
    with pytest.raises(DamagedStore, match="before record 10 is missing"):
        Harness(tmp_path)


def test_changed_bit_in_the_format_does_not_drop_the_journal(tmp_path: Path) -> None:
    """One bit makes format 4 of format 6."""
    written(tmp_path)
    with lmdb.open(str(tmp_path), max_dbs=9, map_size=MAP_BYTES) as environment:
        meta = environment.open_db(b"meta")
        with environment.begin(write=True) as txn:
            txn.put(b"format", b"4", db=meta)
    with pytest.raises(DamagedStore, match="not one of format '4'"):
        Harness(tmp_path)


def test_later_format_is_refused(tmp_path: Path) -> None:
    """A newer program may have written what this one does not know."""
    written(tmp_path)
    convert_to_legacy(tmp_path, "8")
    with pytest.raises(UnknownVersion, match="has format 8, this program knows 6"):
        Harness(tmp_path)
