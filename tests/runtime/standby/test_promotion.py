"""A promotion: planned or forced, refused, repeated, and resumed by the next process."""

import asyncio
import contextlib
import errno
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from cluster.standby import follower
from node.runtime.standby import promotion
from node.storage import restored_store
from node.storage.data_directory import StartupError
from node.storage.site_record import SiteRecord, read_record
from node.storage.standby_copy import FOLDER, DiskCopy
from tests.runtime.standby.sites import Blank, Primary, breaking_link, in_loop, two_sites, unavailable, until


@pytest.fixture(autouse=True)
def _quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(promotion, "RETRY_S", 0)


def fail(*_: Any, **__: Any) -> None:
    raise OSError(errno.EIO, "the power goes")


@in_loop
async def test_planned_switch_has_what_was_confirmed_just_before_the_retirement(tmp_path: Path) -> None:
    async with two_sites(tmp_path) as (primary, standby):
        primary.faults["retirement"] = lambda: primary.publish("orders", "the last one")
        first, second = await asyncio.gather(standby.promote(), standby.promote())
        assert first == second
        assert primary.requests.count("retirement") == 1
        metadata = await standby.founded()
        predecessor = metadata.standbys.predecessor
        assert predecessor is not None
        assert (predecessor.cluster_id, predecessor.retirement_id) == ("c1", primary.retirement.id)
        assert (metadata.standbys.retirement, metadata.standbys.records()) == (None, [])
        assert metadata.accounts.user("follower") is not None
        assert standby.holds("the last one")
        assert standby.bootstrap.local.cluster == first[1]["cluster_id"]
    assert (read_record(tmp_path), (tmp_path / FOLDER).exists()) == (SiteRecord(), False)


@in_loop
async def test_lost_primary_needs_force_and_the_answer_has_the_ends_of_streams(tmp_path: Path) -> None:
    async with two_sites(tmp_path) as (primary, standby):
        for number in range(3):
            await primary.publish("events", str(number), "stream")
        rounds = standby.following["rounds"]
        await until(lambda: standby.following["rounds"] > rounds + 1)
        primary.faults["*"] = unavailable
        code, refusal = await standby.promote()
        assert (code, refusal["error"], refusal["age_ms"] >= 0) == (409, "primary_unreachable", True)
        code, answer = await standby.promote(force=True)
        assert (code, answer["streams"]) == (200, [{"vhost": "/", "name": "events", "next_offset": 3}])
        predecessor = (await standby.founded()).standbys.predecessor
        assert predecessor is not None
        assert (predecessor.is_planned, predecessor.is_retired) == (False, False)


