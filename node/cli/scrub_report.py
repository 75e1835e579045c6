"""Puts the scrub of a node into words, for `warren disks` and `warren status`."""

import time

from node.cli.output import Item
from node.cli.times import format_span


def describe_scrub(scrub: Item) -> str:
    last = "no scrub has ended yet"
    if scrub["ended_ms"] is not None:
        last = f"the last scrub ended {format_span(max(0, int(time.time() - scrub['ended_ms'] / 1000)))} ago"
    if scrub["state"] == "idle":
        return last if scrub["ended_ms"] is None else f"{last}, and found {scrub['outcome']}"
    return f"a scrub is at {scrub_percent(scrub)} %, and has found {scrub['outcome']}; {last}"


def scrub_percent(scrub: Item) -> int:
    """Stays below 100, because the store can grow during a pass."""
    return min(99, int(100 * scrub["checked_bytes"] / max(1, scrub["total_bytes"])))
