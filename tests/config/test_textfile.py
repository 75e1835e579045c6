"""Files as people save them mean the same as clean ones, or are refused with the cause."""

import gzip
from pathlib import Path

import pytest

from node.config.textfile import TextError, decode, read_secret_file, read_text, without_blank_lines


@pytest.mark.parametrize("text", ['{"name": "größe"}\n[]\n', "x", "пароль\n", "密码 1\n"])
@pytest.mark.parametrize("line_break", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
def test_decode_gives_the_clean_text(text: str, line_break: str, mark: str) -> None:
    """Byte order mark and line breaks make no difference."""
    raw = (mark + text.replace("\n", line_break)).encode()
    assert decode(raw, "it") == text


@pytest.mark.parametrize(
    ("raw", "cause"),
    [
        ("a\ngröße".encode("cp1252"), "is not a text in UTF-8 (line 2): save it as UTF-8"),
        ("ab".encode("utf-16"), "is not a text in UTF-8 (line 1): save it as UTF-8"),
        (gzip.compress(b"{}", mtime=0), "is not a text in UTF-8 (line 1): save it as UTF-8"),
        *[
            ("ab".encode(encoding), "has a zero byte, like UTF-16 (line 1): save it as UTF-8")
            for encoding in ("utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be")
        ],
        (
            "\ufeffa\r\n\ufeffb".encode(),
            "has a byte order mark behind its start (line 2): remove that",
        ),
        ("\ufeff\ufeffa".encode(), "has a byte order mark behind its start (line 1): remove that"),
        (b"a\r\n\x1a", "ends with Ctrl-Z (line 2): remove that"),
    ],
)
def test_decode_names_the_cause(raw: bytes, cause: str) -> None:
    """Nothing is guessed: a wrong guess would change a password in silence."""
    with pytest.raises(TextError) as raised:
        decode(raw, "file")
    assert str(raised.value) == f"file {cause}"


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


@pytest.mark.parametrize("raw", [b"ab", b"ab\r\n\r\n", b"\xef\xbb\xbfab\r\n", b"\rab\r", b"ab\n \n"])
def test_a_secret_is_the_same_however_its_file_was_saved(tmp_path: Path, raw: bytes) -> None:
    (tmp_path / "secret").write_bytes(raw)
    assert read_secret_file(tmp_path / "secret") == "ab"
