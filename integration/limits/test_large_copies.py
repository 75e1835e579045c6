"""How often three nodes copy each byte of a large message, and how many fresh pages it costs them. `-s` shows both."""

import resource
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from bench import generator
from bench.clusters import Warren

MIB = 1 << 20
WARM_UP_BYTES, MEASURED_BYTES = 150 * MIB, 200 * MIB
FAULTS_MAX = 0.3
"""For each page of a message."""

pytestmark = [pytest.mark.long, pytest.mark.skipif(not shutil.which("cc"), reason="no C compiler")]


def _counts(pid: int, folder: Path) -> tuple[int, int]:
    """The bytes that a process has copied, and those of the pages for which it has faulted."""
    faults = int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[7])
    return int.from_bytes((folder / str(pid)).read_bytes(), sys.byteorder), faults * resource.getpagesize()


@pytest.mark.parametrize(("size_mib", "leader_max", "follower_max"), [(1, 7, 3.3), (10, 8.5, 4.3)])
def test_copies_and_page_faults(
    size_mib: int, leader_max: float, follower_max: float, tmp_path: Path
) -> None:
    """Of these, gRPC makes two on each node, and the journal one."""
    counter = tmp_path / "copy_counter.so"
    source = Path(__file__).with_name("copy_counter.c")
    subprocess.run(["cc", "-O2", "-fno-builtin", "-shared", "-fPIC", "-o", counter, source], check=True)
    with Warren(environment={"LD_PRELOAD": str(counter), "COPY_COUNTS": str(tmp_path)}) as cluster:
        cluster.wait_until_settled()
        generator.run("setup", cluster.hosts, {"name": "large"})
        load: generator.Settings = {
            "name": "large",
            "size": size_mib * MIB,
            "window": 4,
            "prefetch": 4,
            "ack": 1,
        }
        load |= {"warmup": 0, "seconds": 60, "drain": 20}
        generator.run("traffic", cluster.hosts, load | {"count": WARM_UP_BYTES // (size_mib * MIB)})
        before = [_counts(pid, tmp_path) for pid in cluster.pids()]
        figures = generator.run(
            "traffic", cluster.hosts, load | {"count": MEASURED_BYTES // (size_mib * MIB)}
        )
        after = [_counts(pid, tmp_path) for pid in cluster.pids()]
    assert figures["consumed"] * size_mib * MIB == MEASURED_BYTES
    copies, faults = [
        sorted(
            round((new[kind] - old[kind]) / MEASURED_BYTES, 2) for old, new in zip(before, after, strict=True)
        )
        for kind in range(2)
    ]
    print(f"{size_mib} MiB: copies of a byte {copies}, faults for a page {faults}")
    assert copies[0] >= 1, "the counter sees nothing"
    assert copies[1] <= follower_max
    assert copies[2] <= leader_max
    assert faults[2] <= FAULTS_MAX
