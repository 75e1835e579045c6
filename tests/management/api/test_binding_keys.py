"""A binding is found by each spelling of its key that tools send."""

from dataclasses import replace
from typing import Any
from urllib.parse import quote

import pytest

from tests.management.api.client import ApiDriver

PATH = "bindings/%2F/e/amq.topic/q/jobs"


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    api.alone.declare("jobs")
    return api


def _bind(api: ApiDriver, routing_key: str, arguments: dict[str, Any]) -> None:
    assert api("POST", PATH, {"routing_key": routing_key, "arguments": arguments}).status == 201


def _listed(api: ApiDriver) -> list[str]:
    return [each["properties_key"] for each in api("GET", PATH).json]


@pytest.mark.each_choice
@pytest.mark.parametrize("arguments", [{}, {"n": 1}])
@pytest.mark.parametrize(
    "key", ["", "#", "a.*", "a b", "a+b c", "a/b?c", "%23", "9%", "~", "a~", "a~abcdef", "köln"]
)
def test_key_is_taken_as_listed_and_encoded(api: ApiDriver, key: str, arguments: dict[str, Any]) -> None:
    _bind(api, key, arguments)
    (listed,) = _listed(api)
    assert api("GET", f"{PATH}/{quote(listed)}").json["routing_key"] == key
    assert api("DELETE", f"{PATH}/{listed}").status == 204
    assert _listed(api) == []


def test_ambiguous_key_counts_as_encoded(api: ApiDriver) -> None:
    _bind(api, "%23", {})
    _bind(api, "#", {})
    assert api("GET", f"{PATH}/%2523").json["routing_key"] == "#"
    assert api("GET", f"{PATH}/%252523").json["routing_key"] == "%23"


def test_either_digest_names_the_binding_whichever_is_listed(api: ApiDriver) -> None:
    _bind(api, "k", {"x-match": "all"})
    (own,) = _listed(api)
    api.node = replace(api.node, key_style="rabbitmq")
    assert _listed(api) == ["k~3ujGfg"] != [own]
    for style in ("warren", "rabbitmq"):
        api.node = replace(api.node, key_style=style)
        statuses = [api("GET", f"{PATH}/{key}").status for key in (own, "k~3ujGfg", "k", "k~3ujGfA")]
        assert statuses == [200, 200, 404, 404]


@pytest.mark.parametrize(
    ("arguments", "digest"),
    [
        ({"x-match": "any", "n": 1, "big": 1 << 40, "neg": -5, "low": -(1 << 27) - 1}, "HNbuRQ"),
        ({"f": 1.5, "t": True, "u": False, "e": "", "text": "twelve bytes and mörö"}, "rQbpeA"),
        ({"list": [1, "a", []], "table": {"b": {}, "a": 2}}, "IwjMVQ"),
    ],
)
def test_digest_is_the_one_that_rabbitmq_4_2_lists(api: ApiDriver, arguments: Any, digest: str) -> None:
    api.node = replace(api.node, key_style="rabbitmq")
    _bind(api, "", arguments)
    assert _listed(api) == [f"~{digest}"]


def test_large_arguments_keep_the_cheap_digest(api: ApiDriver) -> None:
    _bind(api, "k", {"text": "x" * 3000})
    own = _listed(api)
    api.node = replace(api.node, key_style="rabbitmq")
    assert _listed(api) == own
