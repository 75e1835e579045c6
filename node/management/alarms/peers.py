"""Collects the alarms of the other nodes. Many, such as that of a certificate, are known only to their own node."""

from collections.abc import Collection
from typing import Any

from node.management.alarms.privacy import with_visible_alarms
from node.management.queries import Queries
from node.management.stats.local import NodeInfo


async def collect_peer_alarms(
    queries: Queries, own_name: str, vhosts: Collection[str] | None
) -> dict[str, list[Any]]:
    """The alarms of each other process that answers, by its name, for a reader of these virtual hosts."""
    rows = (await queries.ask_all(NodeInfo(has_subjects=True))).rows
    return {
        row["name"]: with_visible_alarms(row, vhosts).get("alarms", [])
        for row in rows
        if row["name"] != own_name
    }
