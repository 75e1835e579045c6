"""Reads a file past the page cache, which would hide damage on the disk and lose its hot pages."""

import errno
import mmap
import os
from pathlib import Path

ALIGNMENT_BYTES = 4096
READ_BYTES_MAX = 256 << 10
SEEK_COST_BYTES = 32 << 10
"""A read costs at least so much, and one that begins so near behind the last one reads ahead."""
MEDIA_ERRORS = (errno.EIO, errno.EBADMSG, errno.EUCLEAN, errno.ENODATA, errno.EILSEQ)


class Unreadable(ValueError):
    """The disk does not give these bytes."""


class DirectFile:
    """It keeps its last read, so ask only for bytes that have not changed since it was opened."""

    def __init__(self, path: Path) -> None:
        self._buffer = memoryview(mmap.mmap(-1, READ_BYTES_MAX, mmap.MAP_PRIVATE))
        self._start = self._buffer_end = -READ_BYTES_MAX
        self.cost_bytes = 0
        try:
            self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_DIRECT)
        except OSError as error:
            if error.errno != errno.EINVAL:  # tmpfs, and some of FUSE
                raise
            self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)

    def close(self) -> None:
        os.close(self._fd)

    def read(self, offset: int, length: int) -> bytes:
        """Raises Unreadable, or an OSError that says nothing about the data."""
        parts, end = [], offset + length
        while offset < end:
            if not self._start <= offset < self._buffer_end:
                start = offset - offset % ALIGNMENT_BYTES
                needed = end + -end % ALIGNMENT_BYTES - start
                ahead = (
                    2 * (self._buffer_end - self._start)
                    if 0 <= start - self._buffer_end <= SEEK_COST_BYTES
                    else 0
                )
                try:
                    self._fill(start, max(needed, ahead))
                except Unreadable:  # perhaps only in bytes that nobody needs
                    self._fill(start, needed)
            parts.append(bytes(self._buffer[offset - self._start : min(end, self._buffer_end) - self._start]))
            offset += len(parts[-1])
        return b"".join(parts)

    def _fill(self, start: int, length: int) -> None:
        self._start = self._buffer_end = start
        self.cost_bytes += min(max(length, SEEK_COST_BYTES), READ_BYTES_MAX)
        try:
            count = os.preadv(self._fd, [self._buffer[:length]], start)
        except OSError as error:
            if error.errno not in MEDIA_ERRORS:
                raise
            raise Unreadable(f"byte {start} cannot be read ({error.strerror})") from error
        if count < ALIGNMENT_BYTES:
            raise Unreadable(f"the file ends before byte {start + ALIGNMENT_BYTES}")
        self._buffer_end += count - count % ALIGNMENT_BYTES
