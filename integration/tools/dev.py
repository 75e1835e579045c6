"""Runs the installed `warren dev` in the background, and other commands beside it."""

import contextlib
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pika
from pika.adapters.thread_safe_connection import Channel

from integration import fork_server
from integration.harness import ANSWER_S_MAX, READY_S_MAX

WARREN = Path(sys.executable).parent / "warren"


def wait_until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + READY_S_MAX
    while not condition():
        assert time.monotonic() < deadline, what
        time.sleep(0.05)


class Dev:
    """A running `warren dev` on ports of its own."""

    def __init__(self, home: Path, base: int) -> None:
        self.home = home
        self.base = base
        self.output = home.with_suffix(".out")
        self._process: subprocess.Popen[bytes] | None = None

    def start(self, *options: str) -> None:
        ports = [
            "--amqp-port",
            self.base,
            "--http-port",
            self.base + 1000,
            "--cluster-port",
            self.base + 2000,
        ]
        with self.output.open("wb") as output:
            self._process = subprocess.Popen(
                [str(WARREN), "dev", "--data", str(self.home), *map(str, ports), *options],
                stdout=output,
                stderr=output,
            )
        wait_until(lambda: re.search(r"(?m)^ready", self.text()) is not None, "not ready")

    def text(self) -> str:
        return self.output.read_text()

    def end(self, number: signal.Signals) -> int:
        assert self._process is not None
        self._process.send_signal(number)
        return self._process.wait(ANSWER_S_MAX)

    def pid(self, name: str) -> int:
        return int((self.home / name / "warren.pid").read_text())

    def pids(self) -> list[int]:
        return [self.pid(name) for name in ("n1", "n2", "n3")]

    @contextlib.contextmanager
    def channel(self, number: int) -> Iterator[Channel]:
        url = f"amqp://guest:guest@127.0.0.1:{self.base + number - 1}"
        with pika.Connection(pika.URLParameters(url)) as connection:
            yield connection.channel()


def is_gone(pid: int) -> bool:
    try:
        state = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
    except OSError:
        return True
    return state == "Z"


def run(*arguments: object) -> subprocess.CompletedProcess[str]:
    return fork_server.run(arguments, READY_S_MAX)
