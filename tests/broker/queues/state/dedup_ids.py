"""Publishes messages with deduplication ids, and reads the rows that keep the ids."""

import random
from uuid import UUID

from node.broker.queues.checkpoint.layout import DEDUP
from tests.broker.queues.driver import Driver, enqueue_with


def uuids(count: int, seed: int = 0) -> list[bytes]:
    rng = random.Random(seed)
    return [str(UUID(int=rng.getrandbits(128))).encode() for _ in range(count)]


def stored(driver: Driver, ids: list[bytes]) -> int:
    """Publish a message with each id. Returns how many the queue has taken."""
    before = driver.machine.counts(7)[0]
    driver.run(enqueue_with([7], len(ids), dedup_ids=tuple(ids)))
    return driver.machine.counts(7)[0] - before


def saved_rows(driver: Driver) -> list[bytes]:
    driver.checkpoint()
    return [value for key, value in sorted(driver.store.items()) if key[:1] == b"Q" and key[9] == DEDUP]
