"""`warren users`: who may log in."""

import argparse

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_group, allow_empty
from node.cli.destructive import add_yes, confirm_loss_of_rights
from node.cli.http_client import RequestError
from node.cli.output import print_line, print_note
from node.cli.passwords import read_password
from node.user_tags import KNOWN_TAGS

_COLUMNS = {"USER": "name", "TAGS": "tags", "LIMITS": "limits"}


def add_users(commands: Commands) -> None:
    group = add_group(commands, "users", _COLUMNS, "list users, or change them")
    add = add_command(group, "add", _add, "create a user; prompts for the password", "anna --tag monitoring")
    add.add_argument("user", help="name of the user")
    change = add_command(
        group, "change", _change, "give a user a new password; or with --tag, other tags",
        "anna --tag monitoring --tag policymaker", of="user",
    )  # fmt: skip
    tags = f"{', '.join(KNOWN_TAGS)}; may be repeated"
    add.add_argument("--tag", action="append", default=[], help=tags)
    allow_empty(
        change.add_argument(
            "--tag", action="append", help=f"{tags}; the user keeps no others, and with '' none"
        )
    )
    for parser in (add, change):
        parser.add_argument(
            "--password", help="the password; others on this machine can see it while the command runs"
        )
    delete = add_command(group, "delete", _delete, "delete a user", "anna", of="user")
    for parser in (change, delete):
        parser.add_argument(
            "--force", action="store_true", help="also a protected user; only on the node's machine"
        )
        add_yes(parser)


def _add(api: ApiClient, options: argparse.Namespace) -> None:
    if options.user in [user["name"] for user in api.get("users")]:
        raise RequestError(f"there is a user {options.user!r} already: see warren users change --help")
    password = options.password or read_password(options.user)
    api.put("users", options.user, body={"password": password, "tags": ",".join(options.tag)})
    print_line(f"user {options.user} added")
    if "standby" not in options.tag:  # that tag counts only without permissions
        print_note(f"{options.user} may use nothing yet: see warren permissions set --help")


def _change(api: ApiClient, options: argparse.Namespace) -> None:
    """Change a user. The API wants the password and the tags together, so what stays the same is sent as well."""
    user = api.get("users", options.user)  # a typo must not create a user
    tags = user["tags"] if options.tag is None else [tag for tag in options.tag if tag]
    if "administrator" not in tags and not options.yes:
        confirm_loss_of_rights(api, options.user, "PUT", {"tags": tags})
    if options.tag is None or options.password:
        password = {"password": options.password or read_password(options.user)}
    else:
        password = {key: user[key] for key in ("password_hash", "hashing_algorithm")}
    api.change("PUT", "users", options.user, body={**password, "tags": tags}, **_force_query(options))
    print_line(f"user {options.user} changed")


def _force_query(options: argparse.Namespace) -> dict[str, str]:
    return {"force": "true"} if options.force else {}


def _delete(api: ApiClient, options: argparse.Namespace) -> None:
    if not options.yes:
        confirm_loss_of_rights(api, options.user, "DELETE")
    api.delete("users", options.user, **_force_query(options))
    print_line(f"user {options.user} deleted")
