"""What is missing or changed in a data directory is missed when it is opened or read, and nothing is made up."""

import os
import random
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import lmdb
import pytest

from cluster.interfaces import GroupWrite
from cluster.types import HardState, SnapshotMeta
from node.storage.errors import CorruptRow, DamagedStore
from node.storage.lmdb import schema
from tests.storage.conftest import FIRST, MAP_BYTES, Harness, entries, entry
from tests.storage.damage import ROOT, change_row, opened
from tests.sweeps import sweep

ENTRIES = 30


def content(path: Path) -> list[Any]:
    """All that a store holds, if it holds as many entries. Raises KeyError for one that is not there."""
    store = opened(path)
    found: list[Any] = []
    for group in store.groups():
        view = store.view(group)
        first, last = view.first_index(), view.last_index()
        found += [group, view.initial_state(), view.snapshot_meta(), list(store.rows(group))]
        found += [store.entry(group, index) for index in range(1, ENTRIES + 1)]
        found += view.entries(first, last + 1, 1 << 40) if first <= last else []
    store.environment.close()
    return found


@pytest.fixture(scope="module")
def intact(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory of two groups with rows of all kinds, closed in good order."""
    harness = Harness(tmp_path_factory.mktemp("intact") / "data")
    draw = random.Random(1)
    for group in (1, 2):
        harness.store.form(group, FIRST)
        for turn in range(1, ENTRIES + 1):
            write = GroupWrite(group, entries=[entry(turn, draw.randbytes(draw.choice([20, 900, 9000])))])
            write.hard_state = HardState(1, 1, turn)
            if turn % 10 == 0:
                write.checkpoint = SnapshotMeta(turn, 1, turn, FIRST, 1)
                write.checkpoint_rows = [(b"%d" % draw.randrange(99), draw.randbytes(200)) for _ in range(40)]
                write.compact_to, write.compact_term = turn - 2, 1
            harness.write(write)
    harness.close()
    return harness.path


@pytest.fixture
def copy(intact: Path, tmp_path: Path) -> Path:
    """Another directory with the same content."""
    return Path(shutil.copytree(intact, tmp_path / "copy"))


def outcome(act: Callable[[], bool]) -> str:
    """What comes of it in a process of its own: a changed page may end it."""
    child = os.fork()
    if child == 0:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 2)
        try:
            code = 0 if act() else 1
        except DamagedStore, KeyError:
            code = 2
        except BaseException:
            code = 3
        os._exit(code)
    _, status = os.waitpid(child, 0)
    if os.WIFSIGNALED(status):
        return signal.Signals(os.WTERMSIG(status)).name
    return ("intact", "silence", "damaged", "failed")[os.WEXITSTATUS(status)]


@pytest.mark.long
def test_no_flipped_bit_in_lmdb_changes_what_is_read(intact: Path, copy: Path) -> None:
    """LMDB has no checksums: each value, key and count is compared with what was written."""
    expected, data, draw = content(intact), (intact / "data.mdb").read_bytes(), random.Random(2)
    outcomes = []
    for _ in range(60):
        changed = bytearray(data)
        # Heads of pages, where LMDB keeps its own numbers, as often as all else.
        page = draw.randrange(len(data) // 4096) * 4096
        changed[page + draw.randrange(draw.choice([64, 4096]))] ^= 1 << draw.randrange(8)
        (copy / "data.mdb").write_bytes(changed)
        outcomes.append(outcome(lambda: content(copy) == expected))
    assert not {"silence", "failed"} & {*outcomes}
    assert outcomes.count("damaged") > 5


def test_file_of_lmdb_that_was_cut_loses_nothing_silently(intact: Path, copy: Path) -> None:
    """Nothing behind its end is looked at, which would end the process by SIGBUS; and the next start finds the same."""
    expected, size, draw = content(intact), (intact / "data.mdb").stat().st_size, random.Random(4)
    for length in (0, 1, 4095, 4096, 8192, *(draw.randrange(size * 3 // 4) for _ in range(10))):
        shutil.copy(intact / "data.mdb", copy)
        os.truncate(copy / "data.mdb", length)
        for _ in range(2):
            assert outcome(lambda: content(copy) == expected) == "damaged"
    # What the last transactions wrote there may have been of no use any more.
    os.truncate(shutil.copy(intact / "data.mdb", copy), size - 1)
    assert outcome(lambda: content(copy) == expected) in ("damaged", "intact")
    (copy / "data.mdb").unlink()
    with pytest.raises(DamagedStore, match=r"data\.mdb is missing or empty"):
        opened(copy)


def test_file_that_lacks_only_pages_without_use_is_intact(tmp_path: Path) -> None:
    """LMDB counts pages at the end that it never wrote, because a transaction gave them back."""
    harness = Harness(tmp_path)
    harness.store.form(1, FIRST)
    harness.close()
    with lmdb.open(str(tmp_path), max_dbs=9, map_size=MAP_BYTES) as environment:
        rows = environment.open_db(b"row_pieces")
        with environment.begin(write=True) as txn:
            txn.put(b"key", bytes(60_000), db=rows)
            txn.delete(b"key", db=rows)
        counted = (environment.info()["last_pgno"] + 1) * 4096
    assert (tmp_path / "data.mdb").stat().st_size < counted
    for _ in range(2):
        store = opened(tmp_path)
        assert store.groups() == [1]
        store.environment.close()


@pytest.mark.parametrize("seed", sweep(range(4), sample=[0]))
def test_older_file_of_lmdb_beside_a_newer_journal_loses_nothing(tmp_path: Path, seed: int) -> None:
    """The journal still has what LMDB lacks then, or it can be seen that a part of that is gone."""
    draw = random.Random(seed)
    harness = Harness(tmp_path / "data")
    harness.store.form(1, FIRST)
    older: list[Path] = []
    last = 0
    for life in range(5):
        for _ in range(draw.choice([2, 20, 60])):
            last += 1
            harness.write(GroupWrite(1, entries=[entry(last, draw.randbytes(draw.choice([20, 20_000])))]))
        older.append(Path(shutil.copy(harness.path / "data.mdb", tmp_path / f"{life}")))
        if draw.random() < 0.6:
            harness = harness.reopen()
    harness.crash()
    outcomes = []
    for file in older:
        mixed = Path(shutil.copytree(harness.path, tmp_path / "mixed"))
        shutil.copy(file, mixed / "data.mdb")
        try:
            store = opened(mixed)
            outcomes.append(store.view(1).last_index() == last)
            store.environment.close()
        except DamagedStore:
            outcomes.append(None)
        shutil.rmtree(mixed)
    assert False not in outcomes


def without(table: bytes, key: bytes) -> Callable[[Any], None]:
    def delete(environment: Any) -> None:
        with environment.begin(write=True) as txn:
            assert txn.delete(key, db=environment.open_db(table, txn=txn))

    return delete


@pytest.mark.parametrize(
    ("spoil", "text"),
    [
        (without(b"groups", schema.group_key(2, schema.SNAPSHOT)), "2 groups were formed, but 1 are there"),
        (without(b"groups", schema.group_key(2, schema.HARD)), "corrupt hard state in group 2"),
        (without(b"log.1", schema.log_key(29)), "the log of group 1 has a gap between 28 and 30"),
        (without(b"log.1", schema.log_key(30)), "the log of group 1 ends at 29, before what was committed"),
        (without(b"meta", b"uuid"), "row uuid of table meta is missing"),
        (without(b"meta", b"format"), "it has a journal, but no format"),
    ],
)
def test_missing_row_is_missed(copy: Path, spoil: Callable[[Any], None], text: str) -> None:
    """A group that is gone would be formed again, and a row that tells how far something had come would be made up."""
    with lmdb.open(str(copy), max_dbs=9, map_size=MAP_BYTES) as environment:
        spoil(environment)
    with pytest.raises(DamagedStore, match=text):
        opened(copy)


def test_missing_table_is_missed(copy: Path) -> None:
    """It is not made again, empty."""
    with lmdb.open(str(copy), max_dbs=9, map_size=MAP_BYTES) as environment:
        table = environment.open_db(b"rows")
        with environment.begin(write=True) as txn:
            txn.drop(table)
    with pytest.raises(DamagedStore, match="table rows is missing"):
        opened(copy)


def test_damaged_entry_is_repaired_by_a_live_row(harness: Harness) -> None:
    """The node goes on: the entry comes from another member, and is read and trimmed as if it were intact."""
    harness.write(GroupWrite(1, entries=entries(1, 6), hard_state=HardState(1, 1, 5)))
    harness = harness.reopen()
    change_row(harness, 2, -1)
    with pytest.raises(CorruptRow) as caught:
        harness.store.entry(1, 2)
    assert (caught.value.group, caught.value.index) == (1, 2)
    harness.write(GroupWrite(1, live_rows=[entry(2)]))
    for _ in range(2):
        assert harness.store.entry(1, 2) == entry(2)
        assert harness.store.view(1).entries(1, 6, 1 << 40) == entries(1, 6)
        harness = harness.reopen()
    harness.write(GroupWrite(1, compact_to=3, compact_term=1, trims=[1, 2]))
    harness = harness.reopen()
    assert list(harness.store.stored_below(1, 5)) == [3, 4, 5]
    harness.close()


def test_row_with_a_wrong_length_is_trimmed(harness: Harness) -> None:
    """The length says how many pieces a row has: 2 to the power of 47 here. Nobody goes through them all."""
    harness.write(GroupWrite(1, entries=entries(1, 6), hard_state=HardState(1, 1, 5)))
    harness = harness.reopen()
    change_row(harness, 2, schema.ENTRY_HEAD_BYTES - 8)
    with pytest.raises(CorruptRow):
        harness.store.entry(1, 2)
    harness.write(GroupWrite(1, compact_to=3, compact_term=1, trims=[1, 2]))
    harness = harness.reopen()
    assert list(harness.store.stored_below(1, 5)) == [3, 4, 5]
    harness.close()


@pytest.mark.parametrize("index", [1, 3, 5])
def test_wrong_term_is_found_when_the_log_is_loaded(harness: Harness, index: int) -> None:
    """A member that gives its log another term votes as if it had another log."""
    harness.write(GroupWrite(1, entries=entries(1, 6)))
    harness = harness.reopen()
    change_row(harness, index, 4)
    with pytest.raises(CorruptRow, match=f"group 1 index {index}"):
        harness.reopen()


ENDS = """
import os, sys
from pathlib import Path
from tests.storage.damage import opened
path = Path(sys.argv[1])
store = opened(path)
os.truncate(path / "data.mdb", 8192)
list(store.rows(1))
"""


def test_store_that_ends_its_process_twice_is_damaged(intact: Path, copy: Path) -> None:
    """LMDB follows what a damaged page says, and the kernel ends the process: nobody could say why."""
    for has_ended in (False, True):
        command = [sys.executable, "-c", ENDS, str(copy)]
        result = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
        assert result.returncode == -signal.SIGBUS, result.stderr
        assert (b"may be damaged: the process that used it ended by a signal" in result.stderr) is has_ended
        shutil.copy(intact / "data.mdb", copy)
    with pytest.raises(DamagedStore, match=r"ended by a signal \(Bus error in \w+\.py, line \d+\), 2 times"):
        opened(copy)
