"""A store is rebuilt from what is intact in its quarantined predecessor, and claims nothing else."""

import asyncio
import os
import random
import shutil
from contextlib import closing
from functools import partial
from pathlib import Path
from unittest.mock import Mock, patch

import lmdb
import pytest

from cluster.interfaces import GroupWrite
from cluster.types import Entry, HardState, SnapshotMeta
from node.runtime import resync
from node.runtime.bootstrap import Bootstrap
from node.session.faults import Faults
from node.storage import rebuild
from node.storage.data_directory import StartupError
from node.storage.environment import Environment
from node.storage.errors import ConfinedDamage, CorruptRow, DamagedStore, DiskFull, ReadError, StoreError
from node.storage.lmdb import schema
from node.storage.quarantine import quarantine
from tests.storage.conftest import FIRST, MAP_BYTES, SEGMENT_BYTES, Harness, entry
from tests.storage.damage import opened
from tests.storage.flip_campaign import MEMBER

LAST = 8


def entry_of(group: int, index: int) -> Entry:
    return entry(index, b"<%d %d>" % (group, index) + bytes(5_000), term=1 if index < 4 else 3)


@pytest.fixture
def store(tmp_path: Path) -> Path:
    """Two groups with checkpoints. Entries from 6 on are in the journal, and the last one is not committed."""
    harness = Harness(tmp_path / "store")
    for index in range(1, LAST + 1):
        for group in (1, 2):
            harness.store.form(group, FIRST)
            write = GroupWrite(group, entries=[entry_of(group, index)], hard_state=HardState(3, 1, index - 1))
            if index == 2:
                write.checkpoint = SnapshotMeta(1, 1, 1, FIRST, 1)
                write.checkpoint_rows = [(b"key %d" % group, b"state %d" % group)]
            harness.write(write)
        if index == 5:
            harness = harness.reopen()
    harness.crash()
    return harness.path


def replace(file: Path, old: bytes, new: bytes) -> None:
    assert old in file.read_bytes()
    file.write_bytes(file.read_bytes().replace(old, new))


def rebuilt(store: Path, kind: type[DamagedStore] = ConfinedDamage) -> rebuild.Rebuilt | None:
    rebuild.request(quarantine(store, "c"), kind())
    return start(store)


open_copy = partial(
    Environment, cluster="c", node="n1", sync=False, map_bytes=MAP_BYTES, segment_bytes=SEGMENT_BYTES
)


def start(store: Path) -> rebuild.Rebuilt | None:
    rebuild.remove_leftovers(store)
    return rebuild.rebuild(
        store.with_suffix(".damaged"), store, open_copy, lambda _: FIRST, SEGMENT_BYTES, peer_count=2
    )


def check(store: Path, outcome: rebuild.Rebuilt | None) -> None:
    """Everything is as it was written, but for what the outcome admits."""
    assert outcome is not None
    with closing((logs := opened(store)).environment):
        for group in (1, 2):
            log = logs.view(group)
            if group in outcome.emptied:
                assert log.initial_state()[0].recovering
                assert not (log.last_index() or list(log.rows()) or list(log.stored_below(LAST)))
                continue
            assert log.initial_state()[0] == HardState(3, 1, LAST - 1)
            assert list(log.rows()) == [(b"key %d" % group, b"state %d" % group)]
            for index in range(1, LAST + 1):
                assert log.term(index) == entry_of(group, index).term
                assert (group, index) in outcome.damaged_entries or log.entry(index) == entry_of(group, index)


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("journal.0", b"<1 6>", ([], [(1, 6)])),
        ("journal.0", b"<1 8>", ([1], [])),
        ("data.mdb", b"<2 3>", ([2], [])),
        ("data.mdb", b"<2 4>", ([2], [])),
        ("data.mdb", b"state 2", ([2], [])),
    ],
    ids=["committed", "uncommitted", "end of a term", "start of a term", "checkpoint"],
)
def test_damage_costs_only_its_entry_or_replica(
    store: Path, name: str, text: bytes, expected: object
) -> None:
    replace(store / name, text, bytes(len(text)))
    before = {file.name: file.read_bytes() for file in store.iterdir()}
    outcome = rebuilt(store)
    assert outcome == expected
    check(store, outcome)
    assert before == {each: (store.with_suffix(".damaged") / each).read_bytes() for each in before}


