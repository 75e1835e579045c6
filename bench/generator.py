"""Builds the load generator in C at first use, and runs its jobs."""

import contextlib
import hashlib
import json
import os
import select
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, cast

from bench.histogram import Histogram

SOURCES = Path(__file__).parent / "load"
BUILT = Path(__file__).parent.parent / "build" / "bench"
FLAGS = ("-O2", "-std=gnu23", "-Wall", "-Wextra", "-pthread")
TLS_FLAGS = ("-DWITH_TLS", "-lssl", "-lcrypto")
"""On Debian, these need the package libssl-dev."""
RATE_TOLERANCE = 0.1
SESSION_RUN_S_MAX = 180

Settings = dict[str, str | int | float]
Figures = dict[str, float]
"""What one run of a job measured: rates in 1/s, times in ms, counts."""
RATIOS = {"p99_growth": ("last_p99_ms", "first_p99_ms"), "idle_trips": ("idle_max_ms", "trip_max_ms")}
"""Figures that are made of two others: how latency develops, and the longest wait of a worker in round trips."""


class LoadError(Exception):
    """The load generator could not be built, or a job failed: one line."""


def build(*, has_tls: bool = False) -> Path:
    """The program, recompiled only when a source has changed."""
    files = sorted([*SOURCES.glob("*.c"), *SOURCES.glob("*.h")])
    digest = hashlib.sha256(b"\0".join(file.read_bytes() for file in files)).hexdigest()[:12]
    program = BUILT / f"load-{'tls-' if has_tls else ''}{digest}"
    if program.exists():
        return program
    compiler = shutil.which("cc") or shutil.which("gcc") or shutil.which("clang")
    if compiler is None:
        raise LoadError("the load generator needs a C compiler: on Debian, apt-get install gcc libc6-dev")
    BUILT.mkdir(parents=True, exist_ok=True)
    unfinished = program.with_suffix(f".{os.getpid()}")  # another process may build it at the same time
    command = [compiler, *FLAGS, "-o", str(unfinished), *[str(file) for file in files if file.suffix == ".c"]]
    if has_tls:
        command += TLS_FLAGS
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise LoadError(f"cannot compile the load generator: {done.stderr.strip()[:400]}")
    unfinished.rename(program)
    return program


def arguments(job: str, hosts: list[str], settings: Settings) -> list[str]:
    """The command line of a job."""
    return [
        str(build(has_tls=bool(settings.get("tls")))),
        job,
        f"hosts={','.join(hosts)}",
        *[f"{key}={value}" for key, value in settings.items()],
    ]


def watching(pids: list[int]) -> Settings:
    """The setting with which a job reports the CPU time of these processes."""
    return {"pids": ",".join(map(str, pids))}


def run(job: str, hosts: list[str], settings: Settings, *, timeout_s: float = 600.0) -> Figures:
    """Run a job to its end.

    Raises:
        LoadError: with the load generator's error message.
    """
    command = arguments(job, hosts, settings)
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False)
    except subprocess.TimeoutExpired:
        raise LoadError(f"{job}: not done after {timeout_s:.0f} s") from None
    if done.returncode != 0:
        raise LoadError(f"{job}: {done.stderr.strip() or f'ended with {done.returncode}'}")
    return figures(json.loads(done.stdout))


def run_within(
    conditions: contextlib.AbstractContextManager[None], job: str, hosts: list[str], settings: Settings
) -> Figures:
    """Run `traffic` or `mqtt`, with its warm-up and its measurement inside of `conditions`.

    Raises:
        LoadError: with the load generator's error message.
    """
    command, pipe = arguments(job, hosts, {**settings, "cued": 1}), subprocess.PIPE
    with subprocess.Popen(command, bufsize=0, stdin=pipe, stdout=pipe, stderr=pipe) as process:
        assert process.stdin is not None
        try:
            _await_word(process, job, "connected")
            with conditions:
                process.stdin.write(b"\n")
                _await_word(process, job, "measured")
            report, errors = process.communicate(timeout=SESSION_RUN_S_MAX)
        except subprocess.TimeoutExpired:
            raise LoadError(f"{job}: not done after {SESSION_RUN_S_MAX} s") from None
        finally:
            process.kill()
    if process.returncode != 0:
        why = errors.decode(errors="replace").strip()
        raise LoadError(f"{job}: {why or f'ended with {process.returncode}'}")
    return figures(json.loads(report))


