"""A start corrects a flipped bit, checks its store after an unforeseen error, and drops nothing without consent."""

import os
from contextlib import closing
from pathlib import Path

import lmdb
import pytest

import node.storage
from node.runtime.damage.opening import CHECK_FILE
from node.runtime.damage.sole_copy import CONSENT_PREFIX, LossNotAccepted
from node.storage.crash_marker import CRASH_FILE, has_crashed
from node.storage.errors import ConfinedDamage, DamagedStore, StoreError, as_store_error
from node.storage.journal import blocks
from node.storage.lmdb.structure import BrokenStructure, Structure, reading_file
from tests.storage.damage import flip, flip_all
from tests.storage.flip_campaign import (
    ALONE,
    GOOD,
    MEMBER,
    Campaign,
    accept,
    content_of,
    open_environment,
    opener_of,
)
from tests.storage.regions import PAGE_BYTES

long = pytest.mark.long


@pytest.fixture(scope="module")
def campaign(tmp_path_factory: pytest.TempPathFactory) -> Campaign:
    return Campaign(tmp_path_factory.mktemp("flips"))


@pytest.fixture
def store(campaign: Campaign) -> Path:
    return campaign.copy()


def leaves_of(store: Path, table: bytes) -> list[int]:
    with reading_file(store) as file:
        return [leaf.offset for leaf in Structure(store, *file).walk() if leaf.table == table]


def erase(file: Path, at: int, length: int = PAGE_BYTES) -> None:
    with file.open("r+b") as stream:
        os.pwrite(stream.fileno(), bytes(length), at)


@pytest.mark.parametrize(
    "seeds",
    [range(12, 30, 3), *[pytest.param(range(at, at + 100), marks=long) for at in range(0, 400, 100)]],
    ids=str,
)
def test_no_flipped_bit_crashes_a_start_or_changes_what_is_read(campaign: Campaign, seeds: range) -> None:
    assert [(seed, row) for seed in seeds if (row := campaign.run(seed))[-1] not in GOOD] == []


@pytest.mark.parametrize(("at", "bit"), [(15, 4), (10, 4)], ids=["end of the gap", "dirty"])
def test_header_that_only_a_write_would_follow_is_corrected(
    campaign: Campaign, store: Path, at: int, bit: int
) -> None:
    assert campaign.outcome(MEMBER, "data.mdb", leaves_of(store, b"groups")[0] + at, bit) == "corrected"


@pytest.mark.parametrize("page", [0, 1])
@pytest.mark.parametrize("bit", [0, 1, 7])
def test_changed_id_of_a_commit_does_not_bring_back_the_one_before(store: Path, page: int, bit: int) -> None:
    flip(store / "data.mdb", page * PAGE_BYTES + 144, bit)
    with pytest.raises(BrokenStructure, match="two commits in a row"):
        open_environment(store)


def test_row_of_the_meta_table_whose_name_has_changed_is_missed(store: Path) -> None:
    file = store / "data.mdb"
    file.write_bytes(file.read_bytes().replace(b"founding", b"foundinf"))
    with pytest.raises(DamagedStore, match="foundinf"):
        open_environment(store)


def test_changed_name_of_a_table_with_many_rows_is_corrected(campaign: Campaign, store: Path) -> None:
    """The rows of a page are at its end. The gap before them has whatever the heap had, perhaps that name too."""
    page = leaves_of(store, b"main")[0]
    at = (store / "data.mdb").read_bytes().rindex(b"log.2", page, page + PAGE_BYTES)
    assert campaign.outcome(ALONE, "data.mdb", at + 1, 4) == "corrected"


def test_start_reads_only_the_last_leaf_of_each_table_once_its_work_is_used_up(store: Path) -> None:
    with reading_file(store) as file:
        tables = [leaf.table for leaf in Structure(store, *file).walk(work_max=0)]
    assert tables.count(b"rows") == 1 < len(leaves_of(store, b"rows"))


