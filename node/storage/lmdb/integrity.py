"""Checks LMDB's file for damage that LMDB itself does not notice: a file that is too short, and changed keys.

LMDB maps its file into memory and has no checksums. A missing page would end the process by SIGBUS. A changed key would
hide other keys from a search. Values have checksums of their own (schema.py).
"""

import os
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import lmdb

from node.storage.errors import CorruptRow, StoreError, damaged, unknown_version, unreadable
from node.storage.lmdb import schema
from node.storage.lmdb.decoder import LAYOUTS, META_BYTES, Layout, MetaPage

MAP_BYTES_MIN = 1 << 30
TABLES_MAX = 1100
"""One log table for each of 1024 shards, and the shared tables. Each transaction allocates memory for all of them."""
SHARED_MEMORY = Path("/dev/shm")  # noqa: S108 - only a private directory is made there
LOCK_BYTES_MAX = 1 << 20
_PAGE_SIZES = [1 << shift for shift in range(12, 17)]


def open_environment(path: Path, *, sync: bool, map_bytes: int) -> tuple[Any, int]:
    """The environment of a data directory, and how long its file was. If there is no environment, make one.

    `map_bytes` is halved until the system grants it.

    Raises:
        DamagedStore: the file is not one of LMDB any more.
        UnknownVersion: no engine of this program reads the file.
        StoreError: there is no address space, or the disk refuses.
    """
    size = _extend_to_page_count(path)
    while True:
        try:
            with _with_lock_in_memory(path) as directory:
                environment = lmdb.open(
                    str(directory),
                    map_size=map_bytes,
                    max_dbs=TABLES_MAX,
                    # Bodies are read at random places, so what the kernel would read around them is of no use.
                    readahead=False,
                    meminit=False,
                    sync=sync,
                    metasync=sync,
                )
            _close_on_exec(path / "data.mdb")
            return environment, size
        except (lmdb.MemoryError, MemoryError, OverflowError) as error:
            if map_bytes <= MAP_BYTES_MIN:
                raise StoreError(f"data directory {path}: no address space for {map_bytes} bytes") from error
            map_bytes //= 2


def _close_on_exec(file: Path) -> None:
    """LMDB's descriptor would outlive a restart, and so keep the space of a quarantine that is deleted."""
    for link in Path("/proc/self/fd").glob("*"):
        with suppress(OSError):  # closed meanwhile
            if link.samefile(file):
                os.set_inheritable(int(link.name), False)


@contextmanager
def _with_lock_in_memory(path: Path) -> Iterator[Path]:
    """A directory through which LMDB opens the file in `path`, and makes its lock file in memory.

    Each reader writes to that mapped file. On the disk, it would wait for a frozen file system, and die of a full one
    that copies on write. No other process needs it, because the data directory is locked. Without shared memory, this
    is `path` itself.
    """
    with ExitStack() as stack:
        try:
            memory = os.statvfs(SHARED_MEMORY)
            directory = path
            if memory.f_bavail * memory.f_frsize >= LOCK_BYTES_MAX:
                directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=SHARED_MEMORY)))
                (directory / "data.mdb").symlink_to(path.absolute() / "data.mdb")
        except OSError:
            directory = path
        yield directory


def check_size(path: Path, size: int, needed: int) -> None:
    """Check that the file had at least `needed` bytes. `size` is what `open_environment` returned.

    Raises:
        DamagedStore: the file was too short. It gets its old size again, so the next start finds the same.
    """
    if size < needed:
        os.truncate(path / "data.mdb", size)
        raise damaged(path, f"data.mdb has {size} bytes and had {needed}")


def check_keys(path: Path, environment: Any, tables: Mapping[bytes, Any]) -> None:
    """Raise DamagedStore unless the keys of each table rise, and are as many as LMDB counted when it wrote them."""
    with environment.begin() as txn:
        for name, table in tables.items():
            expected = txn.stat(table)["entries"]
            count, last = 0, b""
            with txn.cursor(table) as cursor:
                for key in cursor.iternext(values=False):
                    if key <= last:
                        raise damaged(path, f"the keys of table {name.decode()} are not in order")
                    count, last = count + 1, key
            if count != expected:
                raise damaged(path, f"table {name.decode()} has {count} keys and had {expected}")


