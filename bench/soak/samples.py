"""Samples of a running node's memory, disk and rows, taken from outside."""

import re
import urllib.request
from dataclasses import astuple, dataclass, fields
from pathlib import Path
from typing import Any, Self

import lmdb

from bench.clusters import Warren, folder_bytes, private_bytes

TABLES_MAX = 1100
MAP_BYTES = 1 << 40
"""Address space for the store's file, which grows while it is read."""
_METRIC = re.compile(r"^warren_(\w+)(?:\{[^}]*\})? (\S+)$", re.MULTILINE)


@dataclass(slots=True, frozen=True)
class Sample:
    """One node at one moment.

    Args:
        time_s: since the beginning of the run.
        node: from 1.
        private_bytes: memory of the process alone.
        blocks: pieces of memory that Python's objects take.
        disk_bytes: the whole data directory.
        used_bytes: pages of the store that hold something; the others are used again.
        log_rows, live_rows, state_rows: rows of the store: logs, messages that outlived their log, checkpoints.
        said_bytes: size of what the process has logged.
        queues, connections: as the node counts them.
    """

    time_s: int
    node: int
    private_bytes: int
    blocks: int
    disk_bytes: int
    used_bytes: int
    log_rows: int
    live_rows: int
    state_rows: int
    said_bytes: int
    queues: int
    connections: int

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


class Sampler:
    """Samples all nodes of a cluster that runs here."""

    def __init__(self, cluster: Warren) -> None:
        self._cluster = cluster
        self._folders = [Path(cluster.data) / f"n{node + 1}" for node in range(len(cluster.hosts))]
        self._stores = [
            # A node shares its table of readers with no other process.
            lmdb.open(
                str(folder / "store"),
                readonly=True,
                lock=False,
                map_size=MAP_BYTES,
                max_dbs=TABLES_MAX,
                readahead=False,
            )
            for folder in self._folders
        ]
        self._tables = [_tables(store) for store in self._stores]

    def sample(self, time_s: int) -> list[Sample]:
        """One of each node."""
        return [self._sample(time_s, node) for node in range(len(self._folders))]

    def close(self) -> None:
        """Close the stores."""
        for store in self._stores:
            store.close()

    def _sample(self, time_s: int, node: int) -> Sample:
        metrics = self._metrics(node)
        with self._stores[node].begin() as txn:
            stats = {name: txn.stat(table) for name, table in self._tables[node].items()}
        pages = sum(s["branch_pages"] + s["leaf_pages"] + s["overflow_pages"] for s in stats.values())
        rows = {name: int(stat["entries"]) for name, stat in stats.items()}
        return Sample(
            time_s=time_s,
            node=node + 1,
            private_bytes=private_bytes(self._cluster.pid(node)),
            blocks=metrics["memory_blocks"],
            disk_bytes=folder_bytes(self._folders[node]),
            used_bytes=pages * int(self._stores[node].stat()["psize"]),
            log_rows=sum(count for name, count in rows.items() if name.startswith(b"log.")),
            live_rows=rows[b"live"],
            state_rows=rows[b"rows"] + rows[b"row_pieces"],
            said_bytes=(self._folders[node] / "warren.log").stat().st_size,
            queues=metrics["queues"],
            connections=metrics["connections"],
        )

    def _metrics(self, node: int) -> dict[str, int]:
        """The node's metrics that have no labels."""
        with urllib.request.urlopen(f"{self._cluster.http(node)}/metrics", timeout=10) as answer:
            text = answer.read().decode()
        return {name: int(float(value)) for name, value in _METRIC.findall(text)}


def _tables(store: Any) -> dict[bytes, Any]:
    """Handles of all tables: their names are the keys of the first one."""
    with store.begin() as txn:
        names = list(txn.cursor().iternext(values=False))
    return {name: store.open_db(name, create=False) for name in names}
