"""Deduplication of dead letters. transcripts/dead-letters.txt shows what it is for."""

from node.broker.queues import commands
from tests.broker.queues.driver import Driver, enqueue_with, replies


def test_a_dead_letter_is_accepted_once_however_often_it_is_sent() -> None:
    """Numbers that came are not taken again, in whatever order and cut they come; a gap may be filled later."""
    driver = Driver()
    driver.queue()
    driver.run(enqueue_with([7], 3, source_uid=9, source_low=1, source_seq=1))
    driver.run(enqueue_with([7], 2, source_uid=9, source_low=1, source_seq=6))
    assert replies(driver.run(enqueue_with([7], 7, source_uid=9, source_low=1, source_seq=1))) == [0]
    assert driver.machine.counts(7)[0] == 7
    driver.run(enqueue_with([7], 2, source_uid=9, source_low=8, source_seq=3))
    assert driver.machine.counts(7)[0] == 7
    driver.checkpoint()
    driver.machines[1] = driver.restored()
    driver.run(enqueue_with([7], 2, source_uid=9, source_low=8, source_seq=7))
    assert driver.machine.counts(7)[0] == 8
    assert driver.machine.source_uids() == [9]
    driver.run(commands.drop_source(9))
    driver.checkpoint()
    assert driver.restored().source_uids() == []
