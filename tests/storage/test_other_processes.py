"""One process of a single node goes on without what it has lost, and the others learn of that."""

from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite
from cluster.membership.bootstrap import BootstrapRecord
from cluster.replication import rollback, version
from cluster.replication.origin import BATCH_HEADER
from cluster.roster import Member, Placement, Profile, member_name
from cluster.types import METADATA_GROUP, Configuration, Entry, EntryKind, HardState
from node.runtime.damage.sole_copy import NOTICE_FILE, LossNotAccepted
from node.runtime.processes.directories import directory_of
from node.storage.cluster_records import ClusterRecords
from node.storage.errors import DamagedStore
from tests.storage.conftest import Harness
from tests.storage.flip_campaign import ALONE, accept, opener_of

ROSTER = replace(
    ALONE.with_member(Member(2, Profile(member_name("n1", 2)))),
    next_id=3,
    placements=(Placement((1,), 1), Placement((1,), 1), Placement((2,), 2)),
)
"""Each process has the shard of its number. The first also decides the metadata."""


def store_of(data: Path, process: int, *, lost_group: int = -1, has_learner: bool = False) -> Path:
    harness = Harness(store := directory_of(data, process) / "store")
    ClusterRecords(harness.environment).set_bootstrap_record(BootstrapRecord("c", ()), process)
    harness.store.form(METADATA_GROUP, Configuration((1,), (2,)))
    for shard in (1, 2):
        learners = (3 - process,) if has_learner else ()
        harness.store.form(shard, Configuration((process,), learners), recovering=shard != process)
    for group in (METADATA_GROUP, process):
        entry = Entry(1, 1, EntryKind.NOOP, 1000, b"<lost>" if group == lost_group else b"<kept>")
        harness.write(GroupWrite(group, entries=[entry], hard_state=HardState(1, 1, 1)))
    for index in (2, 3, 4):
        entry = Entry(index, 1, EntryKind.VERSION, 1000, version.encode(index))
        harness.write(GroupWrite(process, entries=[entry], hard_state=HardState(1, 1, index)))
    harness.crash()
    journal = store / "journal.0"
    journal.write_bytes(journal.read_bytes().replace(b"<lost>", bytes(6)))
    return store


def told_groups(store: Path) -> list[int]:
    with closing((logs := opener_of(store).open(ROSTER)).environment):
        return [
            group
            for group in range(3)
            for entry in map(logs.view(group).entry, range(1, logs.view(group).last_index() + 1))
            if entry.kind == EntryKind.BATCH and BATCH_HEADER.unpack_from(entry.data)[0] == rollback.ORIGIN
        ]


@pytest.mark.parametrize("process", [1, 2])
def test_each_group_is_told_of_a_rollback_once_by_its_voter_and_later_entries_stay(
    tmp_path: Path, process: int
) -> None:
    stores = [store_of(tmp_path, each, lost_group=process) for each in (1, 2)]
    with pytest.raises(LossNotAccepted, match=f"in shard {process}") as refusal:
        opener_of(stores[process - 1]).open(ROSTER)
    accept(refusal.value)
    for _ in range(2):
        assert [told_groups(store) for store in stores] == [[METADATA_GROUP, 1], [2]]
    with closing((logs := opener_of(stores[process - 1]).open(ROSTER)).environment):
        entries = map(logs.view(process).entry, range(1, logs.view(process).last_index() + 1))
        assert [version.decode(each.data) for each in entries if each.kind == EntryKind.VERSION] == [2, 3, 4]


def test_copy_of_the_metadata_is_emptied_without_consent(tmp_path: Path) -> None:
    first, second = store_of(tmp_path, 1), store_of(tmp_path, 2, lost_group=METADATA_GROUP)
    with closing((logs := opener_of(second).open(ROSTER)).environment):
        metadata = logs.view(METADATA_GROUP)
        assert (metadata.last_index(), metadata.initial_state()[0].recovering) == (0, True)
        assert logs.view(2).entry(1).data == b"<kept>"
    assert not (first / NOTICE_FILE).exists()


@pytest.mark.parametrize(("group", "what"), [(METADATA_GROUP, "the definitions"), (1, "shard 1")])
def test_group_that_another_process_has_copied_does_not_go_back(
    tmp_path: Path, group: int, what: str
) -> None:
    with pytest.raises(DamagedStore, match=f"{what}.* cannot go back"):
        opener_of(store_of(tmp_path, 1, lost_group=group, has_learner=True)).open(ROSTER)
