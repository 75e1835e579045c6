"""A store remembers its cluster, and how far the stores of the other nodes had come."""

from pathlib import Path

from cluster.membership.bootstrap import BootstrapRecord
from node.storage.cluster_records import ClusterRecords
from tests.storage.conftest import FIRST, Harness

BOOTSTRAP_RECORD = BootstrapRecord("c1", ("s1", "s2"))


def test_bootstrap_record_and_marks_outlive_a_restart(tmp_path: Path) -> None:
    harness = Harness(tmp_path)
    records = ClusterRecords(harness.environment)
    assert records.bootstrap_record is None and records.marks() == {}
    records.set_bootstrap_record(BOOTSTRAP_RECORD, 2)
    records.set_marks({2: 1 << 60, 3: 7})
    again = harness.reopen()
    records = ClusterRecords(again.environment)
    assert (records.bootstrap_record, records.node) == (BOOTSTRAP_RECORD, 2)
    assert records.marks() == {2: 1 << 60, 3: 7}
    again.close()


def test_store_with_groups_and_no_bootstrap_record_is_of_an_earlier_version(harness: Harness) -> None:
    """All members then come to the same bootstrap record, which names no store."""
    harness.store.form(1, FIRST)
    assert ClusterRecords(harness.environment).bootstrap_record == BootstrapRecord("c", ())


def test_new_store_goes_on_above_the_mark_that_others_remember(tmp_path: Path) -> None:
    harness = Harness(tmp_path)
    expected = harness.store.mark + 1_000_000
    harness.store.skip_to(expected)
    assert harness.store.mark == expected
    harness.store.skip_to(5)
    assert harness.store.mark == expected
    again = harness.reopen()
    assert again.store.mark > expected
    again.close()
