"""Lists of things, as `warren queues` and all other groups show them."""

import argparse
from collections.abc import Mapping

from node.cli.api_client import ApiClient
from node.cli.output import show_json, show_list


def list_entities(
    api: ApiClient, options: argparse.Namespace, things: str, columns: Mapping[str, str]
) -> None:
    """Print what the cluster has of a kind, in one virtual host or in all.

    Args:
        api: the node.
        options: `vhost`, `json` and `columns` of the user.
        things: the name of the list in the API.
        columns: header to field, if the user does not choose.
    """
    if options.columns:
        columns = {field.strip().upper(): field.strip() for field in options.columns.split(",")}
    # A script gets all fields, unless it asks for some.
    is_whole = options.json and not options.columns
    query = {} if is_whole else {"columns": ",".join(columns.values())}
    path = (things, options.vhost) if options.vhost else (things,)
    items = api.get(*path, **query)
    if options.json:
        show_json(items)
    else:
        show_list(items, columns, of=things.replace("-", " "))
