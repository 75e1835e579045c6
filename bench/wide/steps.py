"""Waits for the end of a long step, and shows its progress."""

import sys
import time
from collections.abc import Callable

from bench.generator import LoadError

STEP_S_MAX = 900
REPORT_S = 15


def wait_for(
    what: str, count: Callable[[], int], goal: int, *, pause_s: float = 0.005, limit_s: float = STEP_S_MAX
) -> float:
    """Returns the seconds until `count` is at its goal."""
    began_s = reported_s = time.monotonic()
    while (reached := count()) != goal:
        now_s = time.monotonic()
        if now_s - began_s > limit_s:
            raise LoadError(f"{reached:,} of {goal:,} {what} after {limit_s} s")
        if now_s - reported_s > REPORT_S:
            reported_s = now_s
            print(f"      {reached:,} of {goal:,} {what}", file=sys.stderr, flush=True)
        time.sleep(pause_s)
    return time.monotonic() - began_s
