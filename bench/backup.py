"""What a backup costs: `python -m bench.backup [MESSAGES ...]`, by default for 1 and for 10 million messages.

Three nodes hold the messages, of 128 B each, in four queues. One more client publishes and waits for each confirm.
The bodies are nearly equal, so they compress far better than real ones.
"""

import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from bench.clusters import ClusterError, Warren, private_bytes
from bench.growth import MIB, Row, fill, set_up
from bench.probes import longest_confirm, peak_memory
from node.backup.catalog import Catalog
from node.backup.parts import PartReader
from node.backup.targets.folder import Folder

SPREAD = {"queues": 4, "producers": 4}


class Cost(NamedTuple):
    took_s: float
    peak_bytes: int


def main() -> None:
    for count in [int(each) for each in sys.argv[1:]] or [1_000_000, 10_000_000]:
        print(f"{count:,} messages")
        for row in measure(count):
            print(f"{row.figure:10.2f}  {row.title}", flush=True)


def measure(count: int) -> Iterator[Row]:
    with Warren() as cluster:
        target = cluster.data.parent / "backups"
        set_up(cluster, "backlog", **SPREAD)
        fill(cluster, "backlog", count, **SPREAD)
        yield from _back_up(cluster, target, "full")
        yield from _back_up(cluster, target, "increment, nothing new")
        fill(cluster, "backlog", count // 100, **SPREAD)
        yield from _back_up(cluster, target, "increment, 1% new")
        cluster.stop()
        for name, cost in (
            ("verify", _run("backup", "verify", target)),
            ("restore into one node", _run("restore", target, "--data", cluster.data.parent / "restored")),
        ):
            yield Row(f"{name}: time, s", cost.took_s)
            yield Row(f"{name}: peak private memory of the command, MiB", cost.peak_bytes / MIB)


def _back_up(cluster: Warren, target: Path, name: str) -> Iterator[Row]:
    before = private_bytes(cluster.pid(0))
    with longest_confirm(cluster.hosts[1]) as wait_s, peak_memory(cluster.pid(0)) as peak:
        cost = _run("backup", target, "--url", cluster.http(0))
    catalog = Catalog(Folder(target))
    manifest = catalog.manifest(catalog.ids[-1])
    written = [stored.size_bytes for file, stored in catalog.files.items() if manifest.id in file]
    entries = [part for group in manifest.groups for part in group.entries if manifest.id in part.name]
    yield Row(f"{name}: time, s", cost.took_s)
    yield Row(f"{name}: written, MiB", sum(written) / MIB)
    plain_bytes = sum(len(entry.data) for entry in PartReader(catalog.target).entries(entries))
    yield Row(f"{name}: its log entries before compression, MiB", plain_bytes / MIB)
    yield Row(
        f"{name}: of that, state and manifest, MiB", (sum(written) - sum(p.size_bytes for p in entries)) / MIB
    )
    yield Row(f"{name}: pause of the cut, ms", manifest.pause_ms)
    yield Row(f"{name}: longest wait for a confirm during the command, ms", wait_s.result() * 1000)
    yield Row(f"{name}: peak private memory of the command, MiB", cost.peak_bytes / MIB)
    yield Row(f"{name}: private memory of the node before, MiB", before / MIB)
    yield Row(f"{name}: peak private memory of the node, MiB", peak.result() / MIB)


def _run(*arguments: object) -> Cost:
    started = time.monotonic()
    command = [sys.executable, "-m", "node", *map(str, arguments)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process, peak_memory(process.pid) as peak:
        process.wait()
    if process.returncode:
        raise ClusterError(f"warren {arguments[0]} ended with {process.returncode}")
    return Cost(time.monotonic() - started, peak.result())


if __name__ == "__main__":
    main()
