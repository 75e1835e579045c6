"""What can happen to the disk of a node that does not run."""

import mmap
import random
import re
import shutil
import struct
from collections.abc import Callable, Iterable
from pathlib import Path

import lmdb

from integration.harness import Node
from node.storage.lmdb import schema

BLOCK_BYTES = 4096
_HEADER = re.compile(rb"wjr.(.{8})", re.DOTALL)
"""Every record of the journal begins so, on a block of its own; the eight bytes are its number."""


def store_of(node: Node) -> Path:
    """The directory that holds what a node knows."""
    return node.home / "data" / "store"


def lose_disk(node: Node, _rng: random.Random) -> None:
    """A new, empty volume in the place of the old one."""
    shutil.rmtree(node.home / "data")


def flip_a_bit(node: Node, rng: random.Random) -> None:
    """One bit of the journal's newest record, which the node may have acknowledged a moment ago."""
    file, offset = _newest_record(store_of(node))
    with file.open("r+b") as journal:
        at = offset + rng.randrange(64)
        journal.seek(at)
        (octet,) = journal.read(1)
        journal.seek(at)
        journal.write(bytes([octet ^ 1 << rng.randrange(8)]))


def empty_journal(node: Node, _rng: random.Random) -> None:
    """All files of the journal are there, with nothing in them."""
    for file in store_of(node).glob("journal.*"):
        with file.open("r+b") as journal:
            journal.truncate(0)


def truncate_table(node: Node, _rng: random.Random) -> None:
    """LMDB's file lacks its second half."""
    with (store_of(node) / "data.mdb").open("r+b") as file:
        file.truncate(file.seek(0, 2) // 2 // BLOCK_BYTES * BLOCK_BYTES)


def flip_bodies(node: Node, bodies: Iterable[bytes], name: str = "data.mdb") -> int:
    """One bit of each of these messages in a file of the store; how many were found there."""
    found = 0
    with (store_of(node) / name).open("r+b") as file, mmap.mmap(file.fileno(), 0) as table:
        data = table[:]  # a copy, so that a flipped bit hides no body that overlaps this one
        for body in bodies:
            at = data.find(body)
            found += at >= 0
            while at >= 0:
                table[at] ^= 1
                at = data.find(body, at + 1)
    return found


def flip_checkpoint(node: Node, group: int) -> None:
    """One bit of the first row of a group's checkpoint."""
    prefix = schema.group_prefix(group)
    with (
        lmdb.open(str(store_of(node)), max_dbs=1, lock=False, map_size=1 << 40) as store,
        store.begin(write=True) as txn,
    ):
        cursor = txn.cursor(store.open_db(b"rows", txn=txn))
        assert cursor.set_range(prefix) and cursor.key().startswith(prefix), f"{group} has no checkpoint"
        key, row = cursor.item()
        cursor.put(key, row[:-1] + bytes([row[-1] ^ 1]))


def checkpoint_position(node: Node, group: int) -> bytes:
    """The row that says where a group's checkpoint stands. Only a start reads it."""
    with lmdb.open(str(store_of(node)), max_dbs=1, lock=False, readonly=True) as store:
        table = store.open_db(b"groups", create=False)
        with store.begin(db=table) as txn:
            return bytes(txn.get(schema.group_key(group, schema.SNAPSHOT)) or b"")


def _newest_record(store: Path) -> tuple[Path, int]:
    found: list[tuple[int, Path, int]] = []
    for file in store.glob("journal.*"):
        data = file.read_bytes()
        for offset in range(0, len(data), BLOCK_BYTES):
            header = _HEADER.match(data, offset)
            if header is not None:
                found.append((struct.unpack(">Q", header[1])[0], file, offset))
    _, file, offset = max(found)
    return file, offset


class Copies:
    """Brings back older copies of a node's data, as a restored volume does."""

    def __init__(self) -> None:
        self._taken: dict[str, Path] = {}

    def put_back(self, node: Node, _rng: random.Random) -> None:
        """Put the copy of an earlier call in the place of the data; the first call only takes one."""
        data, copy = node.home / "data", node.home / "copy"
        if node.name in self._taken:
            shutil.rmtree(data)
            shutil.copytree(copy, data)
            del self._taken[node.name]
        else:
            shutil.rmtree(copy, ignore_errors=True)
            shutil.copytree(data, copy)
            self._taken[node.name] = copy


Damage = Callable[[Node, random.Random], None]


def kinds() -> dict[str, tuple[Damage, bool]]:
    """By name: what happens to a disk, and whether it happens after a power failure of all nodes."""
    return {
        "lost": (lose_disk, False),
        "old": (Copies().put_back, False),
        "journal": (flip_a_bit, True),
        "emptied": (empty_journal, True),
        "table": (truncate_table, True),
    }
