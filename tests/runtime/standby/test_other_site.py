"""What a member makes of the site in `standby_of`, and the way back."""

import asyncio
import errno
from contextlib import closing
from pathlib import Path
from typing import Any, cast

import pytest

from cluster.membership.bootstrap import BootstrapRecord, DiscoveryReply
from cluster.transport.hello import LocalIdentity
from cluster.transport.join import JoinReply
from cluster.transport.seeds import Seed, Seeds
from node.broker.metadata.sites import Predecessor
from node.config.settings import load
from node.runtime.discovery import Discoverer
from node.runtime.local_roster import LocalRoster
from node.runtime.processes.directories import directory_of, stored_processes
from node.runtime.resync import directory_history_of
from node.runtime.standby import other_site
from node.runtime.standby.other_site import OtherSite
from node.runtime.standby.primary_client import PrimaryClient, PrimaryError
from node.storage.data_directory import claim, has_data
from node.storage.site_record import SiteRecord, begin_leaving, finish_leaving, is_leaving, read_record
from tests.management.api.client import ApiDriver
from tests.node.parts import replica_at
from tests.rosters import roster_of
from tests.runtime.standby.sites import Primary, in_loop

SETTINGS = {"standby_of": "https://follower:x@west"}


class Answering:
    """Stands for the client."""

    url, name = "https://west", "east"

    def __init__(self, site: dict[str, Any] | None) -> None:
        self._site = site

    async def site(self) -> dict[str, Any]:
        if self._site is None:
            raise PrimaryError("https://west does not answer")
        return {"role": "primary", "cluster_id": "c2", "predecessor": None, "retirement": None} | self._site


def successor(cluster_id: str = "c1", retirement_id: int = 7) -> dict[str, Any]:
    return {
        "predecessor": {
            "cluster_id": cluster_id,
            "retirement_id": retirement_id,
            "is_planned": retirement_id > 0,
        }
    }


def watching(data: Path, client: Any, api: ApiDriver) -> OtherSite:
    config = load(None, {"data": str(data), **SETTINGS})
    watch = OtherSite(config, client, cluster_id=lambda: "c1", is_stranded=bool, on_leave=lambda: None)
    watch.attach(api.core, api.node.changes)
    return watch


@pytest.mark.parametrize(
    ("site", "warning"),
    [
        (None, "does not answer"),
        ({}, "has not taken over from it"),
        (successor("c0"), "has not taken over from it"),
        (successor(retirement_id=0), "may have messages that nobody else has"),
        ({"role": "standby", "following": {"primary_cluster_id": "c1"}}, None),
    ],
)
@in_loop
async def test_member_keeps_its_data_without_a_planned_successor(
    tmp_path: Path, site: dict[str, Any] | None, warning: str | None
) -> None:
    watch = watching(tmp_path, Answering(site), ApiDriver())
    assert (await watch.check(), is_leaving(tmp_path)) == (False, False)
    assert [cast("str", warning) in each.text for each in watch.warnings()] == [True] * bool(warning)
    assert not any(each.text.startswith(each.name) for each in watch.warnings())


