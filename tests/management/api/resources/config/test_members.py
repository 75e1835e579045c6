"""`/api/cluster` on a single node: its shape, who may use it, and its refusals."""

import asyncio
from typing import Any

import pytest

from cluster.types import METADATA_GROUP
from node.broker.metadata.last_backup import set_last_backup
from tests.management.api.client import ApiDriver
from tests.node.parts import host_of


@pytest.fixture
def api() -> ApiDriver:
    driver = ApiDriver()
    driver.use_real_status()
    return driver


def test_cluster_at_rest(api: ApiDriver) -> None:
    cluster = api("GET", "cluster").json
    assert (cluster["is_current"], cluster["moves"], cluster["last_backup_ms"]) == (True, [], None)
    (member,) = api("GET", "cluster/members").json
    assert [member[key] for key in ("name", "state", "votes", "leads", "move")] == [
        "n1",
        "active",
        2,
        2,
        None,
    ]
    assert api("GET", "cluster/replicas").json == {"replicas": 3}


@pytest.mark.parametrize(
    ("method", "path", "body", "status", "reason"),
    [
        ("PUT", "members/n1/drain", None, 400, "add a node first"),
        ("PUT", "members/n9/drain", None, 404, "the cluster has no node 'n9'"),
        ("DELETE", "members/n9/drain", None, 404, "the cluster has no node 'n9'"),
        ("POST", "drain", {"names": []}, 400, "names must be a list of 1 to 128 names"),
        ("PUT", "members", {"names": ["n2"]}, 400, "without n1"),
        ("PUT", "replicas", {"replicas": 8}, 400, "replicas must be 1 to 7, not 8"),
        ("PUT", "replicas", {"replicas": True}, 400, "replicas must be an integer"),
    ],
)
def test_refusal(api: ApiDriver, method: str, path: str, body: Any, *, status: int, reason: str) -> None:
    answer = api(method, f"cluster/{path}", body)
    assert (answer.status, reason in answer.json["reason"]) == (status, True), answer.json


def test_wanted_members_may_name_nodes_that_have_yet_to_join(api: ApiDriver) -> None:
    assert api("PUT", "cluster/members", {"names": ["n1", "n2"]}).json == {"draining": []}


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("PUT", "cluster/members"),
        ("POST", "cluster/drain"),
        ("PUT", "cluster/members/n1/drain"),
        ("DELETE", "cluster/members/n1/drain"),
        ("PUT", "cluster/replicas"),
        ("GET", "cluster?draining=1"),  # it delays a drain
    ],
)
def test_monitor_sees_the_members_but_changes_nothing(api: ApiDriver, method: str, path: str) -> None:
    api.add_user("anna", "monitoring")
    assert api("GET", "cluster", user="anna").status == 200
    assert api(method, path, user="anna").status == 401


def test_last_backup_shows_with_its_age_and_as_a_metric(api: ApiDriver) -> None:
    time_ms = host_of(api.core).clock.ts - 90_000
    api.core.submit(METADATA_GROUP, set_last_backup(0, time_ms))
    api.alone.turn()
    cluster = api("GET", "cluster").json
    assert (cluster["last_backup_ms"], cluster["last_backup_age_s"]) == (time_ms, 90)
    metrics = dict(line.rsplit(" ", 1) for line in asyncio.run(api.read("/metrics")).splitlines())
    assert float(metrics["warren_last_backup_timestamp_seconds"]) == time_ms / 1000
    assert metrics['warren_members{state="active"}'] == "1.0"


def test_recovery_without_lost_nodes_or_damage_is_a_bad_request() -> None:
    answer = ApiDriver()("POST", "cluster/recovery/plan", {"lost": []})
    assert answer.status == 400 and "no group waits" in answer.json["reason"]


def test_recovery_without_an_unknown_node_is_a_bad_request() -> None:
    assert ApiDriver()("POST", "cluster/recovery/plan", {"lost": ["nobody"]}).status == 400
