"""The commands that destroy or interrupt something, and how they name the cluster and ask before they do it."""

import argparse
import contextlib
import copy
import sys
from collections.abc import Mapping
from typing import Any, Final

from node.cli.api_client import ApiClient
from node.cli.http_client import NotFound, RequestError
from node.cli.output import print_line, print_note, printable
from node.config.input_files import CHUNK_BYTES

LOCKS_OUT: Final = "locks_out"
"""The effect by which a dry run tells that no administrator would be left."""
NAME_TIMEOUT_S = 2.0
"""A cluster that does not tell its name by then is named by its URL."""
DESTRUCTIVE_COMMANDS: Final = {
    **dict.fromkeys(
        (
            "drain", "purge", "consume", "remove", "move", "redrive", "reschedule", "migrate", "recover",
            "queues delete", "queues purge", "queues change", "queues pause", "queues move", "queues forget-ids",
            "streams truncate", "streams set-offset", "streams delete-offset", "streams forget-offsets",
            "streams forget-publishers", "exchanges delete", "bindings delete", "connections close",
            "mqtt delete", "mqtt import", "users change", "users delete", "permissions set", "permissions clear",
            "topic-permissions set", "topic-permissions clear", "vhosts delete", "limits set", "limits clear",
            "policies set", "policies delete", "links add-shovel", "links delete", "links pause", "links restart",
            "vhosts unprotect", "definitions import", "standby promote", "standby unretire", "standby forget",
            "upgrade finish",
        )
    ),
    "get": "ack",
    "replay": "drop",
    "replicas": "replicas",
}  # fmt: skip
"""Each with the argument without which it destroys nothing, if there is one."""


def announce_cluster(api: ApiClient, command: str, options: argparse.Namespace) -> None:
    """Name the cluster above the answer of a destructive command. A script that uses no context sees nothing new."""
    if command not in DESTRUCTIVE_COMMANDS or options.dry_run:
        return
    if (argument := DESTRUCTIVE_COMMANDS[command]) and not getattr(options, argument):
        return
    if sys.stdout.isatty() and not options.json:
        print_line(f"on {describe_cluster(api)}:")
    elif api.context is not None or sys.stderr.isatty():
        print_note(f"on {describe_cluster(api)}")


def add_yes(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--yes", "-y", action="store_true", help="do not ask before an administrator is locked out"
    )


def confirm_loss_of_rights(api: ApiClient, user: str, method: str, body: object = None) -> None:
    """For a request after which `user` is no administrator. Raises RequestError unless the answer is yes."""
    outcome = {}
    with contextlib.suppress(NotFound):  # there is no such user, or the node has no dry run for users
        outcome = api.preview(method, "users", user, body=body)
    if not confirm_lockout(api, outcome) and user == api.target.user and not api.has_local_secret:
        _confirm(api, f"You are logged in as {user!r}, and only another administrator can undo this.")


def confirm_lockout(api: ApiClient, outcome: Mapping[str, Any]) -> bool:
    """Ask if a dry run has warned of it. Returns whether it has asked, and raises RequestError at a no."""
    names = [each["name"] for each in outcome.get("warnings", ()) if each["effect"] == LOCKS_OUT]
    if names:
        _confirm(api, f"Without {names[0]!r}, no administrator is left who can log in with a password.")
    return bool(names)


def _confirm(api: ApiClient, warning: str) -> None:
    if not ask_confirmation(api, f"{printable(warning)} Go on?"):
        raise RequestError("nothing was changed: answer yes, or use --yes")


def ask_confirmation(api: ApiClient, question: str) -> bool:
    is_terminal = sys.stdin is not None and sys.stdin.isatty()
    if is_terminal or api.context is not None:
        question = f"This is {printable(describe_cluster(api))}. {question}"
    print(f"{question} (yes/no) ", end="", flush=True)
    answer = sys.stdin.buffer.readline(CHUNK_BYTES) if sys.stdin is not None else b""
    if not answer.endswith(b"\n") or not is_terminal:
        print()
    return answer.strip().lower() in (b"yes", b"y")


def describe_cluster(api: ApiClient) -> str:
    """Such as "the cluster shop at https://mq:15671 (context prod)"."""
    hasty, name = copy.copy(api), ""
    hasty.timeout_s, hasty.is_patient = NAME_TIMEOUT_S, False
    with contextlib.suppress(RequestError, LookupError, TypeError):
        name = f" {hasty.get('cluster-name')['name']}"
    context = "" if api.context is None else f" (context {api.context.name})"
    return f"the cluster{name} at {api.target.where}{context}"
