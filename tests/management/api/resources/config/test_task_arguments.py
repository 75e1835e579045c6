"""The arguments for limits, fairness and deduplication, by each way in."""

import itertools
from typing import Any

import pytest

from node.broker.argument_conflicts import find_conflicts
from node.broker.queue_arguments import DEDUPLICATION_ARGUMENT, QUEUE_ARGUMENTS, Settings, read_settings
from node.cli.migrate.brokers import read_queue
from node.cli.migrate.decisions import compensating_arguments
from node.protocols.stomp.session.destinations import _arguments
from tests.management.api.client import ApiDriver, Response
from tests.management.api.resources.config.policies import OPERATOR, POLICY, QUEUE, policy, reasons
from tests.protocols.amqp10.topology.application import Application

FAIR, ORDERED, STREAM = {"x-fair-by": "group-id"}, {"x-order-by": "routing-key"}, {"x-queue-type": "stream"}
ALL = FAIR | {
    "x-delivery-rate": "100/m", "x-max-unacked": 9, "x-key-delivery-rate": "1/2s", "x-key-max-unacked": 2,
    "x-dedup-window": "10m", "x-dedup-max": 500, DEDUPLICATION_ARGUMENT: True,
}  # fmt: skip
OF_1_0 = {"product_name": "Warren", "product_version": "1.0.0"}


@pytest.fixture
def api() -> ApiDriver:
    return ApiDriver()


def declare(api: ApiDriver, arguments: dict[str, Any]) -> Response:
    return api("PUT", QUEUE, {"durable": True, "arguments": arguments})


def change(api: ApiDriver, arguments: dict[str, Any]) -> Response:
    return api("PATCH", QUEUE, {"arguments": arguments})


def as_policy(arguments: dict[str, Any]) -> dict[str, Any]:
    return policy({name[2:]: value for name, value in arguments.items()})


def settings(api: ApiDriver) -> Settings:
    record = api.core.metadata.topology.queue("/", "jobs")
    assert record is not None
    return record.settings


def test_changes_and_policies_set_and_remove_all(api: ApiDriver) -> None:
    declare(api, {})
    for path in (POLICY, OPERATOR):
        api("PUT", path, as_policy(ALL))
        assert settings(api) == read_settings(ALL)
        assert all(name[2:] in api("GET", "definitions").json["notes"][0] for name in ALL)
        api("DELETE", path)
    change(api, ALL)
    assert settings(api) == read_settings(ALL)
    assert api("GET", QUEUE).json["features"] == ["fair", "throttled", "unique"]
    change(api, dict.fromkeys(ALL))
    assert settings(api) == Settings()


def test_stomp_and_amqp_1_0_carry_all() -> None:
    assert _arguments({name.encode(): str(value).encode() for name, value in ALL.items()}) == ALL
    status, queue = Application().request("PUT", "/queues/q", {"arguments": ALL})
    assert (status, read_settings(queue["arguments"])) == (201, read_settings(ALL))


def test_stricter_limit_wins(api: ApiDriver) -> None:
    declare(api, ALL)
    api("PUT", POLICY, policy({"delivery-rate": "2/s", "max-unacked": 3, "dedup-window": "1h"}))
    api("PUT", OPERATOR, policy({"key-delivery-rate": "1000/h", "key-max-unacked": 5, "dedup-window": "90s"}))
    stricter = {"x-max-unacked": 3, "x-key-delivery-rate": "1000/h", "x-dedup-window": "90s"}
    assert settings(api) == read_settings(ALL | stricter)


def test_wrong_value_says_what_to_write(api: ApiDriver) -> None:
    rates = (600, "600", "600/fortnight", "1/1M", "0/s", "1/0s", "1/32D", "", "٣/s")
    wrong = [({"x-delivery-rate": each}, "such as 20/s") for each in rates] + [
        ({"x-max-unacked": 0}, "leave it out"),
        ({"x-key-max-unacked": "5"}, "an integer"),
        ({"x-fair-by": "tenant", "x-key-max-unacked": 1}, "header:NAME"),
        ({"x-dedup-window": 600_000}, "with its unit"),
        ({DEDUPLICATION_ARGUMENT: "yes"}, "true or false"),
        (FAIR | ORDERED, "the same value"),
    ]
    for arguments, advice in wrong:
        assert advice in declare(api, arguments).json["reason"]
        assert advice in api("PUT", POLICY, as_policy(arguments)).json["reason"]


@pytest.mark.parametrize(
    ("first", "second", "advice"),
    [
        ({"x-max-priority": 3}, FAIR, "one queue for each priority"),
        (FAIR, ORDERED, "the same value"),
        (ORDERED, {"x-key-max-unacked": 2}, "x-fair-by alone"),
        ({}, {"x-key-delivery-rate": "1/s"}, "set x-fair-by"),
        (STREAM, {DEDUPLICATION_ARGUMENT: True}, "use a classic or quorum queue"),
    ],
)
def test_impossible_combination(api: ApiDriver, first: Any, second: Any, advice: str) -> None:
    assert advice in declare(api, first | second).json["reason"]
    declare(api, first)
    assert advice in change(api, second).json["reason"]
    if first != STREAM:
        assert reasons(api("PUT", f"dry-run/{POLICY}", as_policy(second)))
        api("PUT", POLICY, as_policy(second))
        assert advice in str(api("GET", QUEUE).json["settings"])


