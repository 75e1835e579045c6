"""Long bodies are read in steps. The result is that of Python's own parser."""

import asyncio
import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.management.api.parsing import json_reader
from node.management.api.parsing.json_reader import TooManyValues, read_json
from node.system import cooperative

VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=3), inner, max_size=4),
)


@pytest.fixture(autouse=True, scope="module")
def _all_are_long() -> Any:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(json_reader, "ONE_SHOT_BYTES_MAX", -1)
        yield


def read(text: str | bytes) -> Any:
    return asyncio.run(read_json(text if isinstance(text, bytes) else text.encode()))


@given(VALUES, st.sampled_from([None, 1]), st.booleans())
def test_long_body_parses_like_json_loads(value: Any, indent: int | None, is_ascii: bool) -> None:
    assert read(json.dumps(value, indent=indent, ensure_ascii=is_ascii)) == value


@given(st.text('[]{},:"1a \\', max_size=12))
def test_invalid_json_is_rejected_like_json_loads(text: str) -> None:
    try:
        expected = json.loads(text)
    except ValueError:
        with pytest.raises(ValueError):
            read(text)
    else:
        assert read(text) == expected


def test_values_have_a_bound() -> None:
    assert len(asyncio.run(read_json(b"[0,0]", 3))) == 2
    with pytest.raises(TooManyValues):
        asyncio.run(read_json(b"[0,0,0]", 3))


@pytest.mark.parametrize("text", ["[" * 100_000, '{"a":' * 100_000])
def test_depth_has_a_bound(text: str) -> None:
    with pytest.raises(ValueError, match="too deep"):
        read(text)


def test_long_body_yields_to_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cooperative, "TIME_SLICE_S", -1.0)

    async def count() -> int:
        reading = asyncio.ensure_future(read_json(b"[" + b"0," * 1000 + b"0]"))
        turns = 0
        while not reading.done():
            turns += 1
            await asyncio.sleep(0)
        return turns

    assert asyncio.run(count()) >= 1000 // json_reader.VALUES_PER_STEP


def test_runs_of_objects_keep_the_limits_and_the_first_of_repeated_keys() -> None:
    objects = [{"a": "}, {" if number % 300 == 0 else number, "b": {"c": 1}} for number in range(1000)]
    raw = json.dumps(objects).encode()
    assert asyncio.run(read_json(raw, 4001)) == objects
    with pytest.raises(TooManyValues):
        asyncio.run(read_json(raw, 4000))
    repeated: list[str] = []
    assert asyncio.run(read_json(b'[{"a":1,"a":2},{}]', 9, repeated.append)) == [{"a": 1}, {}]
    assert repeated == ["a"]
    assert read("[" + '{"a":' * 99 + "1" + "}" * 99 + ",{}]")
    with pytest.raises(ValueError, match="too deep"):
        read("[" + '{"a":' * 100 + "1" + "}" * 100 + ",{}]")
