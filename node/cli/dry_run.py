"""The option `--dry-run` of the commands that change policies or a queue's arguments."""

import argparse

from node.cli.api_client import ApiClient
from node.cli.output import print_line, show_list

_COLUMNS = {"KIND": "kind", "VHOST": "vhost", "NAME": "name", "WARNING": "reason"}


def add_dry_run(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--dry-run", action="store_true", help="show what it would drop or switch off, and change nothing"
    )


def show_preview(api: ApiClient, method: str, *path: str, body: object = None) -> None:
    preview = api.preview(method, *path, body=body)
    if preview["warnings"]:
        show_list(preview["warnings"], _COLUMNS, of="warnings")
    else:
        print_line("it would drop no queued message, and switch nothing off")
