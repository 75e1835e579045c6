"""Reads the messages of a file twice, to check them and to send them, and keeps only one line in memory."""

import json
import os
import re
import stat
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import BinaryIO, Final

from node.cli.dumps.lines import message_of
from node.cli.dumps.values import BadValue
from node.cli.dumps.writer import STANDARD_STREAM
from node.cli.http_client import RequestError
from node.config.input_files import CHUNK_BYTES
from node.fatal_errors import ConfigError, describe
from node.message.dumped import DumpedMessage

CHARACTERS_PER_BYTE_MAX: Final = 6
r"""JSON writes a control character as `\u0001`."""

_BYTE_ORDER_MARK: Final = "\ufeff"
_UNDECODED_BYTE: Final = re.compile("[\0\udc80-\udcff]")
"""UTF-16 without a mark shows by its zero bytes alone."""


class BadLine(RequestError):
    """A line that stands for no message, or for one that the queue may not take."""


class DumpReader:
    """`message_bytes_max` bounds the length of a line.

    Attributes:
        name: of the file, for people.
    """

    def __init__(self, stream: BinaryIO, name: str, *, queue: str, message_bytes_max: int) -> None:
        self.name = name
        self._stream = stream
        self._queue = queue
        self._line_size_max = CHARACTERS_PER_BYTE_MAX * message_bytes_max
        self._start = stream.tell()
        self._first_state = self._state()

    def _state(self) -> tuple[int, int]:
        status = os.fstat(self._stream.fileno())
        return status.st_size, status.st_mtime_ns

    @property
    def size_bytes(self) -> int:
        return self._first_state[0]

    @property
    def read_bytes(self) -> int:
        return os.lseek(self._stream.fileno(), 0, os.SEEK_CUR)

    def check_unchanged(self) -> None:
        if self._state() != self._first_state:
            raise RequestError(f"{self.name} has changed while it was read")

    def messages(self, skipped: int = 0) -> Iterator[tuple[int, DumpedMessage]]:
        """All but the first `skipped`, each with the number of its line. Raises BadLine."""
        for number, text in self._lines():
            if skipped:
                skipped -= 1
                continue
            try:
                yield number, message_of(json.loads(text), queue=self._queue)
            except (ValueError, RecursionError) as error:
                raise self.bad_line(number, _cause_of(error, text)) from None

    def bad_line(self, number: int, cause: str) -> BadLine:
        return BadLine(f"{self.name}, line {number}: {cause}")

    def _lines(self) -> Iterator[tuple[int, str]]:
        """Those that are not blank."""
        handle = self._stream.fileno()
        os.lseek(handle, self._start, os.SEEK_SET)
        with open(handle, encoding="utf-8", errors="surrogateescape", closefd=False) as lines:
            for number, line in enumerate(iter(partial(lines.readline, self._line_size_max + 1), ""), 1):
                if len(line) > self._line_size_max:
                    raise self.bad_line(number, "it is too long for the largest message of the cluster")
                # Files that were joined may each have begun with a mark.
                text = line.removeprefix(_BYTE_ORDER_MARK)
                if text and not text.isspace():
                    yield number, text


def _cause_of(error: Exception, text: str) -> str:
    if _UNDECODED_BYTE.search(text):
        return "it is not UTF-8: save the file in that encoding, or unpack it if it is compressed"
    if text.lstrip().startswith("["):
        return "it begins an array, but each message needs a line of its own: `jq -c '.[]'` writes that"
    if isinstance(error, BadValue):
        return str(error)
    if isinstance(error, RecursionError):
        return "it nests too deep"
    if not isinstance(error, json.JSONDecodeError):
        return "it has a number with too many digits"
    if text.strip() == "{":
        return "the JSON is pretty-printed, but each message needs one line: `jq -c .` writes that"
    if error.msg == "Extra data":
        return f"more follows the message in column {error.pos + 1}, but each message needs a line of its own"
    is_cut_off = error.pos >= len(text.rstrip()) or error.msg.startswith("Unterminated")
    if is_cut_off and not text.endswith("\n"):
        return "it is cut off, so the file is incomplete"
    return f"it is not JSON: {error.msg.removesuffix(' at').lower()} in column {error.pos + 1}"


@contextmanager
def opened_for_rereading(name: str) -> Iterator[BinaryIO]:
    """What can be read only once, such as a pipe, is copied into a temporary file."""
    if name == STANDARD_STREAM and (sys.stdin is None or sys.stdin.isatty()):
        raise ConfigError("- stands for standard input: pipe the messages into this command, or name a file")
    with ExitStack() as files:
        stream = sys.stdin.buffer if name == STANDARD_STREAM else files.enter_context(Path(name).open("rb"))
        if not stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            try:
                copy = files.enter_context(TemporaryFile())
                _copy_while_text(stream, copy)
                copy.seek(0)
            except OSError as error:
                where = f"cannot keep the input in {gettempdir()} until it is checked"
                raise RequestError(f"{where}: {describe(error)}; set TMPDIR, or name a file") from None
            stream = copy
        yield stream


def _copy_while_text(stream: BinaryIO, copy: BinaryIO) -> None:
    """A line with a zero byte fails the check, so the rest of an archive or a device need not fill the disk."""
    while chunk := stream.read(CHUNK_BYTES):
        copy.write(chunk)
        if b"\0" in chunk:
            return
