"""`warren upgrade`: shows how far an upgrade has come, and finishes one that is held open."""

import argparse
import json

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_json
from node.cli.destructive import ask_confirmation
from node.cli.http_client import RequestError
from node.cli.output import Item, print_line, print_paragraph
from node.cli.upgrade_report import FINISHED_TEXT, describe_upgrade

_QUESTION = (
    "Afterwards no node can go back to the last release, and a standby that runs it stops following. "
    "This cannot be undone. Go on?"
)


def add_upgrade(commands: Commands) -> None:
    parser = add_command(commands, "upgrade", _show, "show an upgrade that is held open, or finish it")
    add_json(parser)
    group = parser.add_subparsers(title="commands", metavar="COMMAND")
    finish = add_command(group, "finish", _finish, "end the upgrade, so that no node can go back", "--yes")
    finish.add_argument("--yes", "-y", action="store_true", help="do not ask first")


def _show(api: ApiClient, options: argparse.Namespace) -> None:
    upgrade = _fetch(api)
    for line in json.dumps(upgrade, indent=2).splitlines() if options.json else describe_upgrade(upgrade):
        print_paragraph(line)


def _finish(api: ApiClient, options: argparse.Namespace) -> None:
    upgrade = _fetch(api)
    if upgrade["obstacle"]:
        raise RequestError(upgrade["obstacle"])
    if upgrade["state"] != "finished":
        if not options.yes and not ask_confirmation(api, _QUESTION):
            raise RequestError("nothing was changed: answer yes, or use --yes")
        api.post("cluster", "upgrade", "finish", body={})
    print_line(FINISHED_TEXT)


def _fetch(api: ApiClient) -> Item:
    upgrade: Item = api.get("cluster", "upgrade")
    return upgrade
