"""Damages the files of a store, and opens it again."""

import os
from pathlib import Path

from node.storage.environment import Environment
from node.storage.lmdb import schema
from node.storage.log_store import LmdbStore
from tests.storage.conftest import MAP_BYTES, SEGMENT_BYTES, Harness

ROOT = Path(__file__).parents[2]


def opened(path: Path) -> LmdbStore:
    sizes = {"map_bytes": MAP_BYTES, "segment_bytes": SEGMENT_BYTES}
    return LmdbStore(Environment(path, cluster="c", node="n1", sync=False, **sizes))


def change_row(harness: Harness, index: int, at: int) -> None:
    log = harness.environment.log(1)
    with harness.environment.lmdb.begin(write=True) as txn:
        row = bytearray(txn.get(schema.log_key(index), db=log))
        row[at] ^= 0x80
        txn.put(schema.log_key(index), bytes(row), db=log)


def flip(file: Path, at: int, bit: int = 0) -> None:
    with file.open("r+b") as stream:
        os.pwrite(stream.fileno(), bytes([os.pread(stream.fileno(), 1, at)[0] ^ 1 << bit]), at)


def flip_all(file: Path, text: bytes) -> int:
    data, at = file.read_bytes(), -1
    while (at := data.find(text, at + 1)) >= 0:
        flip(file, at)
    return data.count(text)
