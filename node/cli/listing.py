"""Prints a list as the options of its command ask: as a table or as JSON, and with which columns."""

import argparse
from collections.abc import Callable, Mapping, Sequence

from node.cli.api_client import ApiClient
from node.cli.output import Item, print_note, show_json, show_list

_COLUMNS_HIDDEN_IF_EMPTY = {"messages_delayed", "held_by"}
"""Scripts take the last column, so these appear only when a row has a value."""


def list_entities(
    api: ApiClient, options: argparse.Namespace, collection: str, columns: Mapping[str, str]
) -> None:
    """Print a collection of one virtual host, or of all. The API selects the fields."""
    # A script gets all fields, unless it selects some.
    has_all_fields = options.json and not options.columns
    query = {} if has_all_fields else {"columns": ",".join(chosen_columns(options, columns).values())}
    path = (collection, options.vhost) if options.vhost else (collection,)
    items = api.get(*path, **query)
    unset = {field for field in _COLUMNS_HIDDEN_IF_EMPTY if not any(item.get(field) for item in items)}
    shown = {header: field for header, field in columns.items() if field not in unset}
    show(options, items, shown, of=collection.replace("-", " "))


def show_fields(
    options: argparse.Namespace, items: Sequence[Item], columns: Mapping[str, str], *, of: str
) -> None:
    """As `show`, for items whose fields the API has not selected."""
    if options.json and options.columns:
        fields = chosen_columns(options, {}).values()
        items = [{name: item[name] for name in fields if name in item} for item in items]
    show(options, items, columns, of=of)


def show(
    options: argparse.Namespace,
    items: Sequence[Item],
    columns: Mapping[str, str],
    *,
    of: str,
    derived: Callable[[Item], Item] = lambda _: {},
) -> None:
    """`columns`: header to field, unless --columns is given. `derived` gives the fields that only the table has."""
    if options.json:
        show_json(items)
        return
    rows = [{**item, **derived(item)} for item in items]
    show_list(rows, chosen_columns(options, columns), of=of)
    for field in chosen_columns(options, {}).values():
        if rows and not any(field.partition(".")[0] in row for row in rows):
            print_note(f"no row has the field {field!r}: --json without --columns shows the fields")


def chosen_columns(options: argparse.Namespace, default: Mapping[str, str]) -> Mapping[str, str]:
    if not options.columns:
        return default
    return {field.strip().upper(): field.strip() for field in options.columns.split(",")}
