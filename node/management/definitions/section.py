"""One kind of thing in the definitions, such as queues: how it is read, shown and made.

A thing is a dict, with the same keys as in the JSON. Two things are the same if the dicts are equal.
"""

import json
from collections.abc import Callable, Iterable, Iterator
from typing import Any, ClassVar, NamedTuple

from node.broker.metadata.changes import Parts
from node.broker.metadata.machine import MetadataMachine
from node.broker.version import Behaviour
from node.limits import NAME_BYTES_MAX

Entity = dict[str, Any]
Command = Callable[[int], Parts]
"""Makes a command for the metadata group, with the ticket that it is given."""
EXACT = {"arguments": "warren_arguments", "definition": "warren_definition"}
"""The members that hold a table in JSON, and those that hold its exact types; see field_tables.py."""


class InvalidDefinitions(Exception):
    """The JSON makes no sense, and nothing was changed. The text says where."""


class EntityKey(NamedTuple):
    """What tells a thing from all others. Args: section: its name in the JSON."""

    section: str
    key: tuple[Any, ...]


class Section:
    """What the sections have in common.

    Args:
        name: in the JSON.
        title: of one thing, in texts.
        identity: the keys that tell things apart.
        is_in_vhost: its things belong to a vhost, and are in the definitions of that vhost, too.
        members: those of a thing in the JSON that are read, or that only repeat others. An import names all others.
        replaces: an import changes things that are there otherwise; else they stay as they are.
    """

    name: ClassVar[str]
    title: ClassVar[str]
    identity: ClassVar[tuple[str, ...]] = ("vhost", "name")
    is_in_vhost: ClassVar[bool] = True
    members: ClassVar[frozenset[str]]
    replaces: ClassVar[bool] = True

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All such things that there are."""
        raise NotImplementedError

    def written(self, thing: Entity) -> Entity:
        """A thing out of `present` as it stands in the JSON."""
        return thing

    def read(self, written: Entity) -> Entity:
        """A thing of the JSON as `present` shows it. Raises InvalidDefinitions.

        What the JSON leaves out is as usual. If the key is not in the answer, it stays as it is.
        """
        raise NotImplementedError

    def without_effect(self, written: Entity) -> Iterator[str]:
        """A line about each part of a thing of the JSON that does nothing here. `read` has accepted the thing."""
        for key, value in written.items():
            if key not in self.members and not is_empty(value) and not is_comment(key):
                yield f"{key[:NAME_BYTES_MAX]!r} is not read"

    def is_same(self, before: Entity, thing: Entity) -> bool:
        """Whether what is there is already as the file has it."""
        return canonical(before) == canonical(before | thing)

    def built_in(self, metadata: MetadataMachine, named: EntityKey) -> Entity | None:  # noqa: ARG002  # most have none
        """The thing of this name if it is there without a declaration, also in a vhost that is yet to be made."""
        return None

    def commands(self, thing: Entity) -> list[Command]:
        """How to make the thing, or to change it. Raises AmqpError for one that cannot be here."""
        raise NotImplementedError

    def version(self, thing: Entity) -> Behaviour:  # noqa: ARG002  # the same for most
        """The version that all nodes must have reached before they get the commands of a thing."""
        return Behaviour.RELEASE_0_3

    def needs(self, thing: Entity) -> list[EntityKey]:
        """What must be there before."""
        return [EntityKey("vhosts", (thing["vhost"],))]

    def named(self, thing: Entity) -> EntityKey:
        """The name of a thing."""
        return EntityKey(self.name, tuple([_hashable(thing, key) for key in self.identity]))


def canonical(value: Any) -> str:
    """A text that is equal for equal JSON. For Python itself, 1, 1.0 and true are equal."""
    return json.dumps(value, sort_keys=True)


def without_exact(thing: Entity) -> Entity:
    """A thing as a file has it that knows only the types of JSON."""
    return {key: value for key, value in thing.items() if key not in EXACT.values()}


def _hashable(thing: Entity, key: str) -> Any:
    if key not in EXACT:
        return thing[key]
    return (canonical(thing[key]), thing.get(EXACT[key])) if thing[key] else ()


# Values of a thing


def text(written: Entity, key: str, default: str | None = None) -> str:
    """A text that must be there, unless there is a default."""
    value = default if written.get(key) is None else written[key]
    if not isinstance(value, str):
        raise InvalidDefinitions(f"{key} must be a text in {shown(written)}")
    return value


def flag(written: Entity, key: str, *, default: bool = False) -> bool:
    """A boolean. Templates often write it in quotes, which RabbitMQ accepts for exchanges."""
    value = default if written.get(key) is None else written[key]
    if value in ("true", "false"):
        return bool(value == "true")
    if not isinstance(value, bool):
        raise InvalidDefinitions(f"{key} must be true or false in {shown(written)}")
    return value


def table(written: Entity, key: str) -> Entity:
    """An object. An empty list counts as one: some versions of RabbitMQ write it so."""
    value = written.get(key) or {}
    if not isinstance(value, dict):
        raise InvalidDefinitions(f"{key} must be an object in {shown(written)}")
    return value


def is_empty(value: Any) -> bool:
    """Whether a value says nothing. `false` and 0 say something."""
    return value in (None, "", [], {})


def is_comment(key: str) -> bool:
    """Whether a member is meant for people: JSON has no comments, so they mark a name or call it "comment"."""
    return key.startswith(("_", "#", "//", "$")) or key in ("comment", "description")


def shown(written: Entity) -> str:
    """Enough of a thing to find it in the file, without passwords."""
    names = ("vhost", "name", "user", "source", "destination")
    return str({key: written[key] for key in names if key in written})[:500]
