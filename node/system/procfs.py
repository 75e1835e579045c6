"""Reads the gauges that a node polls in /proc."""

import os

LINE_BYTES_MAX = 256


def read_fields(path: str) -> list[bytes]:
    """The fields of a file of one short line. This takes three system calls, and a file object nine."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(fd, LINE_BYTES_MAX).split()
    finally:
        os.close(fd)
