"""A damaged store is moved out of the way, and kept until nobody needs it."""

from pathlib import Path

import pytest

from node.storage.errors import StoreError
from node.storage.quarantine import (
    FORMER_SUFFIX,
    QUARANTINES_MAX,
    cluster_of,
    discard,
    protect_from_deletion,
    quarantine,
    quarantined,
)


def create_store(path: Path, content: str) -> Path:
    path.mkdir()
    (path / "data.mdb").write_text(content)
    return path


def test_quarantined_store_frees_its_path_and_names_its_cluster(tmp_path: Path) -> None:
    """The next start finds no store, and an operator finds the old one."""
    store = create_store(tmp_path / "store", "first")
    place = quarantine(store, "c1")
    assert list(tmp_path.iterdir()) == quarantined(store) == [tmp_path / "store.damaged"]
    assert ((place / "data.mdb").read_text(), cluster_of(place)) == ("first", "c1")


def test_no_quarantine_replaces_another_one(tmp_path: Path) -> None:
    """Any of them may hold the only good copy of something. When there are too many, the last store stays in place."""
    store = tmp_path / "store"
    contents = [str(number) for number in range(QUARANTINES_MAX)]
    for content in contents:
        quarantine(create_store(store, content), "c1")
    with pytest.raises(StoreError, match="earlier stores are in quarantine"):
        quarantine(create_store(store, "last"), "c1")
    assert [(place / "data.mdb").read_text() for place in (*quarantined(store), store)] == [*contents, "last"]


def test_store_of_a_removed_member_is_in_quarantine_like_a_damaged_one(tmp_path: Path) -> None:
    store = tmp_path / "store"
    former = quarantine(create_store(store, "first"), "c1", suffix=FORMER_SUFFIX)
    damaged = quarantine(create_store(store, "second"), "c1")
    assert (quarantined(store), cluster_of(former)) == ([damaged, former], "c1")
    protect_from_deletion(store)
    assert cluster_of(former) == ""


def test_store_that_an_older_release_quarantined_names_no_cluster(tmp_path: Path) -> None:
    """So no cluster can claim to have replaced it."""
    create_store(tmp_path / "store.damaged", "first")
    assert [cluster_of(place) for place in quarantined(tmp_path / "store")] == [""]


def test_discarded_store_goes_and_the_new_one_stays(tmp_path: Path) -> None:
    store = tmp_path / "store"
    place = quarantine(create_store(store, "first"), "c1")
    create_store(store, "second")
    discard(place)
    assert list(tmp_path.iterdir()) == [store]


def test_interrupted_discard_leaves_no_store_without_a_label(tmp_path: Path) -> None:
    """Such a store would be kept for ever."""

    def crash(*_: object, **__: object) -> None:
        raise SystemExit

    place = quarantine(create_store(tmp_path / "store", "first"), "c1")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("os.rmdir", crash)
        with pytest.raises(SystemExit):
            discard(place)
    assert quarantined(tmp_path / "store") == []


def test_store_that_is_not_there_cannot_be_quarantined(tmp_path: Path) -> None:
    """The reason is one line that names the directory."""
    with pytest.raises(StoreError, match=r"store .*store cannot be moved"):
        quarantine(tmp_path / "store", "c1")
