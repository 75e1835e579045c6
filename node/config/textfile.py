"""Reads text as people save it: with a byte order mark, in UTF-16 or UTF-32, with CRLF, with blank lines at the end.

Every file that a person gives to Warren is read through this module, so that it means the same as the clean file.
"""

import codecs
import re
from pathlib import Path
from typing import Final, NamedTuple

# UTF-32 stands first, because its mark for little-endian begins with that of UTF-16.
_BOMS: Final = (
    (codecs.BOM_UTF32_LE, "UTF-32LE"),
    (codecs.BOM_UTF32_BE, "UTF-32BE"),
    (codecs.BOM_UTF16_LE, "UTF-16LE"),
    (codecs.BOM_UTF16_BE, "UTF-16BE"),
    (codecs.BOM_UTF8, "UTF-8"),
)
# Without a mark, an ASCII character shows the encoding by the zero bytes around it (RFC 4627, section 3).
_ENCODING_BY_ZERO_BYTES: Final = (
    (re.compile(rb"(?:.{4})*?[^\0]\0\0\0", re.DOTALL), "UTF-32LE"),
    (re.compile(rb"(?:.{4})*?\0\0\0[^\0]", re.DOTALL), "UTF-32BE"),
    (re.compile(rb"(?:..)*?[\n\r -~]\0", re.DOTALL), "UTF-16LE"),
    (re.compile(rb"(?:..)*?\0[\n\r -~]", re.DOTALL), "UTF-16BE"),
)
_PROBE_BYTES: Final = 64
_ARCHIVE_SIGNATURES: Final = ((b"\x1f\x8b", "gzip"), (b"PK\x03\x04", "zip"))
_BOM: Final = "\ufeff"
_DOS_EOF_MARK: Final = "\x1a"
"""Ctrl-Z, which `copy` of Windows appends when it joins files."""


class TextError(ValueError):
    """The bytes are no text, or the file cannot be read. The text is one line that names the cause."""


class SecretFile(NamedTuple):
    """A password or a secret that has a file of its own.

    Args:
        former: what releases up to 0.3 took for the secret, if that differs: they kept a byte order mark, blank lines
            with spaces, and the zero bytes of UTF-16. Their nodes and their stored passwords still have that value.
    """

    text: str
    former: str | None


def read_text(path: Path) -> str:
    """Read a file; see `decode`. Raises TextError, which names the file."""
    return decode(read_bytes(path), str(path))


def read_secret_file(path: Path) -> SecretFile:
    """Read a password or a secret. Raises TextError, also if the file is empty."""
    raw = read_bytes(path)
    text = without_blank_lines(decode(raw, str(path)))
    if not text:
        raise TextError(f"{path} is empty")
    try:
        former = _with_line_feeds(raw.decode()).rstrip("\n")
    except UnicodeDecodeError:
        return SecretFile(text, None)
    return SecretFile(text, None if former == text else former)


def read_bytes(path: Path) -> bytes:
    """Read a file for `decode`. Raises TextError."""
    try:
        return path.read_bytes()
    except OSError as error:
        raise TextError(f"cannot read {path}: {error.strerror or error}") from error


def decode(raw: bytes | bytearray, name: str) -> str:
    """Return the text without byte order marks, and with a line feed for each line break.

    Args:
        raw: UTF-8, UTF-16 or UTF-32.
        name: the subject of an error, such as a path or "the body".

    Raises:
        TextError: another encoding, which cannot be guessed safely, or no text at all.
    """
    for magic, packer in _ARCHIVE_SIGNATURES:
        if raw.startswith(magic):
            raise TextError(f"{name} is packed with {packer}: unpack it")
    encoding = encoding_of(raw)
    try:
        text = raw.decode(encoding)
    except UnicodeDecodeError as error:
        line = raw[: error.start].decode(encoding).count("\n") + 1
        raise TextError(
            f"{name} is not a text in {encoding} (byte 0x{raw[error.start]:02X} in line {line}): save it as UTF-8"
        ) from None
    text = _with_line_feeds(text).removesuffix(_DOS_EOF_MARK)
    # Files that were joined, as the certificates of a chain are, have a mark at the start of each part.
    return text.lstrip(_BOM).replace(f"\n{_BOM}", "\n")


def encoding_of(raw: bytes | bytearray) -> str:
    """The name of the encoding that the first bytes show; UTF-8 if they show none."""
    for mark, encoding in _BOMS:
        if raw.startswith(mark):
            return encoding
    candidates = [
        (match.end(), name)
        for zeros, name in _ENCODING_BY_ZERO_BYTES
        if (match := zeros.match(raw, 0, _PROBE_BYTES))
    ]
    wide = [each for each in candidates if each[1].startswith("UTF-32")]
    return min(wide or candidates)[1] if candidates else "UTF-8"


def without_blank_lines(text: str) -> str:
    """A password or a secret without the blank lines around it. Spaces in its own line belong to it."""
    lines = text.split("\n")
    filled = [number for number, line in enumerate(lines) if line.strip()]
    return "\n".join(lines[filled[0] : filled[-1] + 1]) if filled else text.strip("\n")


def _with_line_feeds(text: str) -> str:
    return text.replace("\r\n", "\n").replace("\r", "\n")
