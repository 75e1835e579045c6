"""All nodes lose power at once: nothing confirmed is lost, and no node rebuilds. With `-s` it prints each cut.

TEST_POWER_SEED chooses other places. TEST_POWER_CUTS says how many: with 1000, there is a cut at every step.
"""

import os
import subprocess
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from integration.harness import PROGRAM, NotReady
from integration.power import moments
from integration.power.disks import Disk
from integration.power.rack import Rack

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

SEED = os.environ.get("TEST_POWER_SEED", "1")
CUTS = int(os.environ.get("TEST_POWER_CUTS", "6"))
NAMES = (
    "first_start",
    "load",
    "stream",
    "join",
    "upgrade",
    "resync",
    "move",
    "backup",
    "restore",
    "promotion",
)
CASES = [(name, count) for count in (1, 3) for name in NAMES if (name, count) != ("resync", 1)]

UNSYNCED_JOURNAL = "import os; os.O_DSYNC = os.O_DIRECT = 0"
UNSYNCED_LMDB = "import lmdb; real = lmdb.open; lmdb.open = lambda *a, **k: real(*a, **k | {'sync': False})"
UNSYNCED_FILES = "import os; real = os.fsync; os.fsync = lambda fd: os.path.isdir(fd) and real(fd)"
UNSYNCED_DIRECTORIES = "from node.storage import fsync; fsync.sync_directory = lambda path: None"


def planted(bug: str) -> tuple[str, ...]:
    return "-c", f"{bug}; import runpy; runpy.run_module('node', run_name='__main__')"


def test_first_start_keeps_messages_and_the_default_user(tmp_path: Path) -> None:
    """When the identity is written, the cluster exists already, but has nothing of what is configured."""
    with Rack(tmp_path, SEED, 1000) as rack:
        rack.only_at = "open main/n1/data/identity.json.new"
        moments.first_start(rack, 1)
    assert len(rack.cuts) > 1


@pytest.mark.long
@pytest.mark.parametrize(("moment", "nodes"), CASES)
def test_nothing_is_lost(tmp_path: Path, moment: str, nodes: int) -> None:
    with Rack(tmp_path, f"{moment}-{nodes}-{SEED}", CUTS) as rack:
        getattr(moments, moment)(rack, nodes)
    assert set(rack.cuts) != {"the end"}


@pytest.mark.long
@pytest.mark.parametrize(
    ("bug", "moment", "failure"),
    [
        pytest.param(UNSYNCED_JOURNAL, moments.first_start, "damaged|are lost", id="journal"),
        pytest.param(UNSYNCED_LMDB, moments.first_start, "damaged", id="lmdb"),
        pytest.param(UNSYNCED_FILES, moments.backup, "warren restore has failed", id="files"),
        # On ext4, a later sync of anything hides this one. Nothing follows the last rename of a restore.
        pytest.param(UNSYNCED_DIRECTORIES, moments.restore, "was interrupted", id="directories"),
    ],
)
def test_missing_sync_is_found(
    tmp_path: Path, bug: str, moment: Callable[[Rack, int], None], failure: str
) -> None:
    with (
        Rack(tmp_path, SEED, 0, planted(bug)) as rack,
        pytest.raises((AssertionError, NotReady), match=failure),
    ):
        moment(rack, 1)


@pytest.mark.long
@pytest.mark.parametrize("program", [PROGRAM, planted("import os; os.O_DSYNC = 0")], ids=["real", "planted"])
def test_each_confirm_flushes_the_cache_of_the_device(tmp_path: Path, program: tuple[str, ...]) -> None:
    """A cut cannot show this: a loop device keeps every direct write."""
    with Rack(tmp_path, SEED, 0, program) as rack:
        nodes = rack.cluster("main", 1).nodes
        rack.serve(nodes)
        before = rack.disks[0].flushes()
        rack.publish(nodes[0], 100)
        assert (rack.disks[0].flushes() - before >= 100) == (program == PROGRAM)


def test_disk_works_after_a_cut_although_another_namespace_had_it_mounted(tmp_path: Path) -> None:
    command = ["unshare", "--mount", "sh", "-c", "echo; exec sleep 1"]
    with closing(Disk(tmp_path / "disk")) as disk, subprocess.Popen(command, stdout=subprocess.PIPE) as other:
        other.stdout.readline()
        disk.cut(keeps_names=False)
        assert (disk.place / "file").write_text("text") == 4