def _await_word(process: subprocess.Popen[bytes], job: str, word: str) -> None:
    assert process.stderr is not None
    if not select.select([process.stderr], [], [], SESSION_RUN_S_MAX)[0]:
        raise LoadError(f"{job}: not {word} after {SESSION_RUN_S_MAX} s")
    if (line := process.stderr.readline().decode(errors="replace").strip()) != word:
        raise LoadError(f"{job}: {line or f'ended before it had {word}'}")


@contextlib.contextmanager
def background_traffic(hosts: list[str], settings: Settings) -> Iterator[Figures]:
    """Run traffic for as long as the block takes; it begins when the warm-up is over.

    Yields:
        its figures, which are empty until the block has ended.

    Raises:
        LoadError: if it fails, loses messages, or does not keep to its `rate`.
    """
    command = arguments("traffic", hosts, {**settings, "until_eof": 1})
    result: Figures = {}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
        assert process.stderr is not None
        first_line = process.stderr.readline()
        try:
            if first_line == "measuring\n":
                yield result
        finally:
            report, errors = process.communicate()
    if process.returncode != 0:
        raise LoadError(f"traffic: {(errors or first_line).strip() or f'ended with {process.returncode}'}")
    result.update(figures(json.loads(report)))
    check_complete(result)
    wanted = float(settings.get("rate", result["rate"]))
    if abs(result["rate"] - wanted) > RATE_TOLERANCE * wanted:
        raise LoadError(f"traffic: {result['rate']:,.0f} messages a second instead of {wanted:,.0f}")


@contextlib.contextmanager
def session(hosts: list[str], settings: Settings) -> Iterator[Callable[[Settings], Figures]]:
    """Clients that stay connected for as long as the block takes.

    Yields:
        a function that runs traffic with another `rate`, `count`, `seconds` or `warmup`, or raises LoadError.
    """
    pipe = subprocess.PIPE
    with subprocess.Popen(
        arguments("session", hosts, settings), bufsize=0, stdin=pipe, stdout=pipe, stderr=pipe
    ) as process:

        def run_traffic(changes: Settings) -> Figures:
            assert process.stdin is not None and process.stdout is not None and process.stderr is not None
            with contextlib.suppress(BrokenPipeError):  # it has ended, and has said why
                process.stdin.write(
                    " ".join(f"{key}={value}" for key, value in changes.items()).encode() + b"\n"
                )
            if not select.select([process.stdout], [], [], SESSION_RUN_S_MAX)[0]:
                process.kill()
            report = process.stdout.readline()
            if not report.endswith(b"\n"):
                why = process.stderr.read().decode(errors="replace").strip()
                raise LoadError(f"session: {why or f'no report within {SESSION_RUN_S_MAX} s'}")
            return figures(json.loads(report))

        try:
            yield run_traffic
        finally:
            process.kill()


def check_complete(traffic: Figures) -> None:
    """Raises LoadError unless all that was published has been consumed."""
    if traffic["missing"] > 0:
        raise LoadError(f"traffic: {traffic['missing']:,.0f} messages were not consumed")


def figures(report: dict[str, Any]) -> Figures:
    """Read the report of a job: percentiles in place of histograms."""
    result: Figures = {}
    for key, value in report.items():
        if not isinstance(value, list):
            result[key] = float(value)
            continue
        histogram = Histogram(cast("list[tuple[int, int]]", value))
        prefix = "" if key == "latency" else f"{key.removesuffix('_latency')}_"
        for name, share in (("p50", 0.5), ("p99", 0.99), ("max", 1.0)):
            figure = histogram.percentile_ms(share)
            if figure is not None:
                result[f"{prefix}{name}_ms"] = figure
    for name, (above, below) in RATIOS.items():
        if above in result and below in result:
            result[name] = result[above] / result[below]
    result.setdefault(
        "rate", result["consume_rate"] if result.get("consumed") else result.get("confirm_rate", 0.0)
    )
    return result
