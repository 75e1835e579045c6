"""A write that is in flight while the caller does other things."""

import os
from pathlib import Path

import pytest

from node.storage.journal import aio
from node.storage.journal.aio import AlignedBuffer, AsyncWrite

PAGE = 4096


@pytest.fixture(params=["as installed", "in Python"])
def write(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> AsyncWrite:
    if request.param == "in Python":
        for name in ("serve", "request", "take_result"):
            monkeypatch.setattr(aio, f"_{name}", getattr(aio, name))
    return AsyncWrite()


def test_what_was_begun_is_written(tmp_path: Path, write: AsyncWrite) -> None:
    """Parts of the memory, one after the other."""
    memory = AlignedBuffer(3 * PAGE)
    memory.view[:] = bytes([1]) * PAGE + bytes([2]) * PAGE + bytes([3]) * PAGE
    fd = os.open(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    for start, end, offset in ((PAGE, 3 * PAGE, 0), (0, PAGE, 5 * PAGE)):
        write.begin(fd, memory, start, end, offset)
        write.wait()
        assert write.end() == end - start
    write.close()
    os.close(fd)
    assert (tmp_path / "file").read_bytes() == (
        bytes([2]) * PAGE + bytes([3]) * PAGE + bytes(3 * PAGE) + bytes([1]) * PAGE
    )


def test_a_write_that_fails_raises(tmp_path: Path, write: AsyncWrite) -> None:
    """At once or in the end: never a count."""
    (tmp_path / "file").touch()
    fd = os.open(tmp_path / "file", os.O_RDONLY)

    def attempt() -> int:
        write.begin(fd, AlignedBuffer(PAGE), 0, PAGE, 0)
        write.wait()
        return write.end()

    with pytest.raises(OSError, match="Bad file descriptor"):
        attempt()
    write.close()
    os.close(fd)


def test_close_waits_for_the_write_in_flight(tmp_path: Path, write: AsyncWrite) -> None:
    """Otherwise it could go to another file that has got the same descriptor."""
    fd = os.open(tmp_path / "file", os.O_RDWR | os.O_CREAT)
    write.begin(fd, AlignedBuffer(PAGE), 0, PAGE, 0)
    write.close()
    os.close(fd)
    assert (tmp_path / "file").read_bytes() == bytes(PAGE)
