"""Real read errors: btrfs answers EIO for a block that no longer matches its checksum."""

import mmap
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

IMAGE_BYTES = 4 << 30


class Disk:
    def __init__(self, directory: Path) -> None:
        self.path = directory / "disk"
        self.image = directory / "image"
        self._spoiled: list[int] = []

    def spoil(self, file: Path, text: bytes) -> None:
        """Make each block of a closed file unreadable in which this text begins."""
        data = file.read_bytes()
        assert text in data
        # A store switches the checksums off, so the file is made anew elsewhere.
        before = self._find(text)
        (self.path / "new").write_bytes(data)
        places = self._find(text) - before
        assert places
        file.rename(self.path / f"old-{len(self._spoiled)}")  # its blocks are not used again
        (self.path / "new").rename(file)
        self._spoiled += places
        self._flip(list(places))
        with file.open("rb") as stream:
            os.posix_fadvise(stream.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def mend(self) -> None:
        self._flip(self._spoiled)
        self._spoiled = []

    def _find(self, text: bytes) -> set[int]:
        subprocess.run(["sync", "--file-system", str(self.path)], check=True)
        found, end = set(), 0
        with self.image.open("r+b") as file, mmap.mmap(file.fileno(), 0) as image:
            while end < IMAGE_BYTES:
                try:
                    at = os.lseek(file.fileno(), end, os.SEEK_DATA)
                except OSError:  # only a hole is left
                    break
                end = os.lseek(file.fileno(), at, os.SEEK_HOLE)
                while at := image.find(text, at, end) + 1:
                    found.add(at)
        return found

    def _flip(self, places: list[int]) -> None:
        with self.image.open("r+b") as file, mmap.mmap(file.fileno(), 0) as image:
            for at in places:
                image[at] ^= 1


@contextmanager
def mounted(directory: Path) -> Iterator[Disk]:
    if os.geteuid() != 0 or shutil.which("mkfs.btrfs") is None:
        pytest.skip("read errors need root and btrfs-progs")
    disk = Disk(directory)
    disk.path.mkdir()
    disk.image.touch()
    os.truncate(disk.image, IMAGE_BYTES)
    subprocess.run(["mkfs.btrfs", "--quiet", str(disk.image)], check=True, capture_output=True)
    result = subprocess.run(["mount", "-o", "loop", disk.image, disk.path], capture_output=True, text=True)
    if result.returncode:
        pytest.skip(f"read errors need a loop device: {result.stderr.strip()}")
    try:
        yield disk
    finally:
        for log in disk.path.glob("*/warren.log"):
            shutil.copy(log, directory / f"{log.parent.name}.log")
        subprocess.run(["umount", "--lazy", str(disk.path)], check=True)
        disk.image.unlink()
