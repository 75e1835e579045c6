"""A standby follows its primary, says how far, and lets in the accounts of its copy."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from node.config.settings import load
from node.net.tls.ca import CertificateAuthority
from node.net.tls.contexts import TlsContexts
from node.runtime.bootstrap import Bootstrap
from node.runtime.standby import primary_client, status
from node.runtime.standby.primary_client import PrimaryClient, PrimaryError
from node.storage import standby_copy
from node.storage.crash_marker import record_bus_error
from node.storage.data_directory import StartupError, claim
from tests.management.advice import advice_of
from tests.ports import free_ports
from tests.runtime.standby.sites import PASSWORD, Blank, Primary, in_loop, two_sites, unavailable, until


def three_nodes() -> dict[str, dict[str, str]]:
    """The settings of n1 and n2, which are peers of an absent n4, and of n3, which has n2 as its only seed."""
    ports = dict(zip(("n1", "n2", "n3", "n4"), free_ports(4), strict=True))
    peers = ",".join(f"{name}=127.0.0.1:{ports[name]}" for name in ("n1", "n2", "n4"))
    return {
        name: {"name": name, "cluster": f"127.0.0.1:{ports[name]}", "cluster_secret": "s" * 32}
        | ({"seeds": f"127.0.0.1:{ports['n2']}"} if name == "n3" else {"peers": peers})
        for name in ("n1", "n2", "n3")
    }


@in_loop
async def test_standby_reports_its_instant_and_is_not_ready(tmp_path: Path) -> None:
    async with two_sites(tmp_path, standby_name="west") as (primary, standby):
        await until(lambda: primary.api.core.metadata.standbys.get("west"))
        code, site = await standby.ask("GET", "/api/standby")
        assert (code, site["role"], site["following"]["primary_cluster_id"]) == (200, "standby", "c1")
        assert (await standby.ask("GET", "/health/ready"))[0] == 503
        assert await standby.ask("GET", "/health/ready?standbyok=true") == (200, "standby\n")
        assert (await standby.ask("GET", "/api/queues"))[1]["error"] == "standby"
        metrics = (await standby.ask("GET", "/metrics"))[1]
        assert metrics.count("# TYPE warren_standby_age_seconds ") == 1
        for name in ("age_seconds", "instant_timestamp_seconds", "received_bytes_total", "errors_total"):
            assert f'warren_standby_{name}{{standby="west"}}' in metrics


@pytest.mark.long
@in_loop
async def test_accounts_of_the_settings_count_only_until_there_is_a_copy(tmp_path: Path) -> None:
    async with Primary().serving() as primary:
        primary.faults["*"] = unavailable
        async with Blank(
            tmp_path, primary.url, default_user="local", default_password="x"
        ).running() as standby:

            async def codes() -> list[int]:
                logins = ("local:x", f"follower:{PASSWORD}", "guest:guest", "guest:wrong", "")
                return [(await standby.ask("GET", "/api/standby", login=each))[0] for each in logins]

            assert await codes() == [200, 200, 401, 401, 401]
            code, refusal = await standby.ask("POST", "/api/standby/promotion", {"force": True}, "local:x")
            assert (code, refusal["error"]) == (409, "no_copy")
            primary.faults.clear()
            await standby.has_copy()
            assert await codes() == [401, 401, 200, 401, 401]


@in_loop
async def test_only_an_administrator_of_the_newest_copy_promotes(tmp_path: Path) -> None:
    async with two_sites(tmp_path) as (primary, standby):
        await primary.api.request("PUT", "users/ann", {"password": "new", "tags": "monitoring"})
        rounds = standby.following["rounds"]
        await until(lambda: standby.following["rounds"] > rounds + 1)
        assert await standby.ask("GET", "/api/whoami", login="ann:new") == (
            200,
            {"name": "ann", "tags": ["monitoring"]},
        )
        assert (await standby.ask("POST", "/api/standby/promotion", {}, "ann:new"))[0] == 401
        assert (await standby.ask("POST", "/api/standby/promotion", {"force": "no"}))[0] == 400
        assert primary.retirement is None


@in_loop
async def test_old_copy_raises_an_alarm_without_the_password(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "node")
    async with two_sites(tmp_path) as (primary, standby):
        instant_ms = standby.following["instant_ms"]
        monkeypatch.setattr(status, "now_ms", lambda: instant_ms)
        assert standby.alarm("standby_behind") is None
        primary.faults["*"] = unavailable
        await until(lambda: standby.following["error"])
        monkeypatch.setattr(status, "now_ms", lambda: instant_ms + 100_000)
        assert "answers 503: no majority" in (standby.alarm("standby_behind") or "")
        assert PASSWORD not in f"{await standby.ask('GET', '/status')}{caplog.text}"


@in_loop
async def test_standby_keeps_its_copy_if_another_cluster_answers(tmp_path: Path) -> None:
    async with two_sites(tmp_path / "data") as (primary, standby):
        primary.api.node.backups.cluster_id = "empty"

        async def empty() -> web.Response:
            return web.json_response(
                {"role": "primary", "cluster_id": "empty", "predecessor": None, "retirement": None}
            )

        primary.faults[""] = empty
        await until(lambda: standby.alarm("standby_stopped"))
        assert standby.following["primary_cluster_id"] == "c1"
        assert (await standby.promote())[1]["error"] == "not_followed"
        with advice_of("standby_stopped", lambda: standby.alarm("standby_stopped")) as text:
            assert "promote the standby" in text
            assert (await standby.promote(force=True))[0] == 200
            await standby.founded()
        assert primary.retirement is None


@in_loop
async def test_rounds_pass_over_a_closed_port_and_a_frozen_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(primary_client, "PROBE_S", 0.1)
    monkeypatch.setattr(primary_client, "QUERY_TIMEOUT_S", 1.0)
    async with Primary().serving() as frozen, Primary().serving() as primary:

        async def freeze() -> None:
            if frozen.requests[-2:] == ["rounds", ""]:  # only this probe may run out of time
                monkeypatch.setattr(primary_client, "QUERY_TIMEOUT_S", 3600)
            await asyncio.Future()

        frozen.faults["*"] = freeze
        urls = f"http://127.0.0.1:{free_ports(1)[0]},{frozen.url},{primary.url}"
        async with Blank(tmp_path, urls).running() as standby:
            await until(lambda: standby.following["rounds"] >= 2)
            assert primary.url.endswith(standby.following["primary"].removeprefix("http://"))
            assert frozen.requests.count("rounds") == 1


@in_loop
async def test_primary_is_verified_by_the_ca_and_gets_the_certificate(tmp_path: Path) -> None:
    async def answer(_request: web.Request) -> web.Response:
        return web.json_response(
            {"role": "primary", "cluster_id": "c1", "predecessor": None, "retirement": None}
        )

    ca, app = CertificateAuthority(tmp_path), web.Application()
    app.router.add_get("/api/standby", answer)
    certificate, key = ca.make("both", ("127.0.0.1",))
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca.file)
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(certificate, key)
    server = TestServer(app)
    await server.start_server(ssl=context)
    settings = {"standby_of": f"https://a:b@127.0.0.1:{server.port}"}
    with pytest.raises(PrimaryError, match=r"not trusted .* standby_ca_file"):
        await PrimaryClient(load(None, settings)).site()
    settings["standby_ca_file"] = str(ca.file)
    with pytest.raises(PrimaryError):
        await PrimaryClient(load(None, settings)).site()
    settings |= {"standby_certificate_file": str(certificate), "standby_key_file": str(key)}
    assert (await PrimaryClient(load(None, settings)).site())["cluster_id"] == "c1"
    await server.close()


@pytest.mark.long
@in_loop
async def test_nodes_without_the_copy_give_the_same_answers(tmp_path: Path) -> None:
    async with Primary().serving() as primary:
        n1, n2, n3 = [Blank(tmp_path / name, primary.url, **each) for name, each in three_nodes().items()]
        async with n2.running(), n3.running():
            code, answer = await n2.ask("GET", "/api/standby")
            assert (code, "node n1, which has the copy" in answer["reason"]) == (503, True)
            async with n1.running():
                await n1.has_copy()
                await n3.has_copy()
                for node in (n2, n3):
                    assert (await node.ask("GET", "/api/standby"))[1]["following"]["node"] == "n1"
                    assert (await node.ask("GET", "/api/standby", login="guest:wrong"))[0] == 401
                code, answer = await n3.promote()
                assert (code, answer["node"], answer["predecessor"]["is_planned"]) == (200, "n1", True)
                await n1.founded()
    assert [path.parent.name for path in tmp_path.glob("*/identity.json")] == ["n1"]


@pytest.mark.long
@in_loop
async def test_founder_that_has_lost_its_disk_is_not_promoted_again_while_peers_are_silent(
    tmp_path: Path,
) -> None:
    async with two_sites(tmp_path / "lost") as (primary, first):
        assert (await first.promote())[0] == 200
        async with Blank(tmp_path / "new", primary.url, **three_nodes()["n1"]).running() as again:
            await again.has_copy()
            code, refusal = await again.promote()
            assert (code, "n2, n4 may have a promoted cluster" in refusal["reason"]) == (409, True)
            assert (await again.promote(force=True))[1]["predecessor"]["is_planned"]


@in_loop
async def test_node_with_a_copy_does_not_start_empty_without_the_setting(tmp_path: Path) -> None:
    async with two_sites(tmp_path):
        config = load(None, {"data": str(tmp_path)})
    with closing(claim(config)) as directory, pytest.raises(StartupError, match="set standby_of again"):
        Bootstrap(config, directory, TlsContexts(config))


@in_loop
async def test_retired_node_passes_only_the_probe_that_allows_for_its_role() -> None:
    api = Primary().api
    await api.read("/health/ready?standbyok=true", 503)  # it does not serve yet
    await api.request("PUT", "standby/retirement", {"cluster_id": "c1", "successor": "west"})
    await api.read("/health/ready", 503)
    assert await api.read("/health/ready?standbyok=true") == "retired\n"


@in_loop
async def test_standby_of_a_retired_primary_raises_an_alarm_until_that_serves_again(tmp_path: Path) -> None:
    async with two_sites(tmp_path) as (primary, standby):

        async def alarm_after_a_round() -> str:
            rounds = standby.following["rounds"]
            await until(lambda: standby.following["rounds"] > rounds + 1)
            return standby.alarm("standby_stopped") or ""

        await primary.api.request("PUT", "standby/retirement", {"cluster_id": "c1", "successor": "north"})
        assert "its successor is 'north'" in await alarm_after_a_round()
        await primary.api.request("DELETE", "standby/retirement")
        assert await alarm_after_a_round() == ""


@in_loop
async def test_url_of_a_standby_is_named_as_the_mistake(tmp_path: Path) -> None:
    async def is_standby() -> web.Response:
        return web.json_response({"error": "standby", "reason": "it serves nobody"}, status=503)

    async with Primary().serving() as primary:
        primary.faults["*"] = is_standby
        async with Blank(tmp_path, primary.url).running() as standby:
            await until(lambda: standby.following["error"])
            reason = (await standby.promote())[1]["reason"]
            assert "is a standby itself" in reason
            assert "wait for it" not in reason


@in_loop
async def test_login_from_before_the_first_copy_does_not_promote_it(tmp_path: Path) -> None:
    async with Primary().serving() as primary:
        primary.faults["*"] = unavailable
        async with Blank(tmp_path, primary.url).running() as standby:
            login = f"follower:{PASSWORD}"

            async def slow_body() -> AsyncIterator[bytes]:
                yield b"{"
                assert (await standby.ask("GET", "/api/standby", login=login))[0] == 200
                primary.faults.clear()
                await standby.has_copy()
                yield b"}"

            url = f"{standby.url.replace('//', f'//{login}@')}/api/standby/promotion"
            async with aiohttp.request("POST", url, data=slow_body()) as answer:
                assert answer.status == 401


@in_loop
async def test_unreadable_copy_stays_until_a_new_one_is_whole(tmp_path: Path) -> None:
    async with Primary().serving() as primary:
        async with Blank(tmp_path, primary.url).running() as standby:
            await standby.has_copy()
        (file,) = tmp_path.glob(f"**/{standby_copy.FOLDER}/*/data.mdb")
        kept = file.parents[2] / standby_copy.UNREADABLE
        record_bus_error(file.parent, 0)
        file.unlink()
        file.mkdir()  # every read fails
        primary.faults["*"] = unavailable
        async with Blank(tmp_path, primary.url).running():
            await until(kept.exists)
            primary.faults.clear()
            await until(lambda: not kept.exists())
