"""`rabbitmqadmin`: the commands and output of version 1. Arguments may also be spelled as for version 2."""

import base64
import configparser
import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from node.cli.api_client import fill_path
from node.cli.http_client import Target
from node.cli.output import get_dotted_field, printable
from node.cli.rabbitmq_tools.api import Api, Failure, Refused, local_target, parse_json, split_options
from node.config.input_files import MESSAGE, read_standard_input
from node.config.textfile import read_text
from node.system.local_secret import USER

SHORT_OPTIONS = {
    "-H": "host", "-P": "port", "-V": "vhost", "-u": "username", "-p": "password", "-U": "base_uri", "-q": "quiet",
    "-f": "format", "-c": "config", "-N": "node", "-S": "sort", "-R": "sort_reverse", "-s": "ssl",
}  # fmt: skip
SWITCHES = {"quiet", "sort_reverse", "ssl", "non_interactive"}
OWN_OPTIONS = {*SHORT_OPTIONS.values(), *SWITCHES, "path_prefix"}
"""Any other option is a field of the command."""
JSON_FIELDS = ("arguments", "definition", "priority", "value", "properties")
LEADING_COLUMNS = ("vhost", "name", "type", "source", "destination", "destination_type", "routing_key")


class ResourceSpec(NamedTuple):
    """`needed` and `optional` are fields of a declaration, beside those of the path."""

    path: str
    needed: str = ""
    optional: str = ""


RESOURCE_SPECS = {
    "exchange": ResourceSpec("exchanges/{vhost}/{name}", "", "type durable auto_delete internal arguments"),
    "queue": ResourceSpec("queues/{vhost}/{name}", "", "durable auto_delete arguments node queue_type type"),
    "binding": ResourceSpec(
        "bindings/{vhost}/e/{source}/{destination_type[0]}/{destination}", "", "routing_key arguments"
    ),
    "vhost": ResourceSpec("vhosts/{name}", "", "tracing description default_queue_type"),
    "user": ResourceSpec("users/{name}", "", "tags password password_hash hashing_algorithm"),
    "permission": ResourceSpec("permissions/{vhost}/{user}", "configure write read"),
    "parameter": ResourceSpec("parameters/{component}/{vhost}/{name}", "value"),
    "policy": ResourceSpec("policies/{vhost}/{name}", "pattern definition", "priority apply_to"),
    "operator_policy": ResourceSpec("operator-policies/{vhost}/{name}", "pattern definition", "priority apply_to"),
    "vhost_limit": ResourceSpec("vhost-limits/{vhost}/{name}", "value"),
    "connection": ResourceSpec("connections/{name}"),
    "publish": ResourceSpec(
        "exchanges/{vhost}/{exchange}/publish", "routing_key", "payload payload_encoding properties"
    ),
    "get": ResourceSpec("queues/{vhost}/{queue}/get", "", "count ackmode encoding"),
}  # fmt: skip
DEFAULTS: dict[str, dict[str, Any]] = {
    "exchange": {"durable": True},
    "queue": {"durable": True},
    "user": {"tags": ""},
    "publish": {"properties": {}, "payload_encoding": "string"},
    "get": {"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"},
}
COLUMNS = {
    "connections": "name user channels",
    "channels": "name user",
    "exchanges": "name type",
    "queues": "name messages",
    "bindings": "source destination routing_key",
    "vhosts": "name messages",
    "nodes": "name type mem_used",
    "overview": "rabbitmq_version cluster_name queue_totals.messages object_totals.queues",
}
PAST_TENSES = {"declare": "declared", "delete": "deleted", "close": "closed", "purge": "purged"}


def run(arguments: list[str]) -> None:
    words, options = split_options(_rename_user_options(arguments), short=SHORT_OPTIONS, switches=SWITCHES)
    if words[1:2] and words[1] in (*PAST_TENSES, "list"):  # queues declare
        words[:2] = words[1], words[0]
    fields = {key: options.pop(key) for key in list(options) if key not in OWN_OPTIONS}
    fields = {key.removeprefix("field_"): value for key, value in fields.items()}
    options = _config_file_options(options) | options
    try:
        outcome = _dispatch(Api(_target(options)), words, fields, options)
    except Refused as error:
        text = {401: "Access refused", 404: "Not found"}.get(error.status)
        raise Failure(f"{text}: {error.path}" if text else str(error)) from None
    if outcome and "quiet" not in options:
        print(outcome)


