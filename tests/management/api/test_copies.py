"""Definitions that are imported somewhere else: into another virtual host, or another cluster."""

from typing import Any
from urllib.parse import quote

import pytest

from tests.management.api.client import ApiDriver

QUEUES = {"src-queue": "in", "dest-queue": "out"}
TOPICS = {"topics": [{"filter": "#"}]}
AMQP10 = {
    "src-protocol": "amqp10",
    "src-address": "/queues/in",
    "dest-queue": "out",
    "dest-uri": "amqp://far",
}


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    for vhost in ("live", "staging", "audit"):
        api("PUT", f"vhosts/{vhost}", {})
    return api


def export_of(api: ApiDriver, value: dict[str, Any], component: str = "shovel", vhost: str = "live") -> Any:
    path = quote(vhost, safe="")
    assert api("PUT", f"parameters/{component}/{path}/s", {"value": value}).status == 201
    return api("GET", f"definitions/{path}").json


def import_into_staging(api: ApiDriver, export: Any) -> tuple[Any, bool, str]:
    """The value of the link, whether it is paused, and the warnings."""
    answer = api("POST", "definitions/staging?remarks=true", export).json
    (copy,) = api("GET", "definitions/staging").json["parameters"]
    return copy["value"], "warren_paused" in copy, str(answer.get("warnings", ""))


@pytest.mark.parametrize(
    ("vhost", "uri", "copied"),
    [
        ("live", "amqp:///live", "amqp:///staging"),
        ("live", ["amqp://u:p%2F@/%6Cive?heartbeat=5"], ["amqp://u:p%2F@/staging?heartbeat=5"]),
        ("/", "amqp://", "amqp:///staging"),
        ("/", "amqp:///%2f", "amqp:///staging"),
    ],
)
def test_a_shovel_within_its_vhost_works_within_the_copy(
    api: ApiDriver, vhost: str, uri: Any, copied: Any
) -> None:
    export = export_of(api, QUEUES | {"src-uri": uri, "dest-uri": uri}, vhost=vhost)
    assert import_into_staging(api, export) == (QUEUES | {"src-uri": copied, "dest-uri": copied}, False, "")


@pytest.mark.parametrize(
    ("component", "value", "changed"),
    [
        (
            "shovel",
            QUEUES | {"src-uri": "amqp:///live", "dest-uri": "amqp:///audit"},
            {"src-uri": "amqp:///staging"},
        ),
        (
            "shovel",
            QUEUES | {"src-uri": "amqp:///live", "dest-uri": "amqp://far/live"},
            {"src-uri": "amqp:///staging"},
        ),
        ("shovel", AMQP10 | {"src-uri": "amqp://?hostname=vhost:live"}, {"src-uri": "amqp:///staging"}),
        (
            "shovel",
            {"src-uri": "amqp://far", "src-exchange": "x", "dest-uri": "amqp://", "dest-queue": "q"},
            {},
        ),
        ("federation-upstream", {"uri": "amqp:///live", "queue": "other"}, {"uri": "amqp:///staging"}),
        ("federation-upstream", {"uri": "amqp://", "queue": "other"}, {}),
        ("mqtt-bridge", TOPICS | {"uri": "mqtt:///audit"}, {}),
    ],
)
def test_only_the_ends_in_the_original_move(api: ApiDriver, component: str, value: Any, changed: Any) -> None:
    assert import_into_staging(api, export_of(api, value, component)) == (value | changed, False, "")


@pytest.mark.parametrize(
    ("component", "value"),
    [
        ("shovel", QUEUES | {"src-uri": "amqp://localhost/live", "dest-uri": "amqp:///live"}),
        ("shovel", QUEUES | {"src-uri": "amqp:///audit", "dest-uri": "amqp:///live"}),
        ("federation-upstream", {"uri": "amqp://far/live"}),
        ("mqtt-bridge", TOPICS | {"uri": "mqtt://far", "client-id": "site"}),
    ],
)
def test_a_copy_that_would_take_the_originals_messages_is_paused(
    api: ApiDriver, component: str, value: Any
) -> None:
    api("PUT", "policies/live/p", {"pattern": "^q", "definition": {"federation-upstream": "s"}})
    _, is_paused, warnings = import_into_staging(api, export_of(api, value, component))
    assert is_paused
    assert "would take the messages" in warnings


@pytest.mark.parametrize("has_original", [True, False])
def test_an_export_of_release_1_2_does_not_work_on_its_original(api: ApiDriver, has_original: bool) -> None:
    export = export_of(api, QUEUES | {"src-uri": "amqp:///live", "dest-uri": "amqp:///live"})
    del export["original_vhost_name"]
    if not has_original:
        api("DELETE", "parameters/shovel/live/s")
    value, is_paused, warnings = import_into_staging(api, export)
    assert (value["src-uri"], is_paused) == (
        ("amqp:///staging", False) if has_original else ("amqp:///live", True)
    )
    assert ("original_vhost_name" in warnings) == is_paused


def test_the_export_of_a_cluster_tells_the_original_too(api: ApiDriver) -> None:
    export_of(api, QUEUES | {"src-uri": "amqp:///live", "dest-uri": "amqp:///live"})
    assert import_into_staging(api, api("GET", "definitions").json)[0]["src-uri"] == "amqp:///staging"


def test_a_file_that_somebody_has_written_is_imported_as_it_is(api: ApiDriver) -> None:
    value = QUEUES | {"src-uri": "amqp:///live", "dest-uri": "amqp:///audit"}
    file = {"parameters": [{"component": "shovel", "name": "s", "value": value}]}
    assert import_into_staging(api, file) == (value, False, "")


def test_a_copy_gets_no_buffer_that_nothing_would_empty(api: ApiDriver) -> None:
    api("PUT", "queues/live/shovel.s.0123456789abcdef", {"durable": True})
    answer = api("POST", "definitions/staging", api("GET", "definitions/live").json).json
    assert "nothing would empty it" in answer["left_out"][0]["reason"]
    assert api("GET", "queues/staging").json == []


def test_the_file_of_one_vhost_says_that_it_needs_one(api: ApiDriver) -> None:
    api("PUT", "queues/live/q", {"durable": True})
    assert "--vhost NAME" in api("POST", "definitions", api("GET", "definitions/live").json).json["reason"]


def test_what_was_paused_arrives_paused_and_a_second_import_pauses_nothing(api: ApiDriver) -> None:
    for name in ("paused", "running"):
        api("PUT", f"queues/live/{name}", {"durable": True})
    export_of(api, QUEUES | {"src-uri": "amqp:///live", "dest-uri": "amqp:///live"})
    pauses = ("queues/live/paused/pause", "links/live/shovel/s/pause")
    for path in pauses:
        assert api("PUT", path).status == 204
    export, other = api("GET", "definitions").json, ApiDriver()

    def states() -> list[str]:
        return [row["state"] for path in ("queues/live", "links") for row in other("GET", path).json]

    assert other("POST", "definitions", export).status == 204
    assert states() == ["paused", "running", "paused"]
    for path in pauses:
        other("DELETE", path)
    assert other("POST", "definitions", export).status == 204
    assert "paused" not in states()


def test_an_import_does_not_rename_the_cluster(api: ApiDriver) -> None:
    api("PUT", "cluster-name", {"name": "production"})
    export, other = api("GET", "definitions").json, ApiDriver()
    name = other("GET", "cluster-name").json
    assert "does not rename" in other("POST", "definitions", export).json["left_out"][0]["reason"]
    assert other("GET", "cluster-name").json == name
    assert api("POST", "definitions", export).status == 204
