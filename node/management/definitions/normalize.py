"""RabbitMQ writes some things inside of others, and implies some. Here they get their place in their own sections."""

from collections.abc import Collection, Mapping
from typing import Any

from node.management.definitions.policies import LIMITS
from node.management.definitions.section import Entity

PROTECTION = "protected_from_deletion"
"""In the metadata of a vhost. Warren keeps it as the global parameter `protected_from_deletion:NAME`."""


def unnest(definitions: Mapping[str, Any], vhost: str | None) -> dict[str, Any]:
    """The same definitions with each thing in its own section. What makes no sense stays, for the plan to refuse."""
    found = dict(definitions)
    limited = [each.get("vhost") for each in _things(found, "parameters") if each.get("component") == LIMITS]
    if vhost is not None:
        if limited:
            found.pop("limits", None)  # an export repeats the parameter here
        return found
    permissions, protections = [], []
    for user in _things(found, "users"):
        if isinstance(user.get("permissions"), dict):
            for name, patterns in user.pop("permissions").items():
                given = patterns if isinstance(patterns, dict) else {}
                permissions.append(given | {"user": user.get("name"), "vhost": name})
    with_limits = {name for name in limited if isinstance(name, str)}
    for each in _things(found, "vhosts"):
        name, metadata = each.get("name"), each.get("metadata")
        if isinstance(name, str) and name in with_limits:
            each.pop("limits", None)
        if isinstance(metadata, dict) and metadata.get(PROTECTION) is True:
            protections.append({"name": f"{PROTECTION}:{name}", "value": True})
    _prepend(found, "permissions", permissions)
    _prepend(found, "global_parameters", protections)
    return found


def with_owner(definitions: Mapping[str, Any], user: str, vhosts: Collection[str]) -> dict[str, Any]:
    """Give whoever imports all permissions in each vhost that is not among `vhosts`, unless the file has others."""
    found = dict(definitions)
    given = {str(each.get("vhost")) for each in _things(found, "permissions") if each.get("user") == user}
    names = [each["name"] for each in _things(found, "vhosts") if isinstance(each.get("name"), str)]
    patterns = dict.fromkeys(("configure", "write", "read"), ".*")
    new = [name for name in dict.fromkeys(names) if name not in vhosts and name not in given]
    _prepend(found, "permissions", [{"user": user, "vhost": name, **patterns} for name in new])
    return found


def _things(definitions: dict[str, Any], section: str) -> list[Entity]:
    """Copies of the objects of a section, which take their place."""
    things = definitions.get(section)
    if not isinstance(things, list):
        return []
    definitions[section] = things = [dict(each) if isinstance(each, dict) else each for each in things]
    return [each for each in things if isinstance(each, dict)]


def _prepend(definitions: dict[str, Any], section: str, first: list[Entity]) -> None:
    things = definitions.get(section) or []
    if isinstance(things, list):
        definitions[section] = first + things
