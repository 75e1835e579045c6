"""`warren browse`: list the messages of a queue without consuming or marking them."""

import argparse
import time

from node.cli.api_client import ApiClient, without_unset
from node.cli.arguments import Commands, add_command, add_json, count, parse_offset
from node.cli.listing import show
from node.cli.output import Item, print_note
from node.cli.selection import Reading, add_filters, filters_of
from node.cli.times import TIME_HELP, format_span, parse_time_ms

PREVIEW_BYTES = 60
"""So much of a message is in the table."""
_COLUMNS = {
    "ID": "id",
    "STATE": "state",
    "AGE": "age",
    "EXCHANGE": "exchange",
    "KEY": "routing_key",
    "BYTES": "payload_bytes",
    "MESSAGE": "payload",
}


def add_browse(commands: Commands) -> None:
    browse = add_command(
        commands, "browse", _browse, "list the messages of a queue without consuming or marking them",
        "orders --header customer=anna", of="queue",
    )  # fmt: skip
    browse.add_argument("--count", type=count, default=20, help="how many at most (20)")
    browse.add_argument(
        "--position", type=count, help="begin at this ready message; 1 is the next one that a consumer gets"
    )
    browse.add_argument("--offset", type=parse_offset, help="begin at this offset of a stream")
    browse.add_argument(
        "--since",
        type=parse_time_ms,
        metavar="TIME",
        help=f"where to begin in a stream or in retained messages: {TIME_HELP}",
    )
    add_filters(browse, "retained")
    add_json(browse)


def _browse(api: ApiClient, options: argparse.Namespace) -> None:
    starts = {"position": options.position, "offset": options.offset, "since_ms": options.since}
    query = filters_of(options) | without_unset(starts)
    if not options.json:
        query["truncate"] = str(PREVIEW_BYTES)
    reading = Reading(api, options, query, options.count)
    messages = [message for page in reading.pages() for message in page]
    show(options, messages, _COLUMNS, of="messages", derived=_derived_columns)
    if reading.unreadable:
        print_note(f"{reading.unreadable} messages cannot be read now")
    if reading.has_more:
        print_note("there are more: see --count")


def _derived_columns(message: Item) -> Item:
    return {
        "state": _state(message),
        "age": format_span(message["age_ms"] // 1000),
        "payload": message.get("amqp10", {}).get("body", message["payload"]),
    }


def _state(message: Item) -> str:
    """A delayed message also shows how long it has to wait."""
    state: str = "unacked" if message["state"] == "held" else message["state"]
    if "deliver_at_ms" not in message:
        return state
    return f"{state} {format_span(max(message['deliver_at_ms'] // 1000 - int(time.time()), 0))}"
