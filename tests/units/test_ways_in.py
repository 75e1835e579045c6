"""Each way into a node takes units, and stores what every release and RabbitMQ read."""

import argparse
from typing import Any

import pytest

from node.cli.main import _parser
from node.cli.quantities import age, print_meanings
from node.config.model import Config
from node.protocols.stomp.session.destinations import _arguments
from tests.management.api.client import ApiDriver
from tests.management.api.resources.config.policies import OPERATOR, POLICY, QUEUE, policy
from tests.protocols.amqp10.topology.application import Application

GIVEN = {
    "x-message-ttl": "1h30m", "x-max-length-bytes": "10GiB", "x-dedup-window": "7d", "x-delivery-rate": "600/min",
}  # fmt: skip
STORED = {
    "x-message-ttl": 5_400_000, "x-max-length-bytes": 10 << 30, "x-dedup-window": "7D", "x-delivery-rate": "600/m",
}  # fmt: skip
SHOVEL = {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}


@pytest.fixture
def api() -> ApiDriver:
    return ApiDriver()


def keys_of(arguments: dict[str, Any]) -> dict[str, Any]:
    return {name.removeprefix("x-"): value for name, value in arguments.items()}


def declare(api: ApiDriver, arguments: dict[str, Any]) -> int:
    return api("PUT", QUEUE, {"durable": True, "arguments": arguments}).status


def test_declaration_may_be_repeated_in_any_spelling(api: ApiDriver) -> None:
    assert declare(api, GIVEN) == 201
    same = STORED | {"x-dedup-window": "168h", "x-delivery-rate": "10/s", "x-message-ttl": "90 minutes"}
    assert [declare(api, each) for each in (GIVEN, STORED, same)] == [204] * 3
    assert declare(api, GIVEN | {"x-dedup-window": "8d"}) == 400
    assert api("GET", "definitions").json["queues"][0]["arguments"].items() >= STORED.items()


def test_other_protocols_declare_with_units(api: ApiDriver) -> None:
    status, queue = Application().request("PUT", "/queues/q", {"arguments": GIVEN})
    assert (status, {name: queue["arguments"][name] for name in STORED}) == (201, STORED)
    assert _arguments({name.encode(): value.encode() for name, value in GIVEN.items()}) == GIVEN
    body = {"partitions": 1, "arguments": {"max-age": "1w", "max-length-bytes": "1GB"}}
    api("PUT", "stream/super-streams/%2F/s", body)
    expected = {"x-queue-type": "stream", "x-max-age": "7D", "x-max-length-bytes": 10**9}
    assert api("GET", "queues/%2F/s-0").json["arguments"].items() >= expected.items()


def test_change_and_policies(api: ApiDriver) -> None:
    declare(api, {})
    api("PATCH", QUEUE, {"arguments": GIVEN})
    settings = api("GET", QUEUE).json["settings"]
    assert {key: settings[key]["value"] for key in keys_of(STORED)} == keys_of(STORED)
    for path in (POLICY, OPERATOR):
        api("PUT", path, policy(keys_of(GIVEN)))
        assert api("GET", path).json["definition"] == keys_of(STORED)


def test_wrong_unit_says_what_to_write(api: ApiDriver) -> None:
    for name, value, advice in (
        ("x-message-ttl", "10M", "10min, 1h30m, 7d or 2mo"),
        ("x-max-length-bytes", "1,5GB", "such as 500MB"),
        ("x-max-length-bytes", "99999PB", "such as 500MB"),
        ("x-dedup-window", "500ms", "such as 30s"),
        ("x-delivery-rate", "600/M", "600/min"),
    ):
        assert advice in api("PUT", QUEUE, {"arguments": {name: value}}).json["reason"]
        assert advice in api("PUT", POLICY, policy(keys_of({name: value}))).json["reason"]


def test_import_stores_numbers_and_changes_nothing_the_second_time(api: ApiDriver) -> None:
    names = {"vhost": "/", "name": "jobs"}
    file = {
        "queues": [names | {"durable": True, "arguments": GIVEN}],
        "policies": [names | policy(keys_of(GIVEN))],
        "users": [{"name": "anna", "tags": [], "limits": {"max-publish-rate": "600/min"}}],
        "parameters": [
            {
                "vhost": "/",
                "name": "limits",
                "component": "vhost-limits",
                "value": {"max-stored-bytes": "1KiB"},
            },
            names | {"component": "federation-upstream", "value": {"uri": "amqp://", "expires": "1h"}},
        ],
    }
    api("POST", "definitions", file)
    export = api("GET", "definitions").json
    assert export["queues"][0]["arguments"].items() >= STORED.items()
    assert export["policies"][0]["definition"] == keys_of(STORED)
    assert api("GET", "user-limits/anna").json[0]["value"] == {"max-publish-rate": 10}
    assert {each["component"]: each["value"] for each in export["parameters"]} == {
        "vhost-limits": {"max-stored-bytes": 1024},
        "federation-upstream": {"uri": "amqp://", "expires": 3_600_000},
    }
    plan = api("POST", "definitions?dry_run=true", file).json
    assert (plan["changes"], plan["left_out"]) == ([], [])


