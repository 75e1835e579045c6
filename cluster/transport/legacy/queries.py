"""The queries that release 1.2 spells in ways of its own. Any other is `{"about": NAME, FIELD: VALUE, ...}`."""

from typing import Any


def from_legacy_form(query: dict[str, Any]) -> dict[str, Any]:
    match query:
        case {"about": "connections", "first": _}:
            query = query | {"about": "first connections"}
        case {"about": "connections" | "channels" | "consumers" as kind}:
            query = query | {"about": "clients", "kind": kind}
        case {"close": name} | {"close user": name}:
            query = query | {"about": "close" if "close" in query else "close user", "name": name}
        case {"scrape": fields}:
            query = {"about": "scrape", **fields}
        case {"recovery": {"progress": _}}:
            query = {"about": "recovery progress"}
        case {"recovery": {"queues_in": groups}}:
            query = {"about": "queues in", "groups": groups}
        case {"recovery": fields}:
            query = {"about": "recovery step", "pause": fields.get("hold", ()), **fields}
    return query
