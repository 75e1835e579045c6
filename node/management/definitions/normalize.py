"""Normalizes a file: moves what RabbitMQ nests in other entities, or only implies, into its own section."""

from collections.abc import Collection, Mapping
from typing import Any

from node.management.definitions.policies import LIMITS
from node.management.definitions.section import Entity

PROTECTION = "protected_from_deletion"
"""In the metadata of a vhost. Warren keeps it as the global parameter `protected_from_deletion:NAME`."""


def unnest(definitions: Mapping[str, Any], vhost: str | None) -> dict[str, Any]:
    """The same definitions with each entity in its own section. Malformed parts stay, for the plan to reject."""
    result = dict(definitions)
    limited = [
        each.get("vhost") for each in _entities(result, "parameters") if each.get("component") == LIMITS
    ]
    if vhost is not None:
        if limited:
            result.pop("limits", None)  # an export repeats the parameter here
        return result
    permissions, protections = [], []
    for user in _entities(result, "users"):
        if isinstance(user.get("permissions"), dict):
            for name, patterns in user.pop("permissions").items():
                given = patterns if isinstance(patterns, dict) else {}
                permissions.append(given | {"user": user.get("name"), "vhost": name})
    with_limits = {name for name in limited if isinstance(name, str)}
    for each in _entities(result, "vhosts"):
        name, metadata = each.get("name"), each.get("metadata")
        if isinstance(name, str) and name in with_limits:
            each.pop("limits", None)
        if isinstance(metadata, dict) and metadata.get(PROTECTION) is True:
            protections.append({"name": f"{PROTECTION}:{name}", "value": True})
    _prepend(result, "permissions", permissions)
    _prepend(result, "global_parameters", protections)
    return result


def with_owner(definitions: Mapping[str, Any], user: str, vhosts: Collection[str]) -> dict[str, Any]:
    """Give the importing user all permissions in each vhost that is not among `vhosts`, unless the file has others."""
    result = dict(definitions)
    given = {str(each.get("vhost")) for each in _entities(result, "permissions") if each.get("user") == user}
    names = [each["name"] for each in _entities(result, "vhosts") if isinstance(each.get("name"), str)]
    patterns = dict.fromkeys(("configure", "write", "read"), ".*")
    new = [name for name in dict.fromkeys(names) if name not in vhosts and name not in given]
    _prepend(result, "permissions", [{"user": user, "vhost": name, **patterns} for name in new])
    return result


def _entities(definitions: dict[str, Any], section: str) -> list[Entity]:
    """Replace the objects of a section by copies, and return these for mutation."""
    entities = definitions.get(section)
    if not isinstance(entities, list):
        return []
    definitions[section] = entities = [dict(each) if isinstance(each, dict) else each for each in entities]
    return [each for each in entities if isinstance(each, dict)]


def _prepend(definitions: dict[str, Any], section: str, first: list[Entity]) -> None:
    entities = definitions.get(section) or []
    if isinstance(entities, list):
        definitions[section] = first + entities
