"""Collects the alarms of the other nodes. Many, such as that of a certificate, are known only to their own node."""

from collections.abc import Collection
from itertools import chain
from typing import Any

from node.management.alarms.privacy import read_text, with_visible_alarms
from node.management.alarms.table import ALARMS, Severity
from node.management.interfaces import AlarmStatus
from node.management.queries import Queries
from node.management.stats.local import NodeInfo


async def collect_sibling_warnings(queries: Queries) -> dict[str, AlarmStatus]:
    """The warnings of this node's other processes by name, each in the words of the first that has it."""
    warnings = {each.name for each in ALARMS if each.severity is Severity.WARNING}
    found: dict[str, AlarmStatus] = {}
    for row in chain.from_iterable((await queries.ask_siblings(NodeInfo(has_subjects=True))).values()):
        for alarm in row.get("alarms", ()):
            if (name := alarm["name"]) in warnings and name not in found:
                text = read_text(alarm["text"], alarm.get("subjects"))
                found[name] = AlarmStatus(name, text.full, alarm["since_ms"], subjects=text.subjects)
    return found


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
