"""Files as people save them mean the same as clean ones."""

import gzip
from pathlib import Path

import pytest

from node.config.textfile import TextError, decode, read_secret_file, read_text, without_blank_lines

ENCODINGS = ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be"]


@pytest.mark.parametrize("text", ['{"name": "größe"}\n[]\n', "x", "пароль\n", "密码 1\n"])
@pytest.mark.parametrize("line_break", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("encoding", ENCODINGS)
def test_decode_gives_the_clean_text(text: str, line_break: str, mark: str, encoding: str) -> None:
    """Encoding, byte order mark and line breaks make no difference."""
    raw = (mark + text.replace("\n", line_break)).encode(encoding)
    assert decode(raw, "it") == text


def test_decode_drops_the_marks_of_joined_files() -> None:
    """`copy a.pem + b.pem` leaves a mark before each part, and Ctrl-Z at the end."""
    assert decode("\ufeffa\r\n\ufeffb\r\n\x1a".encode(), "it") == "a\nb\n"


@pytest.mark.parametrize(
    ("raw", "cause"),
    [
        ("a\ngröße".encode("cp1252"), "it is not a text in UTF-8 (byte 0xF6 in line 2): save it as UTF-8"),
        ("ab".encode("utf-16")[:-1], "it is not a text in UTF-16LE (byte 0x62 in line 1): save it as UTF-8"),
        (gzip.compress(b"{}", mtime=0), "it is packed with gzip: unpack it"),
    ],
)
def test_decode_names_the_cause(raw: bytes, cause: str) -> None:
    """A code page is not guessed: a wrong guess would change a password in silence."""
    with pytest.raises(TextError) as raised:
        decode(raw, "it")
    assert str(raised.value) == cause


def test_read_text_names_a_missing_file(tmp_path: Path) -> None:
    """The line has the path and the reason of the system."""
    with pytest.raises(TextError, match=r"cannot read .*gone: No such file or directory"):
        read_text(tmp_path / "gone")


@pytest.mark.parametrize(
    ("text", "secret"),
    [
        ("a\n", "a"),
        ("\na\n\n \t\n", "a"),
        (" a b \n", " a b "),
        ("a\nb\n", "a\nb"),
        ("\n\n", ""),
        (" \n", " "),
    ],
)
def test_without_blank_lines_keeps_the_secret_intact(text: str, secret: str) -> None:
    """Only blank lines around it go."""
    assert without_blank_lines(text) == secret


@pytest.mark.parametrize(
    ("raw", "former"),
    [
        (b"ab\r\n\r\n", None),
        (b"\xef\xbb\xbfab\r\n", "\ufeffab"),
        (b"ab\n \n", "ab\n "),
        ("ab".encode("utf-16-le"), "a\0b\0"),
        ("ab".encode("utf-16"), None),
    ],
)
def test_a_secret_file_has_the_value_of_earlier_releases_too(
    tmp_path: Path, raw: bytes, former: str | None
) -> None:
    """Nodes that are not upgraded yet know only that value. They refused UTF-16 with a mark."""
    (tmp_path / "secret").write_bytes(raw)
    assert read_secret_file(tmp_path / "secret") == ("ab", former)
