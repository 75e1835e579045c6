"""A move takes only the memory that is spare, and keeps no alarm on."""

import pytest

from cluster.replication.envelope import Health
from node.broker.queues.streams import commands as streams
from node.control.queue_moves import copy_sender, transfers
from node.session.flow_control.memory_guard import HEADROOM_RESERVES
from tests.management.api.resources.topology.moves import COUNT, MOVE, QUEUE, Site, moves_at
from tests.node.parts import health_of, known_leader
from tests.sim.steps import record_of, until, wait

RESERVE_BYTES = 4 << 20


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copy_sender, "COMMAND_BYTES_MAX", 2_000)
    monkeypatch.setattr(transfers, "SHORT_ROUND_BYTES", 5_000)
    monkeypatch.setattr(transfers, "ALARM_MS_MAX", 3_000)


def follower_of(site: Site) -> int:
    return known_leader(site.cluster.cores[1], site.source) % 3 + 1


def set_memory(site: Site, node: int, spare_bytes: int) -> None:
    core = site.cluster.cores[node]
    core.memory_reports.report(HEADROOM_RESERVES * RESERVE_BYTES + spare_bytes, RESERVE_BYTES)
    health_of(core).set_shortage(Health.LOW_ON_MEMORY if spare_bytes < 0 else Health(0))
    site.cluster.world.wake(site.cluster.world.nodes[node])
    wait(site.cluster, 200)


@pytest.mark.parametrize("spare_bytes", [-1, 50_000])
def test_copy_begins_only_when_all_of_it_fits(spare_bytes: int) -> None:
    site = Site({"x-queue-type": "stream"})
    node, uid = follower_of(site), record_of(site.cluster).uid
    for number in range(500):
        site.cluster.cores[node].submit(site.source, streams.declare_publisher(0, uid, b"%d" % number))
    set_memory(site, node, spare_bytes)
    site.begin()
    wait(site.cluster, 2 * transfers.ALARM_MS_MAX)
    (move,) = moves_at(site.api)
    assert move["waits_for"].startswith(f"n{node} has too little memory") and not site.copied_bytes()
    set_memory(site, node, 500_000)
    assert site.rest() == site.target


def test_copy_pauses_during_a_short_alarm() -> None:
    site = Site()
    site.begin_slowly()
    set_memory(site, follower_of(site), -1)
    copied_bytes = site.copied_bytes()
    wait(site.cluster, 2_000)
    assert site.copied_bytes() == copied_bytes
    set_memory(site, follower_of(site), 500_000)
    assert site.rest() == site.target


@pytest.mark.parametrize("awaits_node", [False, True])
def test_copy_is_given_up_when_an_alarm_lasts(awaits_node: bool) -> None:
    site = Site()
    if awaits_node:
        site.cluster.crash(3)
        wait(site.cluster, 3_000)
    site.begin_slowly()
    wait(site.cluster, 4_000 * awaits_node)
    set_memory(site, 2, -1)
    until(site.cluster, lambda: not site.copied_bytes())
    assert site.rest() == site.source and site.api("GET", QUEUE).json["messages"] == COUNT
    assert site.api("GET", MOVE).json["given_up"]["cause"] == "n2 stayed low on memory"
