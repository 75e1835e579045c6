"""`warren replay`: deliver acknowledged messages again, or drop them."""

import argparse
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_json, add_name_completer
from node.cli.http_client import RequestError
from node.cli.output import format_count, print_line, print_note, show_json
from node.cli.progress_line import ProgressLine
from node.cli.times import TIME_HELP, format_local_time, parse_time_ms


def add_replay(commands: Commands) -> None:
    parser = add_command(
        commands, "replay", _run, "deliver acknowledged messages again, or show or drop what a queue has retained",
        "orders --since 2h --dry-run", has_vhost=True,
    )  # fmt: skip
    add_name_completer(parser.add_argument("queue", help="name of a queue with x-retain-acked"), "queues")
    action = parser.add_mutually_exclusive_group()
    action.add_argument(
        "--since", type=parse_time_ms, metavar="TIME", help=f"acknowledged since then: {TIME_HELP}"
    )
    action.add_argument("--cancel", action="store_true", help="stop the replay; the rest stays retained")
    action.add_argument(
        "--drop", action="store_true", help="delete the retained messages, or those --until a time"
    )
    parser.add_argument("--until", type=parse_time_ms, metavar="TIME", help="and before then (default: now)")
    parser.add_argument("--id", default="", help="any text; a repeat with it starts no second replay")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--dry-run", action="store_true", help="only count the messages")
    mode.add_argument(
        "--wait", action="store_true", help="show the progress until consumers have got them all"
    )
    add_json(parser)


def _run(api: ApiClient, options: argparse.Namespace) -> None:
    path = ("queues", options.vhost or "/", options.queue, "replay")
    if options.since is not None:
        _start(api, path, options)
        return
    if options.drop:
        _drop_history(api, path[:-1], options)
        return
    if options.until is not None or options.dry_run or options.id:
        raise RequestError("--until, --dry-run and --id need --since")
    if options.cancel:
        api.delete(*path)
    elif options.wait:
        _wait(api, path)
    (show_json if options.json else _show)(api.get(*path))


def _start(api: ApiClient, path: tuple[str, ...], options: argparse.Namespace) -> None:
    if options.since > parse_time_ms("now"):
        raise RequestError("--since is in the future: give the day too, as in 'yesterday 22:00'")
    oldest_ms = api.get(*path)["oldest_ms"]
    body = {
        "since_ms": options.since,
        "until_ms": options.until,
        "dry_run": options.dry_run,
        "id": options.id,
    }
    answer = api.post(*path, body=body)
    if oldest_ms is not None and options.since < oldest_ms // 1000 * 1000:
        print_note(f"nothing is retained from before {format_local_time(oldest_ms)}")
    if options.json:
        show_json(answer)
    else:
        until = (
            "now" if options.until is None else format_local_time(min(options.until, parse_time_ms("now")))
        )
        verb = "would replay" if options.dry_run else "replaying"
        messages = format_count(answer["messages"], "message")
        print_line(f"{verb} {messages}, acknowledged from {format_local_time(options.since)} to {until}")
    if options.wait and answer["messages"]:
        _wait(api, path)


def _drop_history(api: ApiClient, queue: tuple[str, ...], options: argparse.Namespace) -> None:
    if options.id or options.wait:
        raise RequestError("--id and --wait do not go with --drop")
    if options.dry_run:
        body = {"since_ms": 0, "until_ms": options.until, "dry_run": True}
        answer = {"deleted": api.post(*queue, "replay", body=body)["messages"]}
    else:
        answer = api.delete(
            *queue, "retained", **{} if options.until is None else {"until_ms": str(options.until)}
        )
    if options.json:
        show_json(answer)
    else:
        print_line(
            f"{'would drop' if options.dry_run else 'dropped'} {format_count(answer['deleted'], 'message')}"
        )


def _wait(api: ApiClient, path: tuple[str, ...]) -> None:
    remaining = 0
    with ProgressLine() as progress:
        for retained in api.poll(*path, report=progress.note):
            replay = retained["replay"]
            if replay is None or replay["state"] == "done":
                return
            if replay["state"] == "cancelled":
                raise RequestError(
                    f"the replay was cancelled with {format_count(replay['remaining'], 'message')} left"
                )
            if replay["remaining"] > remaining:
                progress.begin("replay", replay["remaining"])
                progress.note("waiting for the consumers; the replay goes on if you interrupt this")
            else:
                progress.advance(remaining - replay["remaining"])
            remaining = replay["remaining"]


def _show(retained: Any) -> None:
    since = f", acknowledged since {format_local_time(retained['oldest_ms'])}" if retained["messages"] else ""
    print_line(f"{format_count(retained['messages'], 'message')} retained{since}")
    if replay := retained["replay"]:
        print_line(
            f"replay {replay['state']}: {replay['total'] - replay['remaining']:,} of {replay['total']:,} delivered,"
            f" started by {replay['by']} at {format_local_time(replay['started_ms'])}"
        )
