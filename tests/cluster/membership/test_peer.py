"""Which of a peer's reports count when they arrive out of order."""

from collections import Counter

from cluster.membership.peer import Peer
from cluster.replication.envelope import Envelope, MemoryReport, StoredBytes


def test_report_counts_unless_a_newer_one_has_come():
    peer = Peer()
    counted = [peer.accept_if_newest(MemoryReport(1, 1), clock_ms) for clock_ms in (20, 10, 19, 20, 21)]
    assert counted == [True, False, False, True, True]


def test_report_counts_although_other_envelopes_types_and_groups_have_overtaken_it():
    peer = Peer()
    peer.record_envelope(Envelope(2, 1, 1, clock_ms=40), 0)
    assert peer.accept_if_newest(MemoryReport(1, 1), 30)
    assert peer.accept_if_newest(StoredBytes(1, Counter()), 20)
    assert peer.accept_if_newest(StoredBytes(2, Counter()), 10)
