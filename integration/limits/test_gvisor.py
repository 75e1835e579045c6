"""gVisor calls the whole of a mapped file resident. A node must not take LMDB's map for memory that it uses."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
import mmap, sys, tempfile
from node.system import swap
from node.system.memory import usage

MIB = 1 << 20
with tempfile.TemporaryFile(dir=sys.argv[1]) as file:
    file.truncate(128 * MIB)
    before = usage().resident
    mapped = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    held = b"x" * (32 * MIB) + mapped[:1]
    assert 24 * MIB < usage().resident - before < 96 * MIB, (before, usage())
assert "gVisor" in swap.start(sys.argv[1], limit_bytes=0, share=1, disk_free_bytes_min=0)
"""


@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("runsc"), reason="needs root and runsc")
def test_mapped_file_is_no_memory_in_the_sandbox(tmp_path: Path) -> None:
    sandbox = ["runsc", "--root", str(tmp_path / "runsc"), "--network=none", "--ignore-cgroups", "do"]
    command = [*sandbox, "-force-overlay=false", sys.executable, "-c", PROGRAM, str(tmp_path)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
