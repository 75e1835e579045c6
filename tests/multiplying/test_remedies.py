"""The memory alarm blames the right holder, and its advice frees that holder while the alarm is on."""

from collections import Counter

import pytest

from cluster.replication import compactor
from cluster.replication.envelope import Health
from node.broker.queues import machine
from node.broker.queues.state import refcounts
from node.management.memory_holders import MemoryHolders, general_advice
from node.management.view.node import NodeView
from node.session.flow_control.memory_guard import Room
from node.sizes import Holder
from tests.multiplying.remedy_table import THINGS, Remedy, Site, remedies
from tests.node.parts import health_of, replica_at
from tests.node.single_node import SHARD

FILLED_BYTES_MIN = 2_000
LEFT_SHARE_MAX = 0.25
WAITS_S = (0.25, 2, 10, 30, 60)
QUICK = {Holder.KEY_RATES, Holder.TRANSACTIONS, Holder.ROUTES}


def surveyed(site: Site) -> Counter[Holder]:
    holders = MemoryHolders(
        NodeView(site.core), root=[site.core, site.tickers], socket_bytes=site.socket_bytes
    )
    holders.present()
    return Counter({each.holder: each.bytes for each in holders.last.holders})


def test_each_holder_has_a_remedy_that_follows_its_advice() -> None:
    assert {each.holder for each in remedies()} == set(Holder)
    assert [each.words for each in remedies() if each.words not in general_advice(each.holder)] == []


@pytest.mark.parametrize(
    "remedy",
    [
        pytest.param(
            each, id=f"{each.holder}: {each.name}", marks=() if each.holder in QUICK else pytest.mark.long
        )
        for each in remedies()
    ],
)
def test_remedy_frees_its_holder_during_the_alarm(remedy: Remedy, monkeypatch: pytest.MonkeyPatch) -> None:
    """What a shard may keep until its next checkpoint is as much smaller here as the holders are."""
    monkeypatch.setattr(machine, "UNSAVED_RUNS_MAX", THINGS)
    monkeypatch.setattr(compactor, "IDLE_CHECKPOINT_BYTES_MIN", FILLED_BYTES_MIN)
    monkeypatch.setattr(machine, "UNSAVED_CONSUMERS_MAX", THINGS // 2)
    monkeypatch.setattr(refcounts, "PACK_ENTRIES_MIN", THINGS)
    monkeypatch.setattr(refcounts, "DEAD_PER_TAKE_MAX", THINGS)
    site = Site()
    empty_bytes = surveyed(site)[remedy.holder]
    remedy.fill(site)
    site.wait(0.25)
    replica_at(site.core, SHARD).compactor.request_checkpoint()  # it keeps blocks of its own
    site.wait(0.25)
    filled_bytes = surveyed(site)[remedy.holder] - empty_bytes
    assert filled_bytes > FILLED_BYTES_MIN
    health_of(site.core).set_shortage(Health.LOW_ON_MEMORY)
    site.core.memory_reports.report(*Room(0, 16 << 20))
    site.core.frontend.set_alarms(disk=False, memory=True)
    site.wait(0.25)
    remedy.follow(site)
    for seconds in WAITS_S:
        site.wait(seconds)
        if (left_bytes := surveyed(site)[remedy.holder] - empty_bytes) < LEFT_SHARE_MAX * filled_bytes:
            return
    pytest.fail(f"{left_bytes} of {filled_bytes} bytes are left")
