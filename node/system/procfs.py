"""Reads the gauges that a node polls in /proc and /sys."""

import os

LINE_BYTES_MAX = 256


def read_fields(path: str) -> list[bytes]:
    """The fields of a file of one short line. This takes three system calls, and a file object nine."""
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(fd, LINE_BYTES_MAX).split()
    finally:
        os.close(fd)


def read_numbers(path: str) -> dict[str, int]:
    """The numbers of a file with lines such as `anon 4096` or `VmData: 4 kB`, in the file's own units."""
    with open(path, "rb", buffering=0) as file:
        rows = [line.split() for line in file.read().decode(errors="replace").splitlines()]
    return {row[0].rstrip(":"): int(row[1]) for row in rows if len(row) > 1 and row[1].isdecimal()}
