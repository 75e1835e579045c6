"""A file that is too large or too deep gets one line, from a command that has little memory."""

import io
import multiprocessing
import resource
import sys
from pathlib import Path

import pytest

import node.app  # noqa: F401 - or each fork for `serve` would load it
from node.cli.main import main
from node.config.input_files import (
    CHUNK_BYTES,
    DEFINITIONS,
    MOSQUITTO,
    SECRET,
    FileKind,
    TextError,
    read_bytes,
    read_stream,
)
from node.config.settings import ConfigError, load

GROWTH_BYTES_MAX = 200 << 20
NO_NODE = "--url=http://guest:guest@127.0.0.1:1"
"""Each command fails at its file, before it would connect."""


def run_with_little_memory(command: str, stdin: Path) -> int | None:
    """The exit code of a command in a fork of this process, which may grow by `GROWTH_BYTES_MAX`."""

    def run() -> None:
        data_pages = int(Path("/proc/self/statm").read_text().split()[5])
        limit = data_pages * resource.getpagesize() + GROWTH_BYTES_MAX
        resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))
        sys.stdin = stdin.open()
        sys.exit(main(command.split()))

    child = multiprocessing.get_context("fork").Process(target=run)
    child.start()
    child.join()
    return child.exitcode


@pytest.mark.parametrize(
    ("command", "code", "text"),
    [
        ("serve --check --config /dev/zero", 2, "the limit is 4 MiB"),
        ("serve --check --cluster-secret-file /dev/zero", 2, "the limit is 1 MiB"),
        ("serve --check --definitions /dev/zero", 2, "does not begin like a file of definitions"),
        (f"publish q {NO_NODE}", 1, "standard input is too large for a message"),
        (f"mqtt publish a/b {NO_NODE}", 1, "standard input is too large for a message"),
        (f"definitions import {NO_NODE}", 1, "does not begin like a file of definitions"),
        (f"mqtt import --acl /dev/zero {NO_NODE}", 1, "does not begin like a file of Mosquitto"),
    ],
)
def test_endless_input_gets_one_line(
    command: str, code: int, text: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert run_with_little_memory(command, Path("/dev/zero")) == code
    (line,) = capfd.readouterr().err.splitlines()
    assert text in line


def test_file_within_its_limit_that_exceeds_the_memory_gets_one_line(
    tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "definitions.json"
    file.write_bytes(b'{"queues": [' + b"[]," * 10_000_000 + b"[]]}")
    assert run_with_little_memory(f"definitions import {NO_NODE}", file) == 1
    (line,) = capfd.readouterr().err.splitlines()
    assert "out of memory" in line


@pytest.mark.parametrize(
    "text",
    [
        "name = " + "[" * 2000 + "]" * 2000,
        "name = " + "[" * 150 + "]" * 150,
        "name = " + "{a = " * 2000 + "1" + "}" * 2000,
        "name" + ".a" * 5000 + " = 1",
        "shards = " + "9" * 5000,
    ],
    ids=["lists", "fewer lists", "tables", "key", "number"],
)
def test_settings_beyond_the_parser_are_refused(text: str, tmp_path: Path) -> None:
    (tmp_path / "warren.toml").write_text(text)
    with pytest.raises(ConfigError, match=r"nested deeper than 100 levels|too many digits"):
        load(tmp_path / "warren.toml", {})


def test_limit_is_exact_for_files_and_pipes(tmp_path: Path) -> None:
    file, most = tmp_path / "secret", b"x" * SECRET.bytes_max
    file.write_bytes(most)
    assert read_bytes(file, SECRET) == read_stream(io.BytesIO(most), "it", SECRET) == most
    file.write_bytes(most + b"x")
    with pytest.raises(TextError, match="too large"):
        read_bytes(file, SECRET)
    with pytest.raises(TextError, match="too large"):
        read_stream(io.BytesIO(most + b"x"), "it", SECRET)


@pytest.mark.parametrize(
    ("kind", "encoding"),
    [(MOSQUITTO, "utf-8"), *[(DEFINITIONS, each) for each in ("utf-8-sig", "utf-16", "utf-32", "utf-32-be")]],
)
def test_long_file_of_the_right_kind_is_read(kind: FileKind, encoding: str) -> None:
    raw = ('\n{"a": "' + "x" * CHUNK_BYTES + '"}').encode(encoding)
    assert read_stream(io.BytesIO(raw), "it", kind) == raw
