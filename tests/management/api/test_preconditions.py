"""`If-Match` and `If-None-Match` on each kind of object. integration/features/ has the race of real nodes."""

import asyncio
import json
from functools import partial
from itertools import product, starmap
from typing import Any, NamedTuple

import pytest

from node.broker.metadata.conditions import Kind, Subject
from tests.broker.metadata.checkpoints import restored
from tests.management.api.client import ApiDriver, Response
from tests.management.api.resources.topology.moves import add_user
from tests.management.api.simulated import SimulatedLoop, apis_of
from tests.sim.cluster import SimCluster
from tests.sim.steps import wait

IS_NEW = {"If-None-Match": "*"}
POLICY = {"pattern": "^q", "definition": {"max-length": 1}}
PATTERNS = {"configure": "a", "write": "a", "read": "a"}
TOPIC = {"exchange": "e", "write": "a", "read": "a"}


class Case(NamedTuple):
    """`change`: what a second PUT has besides `body`. `written_at`: the path of a PUT, if it is another."""

    path: str
    body: dict[str, Any]
    change: dict[str, Any]
    written_at: str = ""

    def put(self, api: ApiDriver, headers: dict[str, str], **change: Any) -> Response:
        return api("PUT", self.written_at or self.path, self.body | change, **headers)


CHANGEABLE = [
    Case("users/bob", {"tags": "", "password": "one"}, {"tags": "monitoring"}),
    Case("vhosts/v", {"description": "one"}, {"description": "two", "tracing": True}),
    Case("permissions/%2F/anna", PATTERNS, {"read": "b"}),
    Case("topic-permissions/%2F/anna/e", TOPIC, {"read": "b"}, "topic-permissions/%2F/anna"),
    Case("policies/%2F/p", POLICY, {"priority": 1}),
    Case("operator-policies/%2F/p", POLICY, {"pattern": "^r"}),
    Case("parameters/tool/%2F/p", {"value": 1}, {"value": 2}),
    Case("global-parameters/p", {"value": 1}, {"value": 2}),
    Case("trace/rules/%2F/r", {}, {"routing_key": "a"}),
]
DECLARED = [Case("queues/%2F/q", {"durable": True}, {}), Case("exchanges/%2F/e", {"type": "topic"}, {})]


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    api.add_user("anna")
    return api


def as_read(api: ApiDriver, path: str) -> dict[str, str]:
    return {"If-Match": api("GET", path).headers["ETag"]}


def conflict_of(response: Response) -> str:
    assert (response.status, response.json["error"]) == (412, "precondition_failed")
    return str(response.json["reason"])


@pytest.mark.parametrize("case", CHANGEABLE + DECLARED, ids=lambda case: case.path)
def test_only_the_first_creation_and_the_first_deletion_succeed(api: ApiDriver, case: Case) -> None:
    assert conflict_of(case.put(api, {"If-Match": "*"})).endswith("does not exist")
    assert api("GET", case.path).status == 404
    assert case.put(api, IS_NEW).status == 201
    read = as_read(api, case.path)
    assert conflict_of(case.put(api, IS_NEW, **case.change)).endswith("exists already")
    assert api("DELETE", case.path, **read).status == 204
    assert conflict_of(api("DELETE", case.path, **read)).endswith("does not exist")
    assert conflict_of(case.put(api, read)).endswith("does not exist")


@pytest.mark.parametrize("case", CHANGEABLE, ids=lambda case: case.path)
def test_old_copy_neither_overwrites_nor_deletes(api: ApiDriver, case: Case) -> None:
    case.put(api, {})
    old = as_read(api, case.path)
    assert case.put(api, old, **case.change).status == 204
    new = as_read(api, case.path)
    assert conflict_of(case.put(api, old)).endswith("has changed since it was read")
    assert conflict_of(api("DELETE", case.path, **old))
    assert as_read(api, case.path) == new
    assert case.put(api, {}).status == 204


@pytest.mark.parametrize("case", DECLARED, ids=lambda case: case.path)
def test_what_is_declared_again_is_another_object(api: ApiDriver, case: Case) -> None:
    case.put(api, {})
    first = as_read(api, case.path)
    api("DELETE", case.path)
    case.put(api, {})
    assert conflict_of(api("DELETE", case.path, **first))
    assert case.put(api, as_read(api, case.path)).status == 204


def test_etag_of_a_queue_follows_its_arguments_and_not_its_messages(api: ApiDriver) -> None:
    path, patch = "queues/%2F/q", {"arguments": {"x-max-length": 5}}
    api("PUT", path, {"durable": True})
    read = as_read(api, path)
    message = {"routing_key": "q", "payload": "m", "payload_encoding": "string", "properties": {}}
    assert api("POST", "exchanges/%2F/amq.default/publish", message).json["routed"]
    assert api("PATCH", path, patch, **read).status == 204
    assert conflict_of(api("PATCH", path, patch, **read))
    assert conflict_of(api("PATCH", f"dry-run/{path}", patch, **read))
    assert conflict_of(api("PUT", f"{path}/pause", **read))
    assert conflict_of(api("DELETE", f"{path}/contents", **read))
    assert api("DELETE", f"{path}/contents?count=true", **as_read(api, path)).json == {"removed": 1}


