"""`warren debug-bundle`: a zip file with what a bug report needs. The nodes leave out secrets and messages."""

import argparse
import io
import json
import os
import re
import stat
import time
import zipfile
from contextlib import closing
from pathlib import Path
from typing import Any
lazy import asyncio

import node
from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command
from node.cli.command_words import WordGuard
from node.cli.http_client import RequestError, Unavailable
from node.cli.output import format_count, print_line, print_note, printable
from node.cli.progress_line import ProgressLine
from node.fatal_errors import ConfigError
from node.storage import fsync
lazy from node.cli.status import fetch
lazy from node.management.bundle.words import filter_for

FILE_BYTES_MAX = 16 << 20
BUNDLE_BYTES_MAX = 128 << 20
"""Both before compression. A file that does not fit is reported as missing."""
PRIVATE_MODE = 0o600
STATUS_TIMEOUT_S = 10.0
INTRODUCTION = """\
A debug bundle of Warren, made by warren {version} at {time}.

cluster/ has the topology and the findings of `warren doctor`, and nodes/ a folder for each process.
It has names and addresses, but no secrets and no messages. *** stands for text that was left out.

"""


def add_debug_bundle(commands: Commands) -> None:
    text = "gather what a bug report needs, without secrets or messages"
    parser = add_command(commands, "debug-bundle", _debug_bundle, text, "warren-debug.zip")
    parser.add_argument("file", type=Path, metavar="FILE", help="the zip file to write")
    WordGuard("file").add_to(parser)


class _Bundle:
    """A zip file in memory."""

    def __init__(self) -> None:
        self._buffer = io.BytesIO()
        self._archive = zipfile.ZipFile(self._buffer, "w")
        self._size_bytes = 0
        self.missing: list[str] = []

    def add(self, name: str, content: Any) -> None:
        text = content if isinstance(content, str) else json.dumps(content, indent=1) + "\n"
        data = text.encode(errors="backslashreplace")
        if len(data) > FILE_BYTES_MAX or self._size_bytes + len(data) > BUNDLE_BYTES_MAX:
            self.missing.append(f"{name}: its {len(data):,} bytes do not fit")
        else:
            self._size_bytes += len(data)
            self._write(name, data)

    def finish(self) -> bytes:
        now = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime())
        lines = [f"Missing of {printable(each)}\n" for each in self.missing] or ["Nothing is missing.\n"]
        self._write(
            "README.txt", (INTRODUCTION.format(version=node.__version__, time=now) + "".join(lines)).encode()
        )
        self.close()
        return self._buffer.getvalue()

    def close(self) -> None:
        """An archive that is still open at exit may print a traceback."""
        self._archive.close()

    def _write(self, name: str, data: bytes) -> None:
        """No name that a server has sent may lead out of the folder in which somebody unpacks this."""
        entry = zipfile.ZipInfo(re.sub(r"[^\w./-]|\.(?=\.)", "_", name), time.localtime()[:6])
        entry.external_attr = (stat.S_IFREG | PRIVATE_MODE) << 16
        self._archive.writestr(entry, data, zipfile.ZIP_DEFLATED)


def _debug_bundle(api: ApiClient, options: argparse.Namespace) -> None:
    file: Path = options.file
    _check_target(file)
    with closing(_Bundle()) as bundle:
        try:
            names = api.get("debug", "nodes")["names"]
        except Unavailable as error:
            _gather_status(api, bundle, error)
        else:
            _gather_parts(api, bundle, names)
        data = bundle.finish()
    _write_privately(file, data)
    for each in bundle.missing:
        print_note(f"missing of {each}")
    state = (
        f"it lacks {format_count(len(bundle.missing), 'part')}" if bundle.missing else "nothing is missing"
    )
    print_line(f"wrote {file} ({-(-len(data) // 1024):,} KiB); {state}")


def _gather_parts(api: ApiClient, bundle: _Bundle, names: list[str]) -> None:
    parts, answered = [("cluster",), *(("nodes", name) for name in names)], 0
    with ProgressLine() as progress:
        for number, path in enumerate(parts, start=1):
            subject = "the cluster" if len(path) == 1 else path[-1]
            progress.show(printable(f"reading {subject} ({number} of {len(parts)})"))
            try:
                part = api.get("debug", *path)
            except RequestError as error:
                part = {"files": {}, "missing": [f"everything, because {error}"]}
            bundle.missing += [f"{subject}: {each}" for each in part["missing"]]
            answered += bool(part["files"])
            for name, content in part["files"].items():
                bundle.add("/".join([*path, name]), content)
    if not answered:
        raise RequestError(f"no bundle is written; missing of {bundle.missing[0]}")


def _gather_status(api: ApiClient, bundle: _Bundle, refusal: Unavailable) -> None:
    """Of a standby, or of a node that waits for its cluster. It has no API, but its status says why."""
    advice = "give the URL of any node that serves, which gathers from all others"
    try:
        status: Any = fetch(api.target, "/status?queues=0", timeout_s=STATUS_TIMEOUT_S)
    except RequestError:
        raise RequestError(f"no bundle is written, because {refusal}; {advice}") from None
    names = [each[field] for each in status["members"] for field in ("name", "address")]
    words = filter_for(
        [status["node"], status["cluster"], *names, *[each.rpartition(":")[0] for each in names]]
    )
    bundle.add(f"nodes/{status['node']}/status.json", asyncio.run(words.value(status)))
    why = "is of a standby" if status.get("standby") else "does not serve yet"
    bundle.missing.append(f"the cluster: all but the status of {status['node']}, which {why}; {advice}")


def _check_target(file: Path) -> None:
    """The new file takes the place of the old one, which must not happen to a link or a device."""
    if file.is_symlink() or (file.exists() and not file.is_file()):
        raise ConfigError(printable(f"{file} is no regular file: name one, such as warren-debug.zip"))
    if not (file.parent.is_dir() and os.access(file.parent, os.W_OK | os.X_OK)):
        raise ConfigError(
            printable(f"cannot write in {file.parent}: choose a directory that exists and is yours")
        )


def _write_privately(file: Path, data: bytes) -> None:
    temporary = file.with_name(f".warren-debug-{os.getpid()}")
    try:
        fsync.write(file, data, mode=PRIVATE_MODE, temporary=temporary)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(file)) from None
    finally:
        temporary.unlink(missing_ok=True)  # after Ctrl-C
