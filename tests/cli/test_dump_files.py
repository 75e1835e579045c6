"""A dump never looks whole unless it is, and a load reads a file as people save it, or names the cause."""

import json
import re
from pathlib import Path

import pytest

from node.cli.dumps.lines import message_of
from node.cli.dumps.reader import DumpReader
from node.cli.dumps.writer import DumpWriter
from node.cli.http_client import RequestError
from node.fatal_errors import ConfigError
from node.message.dumped import DumpedMessage

MESSAGES = [message_of({"payload": text}, queue="q") for text in ("Zoë\u2028", "two")]
ONE, TWO = '{"payload": "Zoë\u2028"}', '{"payload": "two"}'


def read(file: Path, data: bytes | None = None, message_bytes_max: int = 1000) -> list[DumpedMessage]:
    if data is not None:
        file.write_bytes(data)
    with file.open("rb") as stream:
        reader = DumpReader(stream, "f", queue="q", message_bytes_max=message_bytes_max)
        return [message for _, message in reader.messages()]


def dump(name: object, *, may_replace: bool = False, unreadable: int = 0) -> None:
    with DumpWriter(str(name), may_replace=may_replace) as writer:
        writer.write(MESSAGES)
        writer.finish(unreadable=unreadable)


def dump_half(name: object) -> None:
    with DumpWriter(str(name), may_replace=True) as writer:
        writer.write(MESSAGES)
        raise KeyboardInterrupt


def test_dump_replaces_a_file_only_if_asked_to(tmp_path: Path) -> None:
    file = tmp_path / "dump"
    file.write_text("earlier")
    with pytest.raises(ConfigError, match="--force"):
        dump(file)
    with pytest.raises(KeyboardInterrupt):
        dump_half(file)
    assert [each.read_text() for each in tmp_path.iterdir()] == ["earlier"]
    dump(file, may_replace=True)
    assert (read(file), file.stat().st_mode & 0o777) == (MESSAGES, 0o600)


def test_dump_with_unreadable_messages_does_not_get_its_name(tmp_path: Path) -> None:
    with pytest.raises(RequestError, match="3 messages could not be read"):
        dump(tmp_path / "dump", unreadable=3)
    (file,) = tmp_path.iterdir()
    assert (file.suffix, read(file)) == (".partial", MESSAGES)


def test_interrupted_dump_to_a_pipe_cannot_be_loaded(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(KeyboardInterrupt):
        dump_half("-")
    with pytest.raises(RequestError, match="line 2: it is cut off"):
        read(tmp_path / "file", capfd.readouterr().out.encode())


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("text", [f"{ONE}\r\n{TWO}\r\n", f"\n{ONE}\n \t\n{TWO}", f"{ONE}\n\ufeff{TWO}\n\n"])
def test_file_is_read_as_people_save_it(tmp_path: Path, text: str, encoding: str) -> None:
    assert read(tmp_path / "file", text.encode(encoding)) == MESSAGES


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (json.dumps({"payload": ""}, indent=2).encode(), "line 1: the JSON is pretty-printed"),
        (json.dumps([{"payload": ""}], indent=2).encode(), "line 1: it begins an array"),
        (f"[{TWO}]".encode(), "line 1: it begins an array"),
        (f"{TWO}\n\n{TWO}{TWO}\n".encode(), "line 3: more follows"),
        (f"{TWO}\nhello\n".encode(), "line 2: it is not JSON"),
        ('{"payload": "Zoë"}'.encode("latin-1"), "line 1: it is not UTF-8"),
        (TWO.encode("utf-16"), "line 1: it is not UTF-8"),
        (TWO.encode("utf-16-le"), "line 1: it is not UTF-8"),
        (b" " * 7000, "line 1: it is too long"),
        (b"\x1f\x8b\x08", "unpack it if it is compressed"),
    ],
)
def test_bad_line_is_named_with_its_cause(tmp_path: Path, data: bytes, cause: str) -> None:
    with pytest.raises(RequestError, match=re.escape(cause)):
        read(tmp_path / "file", data)


def test_line_that_nests_deeper_than_the_stack_is_named(tmp_path: Path) -> None:
    with pytest.raises(RequestError, match="line 1: it nests too deep"):
        read(tmp_path / "file", b'{"payload":' + b"[" * 1_000_000, message_bytes_max=1 << 20)
