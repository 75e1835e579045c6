"""Setting and matching one header of packed records, in the compiled codec and in its reference."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.message import codec, reference
from node.message.field_types import Long
from node.message.properties import BasicProperties
from node.message.records import pack_record, read_record
from tests.protocols.amqp091.wire.streams import PROPERTIES

both = pytest.mark.parametrize("module", [codec, reference])


def packed(**headers: Any) -> bytes:
    return pack_record("e", "k", BasicProperties(content_type="t", headers=headers, app_id="a"), b"body")


@both
@given(PROPERTIES, st.sampled_from(["n", "CC"]))
def test_one_header_is_set_and_all_else_stays(module: Any, properties: BasicProperties, name: str) -> None:
    others = {key: value for key, value in (properties.headers or {}).items() if key != name}
    wanted = [replace(properties, headers={**others, name: Long(value)}) for value in (7, 8)]
    data = b"x" + pack_record("e", "k", properties, b"body") * 3
    changed = module.with_header(data, 1, 2, name.encode(), 7, step=1)
    assert changed == b"".join([pack_record("e", "k", each, b"body") for each in wanted])


@both
def test_all_headers_of_the_name_are_replaced_but_no_nested_one(module: Any) -> None:
    twice = packed(n="own", inner={"n": 1}, N=2).replace(b"\x01N", b"\x01n")
    assert module.with_header(twice, 0, 1, b"n", 7) == packed(inner={"n": 1}, n=Long(7))


@both
@pytest.mark.parametrize(("room", "is_set"), [(-1, True), (0, False), (7, False), (8, True)])
def test_header_is_left_out_if_only_it_passes_the_limit(module: Any, room: int, *, is_set: bool) -> None:
    data = packed(n=None)
    changed = module.with_header(
        data, 0, 1, b"n", 7, header_bytes_max=len(read_record(data, 0)[0].header) + room
    )
    assert changed == (packed(n=Long(7)) if is_set else packed())


@both
def test_full_content_header_gains_no_empty_table(module: Any) -> None:
    data = pack_record("e", "k", BasicProperties(), b"body")
    assert module.with_header(data, 0, 1, b"n", 7, header_bytes_max=14) == data


@both
def test_each_record_can_get_its_own_value_or_none(module: Any) -> None:
    bare = pack_record("e", "k", BasicProperties(content_type="t", app_id="a"), b"body")
    data = packed(n="old", m=1) + packed(n="kept") + bare + bare
    changed = module.with_header(data, 0, 4, b"n", [b"S\0\0\0\x02ab", b"", b"", b"t\1"])
    assert changed == packed(m=1, n="ab") + packed(n="kept") + bare + packed(n=True)
    with pytest.raises(ValueError, match=r"values for|shorter"):
        module.with_header(data, 0, 4, b"n", [b"V"])


@both
def test_a_header_is_found_in_any_record_but_not_inside_another(module: Any) -> None:
    data = packed(inner={"n": 1}, m="n") + packed(n=None) + packed(m=1)
    assert [module.has_header(data, 0, count, b"n") for count in range(4)] == [False, False, True, True]


@both
def test_only_a_whole_string_matches(module: Any) -> None:
    data = packed(n="a") + packed(n="ab") + packed(n=1) + packed(m="a", inner={"n": "a"}) + packed(n="")
    assert list(module.match_header(data, 0, 5, b"n", frozenset([b"a"]))) == [1, 0, 0, 0, 0]
    assert list(module.match_header(data, 0, 5, b"n", frozenset([None]))) == [0, 0, 1, 1, 0]


@pytest.mark.parametrize(
    ("function", "arguments"),
    [
        ("body_bytes", ()),
        ("body_sizes", ()),
        ("with_header", (b"n", 7)),
        ("with_header", (b"n", [b"V", b"t\1"])),
        ("has_header", (b"n",)),
        ("header_values", (b"n",)),
        ("match_header", (b"n", frozenset([b"a"]))),
    ],
)
def test_codecs_agree_on_damaged_records(function: str, arguments: tuple[Any, ...]) -> None:
    def outcome(module: Any, data: bytes) -> Any:
        try:
            return getattr(module, function)(data, 0, 2, *arguments)
        except ValueError:
            return None

    whole = packed(inner=[{"n": 1}], n="a") + pack_record("", "", BasicProperties(), b"")
    for at in range(len(whole)):
        for data in (
            whole[:at],
            *[whole[:at] + bytes([byte]) + whole[at + 1 :] for byte in (0, 1, 0x20, 0xFF)],
        ):
            assert outcome(codec, data) == outcome(reference, data)


@both
@pytest.mark.parametrize(("room", "is_set"), [(0, False), (10, False), (11, True), (114, True)])
def test_original_of_amqp_1_0_does_not_count_towards_the_limit(
    module: Any, room: int, *, is_set: bool
) -> None:
    bytes_max = len(read_record(packed(a=1), 0)[0].header) + room
    headers = {"a": 1, "x-amqp10": bytes(100)}
    changed = module.with_header(packed(**headers), 0, 1, b"n", 7, header_bytes_max=bytes_max)
    assert changed == (packed(**headers, n=Long(7)) if is_set else packed(**headers))
