"""A store remembers its cluster, and how far the stores of the other nodes had come."""

from pathlib import Path

from cluster.membership.bootstrap import BootstrapRecord
from node.storage.cluster_records import ClusterRecords
from node.storage.flusher import skip_sequence
from tests.storage.conftest import FIRST, Harness

FOUNDING = BootstrapRecord("c1", ("s1", "s2"))


def test_founding_and_marks_outlive_a_restart(tmp_path: Path) -> None:
    harness = Harness(tmp_path)
    relations = ClusterRecords(harness.environment)
    assert relations.bootstrap_record is None and relations.marks() == {}
    relations.set_bootstrap_record(FOUNDING)
    relations.remember({2: 1 << 60, 3: 7})
    again = harness.reopen()
    relations = ClusterRecords(again.environment)
    assert relations.bootstrap_record == FOUNDING
    assert relations.marks() == {2: 1 << 60, 3: 7}
    again.close()


def test_store_with_groups_and_no_founding_is_of_an_earlier_version(harness: Harness) -> None:
    """All members then come to the same founding, which knows no founder."""
    harness.store.form(1, FIRST)
    assert ClusterRecords(harness.environment).bootstrap_record == BootstrapRecord("c", ())


def test_new_store_goes_on_above_the_mark_that_others_remember(tmp_path: Path) -> None:
    """The clock of the node may stand behind the one that its lost store was made by."""
    harness = Harness(tmp_path)
    wanted = harness.store.mark + 1_000_000
    skip_sequence(harness.environment, wanted)
    assert harness.store.mark == wanted
    skip_sequence(harness.environment, 5)
    assert harness.store.mark == wanted
    again = harness.reopen()
    assert again.store.mark > wanted
    again.close()
