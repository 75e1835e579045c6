"""`warren disks`: the space that the stores take, and shrinking and scrubbing them."""

import argparse
import time
from itertools import chain
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group, add_name_completer
from node.cli.http_client import RequestError
from node.cli.listing import show_fields
from node.cli.moves import REPORT_S
from node.cli.output import Item, print_line, print_note
from node.cli.progress_line import ProgressLine
from node.cli.scrub_report import describe_scrub, scrub_percent

_SIZE_FIELDS = ("allocated", "used", "reclaimable")
_COLUMNS = {field.upper(): field for field in ("name", *_SIZE_FIELDS, "shrink", "error")}


def add_disks(commands: Commands) -> None:
    group = add_group(commands, "disks", _list, "list the sizes of the stores, or shrink or scrub them")
    shrink = add_command(group, "shrink", _shrink, "give unused space back to the file system", "n1")
    scrub = add_command(group, "scrub", _scrub, "verify and repair all stored data", "n1")
    for command in (shrink, scrub):
        names = command.add_argument("names", nargs="*", metavar="NAME", help="the nodes; by default all")
        add_name_completer(names, "members")
        command.add_argument("--no-wait", action="store_true", help="return once it has begun")


def _list(api: ApiClient, options: argparse.Namespace) -> None:
    rows = api.get("cluster", "disks")
    if not options.json:
        rows = [row | {size: _in_mib(row[f"{size}_bytes"]) for size in _SIZE_FIELDS} for row in rows]
    show_fields(options, rows, _COLUMNS, of="disks")


def _shrink(api: ApiClient, options: argparse.Namespace) -> None:
    names = [name for word in options.names for name in word.split(",")]
    rows = api.post("cluster", "disks", "shrink", body={"names": names})
    if options.no_wait:
        for row in rows:
            if not row["error"]:
                print_line(f"{row['name']} has begun: `warren disks` shows the progress")
    else:
        try:
            rows = _wait_for_shrinks(api, rows)
        except KeyboardInterrupt:
            print_note("the nodes go on: `warren disks` shows the progress")
            raise
    failures = [
        f"{row['name']} has not finished: {row['error'] or 'it has restarted, so run this again'}"
        for row in rows
        if row["error"] or row["shrink"] == "idle"
    ]
    if failures:
        raise RequestError("; ".join(failures))


def _wait_for_shrinks(api: ApiClient, begun: list[Item]) -> list[Item]:
    """Returns the last row of each node."""
    running, ended, due_s = {row["name"] for row in begun}, [], 0.0
    for rows in chain([begun], api.poll("cluster", "disks", report=print_note)):
        if is_due := time.monotonic() >= due_s:
            due_s = time.monotonic() + REPORT_S
        watched = [row for row in rows if row["name"] in running]
        for row in watched:
            text = f"{row['name']} has given back {_in_mib(row['released_bytes'])}"
            if row["shrink"] == "done":
                print_line(f"{text}, and its store now takes {_in_mib(row['allocated_bytes'])}")
            elif row["shrink"] == "running" and is_due:
                print_line(f"{text} of {_in_mib(row['released_bytes'] + row['reclaimable_bytes'])}")
        ended += [row for row in watched if row["shrink"] != "running"]
        if not (running := {row["name"] for row in watched if row["shrink"] == "running"}):
            break
    return ended


def _scrub(api: ApiClient, options: argparse.Namespace) -> None:
    names = [name for word in options.names for name in word.split(",")]
    rows = api.post("cluster", "disks", "scrub", body={"names": names})
    if options.no_wait:
        for row in rows:
            if not row["error"]:
                print_line(f"{row['name']} has begun: its `warren status` shows the progress")
    else:
        try:
            with ProgressLine() as progress:
                rows = _wait_for_scrubs(api, rows, progress)
        except KeyboardInterrupt:
            print_note("the nodes go on: run this again to see the progress")
            raise
    if failures := [f"{row['name']}: {why}" for row in rows if (why := row["error"] or row["damage"])]:
        raise RequestError("; ".join(failures))


def _wait_for_scrubs(api: ApiClient, begun: list[dict[str, Any]], progress: ProgressLine) -> list[Item]:
    """Returns the last row of each node."""
    running, ended = {row["name"]: 0 for row in begun}, []
    for rows in chain([begun], api.poll("cluster", "disks", "scrub", report=progress.note)):
        watched = [row for row in rows if row["name"] in running]
        for row in watched:
            if row["state"] == "idle" and row["ended_ms"] is None:
                row["error"] = "it has restarted or has a new store: see its log, and run this again"
            elif row["state"] == "idle":
                progress.erase()
                print_line(f"{row['name']}: {describe_scrub(row)}")
        ended += [row for row in watched if row["state"] != "running"]
        if not (running := {row["name"]: scrub_percent(row) for row in watched if row["state"] == "running"}):
            break
        progress.update("scrubbing: " + ", ".join(f"{name} {percent} %" for name, percent in running.items()))
    return ended


def _in_mib(size_bytes: int | None) -> str | None:
    return None if size_bytes is None else f"{size_bytes >> 20:,} MiB"
