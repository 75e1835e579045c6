"""A table at a terminal."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.cli.table_layout import TERMINAL_COLUMNS_MIN, align, display_width, fit
from node.cli.times import format_local_time, spell_times

CELLS = st.builds(
    lambda text, times: text * times, st.text("ab `한", min_size=1, max_size=9), st.integers(1, 20)
)


@given(
    st.lists(st.lists(CELLS, min_size=4, max_size=4), min_size=1, max_size=3),
    st.integers(TERMINAL_COLUMNS_MIN, 120),
)
def test_table_fits_and_loses_nothing(rows: list[list[str]], columns: int) -> None:
    lines = fit(["W", "X", "Y", "Z"], rows, columns)
    assert max(map(display_width, lines)) <= columns
    values = "".join("".join(set(column)) for column in zip(*rows, strict=True))
    assert Counter(values.replace(" ", "")) <= Counter("".join(lines))


def test_table_that_fits_is_as_in_a_pipe() -> None:
    assert fit(["A", "B"], [["a", "-"]], 80) == align([["A", "B"], ["a", "-"]])


def test_common_values_give_way_first() -> None:
    rows = [
        ["orders", "production", "-", "7", "first-node"],
        ["invoices", "production", "-", "9", "second-node"],
    ]
    assert fit(["QUEUE", "VHOST", "POLICY", "READY", "LEADER"], rows, 32) == [
        "QUEUE     READY  LEADER",
        "orders    7      first-node",
        "invoices  9      second-node",
        "in all rows: VHOST: production",
    ]


@pytest.mark.parametrize(
    ("field", "value", "shown"),
    [
        (
            "definition",
            {"message-ttl": 90_000, "max-length": 9000},
            {"message-ttl": "1 minute 30 seconds", "max-length": 9000},
        ),
        ("session_expiry_s", 3600, "1 hour"),
        ("confirm_ms.p50", 1.5, "1.5 ms"),
        ("since_ms", 1_800_000_000_000, format_local_time(1_800_000_000_000)),
        ("head_message_timestamp", 1_800_000_000, format_local_time(1_800_000_000_000)),
        ("bytes_per_s", 3600, 3600),
    ],
)
def test_times_are_spelled(field: str, value: object, shown: object) -> None:
    assert spell_times(field, value) == shown
