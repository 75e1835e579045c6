"""Records that a process crashed while it used its store.

LMDB does not check its pages, so a damaged page can kill the process by SIGSEGV or SIGBUS before anything is logged.
`faulthandler` then writes the traceback into the data directory, and the next start reads it. Only crashes inside
this package count. A signal from outside, even SIGKILL, writes nothing. Nor does SIGBUS count while the
disk is full: that is how the kernel reports that it has no space for a mapped page.

A node catches SIGBUS (bus_errors.py), and records its place instead. If that still cannot be read, one crash is enough.
"""

import faulthandler
import logging
import os
import re
import shutil
from pathlib import Path

from node.storage.allocation import UNRESERVED_BYTES
from node.storage.bus_errors import BUS_ERRORS
from node.storage.errors import damaged, unreadable

CRASH_FILE = "faults"
CRASHES_MAX = 2
"""This many faults count as damage. A single one may come from the machine's memory, or from a disk that recovers."""

_logger = logging.getLogger(__name__)
_TRACEBACK_PATTERN = re.compile(r'Fatal Python error: (.+)\n\n.+\n  File "(.+)", line (\d+)')
_BUS_ERROR = re.compile(r"Bus error at byte (\d+) of data\.mdb")


class CrashMarker:
    """The file `faults` of a data directory, while the directory is open.

    Raises:
        DamagedStore: the store has crashed its process twice since its last clean close, or the place of a crash
            cannot be read.
    """

    def __init__(self, path: Path) -> None:
        self._path = path / CRASH_FILE
        text = _read_marker(path)
        crashes = _crashes_in_store(text)
        for found in _BUS_ERROR.finditer(text):
            if (error := _read_error(path, int(found[1]))) is not None:
                raise unreadable(path / "data.mdb", error)
            crashes.append(found[0])
        if crashes and crashes[-1].startswith("Bus error") and _is_full(path):
            _logger.warning(
                "the last process ended by SIGBUS, and the disk of %s is full: free space there", path
            )
            os.truncate(self._path, 0)
        elif crashes:
            what = f"the process that used it ended by a signal ({crashes[-1]})"
            if len(crashes) >= CRASHES_MAX:
                raise damaged(path, f"{what}, {len(crashes)} times")
            _logger.warning("data directory %s may be damaged: %s", path, what)
        self._file = self._path.open("a")
        self._owns_handler = not faulthandler.is_enabled()
        if self._owns_handler:
            faulthandler.enable(self._file, all_threads=False)
            BUS_ERRORS.install()

    def clear(self) -> None:
        """Drop earlier crashes, because this process used the store without harm."""
        self._file.truncate(0)

    def close(self) -> None:
        if self._owns_handler:
            faulthandler.disable()
        self._file.close()
        if not self._path.stat().st_size:
            self._path.unlink()


def has_crashed(path: Path) -> bool:
    """Whether the code of this package has crashed since the last clean close. A caught SIGBUS has its own check."""
    return bool(_crashes_in_store(_read_marker(path)))


def count_crashes(path: Path) -> int:
    """How many processes have crashed since the last clean close, in whatever code."""
    return _read_marker(path).count("Fatal Python error: ")


def _read_marker(path: Path) -> str:
    return (path / CRASH_FILE).read_text(errors="replace") if (path / CRASH_FILE).exists() else ""


def _crashes_in_store(text: str) -> list[str]:
    return [
        f"{signal} in {Path(file).name}, line {line}"
        for signal, file, line in _TRACEBACK_PATTERN.findall(text)
        if Path(file).is_relative_to(Path(__file__).parent)
    ]


def record_bus_error(path: Path, offset: int) -> bool:
    """Returns whether the next start counts it. Only then a restart cannot go on for ever."""
    try:
        with (path / CRASH_FILE).open("a") as file:
            file.write(f"Bus error at byte {offset} of data.mdb\n")
        return not _is_full(path) or _read_error(path, offset) is not None
    except OSError:
        return False


def _is_full(path: Path) -> bool:
    return shutil.disk_usage(path).free <= UNRESERVED_BYTES


def _read_error(path: Path, offset: int) -> OSError | None:
    try:
        with (path / "data.mdb").open("rb") as file:
            os.pread(file.fileno(), 1, offset)
    except OSError as error:
        return error
    return None