@in_loop
async def test_first_copy_and_planned_switch_pass_a_link_that_lasts_for_no_whole_message(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(follower, "RETRY_MS", 1)
    first, last = "f" * 200_000, "l" * 200_000
    async with Primary().serving() as primary, breaking_link(primary.url, 20_000) as url:
        await primary.publish("orders", first)
        async with Blank(tmp_path, url).running() as standby:
            await standby.has_copy()
            primary.faults["retirement"] = lambda: primary.publish("orders", last)
            assert (await standby.promote())[0] == 200
            await standby.founded()
            assert (standby.holds(first), standby.holds(last)) == (True, True)


@pytest.mark.each_choice
@pytest.mark.parametrize("slow", ["running round", "retirement", "last round"])
@pytest.mark.parametrize("follows_planned", [False, True])
@in_loop
async def test_force_does_not_wait_for_a_primary_that_is_slow_but_alive(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, slow: str, *, follows_planned: bool
) -> None:
    monkeypatch.setattr(promotion, "FORCED_WAIT_S_MAX", 0.2)
    async with two_sites(tmp_path) as (primary, standby):
        is_stuck = asyncio.Event()

        async def hang() -> None:
            if primary.retirement or slow != "last round":
                is_stuck.set()
                await asyncio.Future()

        primary.faults["retirement" if slow == "retirement" else "rounds"] = hang
        if slow == "running round":
            await is_stuck.wait()
        if follows_planned:
            planned = asyncio.create_task(standby.promote())
            await until(lambda: is_stuck.is_set() and standby.following["state"] == "promoting")
        assert (await standby.ask("GET", "/api/standby"))[0] == 200
        code, answer = await standby.promote(force=True)
        assert (code, answer["predecessor"]["is_planned"]) == (200, False)
        if follows_planned:
            code, refusal = await planned
            assert (code, "a command with --force" in refusal["reason"]) == (409, True)
        await standby.founded()


@pytest.mark.parametrize("is_planned", [True, False])
@in_loop
async def test_links_are_paused_after_a_forced_switch_only(tmp_path: Path, *, is_planned: bool) -> None:
    async with two_sites(tmp_path) as (primary, standby):
        shovel = {"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "dest-queue": "b"}
        assert (await primary.api.request("PUT", "parameters/shovel/%2F/s", {"value": shovel})).status == 201
        rounds = standby.following["rounds"]
        await until(lambda: standby.following["rounds"] > rounds + 1)
        if not is_planned:
            primary.faults["*"] = unavailable
        await standby.promote(force=True)
        link = (await standby.founded()).links.get("/", "shovel", "s")
        assert bool(link and link.is_paused) == (not is_planned)


@in_loop
async def test_primary_is_not_retired_unless_the_standby_can_catch_up(tmp_path: Path) -> None:
    async with two_sites(tmp_path) as (primary, standby):
        primary.faults["rounds"] = unavailable
        assert (await standby.promote())[1]["error"] == "primary_unreachable"
        assert primary.retirement is None
        rounds = standby.following["rounds"]
        primary.faults.clear()
        await until(lambda: standby.following["rounds"] > rounds)


@in_loop
async def test_failure_after_the_retirement_says_what_to_do_and_the_command_can_be_repeated(
    tmp_path: Path,
) -> None:
    async with two_sites(tmp_path) as (primary, standby):

        async def once_retired() -> web.Response | None:
            return await unavailable() if primary.retirement else None

        primary.faults["rounds"] = once_retired
        refusal = (await standby.promote())[1]
        assert (refusal["error"], "warren standby unretire" in refusal["reason"]) == (
            "retired_not_promoted",
            True,
        )
        assert read_record(tmp_path) == SiteRecord()
        primary.faults.clear()
        assert (await standby.promote())[1]["predecessor"]["is_planned"]


@in_loop
async def test_retirement_that_is_cleared_before_the_last_round_promotes_nothing(tmp_path: Path) -> None:
    async with two_sites(tmp_path) as (primary, standby):

        async def clear() -> None:
            if primary.retirement:
                await primary.api.request("DELETE", "standby/retirement")

        primary.faults["rounds"] = clear
        assert "was cleared meanwhile" in (await standby.promote())[1]["reason"]


@pytest.mark.parametrize("is_abandoned", [False, True])
@in_loop
async def test_next_process_goes_on_only_if_the_primary_is_still_retired(
    tmp_path: Path, *, is_abandoned: bool
) -> None:
    async with Primary().serving() as primary:

        async def hang() -> None:
            if primary.retirement:
                await asyncio.Future()

        standby, primary.faults["rounds"] = Blank(tmp_path, primary.url), hang
        async with standby.running():
            await standby.has_copy()
            command = asyncio.create_task(standby.promote())
            await until(lambda: primary.api.core.metadata.standbys.is_fenced)
        assert (await command)[0] == 503
        primary.faults.clear()
        if is_abandoned:
            await primary.api.request("DELETE", "standby/retirement")
        async with standby.running():
            if is_abandoned:
                await until(lambda: read_record(tmp_path) == SiteRecord() and standby.following["rounds"])
                assert (primary.retirement, standby.joined.done()) == (None, False)
            else:
                predecessor = (await standby.founded()).standbys.predecessor
                assert predecessor is not None
                assert predecessor.is_planned


@pytest.mark.parametrize(
    ("owner", "step"),
    [
        (DiskCopy, "seal"),
        (DiskCopy, "hand_over"),
        pytest.param(restored_store, "discard", marks=pytest.mark.long),
        (restored_store, "activate"),
    ],
)
@in_loop
async def test_committed_promotion_is_finished_by_the_next_process_without_the_primary(
    tmp_path: Path, owner: object, step: str
) -> None:
    async with Primary().serving() as primary:
        await primary.publish("orders", "the message")
        standby = Blank(tmp_path, primary.url)
        with pytest.MonkeyPatch.context() as patch, contextlib.suppress(StartupError):
            async with standby.running():
                await standby.has_copy()
                patch.setattr(owner, step, fail)
                await standby.promote()
        cluster = read_record(tmp_path).founding
    async with standby.running():
        predecessor = (await standby.founded()).standbys.predecessor
        assert predecessor is not None
        assert (predecessor.is_planned, standby.bootstrap.local.cluster) == (True, cluster)
        assert standby.holds("the message")


@in_loop
async def test_second_standby_of_the_same_name_is_no_second_successor(tmp_path: Path) -> None:
    async with (
        two_sites(tmp_path / "first") as (primary, first),
        Blank(tmp_path / "second", primary.url).running() as second,
    ):
        await second.has_copy()
        assert (await first.promote())[0] == 200
        code, refusal = await second.promote()
        assert (code, "another standby may serve" in refusal.get("reason", "")) == (409, True)


@in_loop
async def test_of_two_standbys_that_are_promoted_at_once_only_one_takes_over(tmp_path: Path) -> None:
    async with (
        two_sites(tmp_path / "first") as (primary, first),
        Blank(tmp_path / "second", primary.url).running() as second,
    ):
        await second.has_copy()
        both = asyncio.Barrier(2)

        async def once_both_ask() -> None:
            await both.wait()
            primary.faults.clear()

        primary.faults["retirement"] = once_both_ask
        answers = await asyncio.gather(first.promote(), second.promote())
        assert sorted(code for code, _ in answers) == [200, 409]


@in_loop
async def test_abandoned_switch_gives_no_claim_to_a_later_retirement(tmp_path: Path) -> None:
    async with two_sites(tmp_path) as (primary, standby):

        async def once_retired() -> web.Response | None:
            return await unavailable() if primary.retirement else None

        primary.faults["rounds"] = once_retired
        assert (await standby.promote())[0] == 409
        primary.faults.clear()
        await primary.api.request("DELETE", "standby/retirement")
        await primary.api.request("PUT", "standby/retirement", {"cluster_id": "c1", "successor": "follower"})
        assert "another standby may serve" in (await standby.promote())[1].get("reason", "")
