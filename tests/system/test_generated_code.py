"""The cache of generated code spares the compiler, and classes are the same with it, whatever state it is in."""

import collections
import dataclasses
import os
import sys
from collections.abc import Callable
from importlib.util import cache_from_source
from pathlib import Path
from typing import NamedTuple

import pytest

from node.system import generated_code
from node.system.generated_code import cached_code


@pytest.fixture
def file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(sys, "pycache_prefix", str(tmp_path))
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    path = Path(cache_from_source(generated_code.__file__, optimization="classes"))
    path.parent.mkdir(parents=True)
    return path


@pytest.fixture
def compiled(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    texts: list[str] = []

    def note(text: str, *arguments, **options):
        texts.append(text)
        return compile(text, *arguments, **options)

    monkeypatch.setattr(generated_code, "compile", note, raising=False)
    return texts


def define(default: int = 1) -> tuple[type, type]:
    with cached_code():

        @dataclasses.dataclass(slots=True, frozen=True)
        class Record:
            name: str
            size: int = default

        class Pair(NamedTuple):
            left: int
            right: int = default

    record = Record("a")
    assert (record, hash(record)) == (Record("a", default), hash(Record("a", default)))
    assert repr(record).endswith(f"Record(name='a', size={default})")
    with pytest.raises(dataclasses.FrozenInstanceError):
        record.size = 0
    assert Pair(0) == (0, default)
    return Record, Pair


def test_second_definition_compiles_nothing(file: Path, compiled: list[str]) -> None:
    define()
    assert any("__init__" in text for text in compiled) and any("left, right" in text for text in compiled)
    compiled.clear()
    written = file.stat().st_ino
    define(default=2)
    assert (compiled, file.stat().st_ino) == ([], written)


def test_changed_class_gets_its_own_code(file: Path) -> None:
    define()
    with cached_code():
        changed = dataclasses.make_dataclass("Record", ["size", "name"], slots=True, frozen=True)
    assert changed(1, "a").size == 1


def test_classes_share_no_code(file: Path) -> None:
    with cached_code():
        one, other = [dataclasses.make_dataclass("Record", ["size"]) for _ in range(2)]
    assert one.__init__.__code__ is not other.__init__.__code__


DAMAGES = {
    "empty": lambda data: b"",
    "cut": lambda data: data[: len(data) // 2],
    "flipped": lambda data: data[:300] + bytes([data[300] ^ 1]) + data[301:],
    "of another Python": lambda data: b"\0\0" + data[2:],
}


@pytest.mark.parametrize("damage", DAMAGES.values(), ids=DAMAGES)
def test_unusable_file_is_replaced(file: Path, compiled: list[str], damage: Callable[[bytes], bytes]) -> None:
    define()
    count = len(compiled)
    file.write_bytes(damage(file.read_bytes()))
    define()
    define()
    assert len(compiled) == 2 * count


def test_file_that_cannot_be_written_leaves_nothing(file: Path) -> None:
    file.mkdir()
    define()
    assert list(file.parent.iterdir()) == [file]


def test_lax_umask_lets_no_other_user_change_the_code(file: Path) -> None:
    before = os.umask(0)
    try:
        define()
    finally:
        os.umask(before)
    assert file.stat().st_mode & 0o777 == 0o644


def test_nothing_is_written_where_bytecode_is_not(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    define()
    assert not file.exists()


def test_python_is_left_as_it_was(file: Path) -> None:
    with pytest.raises(ImportError), cached_code():
        raise ImportError
    assert "exec" not in vars(dataclasses) and "eval" not in vars(collections)