@pytest.mark.parametrize(
    ("index", "term", "is_known"), [(2, 0, True), (3, 3, False), (4, 1, False), (4, 2, False), (4, 0, False)]
)
def test_damaged_term_is_never_guessed(store: Path, index: int, term: int, *, is_known: bool) -> None:
    head = schema.encode_entry(1, entry_of(1, index))[0]
    replace(store / "data.mdb", head, head[:4] + term.to_bytes(8) + head[12:])
    if is_known:
        check(store, rebuild.Rebuilt([], [(1, index)]))
    else:
        with pytest.raises(CorruptRow):
            opened(store)


@pytest.mark.parametrize(("term", "is_known"), [(3, True), (4, False)])
def test_term_of_the_last_entry_is_known_only_if_no_later_term_has_begun(
    store: Path, term: int, *, is_known: bool
) -> None:
    harness = Harness(store)
    harness.write(GroupWrite(1, hard_state=HardState(term, 1, LAST)))
    harness.reopen().close()
    replace(store / "data.mdb", b"<1 8>", b"<1 9>")
    assert rebuilt(store) == (([], [(1, LAST)]) if is_known else ([1], []))


@pytest.mark.parametrize(("text", "lacking"), [(b"state 2", {LAST}), (b"<2 4>", {4, LAST})])
def test_emptied_replica_leaves_its_committed_entries(store: Path, text: bytes, lacking: set[int]) -> None:
    replace(store / "data.mdb", text, bytes(len(text)))
    rebuilt(store)
    kept = [rebuild.kept_entry(store.with_suffix(".damaged"), 2, index) for index in range(1, LAST + 1)]
    assert kept == [None if index in lacking else entry_of(2, index) for index in range(1, LAST + 1)]


