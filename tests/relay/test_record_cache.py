"""The cache of relayed messages finds records within excerpts, and stays within its bounds."""

import pytest

from cluster.interfaces import LostEntry
from node.relay import payload, record_cache
from node.relay.payload import Span
from node.relay.record_cache import RecordCache
from tests.relay.samples import record

GROUP = 1


def add(cache: RecordCache, index: int, first: int, count: int, now_ms: int = 0) -> None:
    records = b"".join(record(number) for number in range(first, first + count))
    data = payload.pack([], [(Span(index, 18, first, count), memoryview(records), 0, False)])
    cache.add(GROUP, data, payload.unpack(data)[1], now_ms)


def test_locate_finds_each_record_in_any_order() -> None:
    cache = RecordCache()
    add(cache, 5, first=10, count=10)
    add(cache, 5, first=12, count=2)
    for number in (10, 15, 11, 19, 13, 13):
        data, offset, *_ = cache.locate(GROUP, Span(5, 18, number, 1))
        assert data[offset:].startswith(record(number))


@pytest.mark.parametrize(
    "span", [Span(5, 18, 9, 2), Span(5, 18, 19, 2), Span(5, 19, 10, 1), Span(6, 18, 10, 1)]
)
def test_locate_misses_what_no_excerpt_covers(span: Span) -> None:
    cache = RecordCache()
    add(cache, 5, first=10, count=10)
    assert cache.locate(GROUP, span) is None


def test_excerpt_without_records_means_that_the_entry_is_gone() -> None:
    cache, span = RecordCache(), Span(5, 18, 0, 1)
    data = payload.pack([], [(span, memoryview(b""), 0, False)])
    cache.add(GROUP, data, payload.unpack(data)[1], 0)
    with pytest.raises(LostEntry):
        cache.locate(GROUP, span)


def test_full_cache_keeps_the_newest_payload_however_large(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record_cache, "BYTES_MAX", 1)
    cache = RecordCache()
    for index in (5, 6):
        add(cache, index, first=0, count=1)
    assert [cache.has(GROUP, Span(index, 18, 0, 1)) for index in (5, 6)] == [False, True]


def test_expire_drops_old_payloads_only() -> None:
    cache = RecordCache()
    add(cache, 5, first=0, count=1, now_ms=0)
    add(cache, 6, first=0, count=1, now_ms=1)
    cache.expire(record_cache.AGE_MS_MAX + 1)
    assert [cache.has(GROUP, Span(index, 18, 0, 1)) for index in (5, 6)] == [False, True]


def test_span_is_split_only_where_lost_records_begin_or_end() -> None:
    cache = RecordCache()
    add(cache, 5, first=0, count=3)
    add(cache, 5, first=5, count=2)
    data = payload.pack([], [(Span(5, 18, 3, 2), memoryview(b""), 0, False)])
    cache.add(GROUP, data, payload.unpack(data)[1], 0)
    assert [cache.first_part(GROUP, Span(5, 18, first, 9)) for first in (0, 3, 5, 7)] == [3, 2, 0, 0]


def test_each_excerpt_says_whether_it_has_dead_letters() -> None:
    cache, marks = RecordCache(), {5: False, 6: True, 7: False}
    excerpts = [(Span(index, 18, 0, 1), memoryview(record(1)), 9, mark) for index, mark in marks.items()]
    data = payload.pack([], excerpts, [b"reply"])
    _, received, blobs = payload.unpack(data)
    cache.add(GROUP, data, received, 0)
    assert {index: cache.locate(GROUP, Span(index, 18, 0, 1))[3] for index in marks} == marks
    assert blobs == [b"reply"]
