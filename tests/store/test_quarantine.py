"""A damaged store is moved out of the way, and kept until nobody needs it."""

from pathlib import Path

import pytest

from node.store.errors import StoreError
from node.store.quarantine import place_aside, remove_set_aside, set_aside


def made(path: Path, content: str) -> Path:
    path.mkdir()
    (path / "data.mdb").write_text(content)
    return path


def test_a_store_that_is_set_aside_makes_room_and_is_kept(tmp_path: Path) -> None:
    """The next start finds no store, and an operator finds the old one."""
    store = made(tmp_path / "store", "first")
    set_aside(store)
    aside = place_aside(store)
    assert not store.exists()
    assert (aside / "data.mdb").read_text() == "first"
    assert aside.parent == tmp_path


def test_only_the_first_store_is_kept(tmp_path: Path) -> None:
    """What came after it never had everything, and a disk that damages every store is not filled by them."""
    for content in ("first", "second"):
        set_aside(made(tmp_path / "store", content))
    (aside,) = tmp_path.iterdir()
    assert (aside / "data.mdb").read_text() == "first"


def test_what_was_set_aside_is_removed_and_the_store_stays(tmp_path: Path) -> None:
    """Once the node is whole again; twice does no harm."""
    store = tmp_path / "store"
    set_aside(made(store, "first"))
    made(store, "second")
    for _ in range(2):
        remove_set_aside(store)
    assert list(tmp_path.iterdir()) == [store]


def test_a_store_that_is_not_there_cannot_be_set_aside(tmp_path: Path) -> None:
    """The reason is one line that names the directory."""
    with pytest.raises(StoreError, match=r"damaged store .*store cannot be moved"):
        set_aside(tmp_path / "store")
