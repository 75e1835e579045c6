"""The compiled field table codec does exactly what the reference does: same values, same types, same errors."""

import struct
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from node.errors import AmqpError
from node.message import codec, field_types, reference
from tests.protocols.amqp091.wire.streams import TABLES
from tests.sweeps import examples

pytestmark = pytest.mark.skipif(not codec.COMPILED, reason="there is only the reference")

SIZES = {"tbB": 1, "su": 2, "Iif": 4, "lLdT": 8, "D": 5, "V": 0}
NAMES = st.binary(max_size=3).map(lambda name: bytes([len(name)]) + name)


def sized(tag: bytes, parts: st.SearchStrategy[bytes]) -> st.SearchStrategy[bytes]:
    return st.lists(parts, max_size=4).map(lambda some: tag + field_types.encode_longstr(b"".join(some)))


def entries(values: st.SearchStrategy[bytes]) -> st.SearchStrategy[bytes]:
    return st.builds(bytes.__add__, NAMES, values)


SCALARS = st.one_of(
    *[
        st.binary(min_size=size, max_size=size).map(tag.encode().__add__)
        for tags, size in SIZES.items()
        for tag in tags
    ],
    sized(b"S", st.binary(max_size=2)),
    sized(b"x", st.binary(max_size=2)),
)
VALUES = st.recursive(SCALARS, lambda inner: sized(b"A", inner) | sized(b"F", entries(inner)), max_leaves=6)


def typed(value: Any) -> Any:
    if isinstance(value, dict):
        return [(name, typed(each)) for name, each in value.items()]
    if isinstance(value, list | tuple):
        return type(value), [typed(each) for each in value]
    return type(value), struct.pack(">d", value) if isinstance(value, float) else value


def outcome(function: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return typed(function(*arguments))
    except (AmqpError, ValueError) as error:
        return type(error), str(error)


@settings(max_examples=examples(150))
@given(sized(b"", entries(VALUES)), st.sampled_from(["strict", "surrogateescape"]), st.data())
def test_any_bytes_are_decoded_alike(table: bytes, errors: str, data: st.DataObject) -> None:
    at = data.draw(st.integers(0, len(table) - 1))
    damaged = table[:at] + data.draw(st.binary(max_size=1)) + table[at + 1 :]
    for each in (table, damaged):
        arguments = (b"xy" + each + b"z", 2, errors)
        assert outcome(codec.read_table, *arguments) == outcome(reference.read_table, *arguments)
    decoded, _ = reference.read_table(table, 0, "surrogateescape")
    assert codec.write_table(decoded) == reference.write_table(decoded)


@given(TABLES)
def test_any_table_is_encoded_alike(table: field_types.Table) -> None:
    assert codec.write_table(table) == reference.write_table(table)


@pytest.mark.parametrize(
    "kind",
    [
        int, field_types.Byte, field_types.UnsignedByte, field_types.Short, field_types.UnsignedShort,
        field_types.UnsignedInt, field_types.Long, field_types.Timestamp, field_types.Float,
        lambda number: field_types.Decimal(number, 0), lambda number: field_types.Decimal(0, number),
    ],
)  # fmt: skip
def test_numbers_at_the_ends_of_their_ranges_are_encoded_alike(kind: Callable[[int], Any]) -> None:
    for bits in (0, 7, 8, 15, 16, 31, 32, 63, 64, 200):
        for number in ((1 << bits) - 1, 1 << bits, -(1 << bits), -(1 << bits) - 1):
            table = {"k": kind(number)}
            assert outcome(codec.write_table, table) == outcome(reference.write_table, table)


@pytest.mark.parametrize("table", [{"k" * 256: 1}, {"k": "\ud800"}, {"\ud800": 1}, {"k": {1}}, {"k": (1, 2)}])
def test_what_amqp_cannot_carry_is_refused_alike(table: Any) -> None:
    assert outcome(codec.write_table, table) == outcome(reference.write_table, table)


@pytest.mark.parametrize("depth", [field_types.TABLE_DEPTH_MAX, field_types.TABLE_DEPTH_MAX + 1])
def test_the_deepest_nesting_is_treated_alike(depth: int) -> None:
    table: Any = {}
    for _ in range(depth - 1):
        table = {"k": table}
    encoded = reference.write_table(table)
    assert codec.write_table(table) == encoded
    assert outcome(codec.read_table, encoded, 0, "strict") == outcome(
        reference.read_table, encoded, 0, "strict"
    )
