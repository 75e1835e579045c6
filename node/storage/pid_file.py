"""The file in a data directory that names the process of its node. Commands read it without loading the settings."""

import contextlib
from pathlib import Path

PID_FILE = "warren.pid"


def read_pid(path: Path) -> int | None:
    with contextlib.suppress(OSError, ValueError):
        return int((path / PID_FILE).read_text())
    return None
