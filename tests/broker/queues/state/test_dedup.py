"""The window of recent x-dedup-ids. transcripts/deduplication.txt shows what it is for."""

import pytest

from tests.broker.queues.driver import Driver, enqueue_with
from tests.broker.queues.whole_state import state_bytes


def test_dedup_window_evicts_the_oldest(monkeypatch: pytest.MonkeyPatch) -> None:
    """The window is bounded, and its rows with it."""
    monkeypatch.setattr("node.broker.queues.state.dedup.IDS_MAX", 300)
    driver = Driver()
    driver.queue()
    for number in range(0, 1200, 4):
        names = tuple(b"%d" % name for name in range(number, number + 4))
        driver.run(enqueue_with([7], 4, dedup_ids=names))
        driver.checkpoint()
    assert sum(key[9] == 7 for key in driver.store if key[:1] == b"Q") == 2
    driver.machines[1] = driver.restored()
    driver.run(enqueue_with([7], 2, dedup_ids=(b"1199", b"3")))
    assert driver.machine.counts(7)[0] == 1201
    assert state_bytes(driver.machine) == state_bytes(driver.machines[2])