def test_each_byte_of_a_record_is_found_in_its_file() -> None:
    data, stamped = os.urandom(2 * blocks.DATA_BYTES), memoryview(bytearray(2 * blocks.BLOCK_BYTES))
    blocks.fill(stamped, [data], b"seed", 1, True, True)
    assert bytes([stamped[blocks.file_offset(at)] for at in range(len(data))]) == data


def test_unforeseen_error_restarts_a_node_once(store: Path) -> None:
    error = as_store_error(lmdb.BadTxnError("MDB_BAD_TXN"), store)
    assert "written" not in str(error)
    assert not opener_of(store).request_check(as_store_error(PermissionError(), store), MEMBER)
    assert opener_of(store).request_check(error, MEMBER)
    (restarted := opener_of(store)).open(MEMBER).environment.close()
    assert not (store / CHECK_FILE).exists()
    with pytest.raises(StoreError, match="MDB_BAD_TXN, although the store has passed a check"):
        restarted.request_check(error, MEMBER)


def test_one_crash_has_the_store_checked_and_is_not_forgotten_by_that(
    campaign: Campaign, store: Path
) -> None:
    (store / CRASH_FILE).write_text(
        f'Fatal Python error: Aborted\n\nStack\n  File "{node.storage.__file__}", line 1'
    )
    flip_all(store / "data.mdb", b"<row 1 20>")
    with pytest.raises(ConfinedDamage, match="changed: rows"):
        opener_of(store).open(MEMBER)
    with closing((logs := opener_of(store).open(ALONE)).environment):
        assert content_of(logs) == campaign.expected and has_crashed(store)


@pytest.mark.parametrize(
    ("what", "loss", "kept"),
    [
        (
            "entry",
            "lose messages confirmed or moved there since 1970-01-01T00:00:38Z in shard 1, with no known queue .see",
            38,
        ),
        (
            "record",
            "lose the changes of definitions and users since 1970-01-01T00:00:36Z, with .*; messages",
            36,
        ),
        pytest.param("log.1", "lose messages of any age in shard 1", 0, marks=long),
        pytest.param("rows", "lose all messages in shard 1", 0, marks=long),
    ],
)
def test_single_node_names_a_loss_and_keeps_the_rest(
    campaign: Campaign, store: Path, what: str, loss: str, kept: int
) -> None:
    journal = store / "journal.0"
    if what == "entry":
        erase(journal, journal.read_bytes().index(b"<1 39>"), 6)
    elif what == "record":
        erase(journal, 0)
    else:
        erase(store / "data.mdb", leaves_of(store, what.encode())[0])
    (store / f"{CONSENT_PREFIX}of-another").touch()
    with pytest.raises(LossNotAccepted, match=loss) as refusal:
        opener_of(store).open(ALONE)
    assert os.listdir(store.parent) == ["store"]
    accept(refusal.value)
    with closing((logs := opener_of(store).open(ALONE)).environment):
        found = content_of(logs, is_alone=True)
    keys = [
        (group, index + 1)
        for group, last in ((1, kept), (2, 36 if what == "record" else 42))
        for index in range(last)
    ]
    assert [key for key in keys if found[key] != campaign.expected[key]] == []
    assert sorted(os.listdir(store.parent)) == ["store", "store.damaged"]


@long
def test_single_node_needs_no_consent_if_it_loses_nothing(campaign: Campaign, store: Path) -> None:
    erase(store / "data.mdb", leaves_of(store, b"free pages")[0])
    with closing((logs := opener_of(store).open(ALONE)).environment):
        assert all(
            value == campaign.expected[key] for key, value in content_of(logs).items() if key[1] != "state"
        )


def test_replacement_that_a_crash_has_interrupted_is_finished(campaign: Campaign, store: Path) -> None:
    store.rename(store.with_suffix(".remains"))
    with closing((logs := opener_of(store).open(ALONE)).environment):
        assert content_of(logs) == campaign.expected
