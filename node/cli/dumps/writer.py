"""Writes a dump so that a part of it is never taken for the whole.

A file gets its name when it is complete. A pipe has no name to withhold, so the end of its latest line is withheld
instead: however the command dies, the output ends with a line that jq and `warren load` refuse.
"""

import os
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from tempfile import mkstemp
from typing import BinaryIO, Final

from node.cli.dumps.lines import line_of
from node.cli.http_client import RequestError
from node.cli.output import format_count, print_line, print_note
from node.fatal_errors import ConfigError, describe
from node.message.dumped import DumpedMessage

STANDARD_STREAM: Final = "-"
_LINE_END: Final = b"}\n"
_BUFFER_BYTES: Final = 1 << 20


class DumpWriter:
    """A context manager. Unless `finish` is called, it leaves no file.

    Attributes:
        count: of the messages so far.
    """

    def __init__(self, name: str, *, may_replace: bool) -> None:
        """Raises ConfigError if the dump would overwrite something."""
        self.count = 0
        self._name = name
        self._may_replace = may_replace
        self._temporary: Path | None = None
        self._withheld = b""
        self._is_standard_output = name == STANDARD_STREAM or _is_standard_output(name)
        self._path = Path(os.path.realpath(name))
        self._stream = self._open()

    def _open(self) -> BinaryIO:
        if self._is_standard_output:
            return open(sys.stdout.fileno(), "wb", _BUFFER_BYTES, closefd=False)
        given = Path(self._name)
        if given.is_dir() or self._name.endswith(os.sep):
            raise ConfigError(f"{self._name} is a directory: name a file in it")
        if given.exists() and not given.is_file():
            return given.open("wb", _BUFFER_BYTES)
        self._check_name_is_free()
        try:
            handle, temporary = mkstemp(".partial", f"{self._path.name[:50]}.", self._path.parent)
        except OSError as error:
            raise RequestError(f"cannot write {self._name}: {describe(error)}") from None
        self._temporary = Path(temporary)
        return open(handle, "wb", _BUFFER_BYTES)

    def _check_name_is_free(self) -> None:
        if not self._may_replace and self._path.exists() and self._path.stat().st_size:
            raise ConfigError(f"{self._name} exists: name another file, or replace it with --force")

    def __enter__(self) -> DumpWriter:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        with suppress(OSError):  # `finish` has flushed all that counts
            self._stream.close()
        if self._temporary is not None:
            self._temporary.unlink(missing_ok=True)
        if isinstance(error, OSError) and error.filename is None:
            raise RequestError(f"the dump to {self._where} is incomplete: {describe(error)}") from None

    @property
    def directory(self) -> Path | None:
        """That of the file. None: the dump goes to a pipe or a device."""
        return None if self._temporary is None else self._temporary.parent

    @property
    def _where(self) -> str:
        return "standard output" if self._is_standard_output else self._name

    def write(self, messages: Iterable[DumpedMessage]) -> None:
        write = self._stream.write
        for message in messages:
            write(self._withheld + line_of(message)[: -len(_LINE_END)])
            self._withheld = _LINE_END
            self.count += 1

    def finish(self, *, unreadable: int = 0) -> None:
        """Complete the dump, and print its count. Raises RequestError if messages were `unreadable`."""
        dumped = format_count(self.count, "message")
        if not unreadable or self._temporary is not None:
            self._stream.write(self._withheld)
        self._stream.flush()
        where = self._where
        if (temporary := self._temporary) is not None:
            os.fsync(self._stream.fileno())
            self._stream.close()
            if unreadable:
                where = str(temporary)
            else:
                self._check_name_is_free()
                temporary.replace(self._path)
            self._temporary = None
            _sync_directory(self._path.parent)
        if unreadable:
            lost = format_count(unreadable, "message")
            raise RequestError(
                f"the dump is incomplete: {lost} could not be read; {where} has the other {dumped}"
            )
        (print_note if self._is_standard_output else print_line)(f"{dumped} dumped to {where}")


def _is_standard_output(name: str) -> bool:
    """Such as /dev/stdout. The count must not go there too."""
    try:
        return os.path.samestat(Path(name).stat(), os.fstat(sys.stdout.fileno()))
    except OSError, ValueError:
        return False


def _sync_directory(path: Path) -> None:
    """People purge the queue next. Some systems cannot open a directory, or sync one."""
    with suppress(OSError):
        handle = os.open(path, os.O_RDONLY)
        try:
            os.fsync(handle)
        finally:
            os.close(handle)
