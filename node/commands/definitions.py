"""`warren definitions`: all that was declared, as one JSON file that RabbitMQ can read too."""

import argparse
import json
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from node.commands.api import ApiClient
from node.commands.grammar import Commands, add_command, add_json
from node.commands.output import cell, note, say, show_json, table
from node.commands.parts import in_parts
from node.commands.request import RequestError
from node.limits import JSON_DEPTH_MAX
from node.wire.extent import is_deeper

STANDARD = Path("-")
TIMEOUT_S = 3600.0
"""The time of an export or import grows with the definitions, and the node is silent until it is done."""
SECRETS = ("password_hash", "hashing_algorithm")
"""Fields of a user of which only the first is named if they change."""


def add_definitions(commands: Commands) -> None:
    """Add both commands."""
    parser = commands.add_parser(
        "definitions", help="export or import all that was declared", allow_abbrev=False
    )
    group = parser.add_subparsers(title="commands", metavar="export | import", required=True)
    words = (
        ("export", _export, "write users, permissions, policies, queues, exchanges and bindings"),
        ("import", _import, "have all that a file holds; what else there is stays"),
    )
    for word, run, text in words:
        example = f"warren definitions {word} definitions.json"
        command = add_command(group, word, run, text, example, has_vhost=True)
        command.add_argument(
            "file", type=Path, nargs="?", default=STANDARD, help="the file (standard input or output)"
        )
        if word == "import":
            command.add_argument(
                "--dry-run", action="store_true", help="show what would change, and change nothing"
            )
            add_json(command)


def _path(options: argparse.Namespace) -> tuple[str, ...]:
    return ("definitions", options.vhost) if options.vhost else ("definitions",)


def _export(api: ApiClient, options: argparse.Namespace) -> None:
    api.timeout_s = TIMEOUT_S
    definitions = api.get(*_path(options))
    for text in definitions.get("notes", ()):
        note(text)
    if options.file == STANDARD:
        show_json(definitions)
        return
    options.file.write_text(json.dumps(definitions, indent=2) + "\n", encoding="utf-8")
    note(f"written to {options.file}: {_count(definitions)}")


def _import(api: ApiClient, options: argparse.Namespace) -> None:
    definitions = _read(options.file)
    api.timeout_s = TIMEOUT_S
    if options.dry_run:
        _show_plan(api, options, definitions)
        return
    left_out = []
    for part in in_parts(definitions):
        # Before the import, which may change the password of whoever asks.
        plan = _plan(api, options, part) or {"left_out": []}
        api.post(*_path(options), body=part)
        left_out += plan["left_out"]
    say(f"imported: {_count(definitions)}")
    for each in left_out:
        kind, vhost, name = _name(each)
        note(f"left out: {kind} {name} in the virtual host {vhost}: {each['reason']}")


def _read(file: Path) -> dict[str, Any]:
    text = sys.stdin.buffer.read() if file == STANDARD else file.read_bytes()
    too_deep = RequestError(f"{file} is nested deeper than {JSON_DEPTH_MAX} levels")
    try:
        definitions = json.loads(text)
    except ValueError as error:
        raise RequestError(f"{file} is not JSON: {error}") from None
    except RecursionError:
        raise too_deep from None
    if not isinstance(definitions, dict):
        raise RequestError(f"{file} holds no definitions: it is not a JSON object")
    if is_deeper(definitions, JSON_DEPTH_MAX):
        raise too_deep
    return definitions


def _plan(api: ApiClient, options: argparse.Namespace, definitions: dict[str, Any]) -> dict[str, Any] | None:
    """What an import would change. None: the node is RabbitMQ, which would pass over the question, and import."""
    if api.get("overview").get("product_name") != "Warren":
        return None
    plan: dict[str, Any] = api.post(*_path(options), body=definitions, dry_run="true")
    return plan


def _show_plan(api: ApiClient, options: argparse.Namespace, definitions: dict[str, Any]) -> None:
    plan = _plan(api, options, definitions)
    if plan is None:
        raise RequestError("only Warren can say what an import would change, and this node is RabbitMQ")
    if options.json:
        show_json(plan)
        return
    rows = [(step["action"], *_name(step), _difference(step)) for step in plan["changes"]]
    rows += [("leave out", *_name(each), each["reason"]) for each in plan["left_out"]]
    if rows:
        print(table(("ACTION", "KIND", "VHOST", "NAME", "WHAT"), rows), flush=True)
    else:
        say("nothing would change")


def _name(step: Mapping[str, Any]) -> tuple[str, str, str]:
    """Kind, vhost and name; a binding has several names."""
    others = {"action", "kind", "vhost", "before", "after", "reason", "destination_type"}
    names = [cell(value) for key, value in step.items() if key not in others and value not in ("", {})]
    return step["kind"], cell(step.get("vhost")), " ".join(names)


def _difference(step: Mapping[str, Any]) -> str:
    """What would change in a thing that is there."""
    before, after = step["before"] or {}, step["after"]
    changed = [key for key in after if key in before and before[key] != after[key]]
    shown = [f"{key}: {cell(before[key])} -> {cell(after[key])}" for key in changed if key not in SECRETS]
    return ", ".join([*(["password"] if SECRETS[0] in changed else []), *shown]) or "-"


def _count(definitions: dict[str, object]) -> str:
    """Say how many there are of each kind: 3 queues, 1 users."""
    counts = {
        name.replace("_", " "): len(part)
        for name, part in definitions.items()
        if isinstance(part, list) and name != "notes"
    }
    return ", ".join(f"{count} {name}" for name, count in counts.items() if count) or "nothing"
