"""A file that is too large or too deep gets one line, from a command that has little memory."""

import io
import subprocess
import sys
from pathlib import Path

import pytest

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

ROOT = Path(__file__).parents[2]
NO_NODE = "--url=http://guest:guest@127.0.0.1:1"
"""Each command fails at its file, before it would connect."""


def run_with_little_memory(command: str, stdin: Path) -> subprocess.CompletedProcess[str]:
    with stdin.open("rb") as stream:
        return subprocess.run(
            ["prlimit", f"--data={256 << 20}", sys.executable, "-m", "node", *command.split()],
            cwd=ROOT,
            stdin=stream,
            capture_output=True,
            text=True,
        )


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
def test_endless_input_gets_one_line(command: str, code: int, text: str) -> None:
    done = run_with_little_memory(command, Path("/dev/zero"))
    assert (done.returncode, done.stderr.count("\n")) == (code, 1), done.stderr
    assert text in done.stderr


def test_file_within_its_limit_that_exceeds_the_memory_gets_one_line(tmp_path: Path) -> None:
    file = tmp_path / "definitions.json"
    file.write_bytes(b'{"queues": [' + b"[]," * 10_000_000 + b"[]]}")
    done = run_with_little_memory(f"definitions import {NO_NODE}", file)
    assert (done.returncode, done.stderr.count("\n")) == (1, 1), done.stderr
    assert "out of memory" in done.stderr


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
