"""The decoder reads what either engine of LMDB has written, and a damaged page costs only the rows under it."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import lmdb
import pytest

from node.storage.lmdb.decoder import LAYOUTS, BrokenPage, Cell, MetaPage, Trees, VerifiedTrees
from node.storage.lmdb.pages import PageReader

# Long keys make the tree deep, and those of odd length are padded in only one layout.
ROWS = {
    (b"%03d" % n).ljust(400 + n % 2, b"k"): bytes([n]) * (70_000 if n % 50 == 0 else n) for n in range(200)
}
KEYS = list(ROWS)


class File:
    """A copy in memory. `leaf` has the cells of a page in the middle, which begins at `leaf_at`."""

    def __init__(self, path: Path, engine: int) -> None:
        with lmdb.open(str(path), sync=False, lib_version=engine) as environment:
            with environment.begin(write=True) as txn:
                txn.cursor().putmulti(ROWS.items())
            self.stat, self.info = environment.stat(), environment.info()
        self.data = bytearray((path / "data.mdb").read_bytes())
        self.layout, self.page_bytes, self.unreadable_at = LAYOUTS[engine], self.stat["psize"], -1
        self.plain = Trees(self.read, self.layout, self.page_bytes)
        self.verified = VerifiedTrees(self.read, self.layout, self.page_bytes)
        _, self.table = self.verified.internal_tables()
        self.leaf = next(self.plain.leaves(self.table, KEYS[100]))
        self.leaf_at = self._last_read_at

    def read(self, offset: int, length: int) -> bytes:
        if offset == self.unreadable_at:
            raise ValueError("unreadable")
        self._last_read_at = offset
        return bytes(self.data[offset : offset + length])

    def assert_only_leaf_is_broken(self, text: str) -> None:
        cells, lost = list(self.verified.cells(self.table, b"")), [cell.key for cell in self.leaf]
        [broken] = [each for each in cells if isinstance(each, BrokenPage)]
        assert broken.key == lost[0] and text in str(broken.error)
        assert [each.key for each in cells if each is not broken] == [key for key in KEYS if key not in lost]


@pytest.fixture(params=[0, 1], ids=["LMDB 0.9", "LMDB 1.0"])
def file(request: pytest.FixtureRequest, tmp_path: Path) -> File:
    return File(tmp_path, request.param)


def keys_of(cells: Iterator[Cell]) -> list[bytes]:
    return [cell.key for cell in cells]


def test_meta_page_says_what_lmdb_says(file: File) -> None:
    meta = MetaPage.decode(file.read(file.page_bytes, file.page_bytes))
    assert (meta.layout, meta.free.page_bytes, meta.main.depth) == (
        file.layout,
        file.page_bytes,
        file.stat["depth"],
    )
    assert (meta.last_page, meta.txn_id) == (file.info["last_pgno"], file.info["last_txnid"])
    assert MetaPage.decode(file.read(file.leaf_at, file.page_bytes)) is None


def test_each_reader_finds_all_rows_from_any_key_on(file: File, tmp_path: Path) -> None:
    with closing(PageReader(tmp_path)) as coalescing:
        for trees in (file.plain, file.verified, coalescing):
            assert {cell.key: trees.value(cell) for cell in trees.rows(file.table, b"")} == ROWS
            for at in range(0, len(KEYS), 13):
                assert keys_of(trees.rows(file.table, KEYS[at])) == KEYS[at:]
                assert keys_of(trees.rows(file.table, KEYS[at] + b"\0")) == KEYS[at + 1 :]
    assert file.verified.last_key(file.table) == KEYS[-1]


@pytest.mark.parametrize(
    ("field", "text"), [("number", "wrong header"), ("kind", "wrong header"), ("offset", "torn")]
)
def test_no_reader_follows_a_page_that_cannot_be_decoded(file: File, field: str, text: str) -> None:
    header = file.layout.header_bytes
    at, bits = {"number": (0, 1), "kind": (header - 6, 2), "offset": (header + 1, 0x80)}[field]
    file.data[file.leaf_at + at] ^= bits
    file.assert_only_leaf_is_broken(text)
    with pytest.raises(ValueError, match=text):
        list(file.plain.rows(file.table, b""))


@pytest.mark.parametrize(
    ("field", "text"),
    [("kind", "wrong header"), ("size", "not fit"), ("flags", "not fit"), ("key", "not in order")],
)
def test_only_the_scrubber_refuses_a_page_that_is_inconsistent(file: File, field: str, text: str) -> None:
    start = next(cell.start for cell in file.leaf if cell.page is None)
    at = {"kind": file.layout.header_bytes - 6, "size": start, "flags": start + 4, "key": start + 8}[field]
    file.data[file.leaf_at + at] ^= 4
    file.assert_only_leaf_is_broken(text)
    assert len(list(file.plain.rows(file.table, b""))) == len(ROWS)


def test_walk_goes_on_behind_a_page_that_cannot_be_read(file: File) -> None:
    file.unreadable_at = file.leaf_at
    file.assert_only_leaf_is_broken("unreadable")


def test_header_of_a_large_value_is_verified_and_can_be_made_anew(file: File) -> None:
    cell = next(file.plain.rows(file.table, KEYS[100]))
    header = slice(at := cell.page * file.page_bytes, at + file.layout.header_bytes)
    too_short = file.plain.overflow_header(cell.page, cell.size_bytes - file.page_bytes)
    for wrong, text in ((bytes(len(too_short)), "wrong header"), (too_short, "too short")):
        file.data[header] = wrong
        with pytest.raises(ValueError, match=text):
            file.verified.value(cell)
    file.data[header] = file.plain.overflow_header(cell.page, cell.size_bytes)
    assert file.verified.value(cell) == ROWS[cell.key]
