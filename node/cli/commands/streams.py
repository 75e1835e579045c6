"""`warren streams`: list, declare and truncate streams, and manage the offsets of their named readers."""

import argparse

from node.cli.api_client import ApiClient, without_unset
from node.cli.arguments import (
    CommandHandler,
    Commands,
    add_command,
    add_group,
    add_list_command,
    add_name_argument,
    parse_offset,
)
from node.cli.changes import make_change_command
from node.cli.commands.forgetting import add_forget_names
from node.cli.listing import chosen_columns, show
from node.cli.output import Item, format_count, print_line
from node.cli.quantities import age, print_meanings, size_bytes
from node.cli.times import TIME_HELP, format_local_time, parse_time_ms

_COLUMNS = {
    "STREAM": "name",
    "VHOST": "vhost",
    "MESSAGES": "messages",
    "BYTES": "message_bytes",
    "FIRST": "stream.first_offset",
    "LAST": "stream.last_offset",
    "OLDEST": "oldest",
    "NEWEST": "newest",
    "CONSUMERS": "consumers",
    "LAG": "stream.max_lag",
}
_READER_COLUMNS = {
    "READER": "name",
    "OFFSET": "offset",
    "LAG": "lag",
    "MISSED": "missed",
    "ATTACHED": "attached",
    "UPDATED": "updated",
}
_DELETE_OFFSET_COMMAND = make_change_command(
    "DELETE", "queues/{scope}/{stream}/readers/{reader}", "offset of reader {reader} deleted from {stream}"
)


def add_streams(commands: Commands) -> None:
    group = add_group(commands, "streams", _list, "list streams, or change them", has_vhost=True)
    declare = _add_stream_command(group, "declare", _declare, "declare a stream", "--max-age 7d")
    declare.add_argument(
        "--max-age", type=age, metavar="AGE", help="how long it keeps a message, such as 12h or 7d"
    )
    declare.add_argument(
        "--max-bytes", type=size_bytes, metavar="SIZE", help="how much it keeps, such as 10GiB"
    )

    text = "list the named readers of a stream, with their lag"
    add_name_argument(
        add_list_command(group, "readers", _readers, text, "events", has_vhost=True),
        "stream",
    )

    seek = _add_stream_command(
        group, "set-offset", _set_offset, "set where a named reader goes on", "billing --since 2h"
    )
    delete = _add_stream_command(
        group, "delete-offset", _DELETE_OFFSET_COMMAND, "forget a named reader", "billing"
    )
    for parser in (seek, delete):
        parser.add_argument("reader", help="its x-stream-consumer; it must not be attached")
    place = seek.add_mutually_exclusive_group(required=True)
    place.add_argument("--offset", type=_parse_position, help="a number, first, last or next")
    place.add_argument("--since", type=parse_time_ms, metavar="TIME", help=TIME_HELP)

    add_forget_names(group)

    truncate = _add_stream_command(
        group, "truncate", _truncate, "delete the oldest messages of a stream", "--before 7d"
    )
    before = truncate.add_mutually_exclusive_group(required=True)
    before.add_argument(
        "--before-offset", type=_parse_position, metavar="OFFSET", help="the first that stays; next: none"
    )
    before.add_argument("--before", type=parse_time_ms, metavar="TIME", help=TIME_HELP)


def _add_stream_command(
    group: Commands, word: str, run: CommandHandler, text: str, example: str
) -> argparse.ArgumentParser:
    return add_command(group, word, run, text, f"events {example}", of="stream")


def _parse_position(text: str) -> int | str:
    return text if text in ("first", "last", "next") else parse_offset(text)


def _list(api: ApiClient, options: argparse.Namespace) -> None:
    queues = api.get(
        "queues", *[options.vhost] if options.vhost else [], only="stream", **_columns_query(options, "type")
    )
    queues = [each for each in queues if each["type"] == "stream"]  # RabbitMQ ignores `only`
    show(options, queues, _COLUMNS, of="streams", derived=_time_columns)


def _time_columns(queue: Item) -> Item:
    fields = {"oldest": "first_at_ms", "newest": "last_at_ms"}
    times_ms = {column: queue.get("stream", {}).get(field) for column, field in fields.items()}
    return {column: at_ms and format_local_time(at_ms) for column, at_ms in times_ms.items()}


def _declare(api: ApiClient, options: argparse.Namespace) -> None:
    arguments = {
        "x-queue-type": "stream",
        "x-max-age": options.max_age,
        "x-max-length-bytes": options.max_bytes,
    }
    is_new = api.put(*_api_path(options), body={"durable": True, "arguments": without_unset(arguments)})
    print_line(f"stream {options.stream} {'declared' if is_new else 'was there already'}")
    print_meanings(arguments)


def _readers(api: ApiClient, options: argparse.Namespace) -> None:
    readers = api.get(*_api_path(options), "readers", **_columns_query(options))
    show(
        options,
        readers,
        _READER_COLUMNS,
        of="named readers",
        derived=lambda reader: {"updated": format_local_time(reader["updated_at_ms"])},
    )


def _set_offset(api: ApiClient, options: argparse.Namespace) -> None:
    body = without_unset({"offset": options.offset, "since_ms": options.since})
    stored = api.replace(*_api_path(options), "readers", options.reader, body=body)["offset"]
    print_line(f"reader {options.reader} of {options.stream} goes on at offset {stored}")


def _truncate(api: ApiClient, options: argparse.Namespace) -> None:
    body = without_unset({"before_offset": options.before_offset, "before_ms": options.before})
    deleted = api.post(*_api_path(options), "truncate", body=body)["deleted"]
    print_line(f"{format_count(deleted, 'message', 'd')} deleted from {options.stream}")


def _api_path(options: argparse.Namespace) -> tuple[str, str, str]:
    return "queues", options.vhost or "/", options.stream


def _columns_query(options: argparse.Namespace, *needed: str) -> dict[str, str]:
    return (
        {"columns": ",".join([*chosen_columns(options, {}).values(), *needed])}
        if options.json and options.columns
        else {}
    )
