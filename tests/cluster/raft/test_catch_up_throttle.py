"""Members with full disks: they do not catch up, they still make a majority, and a snapshot brings them back."""

from collections.abc import Mapping
from typing import Any

import pytest

from cluster.raft import catch_up_throttle
from tests.cluster.multiraft.hosts import Cluster, ListMachine
from tests.sim.world import SimNode

MISSED = 30


class PurgedMachine(ListMachine):
    """All its entries are live until the test says otherwise."""

    is_purged = False

    def live(self) -> Mapping[int, int]:
        return {} if self.is_purged else {index: 1 for index, _, _ in self.reports}

    def take_dead(self) -> list[int]:
        return [index for index, _, _ in self.reports] if self.is_purged else []


class Full(Cluster):
    def make_machine(self, sim: SimNode) -> ListMachine:
        return PurgedMachine(sim.id)

    def wait(self, ms: int) -> None:
        self.world.run(until_ms=self.world.now_ms + ms)

    def compact(self) -> None:
        for _ in range(3):
            for node, host in self.hosts.items():
                host.groups[0].compact_soon()
                self.world.wake(self.world.nodes[node])
            self.wait(1_000)

    def reports(self, node: int) -> list[Any]:
        return self.machines[node][0].reports


@pytest.fixture
def behind(monkeypatch: pytest.MonkeyPatch) -> Full:
    """The third node has been away, and comes back with a full disk."""
    monkeypatch.setattr(catch_up_throttle, "FULL_DISK_APPEND_BYTES_MAX", 200)
    monkeypatch.setattr(catch_up_throttle, "FULL_DISK_SNAPSHOT_BYTES_MAX", 200)
    monkeypatch.setattr(catch_up_throttle, "BACKOFF_TICKS", 10)
    cluster = Full(1)
    cluster.wait(2_000)
    cluster.world.crash(3)
    cluster.wait(2_000)
    for _ in range(MISSED):
        cluster.submit(1, 0)
        cluster.wait(20)
    cluster.world.nodes[3].disk.is_full = True
    cluster.world.start(3)
    cluster.wait(2_000)
    return cluster


def test_full_member_catches_up_only_when_it_has_space(behind: Full) -> None:
    assert (len(behind.reports(1)), behind.reports(3)) == (MISSED, [])
    behind.world.nodes[3].disk.is_full = False
    behind.wait(1_000)
    assert behind.reports(3) == behind.reports(1)


def test_full_member_takes_a_snapshot_only_after_the_purge(behind: Full) -> None:
    """Nothing of the large snapshot stays on its disk."""
    behind.compact()
    assert (behind.reports(3), behind.world.nodes[3].disk.images[0].live) == ([], {})
    for node in (1, 2):
        machine = behind.machines[node][0]
        assert isinstance(machine, PurgedMachine)
        machine.is_purged = True
    behind.submit(1, 0)
    behind.compact()
    assert behind.reports(3) == behind.reports(1)


def test_full_members_still_make_a_majority(behind: Full) -> None:
    """A purge may stand behind large entries that are not committed yet."""
    for sim in behind.world.nodes.values():
        sim.disk.is_full = True
    numbers = [behind.submit(1, 0) for _ in range(100)]
    behind.wait(500)
    assert behind.done[1, 0][-100:] == numbers
