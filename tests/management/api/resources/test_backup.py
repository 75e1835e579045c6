"""`/api/backup`: who may take a backup, what it holds, and the record of the last one."""

import asyncio
import io
from base64 import b64encode
from typing import Any

import pytest
from aiohttp.test_utils import TestClient, TestServer

from cluster.backup.stream import Entries, Header, LiveIndexes, Record, read_records
from cluster.replication.envelope import Health
from node.management.api.resources import backup as resource
from node.management.http.server import build
from tests.management.api.client import ApiDriver
from tests.management.api.resources.primary import publish
from tests.node.parts import backups_of, health_of


@pytest.fixture
def api() -> ApiDriver:
    api = ApiDriver()
    api.add_user("monitor", "monitoring", "policymaker")
    return api


def _backup(api: ApiDriver, body: Any = None) -> tuple[Header, list[Record]]:
    response = api("POST", "backup", body)
    assert response.status == 200, response.body
    header, *records = read_records(io.BytesIO(response.body).read)
    assert isinstance(header, Header)
    return header, records


def _after(header: Header) -> dict[str, Any]:
    since = {str(group): position.index for group, position in enumerate(header.groups)}
    cuts = {str(group): [each.index, each.incarnation] for group, each in enumerate(header.groups)}
    return {"lineage": header.lineage, "time_ms": header.time_ms, "since": since, "cuts": cuts}


def _sent(records: list[Record]) -> bytes:
    return b"".join(entry.data for each in records if isinstance(each, Entries) for entry in each.entries)


def test_increment_lists_all_live_entries_and_sends_the_new_ones(api: ApiDriver) -> None:
    publish(api, b"first", b"second")
    header, records = _backup(api)
    assert (header.is_incremental, header.pause_ms, header.groups[1][4:7]) == (False, 0, (2, 2, 2))
    assert b"first" in _sent(records) and b"second" in _sent(records)
    publish(api, b"third")
    header, records = _backup(api, _after(header))
    assert (header.is_incremental, header.groups[1][4:7]) == (True, (3, 1, 3))
    assert [len(each.indexes) for each in records if isinstance(each, LiveIndexes)] == [3]
    assert b"third" in _sent(records) and b"first" not in _sent(records)


@pytest.mark.parametrize(
    "change",
    [
        {"lineage": "other/0"},
        {"lineage": "c1/1"},
        {"since": {"1": 3}},
        {"since": {"0": 1, "1": 999}},
        {"time_ms": 5},
        {"cuts": {"1": [3, 12345]}},
        {"cuts": {"7": [3, 12345]}},
    ],
    ids=[
        "other cluster",
        "recovered",
        "other shards",
        "log is shorter",
        "entries are newer",
        "other past",
        "no such shard",
    ],
)
def test_base_that_does_not_fit_gets_a_full_backup(api: ApiDriver, change: dict[str, Any]) -> None:
    publish(api, b"first")
    header, records = _backup(api, _after(_backup(api)[0]) | change)
    assert not header.is_incremental and b"first" in _sent(records)


@pytest.mark.parametrize("since", [{"x": 1}, {"0": -1}, {"0": "1"}, {"9" * 5000: 1}, [1]])
def test_malformed_base_is_refused(api: ApiDriver, since: Any) -> None:
    assert api("POST", "backup", {"since": since}).status == 400


@pytest.mark.parametrize("cuts", [{"x": [1, 1]}, {"0": [1]}, {"0": [1, -1]}, {"0": 1}, [1]])
def test_malformed_cuts_are_refused(api: ApiDriver, cuts: Any) -> None:
    assert api("POST", "backup", {"since": {"0": 1}, "cuts": cuts}).status == 400


def test_only_an_administrator_takes_or_records_a_backup(api: ApiDriver) -> None:
    assert api("POST", "backup", user="monitor").status == 401
    assert api("PUT", "backup/last", {"lineage": "c1/0", "time_ms": 1}, user="monitor").status == 401
    assert api("GET", "backup/last", user="monitor").json == {"time_ms": None}


def test_second_backup_on_a_node_is_refused_until_the_first_ends(api: ApiDriver) -> None:
    backups = backups_of(api.core)
    first = backups.begin(cluster_id="c1", cluster_name="warren")
    response = api("POST", "backup")
    assert (response.status, "another backup" in response.json["reason"]) == (409, True)
    backups.end(first)
    _backup(api)
    assert not backups.running


@pytest.mark.parametrize("client_does", ["disconnect", "stall"])
def test_client_that_goes_away_releases_its_backup(
    api: ApiDriver, client_does: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    publish(api, *[bytes(100_000)] * 300)  # more than the sockets take
    backups = backups_of(api.core)
    if client_does == "stall":
        monkeypatch.setattr(resource, "STALLED_MS_MAX", 200)

    async def read_the_beginning() -> None:
        login = {"Authorization": f"Basic {b64encode(b'guest:right').decode()}"}
        async with TestClient[Any, Any](TestServer(build(api.node.status, api.node))) as client:
            response = await client.post("/api/backup", headers=login)
            (backup,) = backups.running
            if client_does == "disconnect":
                response.close()
            async with asyncio.timeout(30):
                while backups.running:
                    await asyncio.sleep(0.01)
            assert backup.failure == "its client has gone, or has stopped reading"

    asyncio.run(read_the_beginning())


def test_node_that_is_low_on_disk_refuses(api: ApiDriver) -> None:
    health_of(api.core).set_shortage(Health.LOW_ON_DISK)
    api.alone.wait(1)
    response = api("POST", "backup")
    assert (response.status, "low on disk" in response.json["reason"]) == (503, True)


def test_newest_backup_is_on_record_and_is_no_parameter(api: ApiDriver) -> None:
    header, _ = _backup(api)
    for time_ms in (header.time_ms, header.time_ms - 1):
        assert api("PUT", "backup/last", {"lineage": header.lineage, "time_ms": time_ms}).status == 204
    assert api("PUT", "backup/last", {"lineage": "other/0", "time_ms": header.time_ms + 1}).status == 400
    assert api("GET", "backup/last").json == {"time_ms": header.time_ms}
    assert api("GET", "global-parameters").json == []
    assert "last" not in [each["name"] for each in api("GET", "definitions").json["global_parameters"]]
