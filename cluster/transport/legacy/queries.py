"""The queries that 0.3.0 and 0.4.0 spell in ways of their own. Any other is `{"about": NAME, FIELD: VALUE, ...}`.

Both releases need "clients" and "close"; only 0.4.0 needs the others.
"""

from typing import Any


def to_legacy_form(query: dict[str, Any]) -> dict[str, Any]:
    match query:
        case {"about": "clients", "kind": kind, **fields}:
            query = {"about": kind, **fields}
        case {"about": "first connections", **fields}:
            query = {"about": "connections", **fields}
        case {"about": "close" | "close user" as about, "name": name, **fields}:
            query = {about: name, **fields}
        case {"about": "scrape", **fields}:
            query = {"scrape": fields}
        case {"about": "recovery progress"}:
            query = {"recovery": {"progress": True}}
        case {"about": "queues in", "groups": groups}:
            query = {"recovery": {"queues_in": groups}}
        case {"about": "recovery step", **fields}:
            query = {"recovery": {"hold" if key == "pause" else key: value for key, value in fields.items()}}
    return query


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