def test_replica_that_starts_from_a_checkpoint_has_the_same_etags(api: ApiDriver) -> None:
    """Otherwise it would decide a condition differently from the others."""
    for case in CHANGEABLE + DECLARED:
        case.put(api, {}, **case.change)
    api("PATCH", "queues/%2F/q", {"arguments": {"x-max-length": 1}})
    for path in ("user-limits/anna", "vhost-limits/%2F"):
        api("PATCH", path, {"value": {"max-connections": 5}})
    names, parts = (
        ("", "anna", "bob", "guest", "p", "q", "r", "e", "amq.topic"),
        ("", "e", "tool", "max-connections"),
    )
    subjects = list(starmap(Subject, product(Kind, ("", "/", "v"), names, parts)))
    running, started = [
        {subject: etag for subject in subjects if (etag := subject.etag(each, 0))}
        for each in (api.core.metadata, restored(api.core.metadata.checkpoint(full=True)))
    ]
    assert {subject.kind for subject in running} == set(Kind)
    assert started == running


def test_etag_of_a_vhost_covers_its_protection(api: ApiDriver) -> None:
    read = as_read(api, "vhosts/%2F")
    assert api("POST", "vhosts/%2F/deletion/protection", **read).status == 204
    assert conflict_of(api("DELETE", "vhosts/%2F/deletion/protection", **read))


@pytest.mark.parametrize("path", ["user-limits/anna", "vhost-limits/%2F"])
def test_limits_change_together_or_not_at_all(api: ApiDriver, path: str) -> None:
    empty, limits = as_read(api, path), {"max-connections": 3, "max-publish-rate": "600/min"}
    refused = api("PATCH", path, {"value": limits | {"max-publish-rate": "1,000"}})
    assert (refused.status, list(refused.json["fields"])) == (400, ["max-publish-rate"])
    assert api("PATCH", path, {"value": limits}, **empty).status == 204
    assert conflict_of(api("PATCH", path, {"value": {"max-connections": None}}, **empty))
    assert conflict_of(api("PUT", f"{path}/max-connections", {"value": 1}, **IS_NEW))
    assert api("DELETE", f"{path}/max-connections", **as_read(api, path)).status == 204
    assert api("GET", path).json[0]["value"] == {"max-publish-rate": 10}
    assert api("PUT", f"{path}/max-connections", {"value": 1}, **as_read(api, path)).status == 204


@pytest.mark.parametrize(
    ("header", "value", "status"),
    [
        ("If-Match", '"a,b" , {}', 204),
        ("If-Match", "*", 204),
        ("If-Match", "W/{}", 412),
        ("If-Match", "unquoted", 400),
        ("If-Match", "", 400),
        ("If-Match", "*, {}", 400),
        ("If-None-Match", '"other"', 204),
        ("If-None-Match", '"other", W/{}', 412),
    ],
)
def test_headers_are_read_as_in_rfc_9110(api: ApiDriver, header: str, value: str, status: int) -> None:
    etag = as_read(api, "vhosts/%2F")["If-Match"]
    assert api("PUT", "vhosts/%2F", {}, **{header: value.format(etag)}).status == status


def test_condition_is_never_ignored(api: ApiDriver) -> None:
    assert api("POST", "users/bulk-delete", {"users": ["anna"]}, **{"If-Match": '"a"'}).status == 400
    assert api("GET", "users/anna").status == 200


def test_conflict_tells_nothing_of_a_closed_vhost(api: ApiDriver) -> None:
    api.add_user("bob", "policymaker")
    api("PUT", "policies/%2F/p", POLICY)
    assert api("PUT", "policies/%2F/p", POLICY, user="bob", **IS_NEW).status == 401


def test_watched_object_has_its_etag(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    events = "node.management.api.responses.server_sent_events"
    monkeypatch.setattr(f"{events}.POLL_INTERVAL_S", 0)
    monkeypatch.setattr(f"{events}.STREAM_LIFETIME_S", 0.5)
    lines = api("GET", "watch?ask=%5B%22users/anna%22,%22users%22%5D").body.splitlines()
    one, listed = [json.loads(line[5:]) for line in lines if line.startswith(b"data: [")]
    assert (one[3:], listed[3:]) == ([as_read(api, "users/anna")["If-Match"]], [])


def _race(cluster: SimCluster, nodes: tuple[int, int], case: Case, headers: dict[str, str]) -> list[int]:
    apis = apis_of(cluster)

    async def put_at_once() -> list[Response]:
        bodies = (case.body | case.change, case.body | {"description": "other", "priority": 2})
        requests = [
            apis[node].request("PUT", case.path, body, **headers)
            for node, body in zip(nodes, bodies, strict=True)
        ]
        return await asyncio.gather(*requests)

    with asyncio.Runner(loop_factory=partial(SimulatedLoop, cluster.world)) as runner:
        return sorted(each.status for each in runner.run(put_at_once()))


@pytest.mark.parametrize("case", [CHANGEABLE[1], CHANGEABLE[4]], ids=lambda case: case.path)
def test_one_of_two_nodes_wins(case: Case) -> None:
    cluster = SimCluster(1, 3, 1)
    wait(cluster, 6_000)
    add_user(cluster, "guest", "administrator")
    assert _race(cluster, (2, 3), case._replace(change={}), IS_NEW) == [201, 412]
    case.put(apis_of(cluster)[1], {}, description="third", priority=3)
    assert _race(cluster, (2, 3), case, as_read(apis_of(cluster)[1], case.path)) == [204, 412]
