"""`warren trace`: where a message waits, or when and why it has left."""

import argparse
import datetime as dt

from node.cli.api_client import ApiClient, without_unset
from node.cli.arguments import Commands, add_command, add_json, add_name_completer
from node.cli.changes import apply_change
from node.cli.http_client import RequestError
from node.cli.listing import show
from node.cli.output import Item, print_line, print_note, print_paragraph, show_json, show_list
from node.cli.quantities import duration_s
from node.cli.times import format_local_time, format_span

_LOCATION_COLUMNS = {
    "VHOST": "vhost",
    "QUEUE": "queue",
    "EXCHANGE": "exchange",
    "KEY": "routing_key",
    "ID": "id",
}
_EVENT_COLUMNS = {"TIME": "time", **_LOCATION_COLUMNS, "WHAT HAPPENED": "text"}
_WAITING_COLUMNS = {"SINCE": "time", **_LOCATION_COLUMNS, "NOW": "text"}
_RULE_COLUMNS = {
    "RULE": "name",
    "VHOST": "vhost",
    "EXCHANGE": "shown",
    "KEY": "routing_key",
    "UNTIL": "time",
    "USER": "user",
}


def add_trace(commands: Commands) -> None:
    trace = add_command(
        commands, "trace", _trace, "say where a message waits, or when and why it left", "order-17"
    )
    what = trace.add_mutually_exclusive_group()
    what.add_argument(
        "id", nargs="?", help="a message id, correlation id or trace id; without one, list the latest losses"
    )
    what.add_argument(
        "--all",
        action="store_true",
        help="list harmless drops too: duplicates, and broadcasts that nobody heard",
    )
    what.add_argument("--follow", metavar="RULE", help="add a rule that gives messages a whole timeline")
    what.add_argument("--rules", action="store_true", help="list the rules")
    what.add_argument("--end", metavar="RULE", help="end a rule")
    vhost = trace.add_argument(
        "--vhost",
        default=argparse.SUPPRESS,
        metavar="NAME",
        help="only this virtual host; for a rule the default is /",
    )
    add_name_completer(vhost, "vhosts")
    add_name_completer(trace.add_argument("--queue", metavar="NAME", help="only this queue"), "queues")
    exchange = trace.add_argument("--exchange", metavar="NAME", help="with --follow: only this exchange")
    add_name_completer(exchange, "exchanges")
    trace.add_argument("--key", metavar="PATTERN", help="with --follow: only these keys, such as 'orders.#'")
    trace.add_argument(
        "--seconds", type=duration_s, metavar="DURATION", help="with --follow: when the rule ends (10min)"
    )
    add_json(trace)


def _trace(api: ApiClient, options: argparse.Namespace) -> None:
    rule = without_unset(
        {"exchange": options.exchange, "routing_key": options.key, "seconds": options.seconds}
    )
    if rule and options.follow is None:
        raise RequestError("--exchange, --key and --seconds describe a rule: add --follow RULE")
    path, scope = (
        ("trace", "rules", options.vhost or "/"),
        without_unset({"vhost": options.vhost, "queue": options.queue}),
    )
    if options.follow is not None:
        if options.queue is not None:
            raise RequestError(
                "a rule chooses messages before they are routed: use --exchange and --key, not --queue"
            )
        done = f"rule {options.follow} follows messages for {format_span(options.seconds or 600)}"
        apply_change(api, "PUT", *path, options.follow, body=rule, done=done)
    elif options.end is not None:
        apply_change(api, "DELETE", *path, options.end, done=f"rule {options.end} ended")
    elif options.rules:
        rules = [each for each in api.get("trace", "rules") if options.vhost in (None, each["vhost"])]
        show(options, rules, _RULE_COLUMNS, of="rules", derived=_rule_cells)
    elif options.id is None:
        losses = api.get("trace", "losses", **scope, **({"all": "true"} if options.all else {}))
        show(options, losses["events"][::-1], _EVENT_COLUMNS, of="recent losses", derived=_message_cells)
        if losses["silent_nodes"]:
            print_note(f"no answer came from {', '.join(losses['silent_nodes'])}")
    elif options.json:
        show_json(api.get("trace", id=options.id, **scope))
    else:
        _print_trace(api.get("trace", id=options.id, **scope))


def _print_trace(trace: Item) -> None:
    print_paragraph(trace["summary"])
    for items, columns in ((trace["events"], _EVENT_COLUMNS), (trace["waiting"], _WAITING_COLUMNS)):
        if items:
            print_line("")
            show_list([{**item, **_message_cells(item)} for item in items], columns, of="")
    print_line("")
    print_line(
        f"All nodes that answered have records since {format_local_time(trace['coverage']['since_ms'])}."
    )
    for caveat in trace["caveats"]:
        print_paragraph(caveat)


def _message_cells(item: Item) -> Item:
    at_ms = item.get("at_ms") or item.get("since_ms")
    moment = at_ms and dt.datetime.fromtimestamp(at_ms / 1000, dt.UTC).astimezone()
    return {
        "time": moment and moment.isoformat(timespec="milliseconds"),
        "id": item["message_id"] or item["correlation_id"] or item["trace_id"],
    }


def _rule_cells(rule: Item) -> Item:
    return {
        "time": format_local_time(rule["until_ms"]),
        "shown": "(all)" if rule["exchange"] is None else rule["exchange"],
    }
