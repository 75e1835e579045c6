"""A cache for the code that Python generates for each dataclass and named tuple (ADR 95).

Python compiles that code anew in each process, which is a fifth of a node's imports. The cache is a file beside this
module's bytecode, and is read, trusted and written as bytecode is. Its keys are hashes of the generated texts, so no
entry can be out of date.
"""

import collections
import contextlib
import dataclasses
import marshal
import os
import sys
import zlib
from collections.abc import Callable, Iterator
from functools import partial
from importlib.util import MAGIC_NUMBER, cache_from_source, source_hash
from pathlib import Path
from typing import Any, Final

_GENERATORS: Final = ((dataclasses, exec), (collections, eval))
"""Each module with the builtin to which it gives its text."""

_FILE_MODE: Final = 0o644
"""Whoever may write to the file can run code in the node, so no umask allows more."""

_Entries = dict[bytes, bytes]
"""Marshalled code by the hash of its text. A code object specializes for its class, so classes must not share one."""


@contextlib.contextmanager
def cached_code() -> Iterator[None]:
    """Classes that are defined meanwhile take their code from the cache, and add what it lacks."""
    path = Path(cache_from_source(__file__, optimization="classes"))
    entries = _read(path)
    count = len(entries)
    for module, builtin in _GENERATORS:
        setattr(module, builtin.__name__, partial(_run, entries, builtin))
    try:
        yield
    finally:
        for module, builtin in _GENERATORS:
            delattr(module, builtin.__name__)
    if len(entries) > count and not sys.dont_write_bytecode:
        _write(path, entries)


def _run(entries: _Entries, builtin: Callable[..., Any], text: str, *namespaces: dict[str, Any]) -> Any:
    key = source_hash(text.encode())
    if key not in entries:
        entries[key] = marshal.dumps(compile(text, "<string>", builtin.__name__, dont_inherit=True))
    return builtin(marshal.loads(entries[key]), *namespaces)  # noqa: S302 - as bytecode


def _read(path: Path) -> _Entries:
    """A file that is missing, damaged or of another Python counts as empty. zlib serves only for its checksum."""
    with contextlib.suppress(OSError, zlib.error):
        data = path.read_bytes()
        if data.startswith(MAGIC_NUMBER):
            entries: _Entries = marshal.loads(zlib.decompress(data[len(MAGIC_NUMBER) :]))  # noqa: S302 - as bytecode
            return entries
    return {}


def _write(path: Path, entries: _Entries) -> None:
    """Several nodes may do so at once. One that may not write there goes without."""
    own = path.with_name(f"{path.name}.{os.getpid()}")
    try:
        with open(own, "wb", opener=partial(os.open, mode=_FILE_MODE)) as file:
            file.write(MAGIC_NUMBER + zlib.compress(marshal.dumps(entries), zlib.Z_NO_COMPRESSION))
        own.replace(path)
    except OSError:
        with contextlib.suppress(OSError):
            own.unlink()
