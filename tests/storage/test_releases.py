"""The take-over of a killed store of the first release survives a crash at any point.

integration/upgrades/test_released_stores.py checks what such stores hold, through a whole node.
"""

import itertools
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from node.storage import delta_writer
from node.storage.environment import Environment
from node.storage.errors import StoreError
from node.storage.journal.journal import Journal
from node.storage.lmdb.meta_table import MetaTable
from node.storage.log_store import LmdbStore
from node.storage.migration import LegacyDirectory
from tests.storage.conftest import MAP_BYTES, SEGMENT_BYTES

ARCHIVE = Path(__file__).parents[1] / "golden/stores/0.1.0-killed.tar.xz"
STEPS = [
    (LegacyDirectory, "put_flushing"),
    (LegacyDirectory, "put_flushed"),
    (MetaTable, "put"),
    (Journal, "_extend_segment"),
]


class Crash(StoreError):
    """The process ends here."""


@pytest.fixture(scope="module")
def files() -> dict[str, bytes]:
    """Those of the store; the journal's without the zeros at their ends, which no record has reached."""
    with tarfile.open(ARCHIVE, "r|xz") as packed:
        found = {
            Path(member.name).name: file.read()
            for member in packed
            if member.name.startswith("data/store/") and (file := packed.extractfile(member))
        }
    return {
        name: data.rstrip(b"\0") + bytes(4096) if "journal" in name else data for name, data in found.items()
    }


def unpacked(files: dict[str, bytes], path: Path) -> Path:
    path.mkdir()
    for name, data in files.items():
        (path / name).write_bytes(data)
    return path


def content(path: Path) -> list[Any]:
    sizes = {"map_bytes": MAP_BYTES, "segment_bytes": SEGMENT_BYTES}
    store = LmdbStore(Environment(path, cluster="test", node="n1", sync=False, **sizes))
    found: list[Any] = []
    for group in store.groups():
        view = store.view(group)
        found += [view.initial_state(), view.snapshot_meta(), list(store.rows(group))]
        found += [store.entry(group, index) for index in store.stored_below(group, view.last_index())]
    store.environment.close()
    return found


def crashing(original: Callable[..., None], calls: int) -> Callable[..., None]:
    counter = itertools.count()

    def step(*arguments: Any) -> None:
        if next(counter) == calls:
            raise Crash
        original(*arguments)

    return step


@pytest.mark.parametrize(("owner", "name"), STEPS, ids=[name for _, name in STEPS])
def test_take_over_survives_a_crash(files: dict[str, bytes], tmp_path: Path, owner: type, name: str) -> None:
    """Before each transaction, and while the new journal is made."""
    expected = content(unpacked(files, tmp_path / "intact"))
    for calls in itertools.count():
        path = unpacked(files, tmp_path / str(calls))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(delta_writer, "TRANSACTION_BYTES_MAX", 2_000)
            patch.setattr(owner, name, crashing(getattr(owner, name), calls))
            try:
                content(path)
                break
            except Crash:
                pass
        assert content(path) == expected
    assert calls > 0
