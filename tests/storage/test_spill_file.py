"""The spill file returns what it was given, gives space back, and survives a disk that fails."""

import errno
import os
import random
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from queue import SimpleQueue

import pytest

from cluster.interfaces import ReadPending
from cluster.replication.spill import SEGMENT_BYTES_MAX
from node.storage import spill_file
from node.storage.spill_file import DiskSpillFile, FreeSpace

WAIT_S_MAX = 30
MIB = 1 << 20


class Rig:
    """A spill file, with this thread as its event loop."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.file = directory, DiskSpillFile(directory)
        self._calls: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self.file.start(self._calls.put, lambda: None, lambda error: pytest.fail(repr(error)))

    def run_until(self, is_done: Callable[[], object]) -> None:
        while not is_done():
            self._calls.get(timeout=WAIT_S_MAX)()

    def write(self, *parts: bytes) -> int:
        """The thread has also carried out all earlier orders then."""
        extent = self.file.write(parts)
        self.run_until(lambda: not self.file.unwritten_bytes)
        return extent

    def read(self, extent: int, start: int, end: int) -> bytes:
        while True:
            try:
                return self.file.read(extent, start, end)
            except ReadPending:
                self._calls.get(timeout=WAIT_S_MAX)()

    def open_files(self) -> list[os.stat_result]:
        links = [each for each in Path("/proc/self/fd").iterdir() if each.exists()]
        return [each.stat() for each in links if str(each.readlink()).startswith(f"{self.directory}/")]


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[Rig]:
    rig = Rig(tmp_path)
    yield rig
    rig.file.close()
    assert not rig.open_files()


def test_parts_can_be_read_before_and_after_they_are_written(rig: Rig) -> None:
    large = random.Random(1).randbytes(2 * SEGMENT_BYTES_MAX + 1)
    extent = rig.file.write((b"head", large))
    assert (rig.file.read(extent, 1, 4), rig.file.read(extent, 4, 14)) == (b"ead", large[:10])
    rig.write(b"later")
    with pytest.raises(ReadPending):
        rig.file.read(extent, 0, 4)
    assert (rig.read(extent, 0, 4), rig.read(extent, 4, 4 + len(large))) == (b"head", large)


def test_file_is_private_has_no_name_and_is_made_only_when_needed(rig: Rig) -> None:
    assert not rig.open_files()
    rig.write(b"secret")
    (file,) = rig.open_files()
    assert (file.st_nlink, stat.S_IMODE(file.st_mode), list(rig.directory.iterdir())) == (0, 0o600, [])


def test_freed_space_goes_back_to_the_file_system_and_is_used_again(rig: Rig) -> None:
    first, second, last = [rig.write(bytes([number]) * MIB) for number in (1, 2, 3)]
    rig.file.free(first)
    rig.file.free(second)
    small = rig.write(b"small")
    (file,) = rig.open_files()
    assert (file.st_size, file.st_blocks * 512 < 1.1 * MIB) == (3 * MIB, True)
    assert (rig.read(small, 0, 5), rig.read(last, 0, MIB)) == (b"small", b"\3" * MIB)


@pytest.mark.parametrize("call", ["os.pwrite", "node.storage.spill_file.write_out"])
def test_failed_write_stays_readable_and_is_repeated(
    call: str, rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(spill_file, "RETRY_S", 0.01)
    with monkeypatch.context() as patch:
        patch.setattr(call, fail)
        dropped, kept = rig.file.write((b"dropped",)), rig.file.write((b"kept",))
        rig.run_until(lambda: rig.file.error)
        rig.file.free(dropped)
        assert (rig.file.error, rig.file.unwritten_bytes) == ("No space left on device", 4)
        assert rig.file.read(kept, 0, 4) == b"kept"
    rig.run_until(lambda: not rig.file.unwritten_bytes)
    assert (rig.file.error, rig.read(kept, 0, 4)) == ("", b"kept")


def test_free_space_never_hands_out_a_byte_twice() -> None:
    rng, space, taken = random.Random(1), FreeSpace(), dict[int, int]()
    for _ in range(500):
        if taken and rng.random() < 0.5:
            start = rng.choice(list(taken))
            space.give_back(start, taken.pop(start))
        else:
            size = rng.randint(1, 9)
            taken[space.take(size)] = size
        places = [place for start, size in taken.items() for place in range(start, start + size)]
        assert (len(set(places)), space.end) == (len(places), max(places, default=-1) + 1)