def check_row_groups(
    path: Path, environment: Any, tables: Mapping[bytes, Any], groups: Sequence[int]
) -> None:
    """Raise DamagedStore if a changed key has moved a row out of its group's checkpoint, which would not miss it.

    The keys are in order, so that row is now the first or the last one of another group. A row that matches its
    checksum is never refused, whatever group it names.
    """
    pieces = tables[b"row_pieces"]
    with environment.begin() as txn, txn.cursor(tables[b"rows"]) as cursor:
        for stored_key, first in _edge_rows(cursor):
            named = schema.group_of(stored_key)
            row = stored_key.removeprefix(schema.group_prefix(named)), first
            if not _is_row_of(txn, pieces, named, row) and (
                named not in groups or any(_is_row_of(txn, pieces, group, row) for group in groups)
            ):
                raise damaged(path, f"a row of another checkpoint names group {named}")


def _edge_rows(cursor: Any) -> Iterator[tuple[bytes, bytes]]:
    """The first and the last row of each group."""
    more = cursor.first()
    while more:
        yield cursor.item()
        key = cursor.key()
        end = schema.group_prefix(schema.group_of(key)) + b"\xff" * (schema.ROW_KEY_BYTES_MAX + 1)
        if end > key and (cursor.prev() if cursor.set_range(end) else cursor.last()):
            yield cursor.item()
        more = cursor.next()


def _is_row_of(txn: Any, table: Any, group: int, row: tuple[bytes, bytes]) -> bool:
    key, first = row
    pieces: list[Any] = [first]
    while (piece := txn.get(schema.row_piece_key(group, key, len(pieces)), db=table)) is not None:
        pieces.append(piece)
    try:
        schema.decode_row(group, key, pieces)
    except CorruptRow, ValueError:
        return False
    return True


def _extend_to_page_count(path: Path) -> int:
    """Lengthen the file until it has all pages that it counts. Returns how long it was.

    A shorter file may be intact: if a transaction took pages at the end and gave them back, LMDB does not write them.
    The missing part then reads as zeros, and LMDB refuses a page of zeros.
    """
    file = path / "data.mdb"
    size = file.stat().st_size if file.exists() else 0
    if size == 0:
        if (path / "journal.0").exists():
            raise damaged(path, "data.mdb is missing or empty, but there is a journal")
        return 0
    with file.open("r+b") as stream:
        first, second = read_meta_pages(path, stream.fileno())
        needed = (1 + max(first, second, key=lambda meta: meta.txn_id).last_page) * first.free.page_bytes
        if size < needed:
            stream.truncate(needed)
    return size


def read_meta_pages(path: Path, fd: int) -> tuple[MetaPage, MetaPage]:
    try:
        return decode_meta_pages(path, lambda offset, length: os.pread(fd, length, offset))
    except OSError as error:
        raise unreadable(path / "data.mdb", error) from error


def decode_meta_pages(path: Path, read: Callable[[int, int], bytes]) -> tuple[MetaPage, MetaPage]:
    """Read both meta pages. Another version is in both of them; damage makes them differ."""
    first = MetaPage.decode(read(0, META_BYTES))
    candidates = ((offset, MetaPage.decode(read(offset, META_BYTES))) for offset in _PAGE_SIZES)
    offset, second = next((each for each in candidates if each[1] is not None), (0, None))
    if first is None or second is None or first.layout != second.layout:
        raise damaged(path, "data.mdb does not begin with two meta pages of LMDB")
    if not _is_layout_supported(first.layout):
        what = f"a data.mdb in LMDB's data version {first.layout[0]}, which py-lmdb {lmdb.__version__} cannot read here"
        raise unknown_version(path, what)
    if first.free.page_bytes != offset:
        raise damaged(path, f"data.mdb has pages of {offset} bytes, and says {first.free.page_bytes}")
    return first, second


def _is_layout_supported(layout: Layout) -> bool:
    if layout not in LAYOUTS:
        return False
    engine = LAYOUTS.index(layout)
    try:
        return lmdb.version()[0] == engine or bool(lmdb.version(lib_version=engine))
    except TypeError, lmdb.Error:  # this py-lmdb has one engine only
        return False