def test_conflicts_name_what_the_settings_lack() -> None:
    parts = [FAIR, ORDERED, {"x-order-by": "group-id"}, {"x-max-priority": 3}]
    parts += [{"x-key-max-unacked": 2}, {"x-key-delivery-rate": "1/s"}]
    for chosen in itertools.product(*[({}, each) for each in parts]):
        arguments = {name: value for each in chosen for name, value in each.items()}
        read = read_settings(arguments)
        lost = {name for name in arguments if not getattr(read, QUEUE_ARGUMENTS[name].setting)}
        assert lost == {each.loser for each in find_conflicts(arguments)}


def test_key_of_a_limit_may_come_from_a_policy_and_go_again(api: ApiDriver) -> None:
    api("PUT", POLICY, as_policy(FAIR))
    assert declare(api, {"x-key-max-unacked": 2}).status == 201
    assert "key-max-unacked has no effect" in reasons(api("DELETE", f"dry-run/{POLICY}"))[0]
    api("DELETE", POLICY)
    exported = api("GET", "definitions").json
    api("DELETE", QUEUE)
    api("POST", "definitions", exported)
    assert declare(api, {"x-key-max-unacked": 2}).status == 204
    assert "inequivalent" in declare(api, {"x-key-max-unacked": 3}).json["reason"]


@pytest.mark.parametrize(
    ("before", "after", "effects"),
    [
        ({}, {"x-delivery-rate": "1/s"}, []),
        ({"x-message-ttl": 9}, {"x-delivery-rate": "1/s"}, ["drops_messages"]),
        ({"x-max-length": 9, "x-delivery-rate": "9/m"}, {"x-delivery-rate": "1/s"}, []),
        ({"x-max-unacked": 1}, {"x-max-unacked": None}, ["ends_limit"]),
        ({}, {"x-dedup-max": 10}, ["admits_duplicates"]),
        ({"x-dedup-max": 10}, {"x-dedup-max": None}, []),
        ({}, {DEDUPLICATION_ARGUMENT: True}, ["drops_messages"]),
        ({"x-dedup-window": "1h"}, {"x-dedup-window": "5m"}, ["admits_duplicates"]),
    ],
)
def test_warnings(api: ApiDriver, before: Any, after: Any, effects: list[str]) -> None:
    declare(api, {})
    change(api, before)
    warnings = api("PATCH", f"dry-run/{QUEUE}", {"arguments": after}).json["warnings"]
    assert [each["effect"] for each in warnings] == effects


def test_spellings_of_the_deduplication_plugin(api: ApiDriver) -> None:
    assert [read_settings({DEDUPLICATION_ARGUMENT: each}).is_unique for each in ("true", 1, "False", 0)] == [
        True,
        True,
        False,
        False,
    ]
    declare(api, {})
    assert declare(api, {DEDUPLICATION_ARGUMENT: "true"}).status == 204
    imported = policy({DEDUPLICATION_ARGUMENT: True}) | {"vhost": "/", "name": "p"}
    assert api("POST", "definitions?remarks=true", {"policies": [imported]}).json["no_effect"] == []
    assert settings(api).is_unique


@pytest.mark.parametrize(("kind", "live"), [("classic", {}), ("quorum", {"message-deduplication": False})])
def test_migration_deduplicates_only_where_the_plugin_did(kind: str, live: dict[str, Any]) -> None:
    row = {"name": "q", "type": kind, "effective_policy_definition": {DEDUPLICATION_ARGUMENT: True}}
    assert compensating_arguments(*[read_queue(row, major, pytest.fail) for major in (3, None)]) == live


@pytest.mark.parametrize("more", [{}, STREAM, {"x-delivery-rate": 600, "x-max-priority": 3}])
def test_dormant_arguments_stay_so_in_exports(api: ApiDriver, more: dict[str, Any]) -> None:
    queues = {"queues": [{"name": "jobs", "vhost": "/", "arguments": ALL | more}]}
    assert "dormant" in str(api("POST", "definitions", OF_1_0 | queues).json["no_effect"])
    exported = api("GET", "definitions").json
    api("DELETE", QUEUE)
    api("POST", "definitions", exported)
    assert api("POST", "definitions?remarks=true", queues).json["left_out"] == []
    others = {name: value for name, value in more.items() if name not in ALL}
    assert settings(api) == read_settings(others)
    assert [declare(api, each).status for each in (ALL | more, others)] == [204, 204]
    api("PUT", POLICY, policy({"dedup-window": "1h"}))
    shown = api("GET", QUEUE).json["settings"]
    assert shown["dedup-window"] == {"value": "1h", "source": "policy", "policy": "p"}
    assert "warren queues change" in shown["delivery-rate"]["no_effect"]


def test_list_tells_a_dormant_queue_from_its_like(api: ApiDriver) -> None:
    for name, source in (("new", {}), ("old", OF_1_0)):
        api("POST", "definitions", source | {"queues": [{"name": name, "vhost": "/", "arguments": FAIR}]})
    assert [each["features"] for each in api("GET", "queues").json] == [["fair"], ["dormant"]]
    assert [each["name"] for each in api("GET", "queues?only=dormant").json] == ["old"]
