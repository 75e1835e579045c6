"""Commands that make one change through the API and say so in one line, or with `--dry-run` say what it would do."""

import argparse

from node.cli.api_client import ApiClient, fill_path
from node.cli.arguments import CommandHandler
from node.cli.output import print_line, show_list

_COLUMNS = {"KIND": "kind", "VHOST": "vhost", "NAME": "name", "WARNING": "reason"}


def make_change_command(method: str, path: str, done: str, *, body: object = None) -> CommandHandler:
    """A whole command. `path` and `done` name its arguments, as in `{queue}`; `{scope}` is that of --vhost, or `/`."""

    def run(api: ApiClient, options: argparse.Namespace) -> None:
        values = vars(options) | {"scope": options.vhost or "/"}
        apply_or_preview(
            api, options, method, *fill_path(path, values), body=body, done=done.format_map(values)
        )

    return run


def apply_or_preview(
    api: ApiClient, options: argparse.Namespace, method: str, *path: str, body: object = None, done: str
) -> None:
    if not options.dry_run:
        api.change(method, *path, body=body)
        print_line(done)
    elif warnings := api.preview(method, *path, body=body)["warnings"]:
        show_list(warnings, _COLUMNS, of="warnings")
    else:
        print_line("it would drop no queued message, and switch nothing off")


def add_dry_run(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--dry-run", action="store_true", help="show what it would drop or switch off, and change nothing"
    )
