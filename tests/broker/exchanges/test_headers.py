"""Headers exchanges (AMQP 3.1.3.4, with the x-match modes of RabbitMQ)."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.broker.exchanges.headers import HeadersPattern
from node.broker.metadata import changes as commands
from node.message.field_types import Long, Timestamp
from tests.broker.metadata.driver import SESSION, MetadataDriver


@pytest.mark.parametrize(
    ("arguments", "headers", "expected"),
    [
        ({}, {}, True),
        ({"a": 1}, {"a": 1, "b": 2}, True),
        ({"a": 1, "b": 2}, {"a": 1}, False),
        ({"x-match": "all", "a": 1}, {"a": 2}, False),
        ({"x-match": "any", "a": 1, "b": 2}, {"b": 2}, True),
        ({"x-match": "any", "a": 1}, {"b": 1}, False),
        ({"x-match": "any"}, {}, False),
        ({"a": None}, {"a": "whatever"}, True),
        ({"a": None}, {}, False),
        ({"a": 1}, {"a": Long(1)}, True),
        ({"a": 1}, {"a": True}, False),
        ({"a": 1}, {"a": 1.0}, True),
        ({"a": 1}, {"a": Timestamp(1)}, True),
        ({"a": "raw"}, {"a": b"raw"}, True),
        ({"a": "1"}, {"a": 1}, False),
        ({"x-a": 1}, {}, True),
        ({"x-match": "all-with-x", "x-a": 1}, {}, False),
        ({"x-match": "all-with-x", "x-a": 1}, {"x-a": 1}, True),
        ({"x-match": "any", "x-a": 1}, {"x-a": 1}, False),
        ({"x-match": "any-with-x", "x-a": 1}, {"x-a": 1}, True),
    ],
)
def test_headers_match(arguments: dict[str, Any], headers: dict[str, Any], expected: bool) -> None:
    """All or any of the conditions are met; type and value count, the width of an integer does not."""
    assert HeadersPattern(arguments).matches(headers) is expected


TABLES = st.dictionaries(
    st.sampled_from(["a", "b", "x-c", "x-d"]), st.sampled_from([1, 2, True, "1", None]), max_size=4
)


@given(TABLES, TABLES, st.sampled_from([None, "all", "any", "all-with-x", "any-with-x"]))
def test_headers_agree_with_definition(
    conditions: dict[str, Any], headers: dict[str, Any], mode: str | None
) -> None:
    """The pattern is the definition, for every mode."""
    counted = {
        k: v for k, v in conditions.items() if not k.startswith("x-") or (mode or "").endswith("with-x")
    }
    met = [
        k in headers and (v is None or (type(v) is type(headers[k]) and v == headers[k]))
        for k, v in counted.items()
    ]
    expected = any(met) if (mode or "all").startswith("any") else all(met)
    arguments = conditions if mode is None else {"x-match": mode, **conditions}
    assert HeadersPattern(arguments).matches(headers) is expected


@pytest.mark.parametrize(
    ("mode", "text"),
    [
        ("some", 'Invalid x-match field value <<"some">>; expected all, any, all-with-x, or any-with-x'),
        (5, "Invalid x-match field type signedint (value 5); expected longstr"),
    ],
)
def test_binding_is_refused_when_x_match_is_unknown(mode: Any, text: str) -> None:
    """406 names the value, or its type. To exchanges of other types x-match means nothing."""
    driver = MetadataDriver()
    driver.queue("q")
    driver.exchange("h", "headers")
    driver.exchange("t", "topic")
    command = commands.bind_queue(1, "/", "q", "h", "", {"x-match": mode}, SESSION)
    assert driver.error(command) == f"406 {text}"
    driver.bind("t", "q", "", {"x-match": mode})
