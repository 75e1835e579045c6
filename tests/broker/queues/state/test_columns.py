"""Blocks give back what was put in, whatever the widths of their columns."""

import hypothesis.strategies as st
from hypothesis import given

from node.broker.queues.state import columns

VALUES = st.sampled_from([0, 1, 255, 256, 65_535, 65_536, 2**32 - 1, 2**32, 2**64 - 1])
RECORDS = st.lists(st.lists(VALUES, min_size=3, max_size=3), min_size=1, max_size=6)


def records_of(block: bytes) -> list[list[int]]:
    return [columns.record(block, at) for at in range(columns.record_count(block))]


@given(RECORDS)
def test_block_has_its_records_and_columns(records: list[list[int]]) -> None:
    given_columns = list(zip(*records, strict=True))
    block = columns.encode(given_columns)
    assert records_of(block) == records
    for field, values in enumerate(given_columns):
        assert columns.column(block, field) == list(values)
        assert columns.bounds(block, field) == (min(values), max(values))
    assert records_of(columns.select(block, [(0, 1), (len(records) // 2, len(records))])) == [
        records[0],
        *records[len(records) // 2 :],
    ]
    assert columns.with_columns(block, [7]) == columns.encode([*given_columns, [7] * len(records)])


@given(RECORDS)
def test_block_that_was_cut_or_has_other_columns_is_invalid(records: list[list[int]]) -> None:
    block = columns.encode(list(zip(*records, strict=True)))
    assert columns.is_valid(block, 3)
    assert not columns.is_valid(block, 2)
    assert not any(columns.is_valid(block[:size], 3) for size in range(len(block)))


@given(RECORDS, st.integers(0, 2), st.dictionaries(st.integers(0, 5), VALUES))
def test_replacing_values_gives_the_bytes_that_encoding_gives(
    records: list[list[int]], field: int, values: dict[int, int]
) -> None:
    by_field = [list(each) for each in zip(*records, strict=True)]
    block = columns.encode(by_field)
    values = {position % len(records): value for position, value in values.items()}
    by_field[field] = [values.get(at, value) for at, value in enumerate(by_field[field])]
    assert columns.with_values(block, field, values) == columns.encode(by_field)
    assert columns.decode(columns.encode(by_field), 2) == by_field[:2]


@given(RECORDS, VALUES)
def test_sorted_block_is_read_from_the_place_of_a_value(records: list[list[int]], value: int) -> None:
    records = sorted(records * 4)
    block = columns.encode(list(zip(*records, strict=True)))
    later = columns.records_from(block, columns.count_up_to(block, 0, value))
    assert list(map(list, later)) == [record for record in records if record[0] > value]


@given(RECORDS, VALUES, VALUES)
def test_searches_find_the_values_of_a_range(records: list[list[int]], first: int, last: int) -> None:
    values = [record[1] for record in records]
    block = columns.encode(list(zip(*records, strict=True)))
    within = [at for at, value in enumerate(values) if first <= value <= last]
    assert list(columns.positions_within(block, 1, first, last)) == within
    assert columns.lowest_from(block, 1, first) == min(
        [each for each in values if each >= first], default=None
    )
