"""`warren remove`, `move`, `redrive` and `reschedule`: change single messages of a queue."""

import argparse
from collections import Counter
from collections.abc import Iterator
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import CommandHandler, Commands, add_command, add_name_completer, count
from node.cli.http_client import RequestError, Unavailable
from node.cli.output import format_count, print_line, print_note
from node.cli.quantities import duration_ms
from node.cli.selection import PAGE_MESSAGES_MAX, add_filters, change_selection

WHY_LEFT = {
    "unacked": "held by consumers: close their connections, and repeat the command",
    "leaving": "being forwarded as dead letters: repeat the command for those that then wait",
    "waiting": "waiting as dead letters, which get no new time: redrive them first",
    "left": (
        "without a queue to go back to, or with an x-death from a publisher, another virtual host or another broker: "
        "send them on with warren move --to QUEUE"
    ),
    "no_room": "without room in {target}: consume from it or raise its length limit, and repeat the command",
    "duplicates": "with an x-deduplication-header that is in {target} already: remove them, or try again later",
    "would_expire": "that would expire at once in {target}: raise its message-ttl, and repeat the command",
    "target_gone": "that came back, because {target} was deleted",
    "unreadable": "unreadable for now: repeat the command when `warren status` shows no repair",
}
"""By the number of the API that counts selected messages that stay in their queue."""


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
    parser.add_argument("--dry-run", action="store_true", help="count the messages, and change nothing")
    add_filters(parser)
    return parser


def _remove(api: ApiClient, options: argparse.Namespace) -> None:
    _change(api, options, "delete", {}, done="deleted", what=f"removed from {options.queue}")


def _move(api: ApiClient, options: argparse.Namespace) -> None:
    _change(
        api,
        options,
        "move",
        {"to": options.to},
        done="moved",
        what=f"moved from {options.queue} to {options.to}",
    )


def _redrive(api: ApiClient, options: argparse.Namespace) -> None:
    _change(api, options, "redrive", {}, done="redriven", what=f"sent back from {options.queue}")


def _reschedule(api: ApiClient, options: argparse.Namespace) -> None:
    fields = {"delay_ms": options.delay_ms}
    _change(api, options, "reschedule", fields, done="rescheduled", what="rescheduled")


def _change(
    api: ApiClient, options: argparse.Namespace, action: str, fields: dict[str, Any], *, done: str, what: str
) -> None:
    """Print how many messages are changed, also after an interruption. Raises RequestError if some are left."""
    totals = Counter[str]()
    try:
        change_selection(api, options, action, fields, done=done, totals=totals)
    except (RequestError, KeyboardInterrupt) as error:
        is_interrupted = isinstance(error, KeyboardInterrupt)
        if totals or is_interrupted:
            # A request without a response may still have been carried out.
            is_open = is_interrupted or isinstance(error, Unavailable)
            _print_done(options, totals, done=done, what=what, prefix="at least " if is_open else "")
        if is_interrupted and not options.dry_run:
            print_note(
                f"interrupted, but the node may still finish a page of up to {PAGE_MESSAGES_MAX:,} messages"
            )
        raise
    _print_done(options, totals, done=done, what=what)
    if problems := list(_describe_undone(options, totals, done=done)):
        raise RequestError("; ".join(problems))


def _describe_undone(options: argparse.Namespace, totals: Counter[str], *, done: str) -> Iterator[str]:
    target = options.to if done == "moved" else "their queue"
    if options.count:  # the pages behind a full queue have counted all that match
        totals["no_room"] = min(totals["no_room"], options.count - totals[done] - totals["pending"])
    if reasons := [
        f"{totals[name]} {why.format(target=target)}" for name, why in WHY_LEFT.items() if totals[name]
    ]:
        left = format_count(sum([totals[name] for name in WHY_LEFT]), "selected message", "d")
        yield f"{left} {'would be ' if options.dry_run else ''}left in {options.queue}: {'; '.join(reasons)}"
    if totals["pending"]:
        pending = format_count(totals["pending"], "message", "d")
        yield f"{pending} still on the way to {target}: any that it cannot store will return to {options.queue}"


def _print_done(
    options: argparse.Namespace, totals: Counter[str], *, done: str, what: str, prefix: str = ""
) -> None:
    messages = format_count(totals[done], "message", "d")
    if done == "rescheduled":
        messages += f" of {options.queue}"
    print_line(f"{prefix}{messages} {'would be ' if options.dry_run else ''}{what}")
