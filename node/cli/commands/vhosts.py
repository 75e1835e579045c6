"""`warren vhosts`: virtual hosts, each with queues, exchanges and permissions of its own."""

import argparse

from node.cli.api_client import ApiClient, without_unset
from node.cli.arguments import Commands, add_command, add_group, allow_empty
from node.cli.changes import make_change_command
from node.cli.output import print_line

_COLUMNS = {
    "VHOST": "name",
    "READY": "messages_ready",
    "UNACKED": "messages_unacknowledged",
    "DESCRIPTION": "description",
    "TAGS": "tags",
}

_PROTECTION_PATH = "vhosts/{vhost}/deletion/protection"
_DELETE_COMMAND = make_change_command("DELETE", "vhosts/{vhost}", "virtual host {vhost} deleted")
_PROTECT_COMMAND = make_change_command(
    "POST", _PROTECTION_PATH, "virtual host {vhost} cannot be deleted now", body={}
)
_UNPROTECT_COMMAND = make_change_command(
    "DELETE", _PROTECTION_PATH, "virtual host {vhost} can be deleted now"
)


def add_vhosts(commands: Commands) -> None:
    group = add_group(commands, "vhosts", _COLUMNS, "list virtual hosts, or change them")
    add = add_command(group, "add", _add, "create a virtual host", "shop")
    add.add_argument("vhost", help="name of the virtual host")
    allow_empty(add.add_argument("--description", metavar="TEXT", help="what it is for"))
    for word, run, text in (
        ("delete", _DELETE_COMMAND, "delete a virtual host with all that is in it"),
        ("protect", _PROTECT_COMMAND, "protect a virtual host from deletion"),
        ("unprotect", _UNPROTECT_COMMAND, "let a virtual host be deleted again"),
    ):
        add_command(group, word, run, text, "shop", of="vhost")


def _add(api: ApiClient, options: argparse.Namespace) -> None:
    is_new = api.put("vhosts", options.vhost, body=without_unset({"description": options.description}))
    print_line(f"virtual host {options.vhost} {'added' if is_new else 'was there already'}")
