"""The management page offers those settings that a node takes, and that have an effect."""

import json
from pathlib import Path
from typing import Any

import pytest

from node.broker.metadata.policies.definition import ALTERNATE, FEDERATION_KEYS, validation_error
from node.broker.queue_arguments import QUEUE_ARGUMENTS, STREAM_SETTINGS, Change
from node.links.federation.upstreams import policy_errors

FILE = Path(__file__).parents[3] / "page/src/pages/admin/policies/settings.json"
SETTINGS: list[dict[str, Any]] = json.loads(FILE.read_text())
TEXTS = ("text", "exchange", "age", "rate")
EXAMPLES = {
    "max-age": "7D",
    "retain-acked": "24h",
    "order-by": "routing-key",
    "fair-by": "group-id",
    "delivery-rate": "20/s",
    "key-delivery-rate": "600/m",
    "dedup-window": "10m",
}


def set_by(way: str) -> list[dict[str, Any]]:
    return [each for each in SETTINGS if way in each["setBy"]]


def is_valid(key: str, value: object) -> bool:
    """Federation checks the values of its own keys."""
    return not (validation_error(key, value, is_operator=False) or policy_errors({key: value}))


def test_form_has_each_setting_that_has_an_effect() -> None:
    rows = [row for row in QUEUE_ARGUMENTS.values() if row.setting]
    by_policy = {row.name.removeprefix("x-") for row in rows if row.by_policy}
    assert {each["key"] for each in set_by("policies")} == {ALTERNATE, *FEDERATION_KEYS, *by_policy}
    declared = {f"x-{each['key']}" for each in set_by("declaration")}
    assert {row.name for row in rows} <= declared <= set(QUEUE_ARGUMENTS)


@pytest.mark.parametrize("setting", set_by("policies"), ids=lambda each: each["key"])
def test_node_takes_what_the_form_offers(setting: dict[str, Any]) -> None:
    key, is_text = setting["key"], setting["kind"] in TEXTS
    good = setting.get("choices") or [EXAMPLES.get(key, "cups") if is_text else 5]
    good = [json.loads(each) for each in good] if setting["kind"] == "boolean" else good
    assert ("streams" in setting["for"]) is (f"x-{key}" in STREAM_SETTINGS)
    is_live = key not in {ALTERNATE, *FEDERATION_KEYS} and QUEUE_ARGUMENTS[f"x-{key}"].change is Change.LIVE
    assert ("change" in setting["setBy"]) is is_live
    wrong = 5 if is_text else "cups"
    assert [is_valid(key, value) for value in good] == [True] * len(good)
    assert not is_valid(key, wrong)
    assert (validation_error(key, good[0], is_operator=True) == "") is (
        "operator-policies" in setting["setBy"]
    )
