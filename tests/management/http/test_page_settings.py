"""The management page offers those settings for policies that a node takes, and that have an effect."""

import json
from pathlib import Path
from typing import Any

import pytest

from node.broker.metadata.policies.definition import ALTERNATE, validation_error
from node.broker.queue_arguments import QUEUE_ARGUMENTS, STREAM_SETTINGS, Change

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


def test_form_has_each_setting_that_has_an_effect() -> None:
    rows = [row for row in QUEUE_ARGUMENTS.values() if row.by_policy and row.setting]
    assert {each["key"] for each in SETTINGS} == {ALTERNATE, *[row.name.removeprefix("x-") for row in rows]}


@pytest.mark.parametrize("setting", SETTINGS, ids=lambda each: each["key"])
def test_node_takes_what_the_form_offers(setting: dict[str, Any]) -> None:
    key, is_text = setting["key"], setting["kind"] in TEXTS
    good = setting.get("choices") or [EXAMPLES.get(key, "cups") if is_text else 5]
    good = [json.loads(each) for each in good] if setting["kind"] == "boolean" else good
    assert ("streams" in setting["for"]) is (f"x-{key}" in STREAM_SETTINGS)
    assert setting["isLive"] is (key != ALTERNATE and QUEUE_ARGUMENTS[f"x-{key}"].change is Change.LIVE)
    wrong = 5 if is_text else "cups"
    assert [validation_error(key, value, is_operator=False) for value in good] == [""] * len(good)
    assert validation_error(key, wrong, is_operator=False) != ""
    assert (validation_error(key, good[0], is_operator=True) == "") is setting["isForOperators"]
