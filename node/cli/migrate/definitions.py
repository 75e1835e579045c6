"""Which of the old broker's definitions the new one gets. Pure.

Only what it lacks, and has never had: so nothing that the operator has set, changed or deleted there is undone.
"""

import json
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, Final

from node.cli.migrate.decisions import QueueName, why_unmovable
from node.cli.split_definitions import SECTION_ORDER

Entity = dict[str, Any]
EntityKey = tuple[str, ...]
"""The section of an entity, and the fields that identify it."""
EntitiesByKey = dict[EntityKey, Entity]

LEDGER_PREFIX: Final = "warren_migration_"
_IDENTITY_FIELDS: Final = {
    "vhosts": ("name",),
    "users": ("name",),
    "permissions": ("vhost", "user"),
    "topic_permissions": ("vhost", "user", "exchange"),
    "bindings": ("vhost", "source", "destination_type", "destination", "routing_key"),
    "parameters": ("vhost", "component", "name"),
    "global_parameters": ("name",),
}
_CLUSTER_OWN_PARAMETERS: Final = (
    "cluster_name",
    "cluster_tags",
    "internal_cluster_id",
    "imported_definition_hash_value",
)
_COMPARED_FIELDS: Final = {
    "users": ("password_hash", "tags"),
    "permissions": ("configure", "write", "read"),
    "topic_permissions": ("write", "read"),
    "policies": ("pattern", "apply-to", "priority", "definition"),
    "exchanges": ("type", "durable", "auto_delete", "internal", "arguments"),
    "queues": ("durable", "auto_delete", "arguments"),
    "parameters": ("value",),
}


def index_definitions(definitions: Mapping[str, Any]) -> EntitiesByKey:
    """Each entity comes after those that it needs."""
    index = {}
    for section in SECTION_ORDER:
        for entity in definitions.get(section) or ():
            key = (section, *[entity[name] for name in _IDENTITY_FIELDS.get(section, ("vhost", "name"))])
            if section == "bindings" and entity.get("arguments"):
                key = (*key, json.dumps(entity["arguments"], sort_keys=True))
            index[key] = entity
    return index


def definitions_of(index: EntitiesByKey) -> dict[str, list[Entity]]:
    definitions: dict[str, list[Entity]] = {}
    for key, entity in index.items():
        definitions.setdefault(key[0], []).append(entity)
    return definitions


def describe(key: EntityKey) -> str:
    section, first, *others = key
    kind = "policy" if section == "policies" else section[:-1].replace("_", " ")
    return f"{kind} {' '.join(map(repr, others))} in {first!r}" if others else f"{kind} {first!r}"


def portable_entities(old: EntitiesByKey, vhost: str | None, *, is_back: bool) -> EntitiesByKey:
    """What may be copied. With `vhost`, only that one and its users. RabbitMQ gets no links: it cannot pause them."""

    def is_portable(key: EntityKey, entity: Entity) -> bool:
        match key:
            case ("global_parameters", name):
                return not (
                    is_back or vhost or name in _CLUSTER_OWN_PARAMETERS or name.startswith(LEDGER_PREFIX)
                )
            case ("users", name):
                return not vhost or ("permissions", vhost, name) in old
            case (_, where, *_) if vhost and where != vhost:
                return False
            case ("parameters", _, component, _):
                return not is_back or component in ("operator_policy", "vhost-limits")
            case ("queues", *_):
                return not why_unmovable(entity)
        return entity.get("type") != "x-federation-upstream"

    return {key: entity for key, entity in old.items() if is_portable(key, entity)}


def entities_to_import(
    old: EntitiesByKey,
    new: EntitiesByKey,
    was_there: Callable[[EntityKey], bool],
    *,
    operator: str,
    expiring: Collection[QueueName] = (),
) -> EntitiesByKey:
    """What to import now.

    Args:
        was_there: whether the new broker has had an entity.
        operator: the command's user there. A namesake's permissions would replace those that an import gives it.
        expiring: queues that delete themselves. They are imported again, with their bindings.
    """
    found: EntitiesByKey = {}
    for key, entity in old.items():
        if key in new or (key[0].endswith("permissions") and key[2] == operator):
            continue
        needs = list(_dependencies_of(key))
        if not all(each in new or each in found for each in needs):
            continue
        is_temporary = entity.get("auto_delete") or (key[0] == "queues" and key[1:] in expiring)
        if is_temporary or not was_there(key) or any(each in found for each in needs):
            found[key] = entity
    return found


def _dependencies_of(key: EntityKey) -> Iterator[EntityKey]:
    section, *names = key
    if len(names) > 1:
        yield "vhosts", names[0]
    if section.endswith("permissions"):
        yield "users", names[1]
    if section == "bindings":
        for kind, name in (("exchange", names[1]), (names[2], names[3])):
            if kind == "queue" or not name.startswith("amq."):  # no export has the standard exchanges
                yield f"{kind}s", names[0], name


def differences(old: EntitiesByKey, new: EntitiesByKey) -> Iterator[tuple[EntityKey, list[str]]]:
    """The entities that both brokers have in different forms, each with the fields that differ."""
    for key, entity in old.items():
        names = _COMPARED_FIELDS.get(key[0], ()) if key in new else ()
        if fields := [
            name for name in names if _normalized_field(entity, name) != _normalized_field(new[key], name)
        ]:
            yield key, fields


def _normalized_field(entity: Entity, name: str) -> object:
    value = entity.get(name) or None
    if value and name == "tags":
        return sorted(value.split(",") if isinstance(value, str) else value)
    if value and name == "arguments":  # RabbitMQ adds the type to those of every queue
        return {key: each for key, each in value.items() if key != "x-queue-type"} or None
    return value
