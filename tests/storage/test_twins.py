"""The simulated disk and the real store do the same: else what the simulator proves says nothing of a node."""

import random
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite
from node.storage import group_log
from tests.storage.conftest import FIRST, Harness
from tests.storage.group_life import GROUP, GroupLife, assert_alike, new_disk
from tests.sweeps import sweep


class Twins:
    """A store and a simulated disk that get the same writes, those of a correct group."""

    def __init__(self, path: Path, seed: int) -> None:
        self.random = random.Random(seed)
        self.path = path
        self.harness = Harness(path, cache_bytes_max=2000)
        self.harness.store.form(GROUP, FIRST)
        self.disk = new_disk()
        self.life = GroupLife(self.random, self.disk)
        self.turn = 0

    def step(self) -> None:
        """One write of a random kind, durable or only noted."""
        for write in self.life.next_writes():
            self.submit_to_both(write)

    def submit_to_both(self, write: GroupWrite) -> None:
        self.turn += 1
        self.disk.note([write])
        self.disk.submit(self.turn, [write])
        number = self.harness.note(write)
        self.compare()
        self.harness.writer.submit(number, [write])
        if self.random.random() < 0.5 or write.install is not None or write.checkpoint is not None:
            self.sync()
            self.compare()
        if self.random.random() < 0.1:
            self.sync()
            if self.random.random() < 0.5:
                self.harness.crash()
            else:
                self.harness.close()
            self.harness = Harness(self.path, cache_bytes_max=2000)
            self.disk.crash(0)
            self.compare()

    def sync(self) -> None:
        while max(self.harness.durable, default=0) < self.harness._number:
            self.harness.wait()
            assert not self.harness.failures
        self.disk.sync()

    def compare(self) -> None:
        assert_alike(self.harness.store, self.disk)


@pytest.mark.parametrize("seed", sweep(range(12), sample=[0]))
def test_store_and_simulated_disk_do_the_same(
    tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Reads of both agree after each write, before and after it is durable, and after a restart.

    The journal is flushed all the time, and a restart finds all of it, some of it or nothing of it in LMDB.
    """
    monkeypatch.setattr(group_log, "INDEXED_ROWS_MAX", seed % 3 * 2)
    twins = Twins(tmp_path / "data", seed)
    for _ in range(80):
        twins.step()
    twins.sync()
    twins.compare()
    assert twins.disk.view(GROUP).snapshot_meta() == twins.harness.store.view(GROUP).snapshot_meta()
    twins.harness.close()
