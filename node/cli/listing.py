"""Prints a collection of the API as a table or as JSON, for `warren queues` and all other groups."""

import argparse
from collections.abc import Mapping

from node.cli.api_client import ApiClient
from node.cli.output import show_json, show_list


def list_entities(
    api: ApiClient, options: argparse.Namespace, collection: str, columns: Mapping[str, str]
) -> None:
    """Print a collection of one virtual host, or of all. `columns`: header to field, unless --columns is given."""
    columns = chosen_columns(options, columns)
    # A script gets all fields, unless it selects some.
    has_all_fields = options.json and not options.columns
    query = {} if has_all_fields else {"columns": ",".join(columns.values())}
    path = (collection, options.vhost) if options.vhost else (collection,)
    items = api.get(*path, **query)
    if options.json:
        show_json(items)
    else:
        show_list(items, columns, of=collection.replace("-", " "))


def chosen_columns(options: argparse.Namespace, default: Mapping[str, str]) -> Mapping[str, str]:
    if not options.columns:
        return default
    return {field.strip().upper(): field.strip() for field in options.columns.split(",")}
