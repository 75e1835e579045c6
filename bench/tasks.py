"""Celery as people start it: a worker with its default settings, and a client that sends empty tasks to it.

The worker is a process of its own that imports this module; WARREN_BENCH_BROKER tells it where the broker is.
"""

import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from celery import Celery
from kombu import pools

from bench.generator import Figures, LoadError, Settings
from bench.machine import ROOT

QUEUE = "bench-celery"
WAIT_S_MAX = 120.0
STOP_S_MAX = 20.0


def make_app(broker: str) -> Celery:
    """An application without any settings but the name of its queue."""
    application = Celery("bench", broker=broker)
    application.conf.task_default_queue = QUEUE
    return application


app = make_app(os.environ.get("WARREN_BENCH_BROKER", "amqp://"))


@app.task
def noop() -> None:
    """An empty task: only its transport costs time."""


@app.task
def write_time(file: str) -> None:
    unfinished = Path(f"{file}.new")
    unfinished.write_text(str(time.monotonic()))
    unfinished.rename(file)


def run(hosts: list[str], settings: Settings) -> Figures:
    """Send `count` tasks to one worker; how many are sent and done in a second.

    Tasks begin in their order, so when the last one runs, all are done but those in flight in the other
    processes of the worker.
    """
    count = int(settings["count"])
    broker = f"amqp://guest:guest@{hosts[0]}//"
    client = make_app(broker)
    with tempfile.TemporaryDirectory() as folder, _worker(broker, Path(folder) / "log") as worker:
        ready, end = Path(folder) / "ready", Path(folder) / "end"
        client.send_task(write_time.name, [str(ready)])
        _wait_for_time(ready, worker)
        began = time.monotonic()
        for _ in range(count):
            client.send_task(noop.name)
        sent = time.monotonic()
        client.send_task(write_time.name, [str(end)])
        done = _wait_for_time(end, worker)
    _clean(client)
    return {"done": float(count), "publish_rate": count / (sent - began), "rate": count / (done - began)}


@contextmanager
def _worker(broker: str, log: Path) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("wb") as output:
        process = subprocess.Popen(
            [sys.executable, "-m", "celery", "-A", __name__, "worker"],
            cwd=ROOT,
            env={**os.environ, "WARREN_BENCH_BROKER": broker},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        yield process
    except LoadError as error:
        raise LoadError(f"{error}: {log.read_text(errors='replace').strip()[-300:]}") from None
    finally:
        process.terminate()
        try:
            process.wait(STOP_S_MAX)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def _wait_for_time(file: Path, worker: subprocess.Popen[bytes]) -> float:
    """Wait until a task has written its time."""
    deadline = time.monotonic() + WAIT_S_MAX
    while not file.exists():
        if worker.poll() is not None or time.monotonic() > deadline:
            raise LoadError("celery: the worker did not do its tasks")
        time.sleep(0.01)
    return float(file.read_text())


def _clean(client: Celery) -> None:
    """Delete what Celery has declared under our name."""
    with client.connection_for_write() as connection:
        queue = client.amqp.queues[QUEUE](connection)
        queue.delete()
        queue.exchange.delete()
    pools.reset()  # the pools cache declarations
