"""What the options of `warren dump` select, be it from a cluster or from a backup."""

import argparse
from collections.abc import Mapping
from typing import Any

from node.cli.commands.browse import starts_of
from node.cli.selection import filters_of


def query_of(options: argparse.Namespace) -> dict[str, Any]:
    """The parameters of `.../messages`."""
    return filters_of(options) | starts_of(options)


def adds_delayed(query: Mapping[str, Any]) -> bool:
    """Whether the dump of a stream has its delayed messages too, behind those that the query finds."""
    return query.keys().isdisjoint(("state", "ids", "position", "offset", "since_ms"))
