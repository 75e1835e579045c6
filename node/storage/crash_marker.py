"""Remembers that a process ended by a signal while it used its store.

LMDB does not check its pages. So a damaged page can end the process by SIGSEGV or SIGBUS, before anybody can say why.
Python then writes the line of code that was running into a file of the data directory, and the next start reads this
file. Only lines of this package count. Nothing is written if somebody ends the process from outside, even by SIGKILL.
"""

import faulthandler
import logging
import re
from pathlib import Path

from node.storage.errors import damaged

FAULTS = "faults"
FAULTS_MAX = 2
"""This many faults count as damage. A single one may come from the machine's memory, or from a disk that recovers."""

_logger = logging.getLogger(__name__)
_FAULT = re.compile(r'Fatal Python error: (.+)\n\n.+\n  File "(.+)", line (\d+)')


class CrashMarker:
    """The file `faults` of a data directory, while the directory is open.

    Args:
        path: the directory.

    Raises:
        DamagedStore: the store has ended its process twice since it was last closed in good order.
    """

    def __init__(self, path: Path) -> None:
        self._path = path / FAULTS
        text = self._path.read_text(errors="replace") if self._path.exists() else ""
        here = Path(__file__).parent
        found = [fault for fault in _FAULT.findall(text) if Path(fault[1]).parent == here]
        if found:
            signal, file, line = found[-1]
            what = f"the process that used it ended by a signal ({signal} in {Path(file).name}, line {line})"
            if len(found) >= FAULTS_MAX:
                raise damaged(path, f"{what}, {len(found)} times")
            _logger.warning("data directory %s may be damaged: %s", path, what)
        self._file = self._path.open("a")
        self._is_ours = not faulthandler.is_enabled()
        if self._is_ours:
            faulthandler.enable(self._file, all_threads=False)

    def clear(self) -> None:
        """Forget earlier faults, because this process used the store without harm."""
        self._file.truncate(0)

    def close(self) -> None:
        """Stop watching for faults."""
        if self._is_ours:
            faulthandler.disable()
        self._file.close()
        if not self._path.stat().st_size:
            self._path.unlink()