def test_entry_that_has_lost_its_first_page_can_be_trimmed(store: Path) -> None:
    with (store / "data.mdb").open("r+b") as file:
        os.pwrite(file.fileno(), bytes(4096), file.read().index(b"<1 2>") // 4096 * 4096)
    check(store, rebuilt(store))
    harness = Harness(store)
    harness.write(GroupWrite(1, compact_to=3, compact_term=1, trims=[1, 2]))
    with closing(harness.reopen()) as later:
        assert next(later.store.stored_below(1, LAST)) == 3


def test_journal_may_lack_an_unused_end(store: Path) -> None:
    os.truncate(store / "journal.5", SEGMENT_BYTES // 2)
    outcome = rebuilt(store)
    assert outcome == ([], [])
    check(store, outcome)


def test_no_lost_sector_of_the_journal_hides_a_write(store: Path, tmp_path: Path) -> None:
    draw, refused = random.Random(1), 0
    spans = [(record * 16, 16) for record in range(7)] + [
        (draw.randrange(120), draw.choice([1, 4])) for _ in range(20)
    ]
    for number, (first, count) in enumerate(spans):
        copy = Path(shutil.copytree(store, tmp_path / str(number) / "store"))
        with (copy / "journal.0").open("r+b") as file:
            os.pwrite(file.fileno(), bytes(512 * count), 512 * first)
        try:
            outcome = rebuilt(copy)
        except DamagedStore:
            refused += 1
            assert os.listdir(copy.parent) == ["store.damaged"]
        else:
            check(copy, outcome)
        shutil.rmtree(copy.parent)
    assert 6 <= refused < 20


@pytest.mark.long
def test_no_lost_page_of_lmdb_goes_unnoticed(store: Path, tmp_path: Path) -> None:
    pages = (store / "data.mdb").read_bytes()
    outcomes = []
    for at in [at for at in range(0, len(pages), 4096) if pages[at : at + 4096] != bytes(4096)]:
        copy = Path(shutil.copytree(store, tmp_path / "copy" / "store"))
        with (copy / "data.mdb").open("r+b") as file:
            os.pwrite(file.fileno(), bytes(4096), at)
        try:
            outcomes.append(rebuilt(copy))
        except StoreError, lmdb.Error, ValueError:
            assert not copy.exists()
        else:
            check(copy, outcomes[-1])
        shutil.rmtree(copy.parent)
    assert ([], [(1, 2)]) in outcomes


def kill_in(step: str, store: Path) -> None:
    """Leave the files as they are when a rebuild reaches this step."""

    def freeze(*_args: object, **_options: object) -> None:
        shutil.copytree(store.parent, frozen)
        raise KeyboardInterrupt

    frozen = store.parent.with_suffix(".frozen")
    with patch.object(rebuild, step, freeze), pytest.raises(KeyboardInterrupt):
        start(store)
    shutil.rmtree(store.parent)
    frozen.rename(store.parent)


@pytest.mark.parametrize("step", ["_chunks", "_verify", "empty_replica"])
def test_killed_rebuild_begins_again(store: Path, step: str) -> None:
    """Else one power cut would empty all nodes that rebuild."""
    rebuild.request(quarantine(store, "c"), CorruptRow(2, None, "row"))
    kill_in(step, store)
    outcome = start(store)
    assert outcome == ([2], [])
    check(store, outcome)


def test_rebuild_that_ends_its_process_each_time_is_given_up(store: Path) -> None:
    rebuild.request(quarantine(store, "c"), ReadError())
    for _ in range(rebuild.ATTEMPTS_MAX):
        kill_in("_verify", store)
    with pytest.raises(DamagedStore, match="2 attempts"):
        start(store)
    assert start(store) is None and os.listdir(store.parent) == ["store.damaged"]


def test_quarantine_is_copied_only_once(store: Path) -> None:
    """A second copy would lack what the first one has promised since."""
    rebuilt(store)
    shutil.rmtree(store)
    assert start(store) is None


def test_no_store_serves_while_a_request_stays(store: Path) -> None:
    rebuild.request(quarantine(store, "c"), ReadError())
    with patch("node.storage.fsync.remove", side_effect=OSError), pytest.raises(StartupError, match="disk"):
        resync.rebuild_store(store, open_copy, MEMBER, Mock())


def test_store_that_is_put_back_ends_a_killed_rebuild(store: Path) -> None:
    rebuild.request(kept := quarantine(store, "c"), ReadError())
    kill_in("_verify", store)
    kept.rename(store)
    resync.rebuild_store(store, open_copy, MEMBER, Mock())
    assert os.listdir(store.parent) == ["store"] and not (store / rebuild.REQUEST).exists()


def test_last_possible_rebuild_leaves_no_damaged_entry_to_apply(store: Path) -> None:
    """If the peers had trimmed it, the node could neither run nor quarantine its store."""
    for suffix in (".damaged.2", ".damaged.3"):
        store.with_suffix(suffix).mkdir()
    replace(store / "journal.0", b"<1 6>", b"<1 0>")
    replace(store / "journal.0", b"<2 6>", b"<2 0>")
    outcome = rebuilt(store)
    assert outcome == ([1, 2], [])
    check(store, outcome)


def test_long_rebuild_reports_its_progress(store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resync, "PROGRESS_INTERVAL_S", 0)
    monkeypatch.setattr(resync, "first_configuration_of", lambda *_: FIRST)
    monkeypatch.setattr(rebuild, "rebuild", partial(rebuild.rebuild, segment_bytes=SEGMENT_BYTES))
    rebuild.request(quarantine(store, "c"), CorruptRow(2, None, "row"))
    reasons: list[str] = []
    resync.rebuild_store(store, open_copy, MEMBER, reasons.append)
    assert all(f"MiB {step}" in "".join(reasons) for step in ("copied", "verified", "kept"))
    check(store, rebuild.Rebuilt([2], []))


@pytest.mark.parametrize("step", ["_chunks", "_verify", "_keep_entries"])
def test_stopped_rebuild_opens_no_store_and_counts_as_no_attempt(store: Path, step: str) -> None:
    rebuild.request(quarantine(store, "c"), CorruptRow(2, None, "row"))
    config, directory = Mock(data=store.parent, disk_free_bytes_min=0), Mock(path=store.parent)
    for _ in range(rebuild.ATTEMPTS_MAX):
        with (
            patch.multiple(
                "node.runtime.bootstrap", LocalRoster=lambda *_: Mock(roster=MEMBER), RestoredStart=Mock()
            ),
            patch.object(Bootstrap, "_open_environment", staticmethod(open_copy)),
            patch.object(rebuild, "rebuild", partial(rebuild.rebuild, segment_bytes=SEGMENT_BYTES)),
            patch.object(rebuild, step, wraps=getattr(rebuild, step)) as spy,
        ):
            bootstrap, stop = Bootstrap(config, directory, Mock()), Mock(is_set=lambda: spy.called)
            assert not asyncio.run(bootstrap._open_when_there_is_space(Mock(), stop))
        assert os.listdir(store.parent) == ["store.damaged"]
    outcome = start(store)
    assert outcome == ([2], [])
    check(store, outcome)


def test_stale_or_diverged_store_is_not_copied(store: Path) -> None:
    assert rebuilt(store, DamagedStore) is None


@pytest.mark.parametrize("group", [2, 3, 0xFFFFFFFF])
def test_row_that_a_changed_key_gives_to_another_group_is_missed(store: Path, group: int) -> None:
    """If the metadata lacked the row of a queue, the reconciler would delete that queue as an orphan."""
    with lmdb.open(str(store), max_dbs=1, map_size=MAP_BYTES) as environment:
        rows = environment.open_db(b"rows")
        with environment.begin(write=True, db=rows) as txn:
            txn.put(schema.row_key(group, b"key 1"), txn.pop(schema.row_key(1, b"key 1")))
    for use in (opened, rebuilt):
        with pytest.raises(DamagedStore, match=f"names .*group {group}"):
            use(store)


def test_intact_row_of_an_unknown_group_is_no_damage(store: Path) -> None:
    with closing(opened(store).environment) as environment, environment.lmdb.begin(write=True) as txn:
        txn.put(
            schema.row_key(7, b"key"), schema.encode_row(7, b"key", b"")[0], db=environment.tables[b"rows"]
        )
    check(store, rebuild.Rebuilt([], []))


def test_restart_keeps_no_file_of_the_store_open(store: Path) -> None:
    with closing(opened(store).environment):
        own = [int(fd.name) for fd in Path("/proc/self/fd").iterdir() if fd.resolve().parent == store]
        assert own and not any(map(os.get_inheritable, own))


@pytest.mark.plants_faults
def test_read_error_in_the_work_of_a_client_reaches_the_node() -> None:
    faults, error, reported = Faults(lambda: 0, []), ReadError(), []
    faults.on_damage = reported.append
    faults.contain(None, error)
    assert reported == [error] and faults.last is None


@pytest.mark.parametrize("fitting_chunks", [0, 2], ids=["from the beginning", "filled meanwhile"])
def test_rebuild_ends_before_it_sets_off_the_disk_alarm(
    store: Path, monkeypatch: pytest.MonkeyPatch, fitting_chunks: int
) -> None:
    free_bytes_min, copied = 1 << 30, list[int]()
    monkeypatch.setattr(
        "node.storage.disk_space.available_bytes",
        lambda _: 2 * free_bytes_min if len(copied) < fitting_chunks else free_bytes_min,
    )
    rebuild.request(kept := quarantine(store, "c"), CorruptRow(2, None, "row"))
    with pytest.raises(DiskFull, match="more than its disk can spare"):
        rebuild.rebuild(
            kept,
            store,
            open_copy,
            lambda _: FIRST,
            SEGMENT_BYTES,
            peer_count=2,
            free_bytes_min=free_bytes_min,
            progress=lambda _step, size_bytes: copied.append(size_bytes),
        )
    assert len(copied) == fitting_chunks and os.listdir(store.parent) == ["store.damaged"]
