"""Running the programs under examples/, as their READMEs say."""

import contextlib
import json
import os
import queue
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pika
import pytest

from integration.harness import ANSWER_S_MAX, HOST, exclusively, wait_for

EXAMPLES = Path(__file__).parents[2] / "examples"
LANGUAGES = ("py", "js")
crossed = pytest.mark.parametrize(("source", "target"), [("py", "js"), ("js", "py")])
"""Every program runs, and each language talks to the other."""


def install_modules() -> None:
    """Install the JavaScript libraries once, as examples/README.md says."""
    with exclusively(EXAMPLES):
        # npm makes the folders first, and writes its record last.
        wanted = (*json.loads((EXAMPLES / "package.json").read_text())["dependencies"], ".package-lock.json")
        if not all((EXAMPLES / "node_modules" / name).exists() for name in wanted):
            assert shutil.which("npm"), "npm is not installed"
            subprocess.run(["npm", "ci", "--no-audit", "--no-fund"], cwd=EXAMPLES, check=True, timeout=300)


def command(program: str, *arguments: str) -> list[str]:
    """How to start a program, by its path under examples/."""
    return [sys.executable if program.endswith(".py") else "node", str(EXAMPLES / program), *arguments]


def environment(url: str) -> dict[str, str]:
    """Where a program connects; it fails if it uses what its client library advises against."""
    return {**os.environ, "AMQP_URL": url, "PYTHONWARNINGS": "error::DeprecationWarning"}


def run(url: str, program: str, *arguments: str) -> str:
    """Run a program that ends; returns its output."""
    result = subprocess.run(
        command(program, *arguments),
        env=environment(url),
        capture_output=True,
        text=True,
        timeout=ANSWER_S_MAX,
    )
    assert result.returncode == 0, result.stderr
    return result.stdout.strip()


def delete_queues(url: str, *names: str) -> None:
    """With what the programs of earlier tests did not get to ack, and with consumers whose end is not noticed yet."""
    with pika.Connection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        for name in names:
            channel.queue_delete(name)


def twice(url: str, *queues: str) -> Iterator[None]:
    """Two runs of an example. The second finds all that the first has left, once its consumers are gone."""
    yield
    with pika.Connection(pika.URLParameters(url)) as connection:
        declare = partial(connection.channel().queue_declare, passive=True)
        assert wait_for(lambda: not any(declare(name).method.consumer_count for name in queues), ANSWER_S_MAX)
    yield


@contextlib.contextmanager
def served(directory: Path) -> Iterator[str]:
    with ThreadingHTTPServer((HOST, 0), partial(SimpleHTTPRequestHandler, directory=directory)) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://{HOST}:{server.server_port}"
        finally:
            server.shutdown()


class Watched:
    """A program that runs until it is ended, and the lines that it prints."""

    def __init__(self, url: str, program: str, *arguments: str) -> None:
        self._process = subprocess.Popen(
            command(program, *arguments),
            env=environment(url),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.pid = self._process.pid
        self._lines: queue.Queue[str] = queue.Queue()
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()
        self.first = self.line()

    def __enter__(self) -> Watched:
        return self

    def __exit__(self, *_: object) -> None:
        wait_for(self._is_idle, ANSWER_S_MAX, every_s=0.005)  # a program acks just after it has printed
        self._process.terminate()
        self._process.wait(ANSWER_S_MAX)
        self._reader.join(ANSWER_S_MAX)
        assert self._process.stdout is not None
        self._process.stdout.close()

    def _is_idle(self) -> bool:
        """The main thread also sleeps while it waits for another thread, so it is asked before and after those."""
        if self._process.poll() is not None:
            return True
        main = Path(f"/proc/{self.pid}/stat")
        files = (main, *main.parent.glob("task/*/stat"), main)
        return all(file.read_text().rpartition(")")[2].split()[0] not in "RD" for file in files)

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self._lines.put(line.rstrip("\n"))

    def line(self) -> str:
        """The next line, once it is there."""
        return self._lines.get(timeout=ANSWER_S_MAX)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def is_silent(self, for_s: float = 0.1) -> bool:
        """Whether nothing more comes."""
        time.sleep(for_s)
        return self._lines.empty()
