"""Runs a worker of the Celery application in celery_tasks.py."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from integration.harness import READY_S_MAX, wait_for

MODULE = "integration.clients.celery_tasks"
ROOT = Path(__file__).parents[2]


@contextmanager
def worker(
    brokers: str, name: str, log: Path, *, queues: str = "classic"
) -> Iterator[subprocess.Popen[bytes]]:
    """One worker process that does one task at a time in its own thread."""
    environment = {**os.environ, "WARREN_CELERY_BROKERS": brokers, "WARREN_CELERY_QUEUES": queues}
    with log.open("wb") as output:
        process = subprocess.Popen(
            [
                sys.executable, "-m", "celery", "-A", MODULE, "worker", "-n", f"{name}@host",
                "--pool", "solo", "--loglevel", "INFO",
            ],
            cwd=ROOT, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
        )  # fmt: skip
    try:
        ready = wait_for(lambda: b" ready." in log.read_bytes() or process.poll() is not None, READY_S_MAX)
        assert ready and process.poll() is None, log.read_text()
        yield process
    finally:
        process.kill()
        process.wait()
