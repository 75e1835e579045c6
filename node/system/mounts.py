"""The mounts that this process sees."""

import os
import re
from pathlib import Path
from typing import NamedTuple


class Mount(NamedTuple):
    point: Path
    file_system: str
    is_writable: bool


def read_mounts(root: Path = Path("/")) -> list[Mount]:
    """In the order in which they were mounted; none without /proc."""
    try:
        table = (root / "proc/self/mountinfo").read_text(errors="surrogateescape")
    except OSError:
        return []
    return [_parse_mount(root, line) for line in table.splitlines()]


def _parse_mount(root: Path, line: str) -> Mount:
    fields = line.split(" ")
    point = re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), fields[4])
    return Mount(root / point[1:], line.partition(" - ")[2].partition(" ")[0], "rw" in fields[5].split(","))


def file_system_of(path: Path) -> tuple[str, int]:
    """The type of a directory's file system, and its device. The type is empty if it is unknown."""
    try:
        path, device = path.resolve(), os.stat(path).st_dev
    except OSError:
        return "", 0
    above = [each for each in reversed(read_mounts()) if path.is_relative_to(each.point)]
    return (max(above, key=lambda each: len(each.point.parts)).file_system if above else ""), device
