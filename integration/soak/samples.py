"""Samples of a running node's memory, disk, descriptors and rows, taken from outside."""

import re
import urllib.request
from dataclasses import astuple, dataclass, fields
from pathlib import Path
from typing import Self

import lmdb

from bench.clusters import cpu_s, folder_bytes, private_bytes
from integration.harness import ANSWER_S_MAX, HOST, Node

TABLES_MAX = 1100
MAP_BYTES = 1 << 40
"""Address space for the store's file, which grows while it is read."""


@dataclass(slots=True, frozen=True)
class Sample:
    """One node at one moment.

    Args:
        time_s: since the beginning of the run.
        node: from 1; the standby is the last.
        private_bytes: memory of the process alone.
        blocks: pieces of memory that Python's objects take.
        descriptors: open files and sockets.
        disk_bytes: the whole data directory.
        used_bytes: pages of the store that hold something; the others are used again.
        rows: of all tables of the store.
        counted_bytes, freed_bytes, unexplained_bytes: by the node's own survey; 0 if it has none.
        cpu_ms: that the process has used.
    """

    time_s: int
    node: int
    private_bytes: int
    blocks: int
    descriptors: int
    disk_bytes: int
    used_bytes: int
    rows: int
    counted_bytes: int = 0
    freed_bytes: int = 0
    unexplained_bytes: int = 0
    cpu_ms: int = 0

    @property
    def unexplained_percent(self) -> float:
        return 100 * self.unexplained_bytes / max(self.private_bytes, 1)

    @classmethod
    def header(cls) -> str:
        """The first line of the file."""
        return ",".join(field.name for field in fields(cls))

    def line(self) -> str:
        """A line of the file."""
        return ",".join(map(str, astuple(self)))

    @classmethod
    def read(cls, line: str) -> Self:
        """The sample of a line."""
        return cls(*map(int, line.split(",")))


def take(node: Node, number: int, time_s: int) -> Sample:
    """Raises OSError or lmdb.Error if a file goes, or a page of the store is written, while it is read."""
    data = node.home / "data"
    stores = [_size_of_store(file.parent) for file in data.rglob("data.mdb")]
    blocks, holders = _scrape(node)
    _, freed_bytes, unexplained_bytes = (holders.pop(each, 0) for each in ("program", "freed", "unexplained"))
    return Sample(
        time_s=time_s,
        node=number,
        private_bytes=private_bytes(node.pid),
        blocks=blocks,
        descriptors=len(list(Path(f"/proc/{node.pid}/fd").iterdir())),
        disk_bytes=folder_bytes(data),
        used_bytes=sum(used for used, _ in stores),
        rows=sum(rows for _, rows in stores),
        counted_bytes=sum(holders.values()),
        freed_bytes=freed_bytes,
        unexplained_bytes=unexplained_bytes,
        cpu_ms=int(1000 * cpu_s(node.pid)),
    )


def _scrape(node: Node) -> tuple[int, dict[str, int]]:
    """The blocks, and the bytes of each holder. A second scrape would count the survey that the first has begun."""
    with urllib.request.urlopen(f"http://{HOST}:{node.http}/metrics", timeout=ANSWER_S_MAX) as answer:
        text = answer.read().decode()
    blocks = re.findall(r"^warren_memory_blocks\S* (\S+)", text, re.MULTILINE)
    holders = re.findall(r'^warren_memory_bytes\S*holder="(\w+)"\S* (\S+)', text, re.MULTILINE)
    return int(sum(map(float, blocks))), {holder: int(float(size)) for holder, size in holders}


def _size_of_store(folder: Path) -> tuple[int, int]:
    """The bytes in use, and the rows. A node shares its table of readers with no other process."""
    options = {"readonly": True, "lock": False, "readahead": False}
    with lmdb.open(str(folder), map_size=MAP_BYTES, max_dbs=TABLES_MAX, **options) as store:
        with store.begin() as txn:
            names = list(txn.cursor().iternext(values=False))
        tables = [store.open_db(name, create=False) for name in names]
        with store.begin() as txn:
            stats = [txn.stat(table) for table in tables]
    pages = sum(s["branch_pages"] + s["leaf_pages"] + s["overflow_pages"] for s in stats)
    return pages * stats[0]["psize"], sum(s["entries"] for s in stats)
