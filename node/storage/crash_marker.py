"""Records that a process crashed while it used its store.

LMDB does not check its pages, so a damaged page can kill the process by SIGSEGV or SIGBUS before anything is logged.
`faulthandler` then writes the traceback into the data directory, and the next start reads it. Only crashes inside
this package count. A signal from outside, even SIGKILL, writes nothing. Nor does SIGBUS count while the
disk is full: that is how the kernel reports that it has no space for a mapped page.
"""

import faulthandler
import logging
import os
import re
import shutil
from pathlib import Path

from node.storage.allocation import LEFT_BYTES
from node.storage.errors import damaged

FAULTS = "faults"
FAULTS_MAX = 2
"""This many faults count as damage. A single one may come from the machine's memory, or from a disk that recovers."""

_logger = logging.getLogger(__name__)
_FAULT = re.compile(r'Fatal Python error: (.+)\n\n.+\n  File "(.+)", line (\d+)')


class CrashMarker:
    """The file `faults` of a data directory, while the directory is open.

    Raises:
        DamagedStore: the store has crashed its process twice since its last clean close.
    """

    def __init__(self, path: Path) -> None:
        self._path = path / FAULTS
        text = self._path.read_text(errors="replace") if self._path.exists() else ""
        package = Path(__file__).parent
        crashes = [fault for fault in _FAULT.findall(text) if Path(fault[1]).is_relative_to(package)]
        if crashes and crashes[-1][0] == "Bus error" and shutil.disk_usage(path).free <= LEFT_BYTES:
            _logger.warning(
                "the last process ended by SIGBUS, and the disk of %s is full: free space there", path
            )
            os.truncate(self._path, 0)
        elif crashes:
            signal, file, line = crashes[-1]
            what = f"the process that used it ended by a signal ({signal} in {Path(file).name}, line {line})"
            if len(crashes) >= FAULTS_MAX:
                raise damaged(path, f"{what}, {len(crashes)} times")
            _logger.warning("data directory %s may be damaged: %s", path, what)
        self._file = self._path.open("a")
        self._owns_handler = not faulthandler.is_enabled()
        if self._owns_handler:
            faulthandler.enable(self._file, all_threads=False)

    def clear(self) -> None:
        """Drop earlier crashes, because this process used the store without harm."""
        self._file.truncate(0)

    def close(self) -> None:
        if self._owns_handler:
            faulthandler.disable()
        self._file.close()
        if not self._path.stat().st_size:
            self._path.unlink()
