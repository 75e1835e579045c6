"""What a page of a search reads where the queue's order jumps through the log."""

import asyncio
from contextlib import aclosing

import pytest

from cluster.types import Entry, EntryKind
from node.broker.queues.browse import MessageState
from node.broker.queues.commands.publishing import TimeColumns
from node.management.api.resources.messages import run_reader
from node.management.api.resources.messages.demand import Demand
from node.management.api.resources.messages.search import Filters, Search
from node.message.properties import BasicProperties
from node.message.records import pack_record
from tests.broker.queues.driver import Driver, enqueue_with
from tests.counting import counted

GROUP, Q = 1, 7
ENTRIES, MESSAGES_PER_ENTRY = 100, 100
RECORD = pack_record("", "jobs", BasicProperties(), bytes(100))
MESSAGE_BYTES = 114
"""With its header."""
HOUR_MS = 3_600_000
DELAYED = (MessageState.DELAYED,)


class ScatteredQueue:
    """A `ReplicaView` of a queue whose neighbouring messages are due at times that lie far apart."""

    def __init__(self, entries: int = ENTRIES) -> None:
        self.driver = Driver()
        self.driver.queue(Q)
        self.queues = {GROUP: self.driver.machine}
        self.loads = 0
        records = RECORD * MESSAGES_PER_ENTRY
        for first in range(0, entries * MESSAGES_PER_ENTRY, MESSAGES_PER_ENTRY):
            delays_ms = [HOUR_MS + (first + at) * 7919 % 10_007 for at in range(MESSAGES_PER_ENTRY)]
            columns = TimeColumns((), delays_ms)
            self.driver.run(enqueue_with([Q], MESSAGES_PER_ENTRY, records, columns=columns))

    def entry(self, _group: int, index: int, /) -> Entry:
        self.loads += 1
        meta, data = self.driver.log[index - 1]
        assert data is not None
        return Entry(index, 1, EntryKind.BATCH, meta.ts, data)

    def log_time(self, _group: int, /) -> int:
        return self.driver.ts

    async def await_disk_read(self) -> None:
        raise AssertionError("no read is pending")


def read_page(queue: ScatteredQueue, filters: Filters, demand: Demand, matches: int) -> None:
    search = Search(queue, GROUP, Q, filters, None)
    search.demand = demand

    async def read() -> None:
        async with aclosing(search.results()) as results:
            for _ in range(matches):
                await anext(results, None)

    asyncio.run(read())


def test_a_page_without_matches_loads_each_entry_once_after_its_first_step() -> None:
    queue = ScatteredQueue()
    read_page(queue, Filters(DELAYED, text=b"absent"), Demand(matches_max=50), 50)
    assert queue.loads <= 250 + ENTRIES


@pytest.mark.parametrize("bound", [{"matches_max": 4000}, {"bytes_max": 4000 * MESSAGE_BYTES}])
def test_a_page_reads_no_messages_far_beyond_its_end(bound: dict[str, int]) -> None:
    lines = []
    for entries in (45, ENTRIES):
        queue = ScatteredQueue(entries)
        with counted() as work:
            read_page(queue, Filters(DELAYED), Demand(**bound), 4000)
        lines.append(work.lines)
    assert lines[1] < 1.1 * lines[0]


def test_a_batch_has_no_more_runs_than_fit_into_its_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run_reader, "BATCH_BYTES_MAX", 2000 * MESSAGE_BYTES)
    queue = ScatteredQueue()
    read_page(queue, Filters(DELAYED, text=b"absent"), Demand(matches_max=50), 50)
    assert queue.loads <= 250 + 5 * ENTRIES


def test_messages_that_are_passed_for_their_age_come_in_large_batches_too() -> None:
    queue = ScatteredQueue()
    read_page(queue, Filters(DELAYED, age_ms_min=HOUR_MS), Demand(matches_max=50), 50)
    assert queue.loads <= 250 + 2 * ENTRIES
