"""Reads the text files that people give to Warren: UTF-8, with or without a byte order mark, with any line breaks."""

import io
import re
from pathlib import Path
from typing import Final

from node.config.input_files import SECRET, SETTINGS, FileKind, TextError, read_bytes

__all__ = [
    "TextError",
    "decode",
    "describe_undecodable",
    "read_secret_file",
    "read_text",
    "without_blank_lines",
]

_STRAY_CHARACTER: Final = re.compile(r"\x00|^\ufeff|\x1a\Z", re.MULTILINE)
"""These are valid UTF-8, but no editor shows them, so they would change a name or a secret unnoticed."""
_CAUSE_BY_CHARACTER: Final = {
    "\x00": "has a zero byte, like UTF-16 (line {}): save it as UTF-8",
    "\ufeff": "has a byte order mark behind its start (line {}): remove that",
    "\x1a": "ends with Ctrl-Z (line {}): remove that",
}


def read_text(path: Path, kind: FileKind = SETTINGS) -> str:
    """Read a file; see `decode`. Raises TextError, which names the file."""
    return decode(read_bytes(path, kind), str(path))


def read_secret_file(path: Path) -> str:
    """Read a password or a secret. Raises TextError, also if the file is empty."""
    text = without_blank_lines(read_text(path, SECRET))
    if not text:
        raise TextError(f"{path} is empty")
    return text


def decode(raw: bytes, name: str) -> str:
    """The text, with a line feed for each line break. Raises TextError, whose subject is `name`."""
    try:
        text = io.TextIOWrapper(io.BytesIO(raw), encoding="utf-8-sig").read()
    except UnicodeDecodeError as error:
        raise TextError(describe_undecodable(error, name)) from None
    if stray := _STRAY_CHARACTER.search(text):
        line = text.count("\n", 0, stray.start()) + 1
        raise TextError(f"{name} {_CAUSE_BY_CHARACTER[stray[0]].format(line)}")
    return text


def describe_undecodable(error: UnicodeDecodeError, name: str) -> str:
    """It quotes no byte, because the file may hold a secret."""
    line = error.object.count(b"\n", 0, error.start) + 1
    return f"{name} is not a text in {error.encoding.upper()} (line {line}): save it as UTF-8"


def without_blank_lines(text: str) -> str:
    """A password or a secret without the blank lines around it. Spaces in its own line belong to it."""
    lines = text.split("\n")
    filled = [number for number, line in enumerate(lines) if line.strip()]
    return "\n".join(lines[filled[0] : filled[-1] + 1]) if filled else text.strip("\n")