def _rename_user_options(arguments: list[str]) -> list[str]:
    """In version 2, `--password` and `--username` behind `declare` are those of the user who is declared."""
    names = [argument.partition("=")[0] for argument in arguments]
    if "declare" not in names or not {"user", "users", "permissions"} & set(arguments):
        return arguments
    if not {"--name", "--configure"} & set(names):
        return arguments
    renamed, start = {"--password": "--field-password", "--username": "--user"}, names.index("declare")
    return arguments[:start] + [
        renamed.get(name, name) + argument[len(name) :]
        for name, argument in zip(names[start:], arguments[start:], strict=True)
    ]


def _config_file_options(options: dict[str, str]) -> dict[str, str]:
    parser, section = configparser.ConfigParser(interpolation=None), options.get("node", "default")
    file = Path(options.get("config") or Path.home() / ".rabbitmqadmin.conf")
    try:
        if os.access(file, os.R_OK) and not file.is_dir():
            parser.read_string(read_text(file), str(file))
        given = dict(parser.items(section)) if parser.has_section(section) or "config" in options else {}
    except configparser.Error as error:
        raise Failure(f"{file}: {error}") from None
    return {key.replace("hostname", "host"): value.strip('"') for key, value in given.items()}


def _target(options: dict[str, str]) -> Target:
    """Without credentials it is guest, as for RabbitMQ. Once guest is gone, the local node takes its secret."""
    target = local = local_target()
    host, port = options.get("host", "localhost"), options.get("port", "")
    scheme = "https" if options.get("ssl", "").lower() == "true" else "http"
    is_local = host in ("localhost", "127.0.0.1") and port in ("", str(urlsplit(local.where).port))
    if "base_uri" in options or not is_local or scheme == "https":
        target = Target.parse(options.get("base_uri", f"{scheme}://{host}:{port or 15672}"), "--base-uri")
        # Version 1 names what stands before /api, and version 2 includes it. The local node has no prefix.
        if not target.prefix and (prefix := options.get("path_prefix", "").strip("/")):
            target = target._replace(where=Target.parse(f"{target.where}/{prefix}", "--path-prefix").where)
    if target is local and not options.keys() & {"username", "password"}:
        api = Api(local)
        if local.user != USER or api.find("users", "guest") is None or not api.accepts("guest", "guest"):
            return local
    user, password = ("guest", "guest") if target is local or not target.user else target[1:3]
    return Target(target.where, options.get("username", user), options.get("password", password))


def _dispatch(api: Api, words: list[str], fields: dict[str, str], options: dict[str, str]) -> str | None:
    verb, noun = [*words, "", ""][:2]
    scope, host = [options["vhost"]] if "vhost" in options else [], options.get("host", "localhost")
    if verb in ("list", "show") and noun:
        columns = words[2:] or ([] if "json" in options.get("format", "") else COLUMNS.get(noun, "").split())
        query = {"columns": ",".join(columns)} if columns else {}
        query |= {key: options[key] for key in ("sort", "sort_reverse") if key in options}
        scope = scope if noun in ("exchanges", "queues", "bindings", "consumers") else []
        return show(api.call("GET", noun.replace("_", "-"), *scope, **query), columns, options)
    if "import" in (verb, noun) and noun:
        api.import_file(file := fields.get("file", noun), *scope)
        return f'Uploaded definitions from "{host}" to {file}.'
    if "export" in (verb, noun) and noun:
        api.export_file(file := fields.get("file", "-" if verb == "definitions" else noun), *scope)
        return None if file == "-" else f'Exported definitions for {host} to "{file}"'
    noun = verb if verb in ("publish", "get") else noun.replace("policies", "policy").removesuffix("s")
    if (
        noun not in RESOURCE_SPECS
        or verb not in (*PAST_TENSES, noun)
        or (verb == "purge" and noun != "queue")
    ):
        raise Failure(f"this is Warren, and it has no command '{' '.join(words[:2])}'")
    for word in words[1 if verb == noun else 2 :]:
        key, has_value, value = word.partition("=")
        if not has_value:
            raise Failure(f'Argument "{word}" not in the name=value format')
        fields[key.replace("-", "_")] = value
    return _request(api, verb, noun, fields, options)