@in_loop
async def test_node_that_joins_a_promoted_cluster_does_not_warn_of_the_setting(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    api = ApiDriver()
    watch = watching(tmp_path, Answering({"role": "retired"}), api)
    monkeypatch.setattr(type(replica_at(api.core, 0).raft), "recovering", True)
    assert (await watch.check(), watch.warnings()) == (False, [])


@in_loop
async def test_member_that_missed_the_retirement_makes_way_all_the_same(tmp_path: Path) -> None:
    assert await watching(tmp_path, Answering(successor()), ApiDriver()).check()
    assert read_record(tmp_path) == SiteRecord(("c1",), leaving="warren.retired.1")


@in_loop
async def test_member_that_has_served_again_since_keeps_its_data(tmp_path: Path) -> None:
    api, body = ApiDriver(), {"cluster_id": "c1", "successor": "west"}
    first = (await api.request("PUT", "standby/retirement", body)).json["id"]
    await api.request("DELETE", "standby/retirement")
    second = (await api.request("PUT", "standby/retirement", body)).json["id"]
    watch = watching(tmp_path, Answering(successor(retirement_id=first)), api)
    assert not await watch.check()
    assert "two primaries" in watch.warnings()[0].text
    assert await watching(tmp_path, Answering(successor(retirement_id=second)), api).check()


@pytest.mark.parametrize(("cluster_id", "is_retired"), [("c1", True), ("another", False)])
@in_loop
async def test_forced_successor_retires_its_predecessor_and_no_other_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cluster_id: str, *, is_retired: bool
) -> None:
    monkeypatch.setattr(other_site, "ABSENT_POLLS_MAX", 2)
    api = ApiDriver()
    standbys = api.core.metadata.standbys
    standbys.predecessor = Predecessor(cluster_id, 1, 2, 0)
    async with Primary().serving() as old:
        watch = watching(tmp_path, PrimaryClient(load(None, {"standby_of": old.url})), api)
        await watch.check()
        assert (bool(old.retirement and old.retirement.is_forced), standbys.predecessor.is_retired) == (
            is_retired,
        ) * 2
        await watch.check()
        assert standbys.predecessor.is_retired


@pytest.mark.parametrize("moves", range(5))
def test_data_are_set_aside_whole_although_a_start_fails_halfway(tmp_path: Path, moves: int) -> None:
    names = ["identity.json", "store", "store.damaged", directory_of(tmp_path, 2).name, "warren.roster.json"]
    for name in names:
        (tmp_path / name).touch()
    begin_leaving(tmp_path, "c1")
    rename, left = Path.rename, iter(range(moves))

    def failing(source: Path, target: Path) -> Path:
        if next(left, None) is None:
            raise OSError(errno.EIO, "the power goes")
        return rename(source, target)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Path, "rename", failing)
        with pytest.raises(Exception, match="the power goes"):
            finish_leaving(tmp_path)
    finish_leaving(tmp_path)
    assert sorted(path.name for path in (tmp_path / "warren.retired.1").iterdir()) == names
    assert (has_data(tmp_path), stored_processes(tmp_path), read_record(tmp_path)) == (
        False,
        [],
        SiteRecord(("c1",)),
    )
    begin_leaving(tmp_path, "c3")
    assert read_record(tmp_path) == SiteRecord(("c1", "c3"), leaving="warren.retired.2")


@pytest.mark.parametrize(("clusters", "asked"), [(["retired"], []), (["retired", "new"], ["new"])])
def test_node_never_joins_a_cluster_that_it_has_left(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, clusters: list[str], asked: list[str]
) -> None:
    admissions: list[str] = []

    async def inquire(*_: object) -> dict[Seed, JoinReply]:
        return {
            Seed("127.0.0.1", port, "127.0.0.1"): JoinReply(
                port, "", DiscoveryReply("s", BootstrapRecord(cluster, ())), roster_of(3, 1)
            )
            for port, cluster in enumerate(clusters, 2)
        }

    async def request_admission(*args: Any) -> str:
        admissions.append(args[-1])
        return "refuses this node"

    monkeypatch.setattr(Seeds, "inquire", inquire)
    monkeypatch.setattr(Seeds, "request_admission", request_admission)
    peers = "n1=127.0.0.1:1,n2=127.0.0.1:2,n3=127.0.0.1:3"
    config = load(None, {"data": str(tmp_path), "peers": peers, "cluster_secret": "s" * 32, **SETTINGS})

    async def find() -> object:
        identity, local = LocalIdentity("c", 1, 1, secret=b"s"), LocalRoster(config, directory)
        history = directory_history_of(directory)
        discoverer = Discoverer(config, identity, local, store="s1", set_reason=print, history=history)
        return await discoverer.find_running_cluster(["retired"])

    with closing(claim(config)) as directory:
        assert (asyncio.run(find()) is None, admissions) == (not asked, asked)
