"""What the programs of the Python frameworks share. test_frameworks.py describes their input and output."""

import os
import sys
import threading
from collections.abc import Callable
from typing import Any

URLS = [f"amqp://guest:guest@127.0.0.1:{port}" for port in os.environ["PORTS"].split(",")]
fixed = threading.Event()


class Poison(Exception):
    pass


class Transient(Exception):
    pass


def load_recipe() -> dict[str, Any]:
    """Run the code that the guide has for this framework, and return its names."""
    exec(os.environ["RECIPE"], names := {})
    return names


def serve(publish: Callable[[int], object]) -> None:
    for line in sys.stdin:
        if line == "fixed\n":
            fixed.set()
        else:
            publish(int(line))
            report("confirmed", int(line))


def work(job: int, attempt: int) -> None:
    if attempt == 1 and job % 10 == 0 and not fixed.is_set():
        raise Poison
    if attempt < 2:
        raise Transient
    report("done", job)


def report(event: str, job: int) -> None:
    os.write(1, f"{event}: {job}\n".encode())  # in one piece, and past Celery's capture of sys.stdout
