"""`warren permissions` and `warren topic-permissions`: what users may do."""

import argparse

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group, add_name_argument, allow_empty
from node.cli.changes import make_change_command
from node.cli.http_client import RequestError
from node.cli.output import print_line

_COLUMNS = {"USER": "user", "VHOST": "vhost", "CONFIGURE": "configure", "WRITE": "write", "READ": "read"}
_TOPIC_COLUMNS = {"USER": "user", "VHOST": "vhost", "EXCHANGE": "exchange", "WRITE": "write", "READ": "read"}
_CLEAR_COMMAND = make_change_command(
    "DELETE", "permissions/{scope}/{user}", "{user} may no longer use {scope}"
)
_CLEAR_TOPICS_COMMAND = make_change_command(
    "DELETE", "topic-permissions/{scope}/{user}", "topic permissions of {user} cleared in {scope}"
)


def add_permissions(commands: Commands) -> None:
    group = add_group(commands, "permissions", _COLUMNS, "list permissions, or change them", has_vhost=True)
    set_ = add_command(
        group, "set", _set, "set which queues and exchanges a user may use, by patterns",
        'anna --read ".*" --write "^orders"', has_vhost=True, of="user",
    )  # fmt: skip
    allow_empty(
        set_.add_argument("--configure", metavar="PATTERN", help="may declare and delete these (none)")
    )
    allow_empty(
        set_.add_argument("--write", metavar="PATTERN", help="may publish to these, and bind them (none)")
    )
    allow_empty(
        set_.add_argument(
            "--read",
            metavar="PATTERN",
            help="may consume these, bind to them, and purge all but streams (none)",
        )
    )
    add_command(
        group, "clear", _CLEAR_COMMAND, "revoke a user's access to a virtual host",
        "anna", has_vhost=True, of="user",
    )  # fmt: skip
    _add_topic_commands(commands)


def _add_topic_commands(commands: Commands) -> None:
    group = add_group(
        commands, "topic-permissions", _TOPIC_COLUMNS, "list permissions for routing keys, or change them",
        has_vhost=True,
    )  # fmt: skip
    set_ = add_command(
        group, "set", _set_topic, "set which routing keys a user may use at a topic exchange",
        'anna amq.topic --write "^{username}[.]" --read ".*"', has_vhost=True, of="user",
    )  # fmt: skip
    add_command(
        group, "clear", _CLEAR_TOPICS_COMMAND, "let a user use all routing keys again",
        "anna", has_vhost=True, of="user",
    )  # fmt: skip
    add_name_argument(set_, "exchange")
    allow_empty(set_.add_argument("--write", metavar="PATTERN", help="may publish with these keys (none)"))
    allow_empty(set_.add_argument("--read", metavar="PATTERN", help="may bind with these keys (none)"))


def _patterns(options: argparse.Namespace, *names: str) -> dict[str, str]:
    given: dict[str, str | None] = {name: getattr(options, name) for name in names}
    if not any(pattern is not None for pattern in given.values()):
        flags = " or ".join(f"--{name}" for name in names)
        raise RequestError(f'say what {options.user} may do, with {flags}; the pattern ".*" allows all')
    return {name: pattern or "" for name, pattern in given.items()}


def _set(api: ApiClient, options: argparse.Namespace) -> None:
    patterns = _patterns(options, "configure", "write", "read")
    api.put("permissions", options.vhost or "/", options.user, body=patterns)
    print_line(f"permissions of {options.user} set in {options.vhost or '/'}")


def _set_topic(api: ApiClient, options: argparse.Namespace) -> None:
    body = {"exchange": options.exchange, **_patterns(options, "write", "read")}
    api.put("topic-permissions", options.vhost or "/", options.user, body=body)
    print_line(f"topic permissions of {options.user} set for {options.exchange}")
