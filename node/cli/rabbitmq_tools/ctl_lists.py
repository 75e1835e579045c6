"""The lists of `rabbitmqctl`: their requests, their columns, and the forms of their output."""

import json
from collections.abc import Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from node.cli.api_client import fill_path
from node.cli.output import get_dotted_field, print_line, printable
from node.cli.rabbitmq_tools.api import EXIT_BAD_DATA, EXIT_NO_USER, EXIT_USAGE, Api, Failure

NEVER_NULL_COLUMNS = frozenset(
    {
        "name",
        "messages",
        "messages_ready",
        "messages_unacknowledged",
        "consumers",
        "state",
        "user",
        "peer_host",
        "peer_port",
    }
)
"""Common columns of the long lists, which the API can select: it leaves out a column that is null."""


class ListCommand(NamedTuple):
    """`columns` are shown unless the command names others. In `path`, `{user}` is the command's argument.

    A table with `options`, which have their defaults, takes no argument. `empty` is printed in place of no rows.
    With `fields`, the API's field for each column that has another name, a row may lack any column.
    """

    banner: str
    path: str
    columns: str
    options: Mapping[str, str] = MappingProxyType({})
    empty: str | None = None
    fields: Mapping[str, str] | None = None


_POLICY_COLUMNS = "vhost name pattern apply-to definition priority"
_SHOVEL_FIELDS = {
    f"{end}{part}": f"{prefix}{part or '_uri'}"
    for end, prefix in (("source", "src"), ("destination", "dest"))
    for part in ("", "_protocol", "_queue", "_exchange", "_exchange_key")
} | {"termination_reason": "reason", "last_changed": "timestamp"}
_SHOVEL_FIELDS |= {"source_address": "src_address", "destination_address": "dest_address"}
LISTS = {
    "list_users": ListCommand("Listing users ...", "users", "user tags"),
    "list_vhosts": ListCommand("Listing vhosts ...", "vhosts", "name"),
    "list_permissions": ListCommand(
        'Listing permissions for vhost "{vhost}" ...', "vhosts/{vhost}/permissions", "user configure write read"),
    "list_user_permissions": ListCommand(
        'Listing permissions for user "{user}" ...', "users/{user}/permissions", "vhost configure write read"),
    "list_topic_permissions": ListCommand(
        'Listing topic permissions for vhost "{vhost}" ...', "vhosts/{vhost}/topic-permissions",
        "user exchange write read"),
    "list_user_topic_permissions": ListCommand(
        'Listing topic permissions for user "{user}" ...', "users/{user}/topic-permissions",
        "vhost exchange write read"),
    "list_policies": ListCommand('Listing policies for vhost "{vhost}" ...', "policies/{vhost}", _POLICY_COLUMNS),
    "list_operator_policies": ListCommand(
        'Listing operator policy overrides for vhost "{vhost}" ...', "operator-policies/{vhost}", _POLICY_COLUMNS),
    "list_parameters": ListCommand(
        'Listing runtime parameters for vhost "{vhost}" ...', "parameters", "component name value"),
    "list_global_parameters": ListCommand("Listing global runtime parameters ...", "global-parameters", "name value"),
    "list_vhost_limits": ListCommand(
        'Listing limits for vhost "{vhost}" ...', "vhost-limits/{vhost}", "limits", {"global": ""}, ""),
    "list_user_limits": ListCommand(
        'Listing limits for user "{user}" ...', "user-limits/{user}", "limits", {"global": "", "user": "guest"}, "{}"),
    "list_feature_flags": ListCommand("Listing feature flags ...", "feature-flags", "name state"),
    "list_queues": ListCommand(
        "Timeout: 60.0 seconds ...\nListing queues for vhost {vhost} ...", "queues/{vhost}", "name messages"),
    "list_exchanges": ListCommand("Listing exchanges for vhost {vhost} ...", "exchanges/{vhost}", "name type"),
    "list_bindings": ListCommand(
        "Listing bindings for vhost {vhost}...", "bindings/{vhost}",
        "source_name source_kind destination_name destination_kind routing_key arguments"),
    "list_connections": ListCommand("Listing connections ...", "connections", "user peer_host peer_port state"),
    "list_channels": ListCommand(
        "Listing channels ...", "channels", "name user consumer_count messages_unacknowledged"
    ),
    "list_consumers": ListCommand(
        "Listing consumers in vhost {vhost} ...", "consumers/{vhost}",
        "queue_name channel_pid consumer_tag ack_required prefetch_count active arguments"),
    "shovel_status": ListCommand(
        "Shovel status of the cluster", "shovels",
        f"name vhost type state forwarded pending remaining remaining_unacked {' '.join(_SHOVEL_FIELDS)}",
        fields=_SHOVEL_FIELDS),
    "federation_status": ListCommand(
        "Listing federation links of the cluster ...", "federation-links",
        "id vhost type status upstream uri exchange upstream_exchange queue upstream_queue error last_changed",
        {"only_down": ""}, fields={"last_changed": "timestamp"}),
}  # fmt: skip
GLOBAL_LISTS = {
    "vhost-limits/{vhost}": ListCommand("Listing limits for all vhosts ...", "vhost-limits", "vhost limits"),
    "user-limits/{user}": ListCommand("Listing limits for all users ...", "user-limits", "user limits"),
}
"""What `--global` lists instead, by the path."""
API_FIELD_BY_COLUMN = {
    "user": "name",
    "limits": "value",
    "source_name": "source",
    "destination_name": "destination",
    "destination_kind": "destination_type",
    "queue_name": "queue.name",
    "channel_pid": "channel_details.name",
}
"""The API's field for a column, where it has none of that name."""