def _request(api: Api, verb: str, noun: str, fields: dict[str, str], options: dict[str, str]) -> str | None:
    kind = RESOURCE_SPECS[noun]
    values = {"vhost": options.get("vhost", "/"), "destination_type": "queue", "exchange": "amq.default"}
    values |= {key: value for key, value in fields.items() if value}
    try:
        path = fill_path(kind.path, values)
        keys = [*kind.needed.split(), *(key for key in kind.optional.split() if key in fields)]
        body = {key: fields[key] for key in keys} if verb in ("declare", noun) else {}
    except KeyError as error:
        raise Failure(f'mandatory argument "{error.args[0]}" is required') from None
    for key in sorted(fields.keys() - body.keys() - {"vhost", "properties_key"}):
        if "{" + key not in kind.path:
            raise Failure(f'Argument "{key}" is not recognised')
    if verb == noun:
        answer = api.call("POST", *path, body=_body(noun, body))
        if verb == "get":
            return show(answer, [], options)
        return "Message published" if answer["routed"] else "Message published but NOT routed"
    if verb == "declare":
        api.call("POST" if noun == "binding" else "PUT", *path, body=_body(noun, body))
    else:
        last = [fields.get("properties_key", "~")] if noun == "binding" else ["contents"] * (verb == "purge")
        api.call("DELETE", *path, *last)
    return f"{noun} {PAST_TENSES[verb]}"


def _body(noun: str, fields: dict[str, str]) -> dict[str, Any]:
    body = DEFAULTS.get(noun, {}) | {
        key.replace("apply_to", "apply-to"): parse_json(text) if key in JSON_FIELDS else text
        for key, text in fields.items()
    }
    if noun == "queue" and (queue_type := fields.get("queue_type") or fields.get("type")):
        if not isinstance(arguments := body.setdefault("arguments", {}), dict):
            raise Failure("arguments must be a JSON object")
        arguments["x-queue-type"] = queue_type
    if noun == "publish" and "payload" not in body:
        body |= {
            "payload": base64.b64encode(read_standard_input(MESSAGE)).decode(),
            "payload_encoding": "base64",
        }
    return body


def show(answer: Any, columns: list[str], options: Mapping[str, str]) -> str | None:
    """Print the items, or return the line that says that there are none. Without `columns`, all plain fields."""
    items, form = answer if isinstance(answer, list) else [answer], options.get("format", "table")
    if form in ("raw_json", "pretty_json"):
        print(json.dumps(items, indent=2 if form == "pretty_json" else None, sort_keys=True))
        return None
    if not items:
        return "No items"
    if not columns:
        plain = {
            key
            for item in items
            for key, value in item.items()
            if not isinstance(value, dict) or key in ("definition", "value")
        }
        columns = [key for key in LEADING_COLUMNS if key in plain] + sorted(plain.difference(LEADING_COLUMNS))
    rows = [[printable(_cell(get_dotted_field(item, column))) for column in columns] for item in items]
    if form == "table":
        _print_table(columns, rows)
    elif form == "tsv":
        print("\n".join("\t".join(row) for row in (rows if "quiet" in options else [columns, *rows])))
    elif form == "bash":
        print(" ".join(printable(item.get("name", "")) for item in items))
    else:
        raise Failure(
            f"this is Warren, whose formats are table, tsv, bash, raw_json and pretty_json, not {form}"
        )
    return None


def _print_table(columns: list[str], rows: list[list[str]]) -> None:
    widths = [max(map(len, cells)) for cells in zip(columns, *rows, strict=True)]
    rule = "+".join(["", *("-" * (width + 2) for width in widths), ""])

    def line(cells: list[str], align: str) -> str:
        return "|".join(
            ["", *(f" {cell:{align}{width}} " for cell, width in zip(cells, widths, strict=True)), ""]
        )

    print("\n".join([rule, line(columns, "^"), rule, *(line(row, "<") for row in rows), rule]))


def _cell(value: object) -> str:
    if isinstance(value, list) and all(isinstance(each, str) for each in value):
        return " ".join(value)
    return json.dumps(value) if isinstance(value, dict | list) else "" if value is None else str(value)
