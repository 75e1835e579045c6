"""A real SIGBUS, from a file that is cut under its map. integration/faults/test_read_errors.py has unreadable disks."""

import signal
import subprocess
import sys
from pathlib import Path

from tests.storage.test_damage import ROOT

PROGRAM = """
import os, signal, sys, threading
from pathlib import Path
from node.storage.bus_errors import BUS_ERRORS
from node.storage.crash_marker import record_bus_error
from node.storage.environment import Environment
from node.system.restart import restart

path = Path(sys.argv[1])

def on_error(store, offset):
    (path / "data.mdb").write_bytes(intact)
    if record_bus_error(store, offset):
        restart()

BUS_ERRORS.catch(on_error)
environment = Environment(path, cluster="c", node="n", sync=False, segment_bytes=1 << 16)
intact = (path / "data.mdb").read_bytes()
if sys.argv[2] == "kill":
    os.kill(os.getpid(), signal.SIGBUS)
os.truncate(path / "data.mdb", 8192)
threading.Thread(target=environment.groups).start()
"""


def run(path: Path, how: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", PROGRAM, str(path), how]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def test_error_that_passes_restarts_the_process_but_not_for_ever(tmp_path: Path) -> None:
    result = run(tmp_path / "a store", "read")
    assert result.returncode == 1
    assert result.stderr.count("may be damaged") == 1
    assert result.stderr.endswith("of data.mdb), 2 times\n")


def test_signal_from_outside_ends_the_process_and_is_no_damage(tmp_path: Path) -> None:
    assert run(tmp_path, "kill").returncode == -signal.SIGBUS
    assert not (tmp_path / "faults").read_text()