def show_list(api: Api, table: ListCommand, words: list[str], options: Mapping[str, str]) -> None:
    values, form = dict(options), options.get("formatter", "table")
    if form not in ("table", "pretty_table", "json"):
        raise Failure(f"this is Warren, whose formatters are table and json, not {form}", EXIT_USAGE)
    if values.get("global"):
        table = GLOBAL_LISTS[table.path]
    if "{user}" in table.path and "user" not in table.options:
        if len(words) != 1:
            raise Failure("Error (argument validation): name one user", EXIT_USAGE)
        values["user"], words = words[0], []
    if form != "json" and not options.keys() & {"quiet", "silent"}:
        for line in table.banner.split("\n"):
            print_line(line.format_map(values))
    columns = " ".join(words).replace(",", " ").split() or table.columns.split()
    is_narrow = table.path.startswith(("queues", "connections")) and NEVER_NULL_COLUMNS.issuperset(columns)
    items = api.find(*fill_path(table.path, values), **{"columns": ",".join(columns)} if is_narrow else {})
    if items is None and "user" in values:
        raise Failure(f'{{:no_such_user, "{values["user"]}"}}', EXIT_NO_USER)
    if items is None:
        raise Failure(f"Virtual host '{values['vhost']}' does not exist", EXIT_BAD_DATA)
    items = _select_columns(table, items, values)
    rows = [{column: _value(item, column) for column in columns} for item in items]
    if form == "json":
        print("[", "\n,".join(map(_json, rows)), "]", sep="\n")
        return
    if not rows and table.empty is not None:
        print(table.empty)
    if rows and columns != ["limits"] and not options.keys() & {"silent", "no_table_headers"}:
        print("\t".join(columns))
    for row in rows:
        print("\t".join(printable(_cell(value)) for value in row.values()))


def _select_columns(table: ListCommand, items: list[Any], values: Mapping[str, str]) -> list[Any]:
    if table.path == "parameters":
        return [item for item in items if item["vhost"] == values["vhost"]]
    if values.get("only_down"):
        items = [item for item in items if item["status"] not in ("running", "starting")]
    if (fields := table.fields) is None:
        return items
    return [{each: item.get(fields.get(each, each), "") for each in table.columns.split()} for item in items]


def _value(item: Mapping[str, Any], column: str) -> object:
    if column == "source_kind":
        return "exchange"
    if column not in item and column not in API_FIELD_BY_COLUMN:
        raise Failure(f"Error (argument validation): Info key(s) {column} are not supported", EXIT_USAGE)
    value = item[column] if column in item else get_dotted_field(item, API_FIELD_BY_COLUMN[column])
    return _json(value) if column in ("definition", "value", "limits") else [] if value == {} else value


def _cell(value: object) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_cell, value))}]"
    return "" if value is None else value if isinstance(value, str) else _json(value)


def _json(value: object) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)
