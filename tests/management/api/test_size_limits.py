"""Each stated limit of HTTP: what is at the limit is taken, and one more gets a 400 that names the limit."""

import argparse
from collections.abc import Callable
from typing import Any

import pytest

from node import limits
from node.cli.name_values import parse_name_value
from node.message.field_types import TABLE_DEPTH_MAX
from tests.management.api.client import ApiDriver
from tests.management.api.stored_state import nested


def policy(value: Any) -> dict[str, Any]:
    return {"pattern": "", "definition": {"ha-params": value}}


def message(headers: Any) -> dict[str, Any]:
    return {
        "properties": {"headers": headers},
        "routing_key": "",
        "payload": "",
        "payload_encoding": "string",
    }


CASES: list[tuple[str, int, Callable[[int], Any]]] = [
    ("PUT vhosts/v", limits.JSON_DEPTH_MAX, nested),
    ("PUT vhosts/v", limits.JSON_DEPTH_MAX, lambda size: {**nested(size), "long": " " * 40_000}),
    ("PUT vhosts/v", limits.DESCRIPTION_SIZE_MAX, lambda size: {"description": "é" * size}),
    ("PUT users/u", limits.TAGS_MAX, lambda size: {"tags": list(map(str, range(size)))}),
    ("PUT users/u", limits.TAG_SIZE_MAX, lambda size: {"tags": "t" * size}),
    ("PUT users/u", limits.PASSWORD_BYTES_MAX, lambda size: {"tags": [], "password": "p" * size}),
    ("PUT global-parameters/p", limits.PARAMETER_DEPTH_MAX, lambda size: {"value": nested(size)}),
    ("PUT policies/%2F/p", limits.ARGUMENT_VALUES_MAX, lambda size: policy([0] * (size - 1))),
    ("PUT policies/%2F/p", limits.ARGUMENTS_BYTES_MAX, lambda size: policy("x" * (size - 19))),
    ("PUT policies/%2F/p", TABLE_DEPTH_MAX, lambda size: policy(nested(size - 1))),
    ("PUT queues/%2F/q", TABLE_DEPTH_MAX, lambda size: {"arguments": nested(size)}),
    ("PUT queues/%2F/q", limits.ARGUMENT_VALUES_MAX, lambda size: {"arguments": {"k": [0] * (size - 1)}}),
    (
        "PUT queues/%2F/q",
        limits.FRAME_MAX_BYTES_DEFAULT,
        lambda size: {"arguments": {"k": "x" * (size - 20)}},
    ),
    ("POST exchanges/%2F/amq.topic/publish", TABLE_DEPTH_MAX, lambda size: message(nested(size))),
    (
        "POST exchanges/%2F/amq.topic/publish",
        limits.COPY_KEYS_MAX,
        lambda size: message({"CC": ["k"] * size}),
    ),
    (
        "POST exchanges/%2F/amq.topic/publish",
        limits.FRAME_MAX_BYTES_DEFAULT,
        lambda size: message({"k": "x" * (size - 25)}),
    ),
    (
        "PUT topic-permissions/%2F/guest",
        limits.NAME_BYTES_MAX,
        lambda size: {"exchange": "e" * size, "write": "", "read": ""},
    ),
]


@pytest.mark.parametrize(("request_line", "limit", "body"), CASES)
def test_limit_is_exact_and_named(request_line: str, limit: int, body: Callable[[int], Any]) -> None:
    api = ApiDriver()
    method, path = request_line.split()
    refused = api(method, path, body(limit + 1))
    assert refused.status == 400
    assert str(limit) in refused.json["reason"]
    assert api(method, path, body(limit)).status in (200, 201)


@pytest.mark.parametrize("name", ["", "x" * 256])
def test_import_leaves_out_a_queue_that_no_client_could_name(name: str) -> None:
    plan = ApiDriver()("POST", "definitions?dry_run=true", {"queues": [{"vhost": "/", "name": name}]}).json
    assert (len(plan["changes"]), len(plan["left_out"])) == (0, 1)


def test_reason_does_not_repeat_a_long_value() -> None:
    answer = ApiDriver()("PUT", "queues/%2F/q", {"durable": "x" * 1_000_000})
    assert (answer.status, len(answer.body) < 3000) == (400, True)


@pytest.mark.parametrize("depth", [limits.JSON_DEPTH_MAX + 1, 50_000])
def test_deep_option_of_a_command_is_refused_in_one_line(depth: int) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="nested deeper"):
        parse_name_value("k=" + "[" * depth + "]" * depth)
