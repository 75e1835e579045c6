"""Hollow entries: their format, their readers, and the census from which they are made."""

import random

import pytest

from cluster.interfaces import LostEntry
from cluster.replication.origin import BATCH_HEADER
from cluster.types import Entry, EntryKind
from node.broker.queues import commands
from node.broker.queues.commands import MalformedCommand, MessageOptions, QueueConfig, hollow
from node.broker.queues.commands.publishing import TimeColumns, lost_messages_placeholder
from node.broker.queues.hollowing.census import Census
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import PLAIN_TRAITS
from node.message.properties import BasicProperties
from node.message.records import pack_record, read_record
from node.relay import payload
from node.relay.frames import read_excerpts
from node.relay.payload import Span
from node.relay.record_cache import RecordCache

RECORDS = [pack_record("", f"key{size}", BasicProperties(), b"x" * size) for size in range(10)]
OPTIONS = MessageOptions(
    source_uid=5, dedup_ids=(b"id",) * 10, bcc=b"bcc", columns=TimeColumns(range(10), range(100, 110))
)
FRONT = BATCH_HEADER.pack(1, 1, 1) + b"".join(commands.enqueue(1, commands.pack_targets([7]), 10, RECORDS))
BATCH = FRONT + b"".join(commands.enqueue_with(2, commands.pack_targets([8]), 10, RECORDS, OPTIONS))
FIRST, SECOND = BATCH_HEADER.size, len(FRONT)
HOLLOW = hollow.hollowed(BATCH, [(FIRST, 4, 2), (SECOND, 2, 1), (SECOND, 7, 2)], as_of=9) or b""


def test_each_hollowing_keeps_exactly_the_live_messages():
    rng = random.Random(1)
    for _ in range(50):
        spans = [(rng.choice((FIRST, SECOND)), rng.randrange(8), rng.randint(1, 3)) for _ in range(7)]
        data = BATCH
        while spans:
            data = hollow.hollowed(data, spans, as_of=9)
            assert hollow.is_valid(data)
            kept = {
                (offset, number)
                for offset in (FIRST, SECOND)
                for first, found in commands.find_all(data, offset, 0, 10)
                for number in range(first, first + found.messages)
                if found.data
            }
            assert kept == {(offset, first + at) for offset, first, count in spans for at in range(count)}
            for offset, first, count in spans:
                assert commands.find(data, offset, first, count).records == b"".join(RECORDS[first:][:count])
            spans.pop()


@pytest.mark.parametrize("span", [(FIRST, 0, 1), (FIRST, 3, 2), (FIRST, 5, 2)])
def test_no_copy_is_made_of_an_entry_that_lacks_a_live_message(span):
    assert hollow.hollowed(HOLLOW, [span], as_of=9) is None


def test_a_message_keeps_what_routes_its_dead_letter():
    found = commands.find(HOLLOW, SECOND, 8, 1)
    assert (commands.is_dead_letter(*found[:2]), commands.options_of(*found[:2]).bcc) == (True, b"bcc")


def test_a_backfill_finds_traits_at_the_numbers_of_the_batch():
    traits = commands.read_traits(HOLLOW, 3, SECOND, 1_000, has_sizes=True)
    assert traits[:4] == commands.read_traits(BATCH, 3, SECOND, 1_000, has_sizes=True)[:4]
    for at in (2, 7, 8):
        assert (traits.sizes[at], traits.times[0][at], traits.times[1][at]) == (at, 1_100 + at, at)


def test_the_messages_of_a_placeholder_are_gone_for_every_reader():
    data, span = FRONT + b"".join(lost_messages_placeholder(5)), (SECOND, 1, 3)
    assert commands.find(data, *span) == (b"", 0, 0, 3)
    assert not list(hollow.kept_parts(data, SECOND))
    assert commands.read_traits(data, 3, SECOND, 1_000, has_sizes=True).sizes == ()
    assert list(hollow.copy_commands(data, [span], 1_000, generation=0, index=0)) == [
        (span, lost_messages_placeholder(3))
    ]
    assert hollow.hollowed(data, [(FIRST, 0, 1), span], as_of=9) is None, "the next move needs it"


def test_a_reader_that_expects_a_batch_gets_no_wrong_message():
    for offset in range(len(HOLLOW)):
        with pytest.raises(MalformedCommand):
            commands.enqueue_layout(HOLLOW, offset)


def test_an_entry_of_another_length_is_not_valid():
    assert not any(hollow.is_valid(HOLLOW[:size]) for size in range(len(HOLLOW)))
    assert not hollow.is_valid(HOLLOW + b"\0")


def test_a_late_fetch_does_not_report_live_messages_as_gone():
    packed = payload.pack(
        (), read_excerpts(lambda *_: Entry(3, 1, EntryKind.HOLLOW, 9, HOLLOW), 1, [Span(3, FIRST, 0, 10)])
    )
    cache = RecordCache()
    cache.add(1, packed, payload.unpack(packed)[1], 0)
    assert read_record(*cache.locate(1, Span(3, FIRST, 5, 1))[:2])[0].routing_key == "key5"
    with pytest.raises(LostEntry):
        cache.locate(1, Span(3, FIRST, 6, 4))


def test_a_census_shows_its_own_moment_and_only_what_adds_up():
    queue = Queue(1, QueueConfig())
    for index in range(1, 2_001):
        queue.put((index, FIRST, 3, 2, 0, 0, PLAIN_TRAITS))
    queue.pack_backlog()
    census = Census([1], {5: 2, 900: 3, 2_000: 2})
    census.visit({1: queue}, 1)
    queue.drop_ready()
    assert not census.scan(1)
    assert census.scan(10_000)
    assert [census.spans(index) for index in (5, 900, 2_000)] == [[(FIRST, 3, 2)], None, [(FIRST, 3, 2)]]


def test_a_census_visits_few_queues_at_a_time_and_omits_entries_that_change_meanwhile():
    queues = {uid: Queue(uid, QueueConfig()) for uid in range(1, 101)}
    for uid, queue in queues.items():
        queue.put((min(uid, 3), FIRST, uid, 1, 0, 0, PLAIN_TRAITS))
    census = Census(queues, {1: 1, 2: 1, 3: 98})
    census.visit(queues, 100)
    assert 90 < len(census.unvisited) < 100
    queues[1].drop_ready()
    del queues[2]
    census.visit(queues, 10_000)
    assert census.spans(1) is census.spans(2) is None
    assert sorted(census.spans(3)) == [(FIRST, uid, 1) for uid in range(3, 101)]
