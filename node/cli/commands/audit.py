"""`warren audit`: who has changed or deleted what."""

import argparse

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_list_command, count
from node.cli.listing import show_fields
from node.cli.output import Item, format_cell, print_note
from node.cli.times import TIME_HELP, format_local_time, parse_time_ms

PAGE_SIZE_MAX = 1000
EVICTION_NOTES_MAX = 5
_COLUMNS = {
    "TIME": "time",
    "USER": "actor",
    "CHANGE": "text",
    "FROM": "origin",
    "NODE": "node",
    "BEFORE": "was",
}


def add_audit(commands: Commands) -> None:
    parser = add_list_command(
        commands, "audit", _list, "show who has changed or deleted what", "orders --since 2d"
    )
    parser.add_argument("name", nargs="?", help="only this queue, exchange, policy, user or other thing")
    parser.add_argument("--vhost", metavar="NAME", default=argparse.SUPPRESS, help="only this virtual host")
    parser.add_argument("--user", help="only the changes that this user has made")
    parser.add_argument("--kind", help="such as queue, binding, policy or user")
    parser.add_argument("--action", help="such as created, changed, deleted or purged")
    parser.add_argument("--text", help="a part of a name, an address or any other value")
    parser.add_argument("--since", type=parse_time_ms, metavar="TIME", help=TIME_HELP)
    parser.add_argument("--until", type=parse_time_ms, metavar="TIME", help="as --since")
    parser.add_argument("--count", type=count, default=100, help="the newest so many (default: 100)")
    parser.add_argument(
        "--no-temporary", action="store_true", help="without exclusive, auto-delete and similar things"
    )


def _list(api: ApiClient, options: argparse.Namespace) -> None:
    given = {name: getattr(options, name) for name in ("name", "vhost", "user", "kind", "action", "text")}
    given |= {
        "since_ms": options.since,
        "until_ms": options.until,
        "temporary": options.no_temporary and "false",
    }
    query = {name: str(value) for name, value in given.items() if value}
    items: list[Item] = []
    cursor, is_complete = "", True
    while True:
        page = api.get(
            "audit", **query, count=str(min(options.count - len(items), PAGE_SIZE_MAX)), cursor=cursor
        )
        items += page["items"]
        cursor, is_complete = page["next"], is_complete and page["is_complete"]
        if not cursor or len(items) >= options.count:
            break
    if options.json:
        show_fields(options, items, _COLUMNS, of="changes")
    else:
        show_fields(
            options,
            [{**each, **_derived_columns(each, options.name)} for each in items],
            _COLUMNS,
            of="changes",
        )
    if cursor:
        print_note("there may be older changes: raise --count, or use --until")
    if not is_complete:
        print_note("older changes are out of reach, because their shard does not answer: see `warren status`")
    for each in page.get("displaced", ())[:EVICTION_NOTES_MAX]:
        whose, until = (
            repr(each["user"]) if each["user"] else "the broker",
            format_local_time(each["until_ms"]),
        )
        print_note(f"some records of {whose} up to {until} have made room for newer ones: search the log")
    if (more := len(page.get("displaced", ())) - EVICTION_NOTES_MAX) > 0:
        print_note(f"so have some records of {more} more users: ask for one with --user")


def _derived_columns(item: Item, name: str | None) -> Item:
    connection = item["connection"] and repr(item["connection"])
    before = {field: value for field, value in (item["before"] or {}).items() if value not in (False, {}, "")}
    return {
        "time": format_local_time(item["at_ms"]),
        "actor": item["user"] or "(broker)",
        "text": item["text"] + (f", among them {name!r}" if name in item["names"] else ""),
        "origin": " ".join(filter(None, (item["address"], item["protocol"], connection))),
        "was": format_cell(before),
    }
