"""Turns the claim `authorization_details` (Rich Authorization Requests, RFC 9396) into scopes, as RabbitMQ does.

An entry has `actions` and `locations`. A location is written as `cluster:ID/vhost:NAME/queue:NAME/routing-key:KEY`.
"""

from typing import Final

from node.session.access.token_scopes import ACTIONS, matches, read_wildcard

_TAGS: Final = ("administrator", "monitoring", "management", "policymaker")


def scopes_of_details(details: object, *, server_id: str, server_type: str) -> list[str]:
    """The scopes of the entries of this type whose locations are in the resource server with this id."""
    scopes: list[str] = []
    for entry in details if isinstance(details, list) else []:
        if not isinstance(entry, dict) or entry.get("type") != server_type:
            continue
        resources = [
            resource for each in _listed(entry.get("locations")) if (resource := _resource(each, server_id))
        ]
        actions = _listed(entry.get("actions")) if resources else []
        scopes += [f"{server_id}.tag:{tag}" for tag in _TAGS if tag in actions]
        scopes += [
            f"{server_id}.{action}:{each}" for action in ACTIONS if action in actions for each in resources
        ]
    return scopes


def _resource(location: str, server_id: str) -> str | None:
    """`VHOST/NAME/KEY` of a location; None: it is in another cluster, or names a queue and another exchange."""
    pairs = [[word for word in part.split(":") if word] for part in location.split("/")]
    parts = {pair[0]: pair[1] for pair in pairs if len(pair) > 1}
    if "cluster" not in parts or not matches(read_wildcard(parts["cluster"]), server_id):
        return None
    name = parts.get("queue", parts.get("exchange", "*"))
    if parts.get("exchange", name) != name:
        return None
    return f"{parts.get('vhost', '*')}/{name}/{parts.get('routing-key', '*')}"


def _listed(value: object) -> list[str]:
    return [each for each in (value if isinstance(value, list) else [value]) if isinstance(each, str)]
