"""Helpers that define a command for argparse: the common options, an example, and shell completion."""

import argparse
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.contexts import CONTEXT_VARIABLE, URL_VARIABLE, choose_cluster, context_names
from node.cli.destructive import announce_cluster
from node.cli.http_client import RequestError
from node.cli.listing import list_entities
from node.cli.name_values import is_text_setting, parse_name_value
from node.fatal_errors import ConfigError

type Commands = "argparse._SubParsersAction[argparse.ArgumentParser]"
"""What `add_subparsers` returns; argparse has no public name for it."""

CommandHandler = Callable[[ApiClient, argparse.Namespace], None]
Listing = Mapping[str, str] | CommandHandler
"""The columns of the API's collection that has the name of the command, or a function that prints the list."""
COMPLETION_TIMEOUT_S = 2.0
"""Timeout of the request that completes a name."""
_GLOBAL_COLLECTIONS = {
    "users": ("users",),
    "vhosts": ("vhosts",),
    "members": ("cluster", "members"),
    "standbys": ("standby",),
}
"""The paths of those that are in no virtual host."""


def add_command(
    commands: Commands,
    word: str,
    run: CommandHandler,
    text: str,
    example: str = "",
    *,
    has_vhost: bool = False,
    of: str = "",
) -> argparse.ArgumentParser:
    """Add a command with the common options; the caller adds its own.

    `text` is its help in a few words, and `example` what follows the command's own words in its example.
    `of`: see `add_name_argument`. If that is in a virtual host, the command takes --vhost, as with `has_vhost`.
    """
    parser = commands.add_parser(
        word,
        help=text,
        description=f"{text[0].upper()}{text[1:]}.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.epilog = format_example(parser, example)
    add_cluster_options(parser)
    if has_vhost or (of and f"{of}s" not in _GLOBAL_COLLECTIONS):
        vhost = parser.add_argument(
            "--vhost", default=argparse.SUPPRESS, metavar="NAME", help="virtual host (default: /)"
        )
        add_name_completer(vhost, "vhosts")
    if of:
        add_name_argument(parser, of)
    parser.set_defaults(run=lambda options: _call(run, parser.prog.partition(" ")[2], options))
    return parser


def add_cluster_options(parser: argparse.ArgumentParser) -> None:
    """Add --url and --context. The command gets the outcome of `choose_cluster` as `options.url`."""
    # A default here would hide what stands before the last word: `warren queues --vhost shop list`.
    parser.add_argument(
        "--url",
        default=argparse.SUPPRESS,
        help=f"any node, as http://user:password@host:port (default: {URL_VARIABLE}, a context, then this machine)",
    )
    add_context_option(parser)
    parser.set_defaults(asks_cluster=True)


def add_context_option(parser: argparse.ArgumentParser) -> None:
    text = (
        f"a cluster that `warren context add` has named (default: {CONTEXT_VARIABLE}, then the current one)"
    )
    add_context_completer(
        parser.add_argument("--context", default=argparse.SUPPRESS, metavar="NAME", help=text)
    )


def add_context_completer(argument: argparse.Action) -> None:
    argument.completer = lambda **_: context_names()  # type: ignore[attr-defined]  # where argcomplete looks for it


def allow_empty(argument: argparse.Action) -> argparse.Action:
    """Let the parser take the empty text. Its help must say what that means, and it must not mean "all"."""
    vars(argument)["may_be_empty"] = True
    return argument


def may_be_empty(argument: argparse.Action) -> bool:
    return hasattr(argument, "may_be_empty")


def allow_override(option: argparse.Action) -> argparse.Action:
    """Let the parser take an option with one value again. The last one counts."""
    vars(option)["may_be_overridden"] = True
    return option


def may_be_overridden(option: argparse.Action) -> bool:
    return hasattr(option, "may_be_overridden")


def format_example(parser: argparse.ArgumentParser, arguments: str) -> str:
    return f"example:\n  {parser.prog} {arguments}".rstrip()


def _call(run: CommandHandler, command: str, options: argparse.Namespace) -> int:
    api = ApiClient(options.url)
    announce_cluster(api, command, options)
    run(api, options)
    return 0


def add_list_command(
    commands: Commands, word: str, listing: Listing, text: str, example: str = "", *, has_vhost: bool = False
) -> argparse.ArgumentParser:
    """Add a command that prints a list, with --json and --columns."""
    parser = add_command(commands, word, _list_handler(word, listing), text, example, has_vhost=has_vhost)
    add_json(parser)
    parser.add_argument(
        "--columns",
        default=argparse.SUPPRESS,
        metavar="FIELD,...",
        help="fields to show, by their names in the API, such as name,messages",
    )
    return parser


def add_group(
    commands: Commands, word: str, listing: Listing, text: str, example: str = "", *, has_vhost: bool = False
) -> Commands:
    """Add a group of subcommands. Without a subcommand it prints a list."""
    run = _list_handler(word, listing)
    parser = add_list_command(commands, word, run, text, example, has_vhost=has_vhost)
    group = parser.add_subparsers(title="commands", metavar="COMMAND")
    explicit = add_list_command(group, "list", run, f"list {word}, as without a command", has_vhost=has_vhost)
    explicit.epilog = f"{parser.epilog} --json"
    return group


def _list_handler(collection: str, listing: Listing) -> CommandHandler:
    if callable(listing):
        return listing
    return lambda api, options: list_entities(api, options, collection, listing)


def add_name_argument(parser: argparse.ArgumentParser, kind: str) -> None:
    """Add the argument that names an existing queue, stream, exchange, user or vhost."""
    text = f"name of the {'virtual host' if kind == 'vhost' else kind}"
    add_name_completer(parser.add_argument(kind, help=text), "queues" if kind == "stream" else f"{kind}s")


def add_json(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", default=argparse.SUPPRESS, help="print JSON")


def add_name_value_pairs(
    parser: argparse.ArgumentParser, name: str, text: str, is_text: Callable[[str], bool] = is_text_setting
) -> None:
    """Add an argument or an option that takes `name=value`, any number of times. See `parse_name_value`."""
    nargs = None if name.startswith("-") else "+"
    parser.add_argument(
        name,
        type=partial(parse_name_value, is_text=is_text),
        action=_AddPairs,
        nargs=nargs,
        default=[],
        metavar="NAME=VALUE",
        help=text,
    )


class _AddPairs(argparse.Action):
    """Collects the pairs in a list, and refuses a second value for a name."""

    def __call__(
        self,
        _parser: argparse.ArgumentParser,
        options: argparse.Namespace,
        given: Any,
        _option: str | None = None,
    ) -> None:
        pairs = dict(getattr(options, self.dest))
        for name, value in given if self.nargs else [given]:
            if name in pairs:
                raise argparse.ArgumentError(self, f"{name} is given twice, but it takes one value")
            pairs[name] = value
        setattr(options, self.dest, list(pairs.items()))


def count(text: str) -> int:
    """Parse a positive integer."""
    number = int(text) if text.isascii() and text.isdigit() else 0
    if not number:
        raise argparse.ArgumentTypeError(f"{text!r} is not a number from 1")
    return number


def parse_offset(text: str) -> int:
    if not (text.isascii() and text.isdigit()):
        raise argparse.ArgumentTypeError(f"{text!r} is not an offset: a number from 0")
    return int(text)


def add_name_completer(argument: argparse.Action, collection: str, field: str = "name") -> None:
    """Have the shell complete an argument with the names in a collection of the API, such as "queues"."""

    def names(parsed_args: argparse.Namespace, **_: object) -> Sequence[str]:
        vhost = getattr(parsed_args, "vhost", None)
        path = _GLOBAL_COLLECTIONS.get(collection, (collection, vhost or "/"))
        try:
            given = {option: getattr(parsed_args, option, None) for option in ("url", "context")}
            api = ApiClient(choose_cluster(**given), timeout_s=COMPLETION_TIMEOUT_S, is_patient=False)
            items = api.get(*path)[collection] if collection == "standbys" else api.get(*path, columns=field)
            return [item[field] for item in items]
        except RequestError, ConfigError:
            return []

    argument.completer = names  # type: ignore[attr-defined]  # where argcomplete looks for it
