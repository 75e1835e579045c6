"""When the scrubber reads, what it remembers, and that it sleeps otherwise."""

import asyncio
import errno
from concurrent.futures import ThreadPoolExecutor

import pytest

from node.config.settings import load
from node.runtime.scrub import scrubber as module
from node.runtime.scrub.scrubber import Scrubber
from node.storage.scrub.state import STATE_FILE, ScrubState
from node.storage.standby_copy import FOLDER
from tests.management.advice import advice_of
from tests.runtime.standby.sites import PASSWORD, in_loop, two_sites, unavailable, until
from tests.storage.conftest import Harness, harness
from tests.storage.contents import filled
from tests.storage.damage import flip_all

__all__ = ["filled", "harness"]

WEEK_S = 7 * 86_400


@pytest.fixture(autouse=True)
def impatient(monkeypatch) -> None:
    monkeypatch.setattr(module, "RETRY_MS", 1)
    monkeypatch.setattr(module, "REPAIR_BACKOFF_MS_MAX", 2)


def scrubber_of(harness: Harness, **settings: str) -> Scrubber:
    async def no_repair(_damages) -> str:
        return "mend it"

    config = load(None, {"data": "nowhere", "scrub_bytes_per_s_max": "64GiB", **settings})
    return Scrubber(
        config, harness.environment, ThreadPoolExecutor(1), no_repair, lambda error: pytest.fail(str(error))
    )


async def run_pass(scrubber: Scrubber) -> None:
    scrubber.begin()
    await until(lambda: scrubber.status().state != "running")


@in_loop
async def test_pass_ends_although_the_node_restarts_after_each_step(filled: Harness) -> None:
    scrubber = scrubber_of(filled)
    scrubber.begin()
    for _ in range(40):
        await scrubber._advance()
        await scrubber.stop()
        scrubber = scrubber_of(filled)
    assert scrubber.status().ended_ms and scrubber.status().checked_bytes > 1_000_000


@in_loop
async def test_alarms_outlast_a_restart_and_end_with_the_repair_and_a_clean_pass(filled: Harness) -> None:
    flip_all(filled.path / "data.mdb", b"small entry")
    (scrubber := scrubber_of(filled)).start()
    await run_pass(scrubber)
    await scrubber.stop()
    (scrubber := scrubber_of(filled)).start()
    with advice_of("damaged_store", lambda: scrubber.status().damage_alarm()) as text:
        assert "damage in 1 place, 1 not repaired: entry 200 of group 1" in text
        flip_all(filled.path / "data.mdb", b"rmall entry")
        await until(lambda: not scrubber.status().unrepaired)
    with advice_of("scrub", lambda: scrubber.status().scrub_alarm()):
        await run_pass(scrubber)
    await scrubber.stop()


@in_loop
async def test_failure_that_is_not_the_disks_is_no_damage(filled: Harness, monkeypatch) -> None:
    def fail(*_) -> None:
        raise OSError(errno.EMFILE, "Too many open files")

    (scrubber := scrubber_of(filled)).start()
    with monkeypatch.context() as patch:
        patch.setattr("os.preadv", fail)
        await run_pass(scrubber)
    assert "Too many open files" in scrubber.status().scrub_alarm().problem
    await run_pass(scrubber)
    assert (scrubber.status().state, scrubber.status().found) == ("idle", 0)
    await scrubber.stop()


@in_loop
async def test_idle_node_wakes_once_an_hour_and_scrubs_once_a_week(harness: Harness, monkeypatch) -> None:
    now_s, wake_ups = 0.0, 0
    monkeypatch.setattr(module, "PAUSE_S", 0)
    monkeypatch.setattr(module, "_now_ms", lambda: round(1000 * now_s))
    in_future = ScrubState(planned_ms=1 << 50)
    (harness.path / STATE_FILE).write_text(in_future.model_dump_json())
    scrubber = scrubber_of(harness)
    while pause_s := await scrubber._advance():
        now_s, wake_ups = now_s + pause_s, wake_ups + 1
    assert (now_s, wake_ups, scrubber.status().state) == (WEEK_S, 7 * 24, "running")


@pytest.mark.parametrize(("interval_s", "state"), [("60", "running"), ("0", "idle")])
@in_loop
async def test_damaged_state_makes_a_pass_due(harness: Harness, monkeypatch, interval_s, state) -> None:
    monkeypatch.setattr(module, "PAUSE_S", 0)
    (harness.path / STATE_FILE).write_bytes(b"\xff{")
    scrubber = scrubber_of(harness, scrub_interval_s=interval_s)
    await scrubber._advance()
    assert scrubber.status().state == state


@in_loop
async def test_pauses_keep_the_pace(filled: Harness, monkeypatch) -> None:
    pauses_s, sleep = [], asyncio.sleep
    monkeypatch.setattr(asyncio, "sleep", lambda pause_s: pauses_s.append(pause_s) or sleep(0))
    (scrubber := scrubber_of(filled, scrub_bytes_per_s_max="100000")).begin()
    while scrubber.status().state == "running":
        await scrubber._advance()
    assert sum(pauses_s) >= scrubber.status().checked_bytes / 100_000


@in_loop
async def test_standby_keeps_a_damaged_copy_until_it_has_a_new_one(tmp_path) -> None:
    async with two_sites(tmp_path, scrub_bytes_per_s_max="64GiB") as (primary, standby):
        await primary.publish("jobs", "nobody reads this")
        rounds = standby.following["rounds"]
        await until(lambda: standby.following["rounds"] > rounds + 1)
        primary.faults["*"] = unavailable
        (file,) = tmp_path.rglob(f"{FOLDER}/*/data.mdb")
        assert flip_all(file, b"nobody reads this")
        assert (await standby.ask("POST", "/api/cluster/disks/scrub", {}, f"follower:{PASSWORD}"))[0] == 401
        assert (await standby.ask("POST", "/api/cluster/disks/scrub", {}))[1][0]["state"] == "running"
        await until(lambda: "takes a new copy" in (standby.alarm("damaged_store") or ""))
        assert file.exists() and standby.following["instant_ms"]
        primary.faults.clear()
        await until(lambda: not standby.alarm("damaged_store"))
        (file,) = tmp_path.rglob(f"{FOLDER}/*/data.mdb")
        assert b"nobody reads this" in file.read_bytes()
