"""A data directory belongs to one node of one cluster, and to one process at a time."""

import os
import resource
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import HardState
from node.storage.environment import Environment
from node.storage.errors import StoreError
from tests.storage.conftest import FIRST, MAP_BYTES, SEGMENT_BYTES, Harness, entries


def opened(path: Path, cluster: str = "c", node: str = "n1", *, sync: bool = True) -> Environment:
    sizes = {"map_bytes": MAP_BYTES, "segment_bytes": SEGMENT_BYTES}
    return Environment(path, cluster=cluster, node=node, sync=sync, **sizes)


def test_boot_epoch_rises_at_every_open(tmp_path: Path) -> None:
    """Two processes of a node never have the same epoch; others drop what is addressed to the older."""
    boots = []
    uuids = []
    for _ in range(4):
        environment = opened(tmp_path)
        boots.append(environment.boot)
        uuids.append(environment.uuid)
        environment.close()
    assert boots == sorted(set(boots))
    assert len(set(uuids)) == 1


def test_blank_stores_do_not_repeat_a_boot_epoch(tmp_path: Path) -> None:
    """Each is told the same highest epoch. With an equal one, it would take the batches of another for its own."""
    boots = set()
    for name in "abc":
        environment = opened(tmp_path / name)
        environment.raise_boot_epoch(1 << 45)
        environment.close()
        boots.add(environment.boot)
    assert min(boots) > 1 << 45 and len(boots) > 1
    environment = opened(tmp_path / "c")
    environment.close()
    assert environment.boot > 1 << 45


def elsewhere(function: str, path: Path) -> subprocess.CompletedProcess[str]:
    """Calls a function of this module with a path in another process."""
    imports = f"import pathlib, sys; from {__name__} import {function}"
    command = [sys.executable, "-c", f"{imports}; {function}(pathlib.Path(sys.argv[1]))", str(path)]
    variables = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2])}
    return subprocess.run(command, capture_output=True, text=True, env=variables)


@pytest.mark.parametrize(
    ("cluster", "node", "text"),
    [("other", "n1", "belongs to cluster 'c', not 'other'"), ("c", "n2", "belongs to node 'n1', not 'n2'")],
)
def test_foreign_directory_is_refused_in_one_line(tmp_path: Path, cluster: str, node: str, text: str) -> None:
    """Another node's votes and log under this node's name would break Raft's promises."""
    opened(tmp_path).close()
    with pytest.raises(StoreError) as caught:
        opened(tmp_path, cluster, node)
    assert text in str(caught.value)
    assert str(tmp_path) in str(caught.value)
    assert "\n" not in str(caught.value)
    opened(tmp_path).close()


def test_directory_in_use_is_refused_and_names_the_process(tmp_path: Path) -> None:
    """Two writers of one environment would destroy it."""
    environment = opened(tmp_path)
    result = elsewhere("opened", tmp_path)
    assert f"StoreError: data directory {tmp_path} is in use by process {os.getpid()}" in result.stderr
    with pytest.raises(StoreError, match="in use"):
        opened(tmp_path)
    environment.close()
    opened(tmp_path).close()


def test_unsynced_life_is_remembered(tmp_path: Path) -> None:
    """Power loss may have left anything behind in a directory that once was not synced."""
    opened(tmp_path).close()
    environment = opened(tmp_path)
    assert environment.meta.get(b"unsynced") is None
    environment.close()
    opened(tmp_path, sync=False).close()
    environment = opened(tmp_path)
    assert environment.sync and environment.meta.get(b"unsynced") == "yes"
    environment.close()


def test_path_that_is_a_file_is_refused(tmp_path: Path) -> None:
    """The system's reason reaches the user."""
    (tmp_path / "file").write_text("")
    with pytest.raises(StoreError, match="cannot be used: File exists"):
        opened(tmp_path / "file")


def test_used_bytes_follow_what_is_stored_and_free_bytes_the_rest(harness: Harness) -> None:
    """Alarms and trims go by these: deleting frees space although the file stays as large."""
    empty_used, empty_free = harness.environment.used_bytes(), harness.environment.free_bytes()
    harness.write(GroupWrite(1, entries=entries(1, 101, b"x" * 100_000), hard_state=HardState(1, 1, 100)))
    assert harness.environment.free_bytes() < empty_free - 9_000_000
    assert 10_000_000 < harness.store.log_bytes(1) < 11_000_000
    harness = harness.reopen()
    full_used, full_free = harness.environment.used_bytes(), harness.environment.free_bytes()
    assert 10_000_000 < full_used - empty_used < 12_000_000
    assert full_free < empty_free - 9_000_000
    assert 10_000_000 < harness.store.log_bytes(1) < 11_000_000
    harness.write(GroupWrite(1, compact_to=99, compact_term=1, trims=list(range(1, 99))))
    harness = harness.reopen()
    assert harness.environment.used_bytes() < empty_used + 500_000
    assert (harness.path / "data.mdb").stat().st_size > 10_000_000
    harness.close()


def test_file_size_limit_is_a_failure(tmp_path: Path) -> None:
    """A write that fails for another reason than lack of space ends the writer."""
    result = elsewhere("write_until_refused", tmp_path)
    assert "StoreError" in result.stdout, result.stderr
    assert "could not be written" in result.stdout or "full" in result.stdout


def write_until_refused(path: Path) -> None:
    signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    harness = Harness(path)
    harness.store.form(1, FIRST)
    resource.setrlimit(resource.RLIMIT_FSIZE, (2_000_000, 2_000_000))
    harness.write(GroupWrite(1, entries=entries(1, 50, b"x" * 100_000)))
    print(repr(harness.failures), flush=True)
    os._exit(0)


def test_a_group_is_formed_while_another_thread_writes(tmp_path: Path) -> None:
    """A node that got a new shard during a flush stood still for ever. It held the GIL, so this needs a process."""
    script = f"""
import threading, time
from cluster.types import Configuration
from node.storage.environment import Environment

environment, has_begun = Environment({str(tmp_path / "data")!r}, cluster="c", node="n"), threading.Event()

def flush():
    with environment.lmdb.begin(write=True):
        has_begun.set()
        time.sleep(0.2)

threading.Thread(target=flush).start()
has_begun.wait()
environment.form(1, Configuration((1,)))
assert environment.groups() == [1] and environment.log_bytes(1) == 0
"""
    subprocess.run([sys.executable, "-c", script], check=True, timeout=30)
