"""Commands that make one change through the API and say so in one line, or with `--dry-run` say what it would do."""

import argparse
from collections.abc import Mapping
from typing import Any

from node.cli.api_client import ApiClient, fill_path
from node.cli.arguments import CommandHandler
from node.cli.effects import describe_warnings, print_effects
from node.cli.output import print_line, print_warnings, show_list
from node.cli.quantities import print_meanings

_COLUMNS = {"KIND": "kind", "VHOST": "vhost", "NAME": "name", "WARNING": "reason"}


def make_change_command(method: str, path: str, done: str, *, body: object = None) -> CommandHandler:
    """A whole command. `path` and `done` name its arguments, as in `{queue}`; `{scope}` is that of --vhost, or `/`."""

    def run(api: ApiClient, options: argparse.Namespace) -> None:
        values = vars(options) | {"scope": options.vhost or "/"}
        apply_change(api, method, *fill_path(path, values), body=body, done=done.format_map(values))

    return run


def apply_change(api: ApiClient, method: str, *path: str, body: object = None, done: str) -> None:
    api.change(method, *path, body=body)
    print_line(done)


def apply_or_preview(
    api: ApiClient,
    options: argparse.Namespace,
    method: str,
    *path: str,
    body: Mapping[str, Any] | None = None,
    done: str,
) -> None:
    """For a change of policies or arguments. Its effects go to stderr, so a script reads only `done` or the table."""
    given = {} if body is None else body.get("definition") or body.get("arguments", {})
    if options.dry_run:
        outcome = api.preview(method, *path, body=body)
        if outcome["warnings"]:
            show_list(outcome["warnings"], _COLUMNS, of="warnings")
        else:
            print_line("it would drop no queued message, and switch nothing off")
        print_meanings(given)
        print_effects(outcome, api.same_cluster, is_preview=True)
        return
    outcome = api.change_with_effects(method, *path, body=body)
    print_line(done)
    print_meanings(given)
    print_effects(outcome, api.same_cluster, is_preview=False)
    print_warnings(describe_warnings(outcome))


def add_dry_run(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--dry-run", action="store_true", help="show its effects, and change nothing")
