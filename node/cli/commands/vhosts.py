"""`warren vhosts`: virtual hosts, each with queues, exchanges and permissions of its own."""

import argparse

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group, complete
from node.cli.output import print_line

_COLUMNS = {
    "VHOST": "name",
    "READY": "messages_ready",
    "UNACKED": "messages_unacknowledged",
    "DESCRIPTION": "description",
    "TAGS": "tags",
}

_PROTECTION = ("deletion", "protection")


def add_vhosts(commands: Commands) -> None:
    group = add_group(commands, "vhosts", _COLUMNS, "list virtual hosts, or change them", "warren vhosts")
    add = add_command(group, "add", _add, "create a virtual host", "warren vhosts add shop")
    add.add_argument("vhost", help="name of the virtual host")
    add.add_argument("--description", default="", metavar="TEXT", help="what it is for")
    delete = add_command(
        group, "delete", _delete, "delete a virtual host with all that is in it", "warren vhosts delete shop"
    )
    protect = add_command(
        group, "protect", _protect, "protect a virtual host from deletion", "warren vhosts protect shop"
    )
    unprotect = add_command(
        group, "unprotect", _unprotect, "let a virtual host be deleted again", "warren vhosts unprotect shop"
    )
    for command in (delete, protect, unprotect):
        complete(command.add_argument("vhost", help="name of the virtual host"), "vhosts")


def _add(api: ApiClient, options: argparse.Namespace) -> None:
    is_new = api.put("vhosts", options.vhost, body={"description": options.description})
    print_line(f"virtual host {options.vhost} {'added' if is_new else 'was there already'}")


def _delete(api: ApiClient, options: argparse.Namespace) -> None:
    api.delete("vhosts", options.vhost)
    print_line(f"virtual host {options.vhost} deleted")


def _protect(api: ApiClient, options: argparse.Namespace) -> None:
    api.post("vhosts", options.vhost, *_PROTECTION, body={})
    print_line(f"virtual host {options.vhost} cannot be deleted now")


def _unprotect(api: ApiClient, options: argparse.Namespace) -> None:
    api.delete("vhosts", options.vhost, *_PROTECTION)
    print_line(f"virtual host {options.vhost} can be deleted now")
