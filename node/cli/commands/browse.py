"""`warren browse`: list the messages of a queue without consuming or marking them."""

import argparse
import time
from base64 import b64decode, b64encode
from collections.abc import Iterator
from typing import Any

from node.cli.api_client import ApiClient, without_unset
from node.cli.arguments import Commands, add_command, add_json, count, parse_offset
from node.cli.http_client import NotFound
from node.cli.listing import show
from node.cli.output import Item, print_note
from node.cli.selection import Reading, add_filters, filters_of
from node.cli.times import TIME_HELP, format_span, parse_time_ms

PREVIEW_BYTES = 60
"""So much of a message is in the table."""
_LONG_AMQP10_STRING = b"\x00\x53\x77\xb1"
_LONG_AMQP10_STRING_AT = 8
"""How a body begins that is a long string of AMQP 1.0, and where the text follows its size."""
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
    add_starts(browse)
    add_filters(browse, "retained")
    add_json(browse)


def add_starts(parser: argparse.ArgumentParser) -> None:
    """Add the options that say where a reading begins."""
    parser.add_argument(
        "--position", type=count, help="begin at this ready message; 1 is the next one that a consumer gets"
    )
    parser.add_argument("--offset", type=parse_offset, help="begin at this offset of a stream")
    parser.add_argument(
        "--since",
        type=parse_time_ms,
        metavar="TIME",
        help=f"where to begin in a stream or in retained messages: {TIME_HELP}",
    )


def starts_of(options: argparse.Namespace) -> dict[str, Any]:
    """Those that the user has set, as parameters of the API."""
    return without_unset({"position": options.position, "offset": options.offset, "since_ms": options.since})


def _browse(api: ApiClient, options: argparse.Namespace) -> None:
    query = filters_of(options) | starts_of(options)
    if not options.json:
        query["truncate"] = str(PREVIEW_BYTES)
    reading = Reading(api, options, query, options.count)
    messages = [message for page in reading.pages() for message in page]
    if options.json:
        messages = list(_with_whole_payloads(api, options, messages))
    show(options, messages, _COLUMNS, of="messages", derived=_derived_columns)
    if reading.unreadable:
        print_note(f"{reading.unreadable} messages cannot be read now")
    if reading.has_more:
        print_note("there are more: see --count")


def _with_whole_payloads(api: ApiClient, options: argparse.Namespace, messages: list[Item]) -> Iterator[Item]:
    """A page has only the beginning of a large payload. A message that has left the queue since is left out."""
    for message in messages:
        is_text = message["payload_encoding"] == "string"
        if (
            len(message["payload"].encode() if is_text else b64decode(message["payload"]))
            == message["payload_bytes"]
        ):
            yield message
            continue
        try:
            body = api.get_bytes(
                "queues", options.vhost or "/", options.queue, "messages", message["id"], "payload"
            )
        except NotFound:
            continue
        try:
            whole = {**message, "payload": body.decode(), "payload_encoding": "string"}
        except UnicodeDecodeError:
            whole = {**message, "payload": b64encode(body).decode(), "payload_encoding": "base64"}
        if "body" in message.get("amqp10", {}) and body.startswith(_LONG_AMQP10_STRING):
            end = _LONG_AMQP10_STRING_AT + int.from_bytes(
                body[len(_LONG_AMQP10_STRING) : _LONG_AMQP10_STRING_AT]
            )
            whole["amqp10"] = {
                **message["amqp10"],
                "body": body[_LONG_AMQP10_STRING_AT:end].decode(errors="ignore"),
            }
        yield whole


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