def test_limits(api: ApiDriver) -> None:
    api("PUT", "vhost-limits/%2F/max-stored-bytes", {"value": "10GiB"})
    api("PUT", "vhost-limits/%2F/max-publish-rate", {"value": "600/min"})
    for name, value, advice in (
        ("max-publish-rate", "1/y", "a period of up to 31d"),
        ("max-publish-rate", "0/min", "must not be 0"),
        ("max-stored-bytes", "1,5GB", "such as 1073741824 or 64MiB"),
        ("max-stored-bytes", "99999PB", "whole number"),
        ("max-queues", "1k", "whole number"),
    ):
        assert advice in api("PUT", f"vhost-limits/%2F/{name}", {"value": value}).json["reason"]
    assert api("GET", "vhost-limits").json[0]["value"] == {
        "max-stored-bytes": 10 << 30,
        "max-publish-rate": 10,
    }


@pytest.mark.parametrize(
    ("given", "stored"), [("100/min", "100/m"), ("0.5/s", "1/2s"), ("10 per day", "10/D")]
)
def test_publish_rate_keeps_its_period(api: ApiDriver, given: str, stored: str) -> None:
    for path in ("vhost-limits/%2F", "user-limits/guest"):
        api("PUT", f"{path}/max-publish-rate", {"value": given})
        assert api("GET", path).json[0]["value"] == {"max-publish-rate": stored}
    other = ApiDriver()
    other("POST", "definitions", api("GET", "definitions").json)
    for path in ("vhost-limits", "user-limits"):
        assert other("GET", path).json == api("GET", path).json
    assert " per " in api("GET", f"units/max-publish-rate?value={stored}").json["meaning"]


def test_parameter_of_a_link_is_rewritten_and_no_other(api: ApiDriver) -> None:
    given = {
        "reconnect-delay": "500ms", "src-delete-after-duration": "2h", "dest-queue-args": GIVEN,
        "src-consumer-args": {"x-stream-offset": "1h30m"},
    }  # fmt: skip
    for component in ("shovel", "own"):
        api("PUT", f"parameters/{component}/%2F/s", {"value": SHOVEL | given})
    assert api("GET", "parameters/own/%2F/s").json["value"] == SHOVEL | given
    assert api("GET", "parameters/shovel/%2F/s").json["value"] == SHOVEL | {
        "reconnect-delay": 0.5, "src-delete-after-duration": 7200, "dest-queue-args": STORED,
        "src-consumer-args": {"x-stream-offset": "90m"},
    }  # fmt: skip


def test_fields_of_requests(api: ApiDriver) -> None:
    declare(api, {})
    message = {"routing_key": "jobs", "payload": "x" * 2000, "payload_encoding": "string"}
    api("POST", "exchanges/%2F/amq.default/publish", message | {"properties": {"expiration": "1h"}})
    (found,) = api("GET", f"{QUEUE}/messages?age_s_max=10min&truncate=1KiB").json["messages"]
    assert (len(found["payload"]), found["properties"]["expiration"]) == (1024, "3600000")
    assert api("GET", f"{QUEUE}/messages?age_s_min=10min").json["messages"] == []
    assert "such as 90s" in api("GET", f"{QUEUE}/messages?age_s_min=10M").json["reason"]
    assert api("GET", f"{QUEUE}?lengths_age=1min&lengths_incr=5s").json["messages_details"]["samples"]


def test_node_says_what_a_value_means(api: ApiDriver) -> None:
    expected = {
        "max-age?value=10M": "10 months",
        "x-max-age?value=10m": "10 minutes",
        "message-ttl?value=5400000": "1 hour 30 minutes",
        "max-length-bytes?value=10G": "10 GB",
        "delivery-rate?value=600/min": "600 per minute",
        "max-publish-rate?value=600/min": "10 per second",
        "max-stored-bytes?value=1048576": "1 MiB",
        "message-ttl?value=10M": "",
        "max-age?value=10": "",
        "max-length?value=10": "",
        "nothing?value=1h": "",
    }
    assert {path: api("GET", f"units/{path}").json["meaning"] for path in expected} == expected


def test_command_spells_out_beside_its_answer(capsys: pytest.CaptureFixture[str]) -> None:
    print_meanings({"x-queue-type": "stream", "x-max-age": "10M", "x-max-length-bytes": None})
    assert capsys.readouterr() == ("", "warren: x-max-age is 10 months\n")


def test_months_do_not_empty_a_queue(capsys: pytest.CaptureFixture[str]) -> None:
    def parse(newer: str) -> argparse.Namespace:
        return _parser(["remove"]).parse_args(["remove", "jobs", "--all", "--newer", newer])

    assert [parse(each).newer for each in ("600", "10m", "10min")] == [600] * 3
    with pytest.raises(SystemExit, match="2"):
        parse("10M")
    assert "write min for minutes" in capsys.readouterr().err


def test_age_of_a_command_has_whole_seconds() -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="'500ms' is not a whole number of seconds"):
        age("500ms")


def test_settings() -> None:
    given = {"scrub_interval_s": "7d", "session_grace_ms": "1min", "copy_bytes_per_s_max": "600MB/min"}
    config = Config.model_validate(given)
    assert [getattr(config, name) for name in given] == [604_800, 60_000, 10**7]
