"""`warren remove`, `move`, `redrive` and `reschedule`: change single messages of a queue."""

import argparse
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import CommandHandler, Commands, add_command, add_name_completer, count
from node.cli.commands.browse import add_filters, filters_of
from node.cli.http_client import RequestError
from node.cli.output import format_count, print_line, print_note
from node.cli.quantities import duration_ms


def add_message_ops(commands: Commands) -> None:
    _add_message_command(commands, "remove", _remove, "remove messages from a queue", "orders --text test")
    move = _add_message_command(
        commands, "move", _move, "move messages to another queue", "orders --to tests --text test"
    )
    add_name_completer(
        move.add_argument("--to", required=True, metavar="QUEUE", help="where they go"), "queues"
    )
    _add_message_command(
        commands, "redrive", _redrive, "send dead letters back to the queues they came from", "dead --all"
    )
    reschedule = _add_message_command(
        commands, "reschedule", _reschedule, "change when delayed messages are delivered",
        "orders --in 10min --header customer=anna",
    )  # fmt: skip
    reschedule.add_argument(
        "--in",
        dest="delay_ms",
        type=duration_ms,
        required=True,
        metavar="DURATION",
        help="such as 0s, 10min, 1h30m or 1d",
    )


def _add_message_command(
    commands: Commands, word: str, run: CommandHandler, text: str, example: str
) -> argparse.ArgumentParser:
    parser = add_command(commands, word, run, text, example, of="queue")
    parser.add_argument(
        "--all", action="store_true", help="all messages, or all that the other options leave"
    )
    parser.add_argument("--count", type=count, help="how many at most")
    add_filters(parser)
    return parser


def _remove(api: ApiClient, options: argparse.Namespace) -> None:
    done = _apply_action(api, options, "delete", {})
    print_line(f"{format_count(done['deleted'], 'message', 'd')} removed from {options.queue}")


def _move(api: ApiClient, options: argparse.Namespace) -> None:
    done = _apply_action(api, options, "move", {"to": options.to})
    print_line(f"{format_count(done['moved'], 'message', 'd')} moved from {options.queue} to {options.to}")
    _print_unstored(done, options.to)


def _redrive(api: ApiClient, options: argparse.Namespace) -> None:
    done = _apply_action(api, options, "redrive", {})
    print_line(f"{format_count(done['redriven'], 'message', 'd')} sent back from {options.queue}")
    _print_unstored(done, "their queue")
    if done["left"]:
        print_note(
            f"{format_count(done['left'], 'message', 'd')} stay: they came from no other queue, or it is gone"
        )


def _print_unstored(done: dict[str, int], target: str) -> None:
    """Only a unique queue leads to these."""
    if duplicates := done.get("duplicates"):
        dropped = format_count(duplicates, "duplicate", "d")
        print_line(f"{dropped} dropped: {target} had a message with the same x-deduplication-header")
    if pending := done.get("pending"):
        print_line(
            f"{format_count(pending, 'message', 'd')} on the way: {target} will drop those that are duplicates"
        )


def _reschedule(api: ApiClient, options: argparse.Namespace) -> None:
    # One request: the next one would find the same messages again, at their new time.
    done = _apply_action(api, options, "reschedule", {"delay_ms": options.delay_ms}, is_repeated=False)
    print_line(f"{format_count(done['rescheduled'], 'message', 'd')} of {options.queue} rescheduled")


def _apply_action(
    api: ApiClient,
    options: argparse.Namespace,
    action: str,
    body: dict[str, Any],
    *,
    is_repeated: bool = True,
) -> dict[str, int]:
    """Repeat the request until all selected messages, or --count of them, are done. Returns the API's totals."""
    body = {**body, **filters_of(options)}
    if options.id:
        body["ids"] = options.id
    if options.all:
        body["all"] = True
    elif not body.keys() - {"to", "delay_ms", "state"}:
        raise RequestError("say which messages: --all, --id, or an option such as --text")
    totals: dict[str, int] = {}
    left = options.count
    while True:
        if left is not None:
            body["limit"] = left
        response = api.post("queues", options.vhost or "/", options.queue, "messages", action, body=body)
        cursor = response.pop("next")
        for name, number in response.items():
            totals[name] = totals.get(name, 0) + number
        if left is not None:
            left -= sum(response.values()) - response["unreadable"]
        if cursor is None or not is_repeated or (left is not None and left <= 0):
            break
        body["from"] = cursor
    if cursor is not None and left is None:
        print_note("there are more: repeat the command")
    if totals["unreadable"]:
        print_note(f"{format_count(totals['unreadable'], 'message', 'd')} cannot be read now, and stay")
    return totals
