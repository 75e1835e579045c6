"""`warren context`: names for the clusters that a user manages. None of these commands asks a cluster."""

import argparse
import os
from collections.abc import Callable
from typing import Any

from node.cli import contexts
from node.cli.arguments import Commands, add_context_completer, add_json, format_example
from node.cli.contexts import Context
from node.cli.http_client import Target
from node.cli.output import print_line, print_note, show_json, show_list
from node.cli.passwords import read_password
from node.fatal_errors import ConfigError
from node.storage import fsync

_FILE_HELP = {
    "password_file": "file that holds the password; it is read at each use (default: ask now, and store it)",
    "ca_file": "CA that verifies the cluster, in PEM (default: the system's CAs)",
    "certificate_file": "client certificate in PEM, for a proxy that requires one",
    "key_file": "its key, unless that is in the same file",
}
_COLUMNS = {
    "CURRENT": "mark",
    "NAME": "name",
    "URL": "url",
    "USER": "user",
    "CA": "ca_file",
    "ERROR": "error",
}
_WITHOUT_CONTEXT = "commands ask this machine, unless an option or a variable names a cluster"


def add_context(commands: Commands) -> None:
    parser = _add(commands, "context", _list, "list the clusters that have names, or choose one")
    add_json(parser)
    group = parser.add_subparsers(title="commands", metavar="COMMAND")
    add_json(_add(group, "list", _list, "list contexts, as without a command", "--json"))

    example = "prod --url https://mq.example.com:15671 --user anna --ca-file ca.pem"
    add = _add(group, "add", _store, "give a cluster a name, or replace what a name stands for", example)
    add.add_argument("name", help="name of the context")
    add.add_argument("--url", required=True, help="any node, or a load balancer, as https://host:port")
    add.add_argument("--user", metavar="NAME", help="who logs in (default: the user in the URL, or guest)")
    for field, text in _FILE_HELP.items():
        add.add_argument(_flag(field), metavar="FILE", help=text)

    use = _add(group, "use", _use, "choose the cluster for commands without --context or --url", "prod")
    choice = use.add_mutually_exclusive_group(required=True)
    add_context_completer(choice.add_argument("name", nargs="?", help="name of the context"))
    choice.add_argument("--none", action="store_true", help="go back to the node of this machine")

    delete = _add(group, "delete", _delete, "forget a context and its password", "prod")
    add_context_completer(delete.add_argument("name", help="name of the context"))


def _add(
    commands: Commands, word: str, run: Callable[[argparse.Namespace], int], text: str, example: str = ""
) -> argparse.ArgumentParser:
    parser = commands.add_parser(
        word,
        help=text,
        description=f"{text.capitalize()}.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.epilog = format_example(parser, example)
    parser.set_defaults(run=run)
    return parser


def _flag(field: str) -> str:
    return f"--{field.replace('_', '-')}"


def _list(options: argparse.Namespace) -> int:
    current = contexts.current_name()
    items = [_describe(name) | {"is_current": name == current} for name in contexts.context_names()]
    if options.json:
        show_json(items)
    else:
        rows = [item | {"mark": "*" if item["is_current"] else " "} for item in items]
        columns = {title: field for title, field in _COLUMNS.items() if any(row.get(field) for row in rows)}
        show_list(rows, columns, of="contexts: `warren context add NAME --url URL` makes one")
    if current:
        _note_override()
    return 0


def _describe(name: str) -> dict[str, Any]:
    """One damaged file does not hide the others."""
    try:
        context = contexts.read_context(name)
    except ConfigError as error:
        return {"name": name, "error": str(error)}
    return {key: value or None for key, value in context._asdict().items() if key != "password"}


def _note_override() -> None:
    if variable := contexts.overriding_variable():
        print_note(f"warning: {variable} is set, so commands in this shell do not use the current context")


def _store(options: argparse.Namespace) -> int:
    contexts.check_name(options.name)
    context = _context_of(options)
    context.target(_flag)  # a file that cannot be used is refused before anybody types a password
    if context.user and not (context.password or context.password_file):
        context = context._replace(password=read_password(context.user))
    verb = "replaced" if context.name in contexts.context_names() else "added"
    contexts.write_context(context)
    print_line(f"context {context.name} {verb}: {context.url} as {context.user or 'guest'}")
    if context.name != contexts.current_name():
        print_line(f"choose it with `warren context use {context.name}`, or with --context {context.name}")
    return 0


def _context_of(options: argparse.Namespace) -> Context:
    """A login in the URL is taken out of it."""
    given = Target.parse(options.url, "--url")
    files = {field: os.path.abspath(file) for field in _FILE_HELP if (file := getattr(options, field))}
    user = options.user or given.user or ""
    if given.user and given.user != user:
        raise ConfigError("--user and --url name different users: leave one out")
    if given.password and "password_file" in files:
        raise ConfigError("--password-file and --url both have a password: leave one out")
    if not user and (given.password or "password_file" in files):
        raise ConfigError("a password needs a user: give --user")
    if "key_file" in files and "certificate_file" not in files:
        raise ConfigError("--key-file needs --certificate-file")
    if files.keys() - {"password_file"} and not given.where.startswith("https://"):
        raise ConfigError("--url must begin with https://, or the files for TLS have no effect")
    return Context(options.name, given.url, user, given.password, **files)


def _use(options: argparse.Namespace) -> int:
    if options.none:
        contexts.write_current_name(None)
        print_line(f"there is no current context: {_WITHOUT_CONTEXT}")
    else:
        context = contexts.read_context(options.name)
        contexts.write_current_name(context.name)
        print_line(f"the current context is {context.name}: {context.url} as {context.user or 'guest'}")
        _note_override()
    return 0


def _delete(options: argparse.Namespace) -> int:
    file = contexts.require_context(options.name)
    is_current = options.name == contexts.current_name()
    if is_current:
        contexts.write_current_name(None)
    fsync.remove(file)
    print_line(
        f"context {options.name} deleted" + f"; it was the current one, so {_WITHOUT_CONTEXT}" * is_current
    )
    return 0
