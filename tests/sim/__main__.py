"""`python -m tests.sim`: run simulated clusters by workload and seed; see --help."""

import argparse
import gc
import multiprocessing
import signal
import sys
import time
import traceback
from collections import Counter
from collections.abc import Iterator, Sequence, Set
from functools import partial

from tests.sim import swarm
from tests.sim.known_failures import KNOWN_FAILURES, surprise
from tests.sim.run import Report
from tests.sim.trace import LINES_KEPT, digest, format_line
from tests.sim.workloads import MODES, WORKLOADS, Case

PROGRESS_SEEDS = 100
SEED_CPU_S_MAX = 600.0
"""A hundred times what a seed takes. A run that never ends would block its batch without a word."""
SUMMED = ("steps", "published", "confirmed", "delivered", "elections", "installs")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run what the command line says; 1 if a seed did not end as expected."""
    parser = _parser()
    asked = parser.parse_args(arguments)
    batches = [
        [Case(name, mode, seed) for seed in asked.seeds]
        for name in (WORKLOADS if "all" in asked.workload else asked.workload)
        for mode in WORKLOADS[name].modes
        if asked.mode in (mode, "both")
    ]
    if not batches:
        parser.error(f"the workload {asked.workload[0]} has no mode {asked.mode}")
    failed = [case for cases in batches for case in _run_batch(cases, asked.jobs, is_traced=asked.trace)]
    for case in failed:
        print(f"FAILED: python -m tests.sim {case} --trace")
    return 1 if failed else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.sim",
        description="Simulated clusters, by workload and seed.",
        epilog="workloads:\n" + "".join(f"  {name:<10}{each.about}\n" for name, each in WORKLOADS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--workload", nargs="+", choices=(*WORKLOADS, "all"), default=["swarm"], metavar="NAME"
    )
    parser.add_argument("--seeds", type=seeds, default="1", help="FIRST-LAST, or one seed")
    parser.add_argument("--mode", choices=(*MODES, "both"), default="both")
    parser.add_argument("--trace", action="store_true", help="print every event")
    parser.add_argument("--jobs", type=int, default=1, help="processes")
    return parser


def seeds(text: str) -> range:
    """Read "FIRST-LAST", or one seed. Raises ValueError."""
    first, _, last = text.partition("-")
    found = range(int(first), int(last or first) + 1)
    if not found:
        raise ValueError(text)
    return found


def _run_batch(cases: list[Case], processes: int, *, is_traced: bool) -> list[Case]:
    """Run the seeds of one workload and mode, and print what has happened in them. Returns the wrong ones."""
    title, begun_s = f"{cases[0].workload}, {cases[0].mode}", time.monotonic()
    acted: list[Set[str]] = []
    failed, totals = [], {kind: Counter[str]() for kind in ("totals", "faults", "seen")}
    reports = _reports(cases, processes, is_traced=is_traced)
    for done, (case, report) in enumerate(zip(cases, reports, strict=True), 1):
        wrong = surprise(case, report.failure)
        if is_traced or (wrong and report.failure):
            _print_trace(report, is_whole=is_traced)
        if wrong:
            failed.append(case)
            print(f"{title}, seed {case.seed}: {wrong}", flush=True)
        elif report.failure:
            print(f"{title}, seed {case.seed} fails as known: {KNOWN_FAILURES[case].cause}", flush=True)
        totals["totals"].update({name: getattr(report, name) for name in SUMMED})
        acted.append(report.features)
        totals["faults"].update(report.faults)
        totals["seen"].update(report.changes)
        if done % PROGRESS_SEEDS == 0 and done < len(cases):
            print(f"{title}: {done} of {len(cases)} seeds", file=sys.stderr)
    print(
        f"{title}: {len(cases)} seeds in {time.monotonic() - begun_s:.0f} s, {len(failed)} failed", flush=True
    )
    for kind, counts in totals.items():
        if +counts:
            print(f"  {kind}: " + ", ".join(f"{name} {count}" for name, count in sorted((+counts).items())))
    for line in swarm.coverage(acted) if any(acted) else ():
        print(f"  {line}")
    return failed


def _reports(cases: list[Case], processes: int, *, is_traced: bool) -> Iterator[Report]:
    run = partial(_run_case, keep_trace=is_traced)
    if processes == 1:
        yield from map(run, cases)
        return
    with multiprocessing.get_context("fork").Pool(processes) as pool:
        yield from pool.imap(run, cases)


class _Endless(BaseException):
    """It is no `Exception`, because the broker contains those and goes on."""


def _run_case(case: Case, *, keep_trace: bool) -> Report:
    def interrupt(*_: object) -> None:
        raise _Endless

    previous = signal.signal(signal.SIGVTALRM, interrupt)
    signal.setitimer(signal.ITIMER_VIRTUAL, SEED_CPU_S_MAX)
    try:
        return case.run(keep_trace=keep_trace)
    except _Endless:
        failure = f"endless: it has not ended after {SEED_CPU_S_MAX:g} s of processor time"
        return Report(case.seed, failure=failure, where=traceback.format_exc())
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, previous)


def _print_trace(report: Report, *, is_whole: bool) -> None:
    for line in report.trace if is_whole else report.trace[-LINES_KEPT:]:
        print(format_line(line))
    print(report.where, end="")
    if is_whole:
        print(f"trace {digest(report.trace)}")


if __name__ == "__main__":
    gc.freeze()
    gc.set_threshold(50_000)  # a run has few cycles to collect
    sys.exit(main())
