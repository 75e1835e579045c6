"""`warren limits`: how many connections, channels and queues there may be, and how fast clients may publish."""

import argparse

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group, add_name_completer
from node.cli.http_client import RequestError
from node.cli.listing import show_fields
from node.cli.name_values import parse_name_value
from node.cli.output import print_line
from node.cli.quantities import print_meanings

_COLUMNS = {"OF": "of", "NAME": "name", "LIMITS": "value"}


def add_limits(commands: Commands) -> None:
    group = add_group(commands, "limits", _list, "list limits, or change them")
    set_ = add_command(group, "set", _set, "limit a user or a virtual host", "max-connections=10 --user anna")
    set_.add_argument(
        "limit", type=parse_name_value, metavar="NAME=VALUE",
        help="max-connections, max-channels or max-publish-rate of a user; "
        "max-connections, max-queues, max-publish-rate or max-stored-bytes of a virtual host; "
        "a rate or a size may have a unit, such as 600/min or 10GiB",
    )  # fmt: skip
    clear = add_command(group, "clear", _clear, "remove a limit", "max-connections --user anna")
    clear.add_argument("limit", metavar="NAME", help="such as max-connections")
    for parser in (set_, clear):
        add_name_completer(parser.add_argument("--user", metavar="NAME", help="whose limit it is"), "users")
        add_name_completer(parser.add_argument("--vhost", metavar="NAME", help="whose limit it is"), "vhosts")


def _list(api: ApiClient, options: argparse.Namespace) -> None:
    limits = [
        {"of": kind, "name": each[kind], "value": each["value"]}
        for kind in ("user", "vhost")
        for each in api.get(f"{kind}-limits")
    ]
    show_fields(options, limits, _COLUMNS, of="limits")


def _owner_api_path(options: argparse.Namespace) -> tuple[str, str]:
    if (options.user is None) == (options.vhost is None):
        raise RequestError("say whose limit it is, with --user or --vhost")
    return ("user-limits", options.user) if options.vhost is None else ("vhost-limits", options.vhost)


def _set(api: ApiClient, options: argparse.Namespace) -> None:
    name, value = options.limit
    path = _owner_api_path(options)
    api.put(*path, name, body={"value": value})
    print_line(f"{name} of {path[1]} is {value}")
    print_meanings({name: value})


def _clear(api: ApiClient, options: argparse.Namespace) -> None:
    path = _owner_api_path(options)
    api.delete(*path, options.limit)
    print_line(f"{path[1]} has no {options.limit} any more")
