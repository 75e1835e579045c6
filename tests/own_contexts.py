"""Keeps tests, and the commands that they start, away from the contexts of the person who runs them."""

import atexit
import os
import shutil
import tempfile
from functools import cache
from pathlib import Path


@cache
def hide_own_contexts() -> None:
    """Other programs, such as pip and Go, still find their settings."""
    real = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config").absolute()
    folder = Path(tempfile.mkdtemp(prefix="warren-config-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    for entry in real.glob("*"):
        if entry.name != "warren":
            (folder / entry.name).symlink_to(entry)
    os.environ["XDG_CONFIG_HOME"] = str(folder)
    os.environ.pop("WARREN_CONTEXT", None)
