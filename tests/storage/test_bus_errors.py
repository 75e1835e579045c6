"""A real SIGBUS, from a file that is cut under its map. integration/faults/test_read_errors.py has unreadable disks."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import lmdb

from node.storage.quarantine import CLUSTER_LABEL_FILE, cluster_of
from node.storage.rebuild import DAMAGED_ENTRIES, ENTRIES
from tests.storage.damage import ROOT

PROGRAM = """
import os, signal, sys, threading
from pathlib import Path
from node.storage.bus_errors import BUS_ERRORS
from node.storage.crash_marker import record_bus_error
from node.storage.environment import Environment
from node.system.restart import restart

path = Path(sys.argv[1])

def on_error(file, offset):
    (path / "data.mdb").write_bytes(intact)
    if record_bus_error(file.parent, offset):
        restart()

BUS_ERRORS.catch(on_error)
environment = Environment(path, cluster="c", node="n", sync=False, segment_bytes=1 << 16)
intact = (path / "data.mdb").read_bytes()
if sys.argv[2] == "kill":
    os.kill(os.getpid(), signal.SIGBUS)
os.truncate(path / "data.mdb", 8192)
threading.Thread(target=environment.groups).start()
"""

KEPT_ENTRIES_PROGRAM = """
import sys
from functools import partial
from pathlib import Path
from node.runtime.resync import restart_after_bus_error
from node.storage.bus_errors import BUS_ERRORS
from node.storage.rebuild import kept_entry

BUS_ERRORS.catch(partial(restart_after_bus_error, is_supervised=False))
print(kept_entry(Path(sys.argv[1]), 1, 1))
"""


def run(path: Path, how: str, program: str = PROGRAM) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", program, str(path), how]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)


def test_error_that_passes_restarts_the_process_but_not_for_ever(tmp_path: Path) -> None:
    result = run(tmp_path / "a store", "read")
    assert result.returncode == 1
    assert result.stderr.count("may be damaged") == 1
    assert result.stderr.endswith("of data.mdb), 2 times\n")


def test_signal_from_outside_ends_the_process_and_is_no_damage(tmp_path: Path) -> None:
    assert run(tmp_path, "kill").returncode == -signal.SIGBUS
    assert not (tmp_path / "faults").read_text()


def test_unreadable_entries_of_a_quarantine_cost_one_restart_and_protect_it(tmp_path: Path) -> None:
    with lmdb.open(str(tmp_path / ENTRIES), subdir=False, lock=False) as kept, kept.begin(write=True) as txn:
        txn.put(b"key", b"row")
    os.truncate(tmp_path / ENTRIES, 8192)
    (tmp_path / DAMAGED_ENTRIES).write_text("[]")
    (tmp_path / CLUSTER_LABEL_FILE).write_text("cluster")
    result = run(tmp_path, "read", KEPT_ENTRIES_PROGRAM)
    assert (result.returncode, result.stdout) == (0, "None\n")
    assert result.stderr.count("cannot be read") == 1
    assert not cluster_of(tmp_path)
