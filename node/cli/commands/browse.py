"""`warren browse`: list the messages of a queue without consuming or marking them."""

import argparse
import time
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_json, add_name_completer, count, parse_offset
from node.cli.listing import show
from node.cli.output import Item, print_note
from node.cli.quantities import duration_s
from node.cli.times import TIME_HELP, format_span, parse_time_ms

PREVIEW_BYTES = 60
"""So much of a message is in the table."""
PAGE_SIZE_MAX = 500
"""Messages that the API shows at once."""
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
    browse.add_argument(
        "--known-as", metavar="ID", help="only messages with this message, correlation or trace id"
    )
    add_filters(browse, "retained")
    add_json(browse)


def add_filters(parser: argparse.ArgumentParser, *more_states: str) -> None:
    """Add the options that select messages of a queue."""
    parser.add_argument(
        "--id",
        action="append",
        help="a message, as the first column of warren browse names it; may be repeated",
    )
    parser.add_argument(
        "--state",
        choices=("ready", "unacked", "delayed", "held", *more_states),
        help="only messages in this state; held is the old name of unacked",
    )
    parser.add_argument("--key", metavar="KEY", help="only messages with this routing key")
    exchange = parser.add_argument(
        "--exchange", metavar="NAME", help="only messages that came by this exchange"
    )
    add_name_completer(exchange, "exchanges")
    parser.add_argument(
        "--header", metavar="NAME[=VALUE]", help="only messages that have this header, or this value of it"
    )
    parser.add_argument("--text", help="only messages with this text in them")
    parser.add_argument(
        "--older",
        type=duration_s,
        metavar="DURATION",
        help="only messages that came so long ago, such as 10min, or before",
    )
    parser.add_argument(
        "--newer", type=duration_s, metavar="DURATION", help="only messages that came since then"
    )


def filters_of(options: argparse.Namespace) -> dict[str, str]:
    """The filters that the user has set, as parameters of the API."""
    filters = {
        "state": "held" if options.state == "unacked" else options.state,  # nodes of all releases know "held"
        "routing_key": options.key,
        "exchange": options.exchange,
        "header": options.header,
        "text": options.text,
        "age_s_min": options.older,
        "age_s_max": options.newer,
    }
    return {name: str(value) for name, value in filters.items() if value is not None}


def _browse(api: ApiClient, options: argparse.Namespace) -> None:
    query = filters_of(options)
    starts = {"position": options.position, "offset": options.offset, "since_ms": options.since}
    starts["known_as"] = options.known_as
    query |= {name: str(value) for name, value in starts.items() if value is not None}
    if options.id:
        query["ids"] = ",".join(options.id)
    if not options.json:
        query["truncate"] = str(PREVIEW_BYTES)
    messages: list[dict[str, Any]] = []
    cursor: str | None = ""
    unreadable = 0
    while cursor is not None and len(messages) < options.count:
        query["count"] = str(min(options.count - len(messages), PAGE_SIZE_MAX))
        page = api.get("queues", options.vhost or "/", options.queue, "messages", **query, **{"from": cursor})
        messages += page["messages"]
        cursor, unreadable = page["next"], unreadable + page["unreadable"]
    show(options, messages, _COLUMNS, of="messages", derived=_derived_columns)
    if unreadable:
        print_note(f"{unreadable} messages cannot be read now")
    if cursor is not None:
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
