"""A value gets the type that its name needs, and a text keeps its spelling."""

import json

import pytest

from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.cli.api_client import ApiClient
from node.cli.main import main
from node.cli.name_values import is_text_header, parse_name_value
from tests.management.api.sockets import served

__all__ = ["served"]


@pytest.mark.parametrize("text", ["1.10", "1e3", "007", "-0", " 5", "1e999", "NaN", str(1 << 63)])
def test_a_number_that_would_change_stays_a_text(text: str) -> None:
    assert parse_name_value(f"version={text}", is_text_header) == ("version", text)


@pytest.mark.parametrize("text", ["5", "-5", "1.5", "true", "null", '"5"', '["a"]'])
def test_other_json_keeps_its_type(text: str) -> None:
    assert json.dumps(parse_name_value(f"order-id={text}", is_text_header)[1]) == text


@pytest.mark.parametrize("name", QUEUE_ARGUMENTS)
def test_digits_are_a_text_if_the_argument_takes_one(name: str) -> None:
    kind, value = QUEUE_ARGUMENTS[name].values.kind, parse_name_value(f"{name}=404")[1]
    if kind != "choice":
        assert value == ("404" if kind in ("text", "exchange") else 404)
    assert parse_name_value(f"{name}=null")[1] is None


@pytest.mark.usefixtures("served")
def test_numeric_properties_and_keys_reach_the_queue_as_texts() -> None:
    declare = (
        "queues declare jobs --argument x-dead-letter-exchange= --argument x-dead-letter-routing-key=404"
    )
    publish = "publish jobs a --property expiration=600000 --property message_id=17 --property priority=2"
    assert main(declare.split()) == main([*publish.split(), "--header", "v=1.10"]) == 0
    (message,) = ApiClient(None).get("queues", "/", "jobs", "messages")["messages"]
    expected = {"expiration": "600000", "message_id": "17", "priority": 2, "headers": {"v": "1.10"}}
    assert message["properties"] == {"delivery_mode": 2, **expected}
