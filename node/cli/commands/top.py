"""`warren top`: a live view of the busiest queues in the terminal."""

import argparse
import curses
import sys
from collections.abc import Sequence

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command
from node.cli.http_client import RequestError
from node.cli.output import Item, format_cell, get_dotted_field, printable, shorten, terminal_columns
lazy from node.cli.table_layout import align

REFRESH_MS = 2000
HEAD_LINES = 5
QUEUES_MAX = 500
"""The API gives no longer page."""
SORT_BY_HOTKEY = {
    "r": ("rate", "message_stats.publish_details.rate"),
    "m": ("messages", "messages"),
    "u": ("unacked", "messages_unacknowledged"),
    "n": ("name", "name"),
}
NUMBERS_COLUMNS = 64
"""What the columns behind the name of a queue usually take."""
NAME_COLUMNS_MIN = 20
_COLUMNS = {
    "QUEUE": "name",
    "VHOST": "vhost",
    "READY": "messages_ready",
    "UNACKED": "messages_unacknowledged",
    "CONSUMERS": "consumers",
    "IN/S": "message_stats.publish_details.rate",
    "OUT/S": "message_stats.deliver_get_details.rate",
    "TYPE": "type",
}


def add_top(commands: Commands) -> None:
    add_command(commands, "top", _top, "watch messages and rates, busiest queues first")


def _top(api: ApiClient, _options: argparse.Namespace) -> None:
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        raise RequestError("top needs a terminal: see warren queues --json")
    _fetch(api, "r", 1)  # before the screen changes, so that an error stays visible
    curses.wrapper(_watch, api)


def _watch(screen: curses.window, api: ApiClient) -> None:
    curses.use_default_colors()
    curses.curs_set(0)
    api.is_patient = False  # its line of progress would garble the screen
    screen.timeout(REFRESH_MS)
    key = "r"
    while True:
        height, width = screen.getmaxyx()
        try:
            lines = render(*_fetch(api, key, height - HEAD_LINES), key)
        except RequestError as error:
            # Old figures stay, with what is wrong above them: the node may be back in a moment.
            screen.addnstr(0, 0, printable(str(error)).ljust(width), width - 1, curses.A_REVERSE)
        else:
            screen.erase()
            for number, line in enumerate(lines[:height]):
                screen.addnstr(number, 0, line, width - 1, curses.A_BOLD if number == HEAD_LINES - 1 else 0)
        pressed = screen.getch()
        if pressed == ord("q"):
            return
        if 0 < pressed < 128 and chr(pressed) in SORT_BY_HOTKEY:
            key = chr(pressed)


def _fetch(api: ApiClient, key: str, lines: int) -> tuple[Item, Sequence[Item]]:
    """Get the totals and the first queues. The node sorts, so that ten thousand queues need not travel."""
    size = min(max(lines, 1), QUEUES_MAX)
    queues = api.get(
        "queues",
        page="1",
        page_size=str(size),
        sort=SORT_BY_HOTKEY[key][1],
        sort_reverse="false" if key == "n" else "true",
        columns=",".join(_COLUMNS.values()),
    )
    return api.get("overview"), queues["items"]


def render(overview: Item, queues: Sequence[Item], key: str) -> list[str]:
    """Write the lines of the screen; the header of the table is the last of the first `HEAD_LINES`."""
    totals = {
        name: format_cell(get_dotted_field(overview, f"object_totals.{name}"))
        for name in ("connections", "queues", "consumers")
    }
    rates = {
        name: format_cell(get_dotted_field(overview, f"message_stats.{field}_details.rate"))
        for name, field in (("in", "publish"), ("out", "deliver_get"), ("acked", "ack"))
    }
    ready, unacked = (
        format_cell(get_dotted_field(overview, f"queue_totals.messages_{name}"))
        for name in ("ready", "unacknowledged")
    )
    if shards := overview.get("unreachable_shards"):
        unacked += f" unacked, without the unreachable shards {format_cell(shards)}"
    else:
        unacked += " unacked"
    order = ", ".join(
        f"[{each}] {name}" if each == key else f"{each} {name}" for each, (name, _) in SORT_BY_HOTKEY.items()
    )
    return [
        printable(
            f"{overview.get('cluster_name')}: "
            + ", ".join(f"{count} {name}" for name, count in totals.items())
        ),
        f"messages: {ready} ready, {unacked}; a second: "
        + ", ".join(f"{rate} {name}" for name, rate in rates.items()),
        f"sorted by {order}; q ends",
        "",
        *align([list(_COLUMNS), *map(_row, queues)]),
    ]


def _row(queue: Item) -> list[str]:
    """A row has only one line here, and a long name must not push the numbers off the screen."""
    cells = [format_cell(get_dotted_field(queue, field)) for field in _COLUMNS.values()]
    name_columns = max(terminal_columns() - NUMBERS_COLUMNS, NAME_COLUMNS_MIN)
    return [shorten(cells[0], name_columns), *[shorten(cell, NAME_COLUMNS_MIN) for cell in cells[1:]]]
