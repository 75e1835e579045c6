"""The base class for a section of the definitions, such as queues: how entities are exported, parsed and created.

An entity is a dict with the same keys as in the JSON. Two entities are the same if their JSON is equal.
"""

import json
from collections.abc import Collection, Iterable, Iterator
from typing import Any, ClassVar, NamedTuple

from cluster.replication.version import FLOOR
from node.broker.metadata.machine import MetadataMachine
from node.broker.version import Behaviour
from node.limits import NAME_BYTES_MAX
from node.management.interfaces import Command
from node.session.flow_control import charges

Entity = dict[str, Any]
ENCODED_TABLE_KEYS = {"arguments": "warren_arguments", "definition": "warren_definition"}
"""For each field that holds a table as JSON, the field that holds its exact encoding; see field_tables.py."""


class InvalidDefinitions(Exception):
    """The JSON is malformed, and nothing was changed. The message says where."""


class EntityKey(NamedTuple):
    """The identity of an entity. Args: section: its name in the JSON."""

    section: str
    key: tuple[Any, ...]


class Section:
    """One kind of entity.

    Attributes:
        name: of the section in the JSON.
        title: of one entity, in messages.
        identity: the fields that identify an entity.
        is_in_vhost: the section is also part of a single vhost's definitions.
        fields: those that are read, or are redundant. An import warns of all others.
        is_updatable: an import overwrites an existing entity that differs; otherwise it skips it.
        charge: for the memory of one, in an import that adds queues, exchanges or bindings.
    """

    name: ClassVar[str]
    title: ClassVar[str]
    identity: ClassVar[tuple[str, ...]] = ("vhost", "name")
    is_in_vhost: ClassVar[bool] = True
    fields: ClassVar[Collection[str]]
    is_updatable: ClassVar[bool] = True
    charge: ClassVar[charges.Charge] = charges.QUEUE

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All of them. A section that can be long overrides the next two methods instead."""
        raise NotImplementedError

    def exported(self, metadata: MetadataMachine, vhost: str | None) -> Iterable[Entity | None]:
        """Those of one vhost, or of all. None stands for one that is skipped, so that the caller can pause."""
        for entity in self.existing(metadata):
            yield entity if vhost is None or entity["vhost"] == vhost else None

    def comparable(
        self, metadata: MetadataMachine, raw: list[Any], vhost: str | None
    ) -> Iterable[Entity | None]:
        """The existing entities that an import of `raw` may meet, unless `look_up` finds them. None is a pause."""
        del raw, vhost
        return self.existing(metadata)

    def to_json(self, entity: Entity) -> Entity:
        return entity

    def parse(self, raw: Entity) -> Entity:
        """Bring an entity of a file into the form that `existing` gives. Raises InvalidDefinitions.

        Omitted fields get their defaults. A field that the result lacks keeps its current value.
        """
        raise NotImplementedError

    def warnings(self, raw: Entity) -> Iterator[str]:
        """A line for each part of a parsed entity that has no effect in Warren."""
        for key, value in raw.items():
            if key not in self.fields and not is_empty(value) and not is_comment(key):
                yield f"{key[:NAME_BYTES_MAX]!r} is not read"

    def is_same(self, before: Entity, entity: Entity) -> bool:
        """Whether importing `entity` would leave `before` unchanged."""
        return canonical_json(before) == canonical_json(self.without_defaults(before, before | entity))

    def without_defaults(self, before: Entity | None, entity: Entity) -> Entity:  # noqa: ARG002  # most keep all
        """The entity without the fields that `existing` omits, and that the import would not change."""
        return entity

    def look_up(self, metadata: MetadataMachine, entity_key: EntityKey) -> Entity | None:  # noqa: ARG002  # most have none
        """An entity that `comparable` lacks, such as one that every vhost has, even before it is created."""
        return None

    def commands(self, entity: Entity) -> list[Command]:
        """The commands that create or update the entity. Raises AmqpError if Warren cannot have it."""
        raise NotImplementedError

    def try_encoding(self, entity: Entity, commands: list[Command]) -> None:  # noqa: ARG002  # some need no commands
        """Raises AmqpError or UnicodeEncodeError for a value that no command can carry."""
        for command in commands:
            command(0)

    def min_version(self, entity: Entity) -> Behaviour:  # noqa: ARG002  # the same for most
        """The behaviour version that the cluster needs for these commands."""
        return Behaviour(FLOOR)

    def dependencies(self, entity: Entity) -> list[EntityKey]:
        return [EntityKey("vhosts", (entity["vhost"],))] if "vhost" in self.identity else []

    def key_of(self, entity: Entity) -> EntityKey:
        return EntityKey(
            self.name,
            tuple(
                [
                    _hashable(entity, key) if key in ENCODED_TABLE_KEYS else entity[key]
                    for key in self.identity
                ]
            ),
        )


def canonical_json(value: Any) -> str:
    """A string that is equal for equal JSON. For Python itself, 1, 1.0 and true are equal."""
    return json.dumps(value, sort_keys=True)


def without_encoded_tables(entity: Entity) -> Entity:
    """The entity without its exactly encoded tables, as RabbitMQ would export it."""
    if entity.keys().isdisjoint(ENCODED_TABLE_KEYS.values()):
        return entity
    return {key: value for key, value in entity.items() if key not in ENCODED_TABLE_KEYS.values()}


def _hashable(entity: Entity, key: str) -> Any:
    return (canonical_json(entity[key]), entity.get(ENCODED_TABLE_KEYS[key])) if entity[key] else ()


# Fields of an entity


def get_string(raw: Entity, key: str, default: str | None = None) -> str:
    """Required, unless there is a default."""
    value = default if raw.get(key) is None else raw[key]
    if not isinstance(value, str):
        raise InvalidDefinitions(f"{key} must be a string in {describe(raw)}")
    return value


def get_bool(raw: Entity, key: str, *, default: bool = False) -> bool:
    """A boolean. Templates often write it in quotes, which RabbitMQ accepts for exchanges."""
    value = default if raw.get(key) is None else raw[key]
    if value in ("true", "false"):
        return bool(value == "true")
    if not isinstance(value, bool):
        raise InvalidDefinitions(f"{key} must be true or false in {describe(raw)}")
    return value


def get_object(raw: Entity, key: str) -> Entity:
    """An object. An empty list counts as one: some versions of RabbitMQ write it so."""
    value = raw.get(key) or {}
    if not isinstance(value, dict):
        raise InvalidDefinitions(f"{key} must be an object in {describe(raw)}")
    return value


def is_empty(value: Any) -> bool:
    """Whether a value is null or empty. `false` and 0 are not."""
    return value in (None, "", [], {})


def is_comment(key: str) -> bool:
    """Whether a field is a comment by convention, as JSON has none."""
    return key.startswith(("_", "#", "//", "$")) or key in ("comment", "description")


def describe(raw: Entity) -> str:
    """Enough of an entity to find it in the file, without passwords."""
    names = ("vhost", "name", "user", "source", "destination")
    return str({key: raw[key] for key in names if key in raw})[:500]
