"""python -m bench.counts: the functions that a single message calls most often."""

import argparse
import sys

from bench.clusters import ClusterError
from bench.counts.measure import IDLE, calls_by_function
from bench.machine import ROOT
from bench.tables import number, plain
from bench.workload import Plan


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m bench.counts", description="function calls for each message"
    )
    parser.add_argument("--top", type=int, default=60, help="how many functions to list (60)")
    top = parser.parse_args().top
    series = calls_by_function(Plan(1, 2.0, 0.5))
    if series.error is not None:
        raise ClusterError(series.error)
    calls = {name: count for name, count in series.runs[0].items() if not name.startswith(IDLE)}
    most = sorted(calls, key=lambda name: -calls[name])[:top]
    rows = [
        [number(calls[name]), name.removeprefix(f"{ROOT}/").rpartition("site-packages/")[2]] for name in most
    ]
    print(plain([[number(sum(calls.values())), "calls for each message on three nodes"], *rows]))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except ClusterError as error:
        sys.exit(f"bench: {error}")
