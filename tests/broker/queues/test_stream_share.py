"""A shard tells its store and the hollower when its entries belong to streams."""

import pytest

from node.broker.queues.commands import Parts
from tests.broker.queues.driver import Driver, config, enqueue

STREAM, TWIN, QUEUE = 7, 8, 9
BODY = bytes(100_000)


def shard(**arguments: int) -> Driver:
    driver = Driver()
    for uid in (STREAM, TWIN):
        driver.queue(uid, config(x_queue_type="stream", **arguments))
    driver.queue(QUEUE, config())
    return driver


def messages(count: int, *uids: int) -> Parts:
    return enqueue(uids, count, (len(BODY).to_bytes(8) + BODY) * count)


@pytest.mark.parametrize(("queued", "is_retaining"), [(0, True), (1, True), (5, False)])
def test_shard_retains_while_streams_take_most_of_its_bytes(queued: int, is_retaining: bool) -> None:
    driver = shard()
    for _ in range(5):
        driver.run(messages(9, STREAM), *[messages(1, QUEUE)] * queued)
    assert driver.machine.is_retaining == is_retaining
    for _ in range(2):
        driver.run(messages(9, QUEUE))
    assert not driver.machine.is_retaining


def test_stream_with_a_low_size_limit_retains_nothing() -> None:
    driver = shard(x_max_length_bytes=10_000_000)
    for _ in range(5):
        driver.run(messages(9, STREAM))
    assert not driver.machine.is_retaining


def test_entry_is_filled_by_its_bytes_and_not_by_the_number_of_its_streams() -> None:
    driver = shard()
    driver.run(messages(2, STREAM, TWIN))
    filled = dict(driver.machine.live())
    driver.run(messages(2, STREAM, TWIN), messages(2, QUEUE))
    assert driver.machine.stream_share.take_filled_entries() == filled != {}
    assert driver.machine.stream_share.take_filled_entries() == {}
