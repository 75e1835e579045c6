"""The command line: each program runs the same commands against its own node. Exit codes and columns count."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from itertools import zip_longest
from typing import NamedTuple

from integration.differential.release.changes import Change, column_changes, json_changes
from integration.differential.release.programs import Pair
from integration.differential.release.size import Size
from integration.harness import ANSWER_S_MAX, HOST, PROGRAM, Node
from tests.compatibility.served import furnished

TABLES = (
    *(
        "status",
        "nodes",
        "queues",
        "queues show q",
        "exchanges",
        "bindings",
        "browse q",
        "connections",
        "channels",
    ),
    *("consumers", "users", "permissions", "topic-permissions", "vhosts", "limits", "policies", "logs"),
    *("mqtt sessions", "mqtt sessions device", "mqtt subscriptions", "mqtt retained"),
)
OTHERS = (
    *(
        "queues declare made",
        "publish made one",
        "publish made two",
        "get made",
        "purge made",
        "queues delete made",
    ),
    *(
        "queues show absent",
        "get absent",
        "users delete absent",
        "queues --columns name,messages",
        "unheard-of",
    ),
)
_HEADER = re.compile(r"[A-Z][A-Z0-9_./ ]+")
_MANY_COMMANDS = """
import contextlib, io, json, sys
results = []
for line in json.load(sys.stdin):
    sys.argv[1:], printed, code = line.split(), io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True), 0
    with contextlib.redirect_stdout(printed):
        try:
            exec({program!r})
        except SystemExit as end:
            code = end.code
    results.append((code, printed.buffer.getvalue().decode()))
print(json.dumps(results))
"""
"""In one process, because most of a command's time goes into its imports."""


class Printed(NamedTuple):
    code: int
    text: str

    @property
    def headers(self) -> list[list[str]]:
        return [re.split("  +", line) for line in self.text.splitlines() if _HEADER.fullmatch(line)]


def of_commands(pair: Pair, size: Size) -> Iterator[list[Change]]:
    lines = [*TABLES, *size.sample([*(f"{line} --json" for line in TABLES), *OTHERS])]
    with furnished(pair.release), furnished(pair.present):
        answers = [_run(node, lines) for node in pair]
    for line, release, present in zip(lines, *answers, strict=True):
        yield list(_changes(f"warren {line}", release, present))


def _changes(where: str, release: Printed, present: Printed) -> Iterator[Change]:
    if release.code != present.code:
        yield Change(f"{where} exit code", f"{release.code}", f"{present.code}")
    elif where.endswith("--json") and not release.code:
        yield from json_changes(
            f"{where} ", json.loads(release.text), json.loads(present.text), has_values=False
        )
    else:
        for old, new in zip_longest(release.headers, present.headers, fillvalue=[]):
            yield from column_changes(f"{where} columns", old, new)


def _run(node: Node, lines: list[str]) -> list[Printed]:
    present = "import runpy; runpy.run_module('node', run_name='__main__')"
    script = _MANY_COMMANDS.format(program=present if node.program == PROGRAM else node.program[1])
    given = json.dumps([f"{line} --url http://guest:guest@{HOST}:{node.http}" for line in lines])
    done = subprocess.run(
        [sys.executable, "-P", "-c", script],
        input=given,
        capture_output=True,
        text=True,
        timeout=len(lines) * ANSWER_S_MAX,
    )
    assert done.returncode == 0, done.stderr
    return [Printed(*each) for each in json.loads(done.stdout)]
