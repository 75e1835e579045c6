"""Whoever meets a failure of LMDB in a running node passes it on, so that the store is checked."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from unittest.mock import MagicMock

import lmdb
import pytest

from node.config.settings import load
from node.runtime.resource_alarms import ResourceAlarms
from node.runtime.scrub.scrubber import Scrubber
from node.session.faults import Faults
from node.storage.errors import SuspectStore, as_store_error
from node.storage.lmdb.structure import MAIN, Structure, reading_file
from node.storage.shrinker import Shrinker
from node.storage.standby_copy import FOLDER
from tests.runtime.standby.sites import in_loop, two_sites, until
from tests.storage.conftest import FIRST, Harness, harness
from tests.storage.damage import flip
from tests.storage.flip_campaign import MEMBER, open_environment, opener_of

__all__ = ["harness"]

CONFIG = load(None, {"data": "nowhere", "scrub_bytes_per_s_max": "64GiB"})


def hide_table(store: Path, name: bytes) -> None:
    """Its root in LMDB's main table then lies behind the last page."""
    with reading_file(store) as file:
        [leaf] = [each for each in Structure(store, *file).walk() if each.table == MAIN]
        at = leaf.offset + next(cell.end - 4 for cell in leaf.cells if cell.key.startswith(name))
    flip(store / "data.mdb", at, 0)


@pytest.mark.parametrize(
    ("table", "use"),
    [
        (b"live", lambda environment: environment.used_bytes()),
        (b"live", lambda environment: environment.free_bytes()),
        (b"meta", lambda environment: environment.meta.get(b"boot")),
        (b"meta", lambda environment: environment.form(7, FIRST)),
        (b"live", lambda environment: ((shrinker := Shrinker(environment.space)).begin(), shrinker.step())),
    ],
    ids=["used", "free", "meta", "form", "shrink"],
)
def test_flipped_bit_in_the_main_table_asks_for_a_check(tmp_path: Path, table: bytes, use) -> None:
    with closing(open_environment(tmp_path)) as environment:
        environment.form(1, FIRST)
        hide_table(tmp_path, table)
        with pytest.raises(SuspectStore) as failure:
            use(environment)
    assert opener_of(tmp_path).request_check(failure.value, MEMBER)
    with closing(opener_of(tmp_path).open(MEMBER).environment) as environment:
        use(environment)


@in_loop
async def test_measurement_of_the_disk_reports_it(harness: Harness) -> None:
    failures: list[SuspectStore] = []
    others = {name: MagicMock() for name in ("memory_limit", "out_of_memory", "holders", "sockets")}
    alarms = ResourceAlarms(
        CONFIG, MagicMock(), harness.store, MagicMock(), on_failure=failures.append, **others
    )
    hide_table(harness.path, b"live")
    measured = asyncio.get_running_loop().run_in_executor(None, alarms._disk_alarm.poll, 0)
    await asyncio.wait([measured])
    alarms._on_measured(measured)
    assert len(failures) == 1


@in_loop
async def test_scrubber_reports_it(harness: Harness) -> None:
    failures: list[SuspectStore] = []
    scrubber = Scrubber(CONFIG, harness.environment, ThreadPoolExecutor(1), MagicMock(), failures.append)
    hide_table(harness.path, b"live")
    scrubber.begin()
    scrubber.start()
    await until(lambda: failures)
    await scrubber.stop()


@pytest.mark.plants_faults
def test_request_of_a_client_reports_it(tmp_path: Path) -> None:
    faults, error, reported = Faults(lambda: 0, []), as_store_error(lmdb.BadTxnError(), tmp_path), []
    faults.on_damage = reported.append
    faults.contain(None, error)
    assert reported == [error]


def test_page_that_lmdb_refuses_is_checked_once_and_then_left_to_the_peers(tmp_path: Path) -> None:
    open_environment(tmp_path).close()
    error = as_store_error(lmdb.CorruptedError(), tmp_path)
    assert opener_of(tmp_path).request_check(error, MEMBER)
    (restarted := opener_of(tmp_path)).open(MEMBER).environment.close()
    assert not restarted.request_check(error, MEMBER)


@in_loop
async def test_standby_takes_a_new_copy(tmp_path: Path) -> None:
    async with two_sites(tmp_path) as (primary, standby):
        await until(lambda: standby.following["rounds"])
        (file,) = tmp_path.rglob(f"{FOLDER}/*/data.mdb")
        hide_table(file.parent, b"live")
        await primary.publish("jobs", "after the damage")
        await until(lambda: not file.exists())
        assert b"after the damage" in (tmp_path / FOLDER / "2" / "data.mdb").read_bytes()
