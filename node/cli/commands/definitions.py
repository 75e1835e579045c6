"""`warren definitions`: all that was declared, as one JSON file that RabbitMQ can read too."""

import argparse
import json
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from node.cli.api_client import ApiClient
from node.cli.arguments import Commands, add_command, add_json
from node.cli.command_words import WordGuard
from node.cli.destructive import add_yes, confirm_lockout
from node.cli.effects import describe_effects
from node.cli.http_client import RequestError
from node.cli.output import format_cell, print_line, print_note, show_json, table
from node.cli.split_definitions import SECTION_ORDER, USER_SECTIONS, describe_incomplete, split_definitions
from node.management.definitions.files import read_given_definitions
from node.storage import fsync
from node.system.file_modes import make_output_private

STDIO = Path("-")
TIMEOUT_S = 3600.0
"""The time of an export or import grows with the definitions, and the node is silent until it is done."""
REMARK_LABELS = {"left_out": "left out", "no_effect": "no effect", "warnings": "warning"}
PASSWORD_FIELDS = ("password_hash", "hashing_algorithm")
"""Fields of a user of which only the first is named if they change."""


def add_definitions(commands: Commands) -> None:
    parser = commands.add_parser("definitions", help="export or import definitions", allow_abbrev=False)
    group = parser.add_subparsers(title="commands", metavar="export | import", required=True)
    words = (
        ("export", _export, "write users, permissions, policies, queues, exchanges and bindings"),
        ("import", _import, "create or update all that a file defines; nothing is deleted"),
    )
    for word, run, text in words:
        command = add_command(group, word, run, text, "definitions.json", has_vhost=True)
        command.add_argument(
            "file", type=Path, nargs="?", default=STDIO, help="the file (standard input or output)"
        )
        if word == "import":
            command.add_argument(
                "--dry-run", action="store_true", help="show what would change, and change nothing"
            )
            command.add_argument(
                "--no-users", action="store_true", help="leave out users and their permissions"
            )
            command.add_argument(
                "--pause-links", action="store_true", help="pause the links that it adds or changes"
            )
            add_yes(command)
            add_json(command)
        else:
            WordGuard("file").add_to(command)


def _api_path(options: argparse.Namespace) -> tuple[str, ...]:
    return ("definitions", options.vhost) if options.vhost else ("definitions",)


def _export(api: ApiClient, options: argparse.Namespace) -> None:
    api.timeout_s = TIMEOUT_S
    definitions = api.get(*_api_path(options))
    for text in definitions.get("notes", ()):
        print_note(text)
    if options.file == STDIO:
        make_output_private()
        show_json(definitions)
        return
    fsync.overwrite(options.file, json.dumps(definitions, indent=2).encode() + b"\n")
    print_note(f"written to {options.file}: {_describe_counts(definitions)}")


def _import(api: ApiClient, options: argparse.Namespace) -> None:
    definitions = read_given_definitions(str(options.file))
    if options.no_users:
        definitions = {name: part for name, part in definitions.items() if name not in USER_SECTIONS}
    api.timeout_s = TIMEOUT_S
    if options.dry_run:
        _show_plan(api, options, definitions)
        return
    left_out: list[dict[str, Any]] = []
    overview = api.get("overview")
    is_warren = overview.get("product_name") == "Warren"
    if options.pause_links and not is_warren:
        raise RequestError("only Warren can pause links, and this node is RabbitMQ: leave out --pause-links")
    if is_warren and definitions.get("users") and not (options.vhost or options.yes):
        accounts = {name: definitions.get(name) for name in ("vhosts", "users")}  # a user can name vhosts
        confirm_lockout(api, api.post("definitions", body=accounts, dry_run="true"))
    query = {"remarks": "true"} if is_warren else {}
    if options.pause_links:
        query["links"] = "paused"
    for part in split_definitions(definitions):
        remarks = api.post(*_api_path(options), body=part, **query) or {}
        left_out += remarks.get("left_out", ())
        effects = describe_effects(remarks, api.same_cluster, is_preview=False)
        for text in (*describe_remarks(remarks), *effects):
            print_note(text)
    print_line(f"imported: {_describe_counts(definitions, left_out)}")
    if text := describe_incomplete(left_out):
        raise RequestError(text)


def describe_remarks(remarks: Mapping[str, Any]) -> Iterator[str]:
    """A line for each entity that an import has left out or that has no effect, and for each warning."""
    for key, label in REMARK_LABELS.items():
        for each in remarks.get(key, ()):
            kind, vhost, name = _name(each)
            place = f" in the virtual host {vhost}" if each.get("vhost") else ""
            yield f"{label}: {kind} {name}{place}: {format_cell(each['reason'])}"


def _show_plan(api: ApiClient, options: argparse.Namespace, definitions: dict[str, Any]) -> None:
    # RabbitMQ would ignore dry_run, and import.
    if api.get("overview").get("product_name") != "Warren":
        raise RequestError("only Warren can say what an import would change, and this node is RabbitMQ")
    plan = api.post(*_api_path(options), body=definitions, dry_run="true")
    if options.json:
        show_json(plan)
        return
    rows = [(step["action"], *_name(step), _difference(step)) for step in plan["changes"]]
    rows += [("leave out", *_name(each), each["reason"]) for each in plan["left_out"]]
    rows += [("no effect", *_name(each), each["reason"]) for each in plan.get("no_effect", ())]
    rows += [("warning", *_name(each), each["reason"]) for each in plan.get("warnings", ())]
    if rows:
        print(table(("ACTION", "KIND", "VHOST", "NAME", "WHAT"), rows), flush=True)
    else:
        print_line("nothing would change")
    for text in describe_effects(plan, api.same_cluster, is_preview=True):
        print_note(text)


def _name(step: Mapping[str, Any]) -> tuple[str, str, str]:
    """Kind, vhost and name; a binding has several names."""
    others = {"action", "kind", "vhost", "before", "after", "reason", "effect", "destination_type"}
    names = [format_cell(value) for key, value in step.items() if key not in others and value not in ("", {})]
    return step["kind"], format_cell(step.get("vhost")), " ".join(names)


def _difference(step: Mapping[str, Any]) -> str:
    """What would change in an existing entity."""
    before, after = step["before"] or {}, step["after"]
    changed = [key for key in after if key in before and before[key] != after[key]]
    shown = [
        f"{key}: {format_cell(before[key])} -> {format_cell(after[key])}"
        for key in changed
        if key not in PASSWORD_FIELDS
    ]
    return ", ".join([*(["password"] if PASSWORD_FIELDS[0] in changed else []), *shown]) or "-"


def _describe_counts(definitions: dict[str, object], left_out: Sequence[Mapping[str, Any]] = ()) -> str:
    """The number of each kind, without those that were left out: 3 queues, 1 users."""
    missing = Counter(section_of(each["kind"]) for each in left_out)
    unread = {each["name"] for each in left_out if each["kind"] == "section"}
    counts = {
        name.replace("_", " "): len(part) - missing[name]
        for name, part in definitions.items()
        if isinstance(part, list) and name in SECTION_ORDER and name not in unread
    }
    return ", ".join(f"{count} {name}" for name, count in counts.items() if count > 0) or "nothing"


def section_of(kind: str) -> str:
    """The section of the definitions for the `kind` of a remark."""
    return "policies" if kind == "policy" else f"{kind.replace(' ', '_')}s"
