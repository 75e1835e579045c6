"""Plans an import: diffs each entity of a file against the metadata.

The plan is all that an import does, so a dry run is exact. An entity that Warren cannot have, such as an exchange of
an unknown type, is skipped with the reason, and the rest is imported. One that is imported but has no effect, such as
ha-mode, gets a warning. Malformed JSON rejects the whole file.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from cluster.replication.version import FLOOR
from node.broker.metadata.machine import MetadataMachine
from node.broker.version import Behaviour
from node.errors import AmqpError
from node.limits import NAME_BYTES_MAX
from node.management.definitions.files import REPEATED_KEYS_FIELD, STAYS_TEXT
from node.management.definitions.section import (
    Entity,
    EntityKey,
    InvalidDefinitions,
    Section,
    describe,
    is_comment,
    is_empty,
    without_encoded_tables,
)
from node.management.effects.outcome import Outcome
from node.management.interfaces import Command
from node.system.cooperative import drain, is_yield_due, map_cooperatively, yield_to_loop

HEADER_FIELDS = frozenset(
    {
        "rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format",
        "original_cluster_name", "original_vhost_name", "explanation", "metadata", "notes",
    }
)  # fmt: skip
"""The fields of an export that describe its source."""
NO_VHOST_TEXT = (
    "names no vhost: if the file is that of one virtual host, "
    "import it with --vhost NAME, or at /api/definitions/NAME"
)


class ImportStep(NamedTuple):
    """An entity to create or update. Args: before: its current value; None if it is new."""

    section: Section
    entity: Entity
    before: Entity | None
    commands: list[Command]


class Remark(NamedTuple):
    """Why a part of the file is skipped or has no effect. Args: names: its kind, and the fields that identify it."""

    names: Entity
    reason: str

    @classmethod
    def on(cls, section: Section, entity: Entity, reason: str) -> Remark:
        return cls(_identity_fields(section, entity), reason)

    @property
    def subject(self) -> str:
        kind, *names = self.names.values()
        return f"{kind} {names}"

    def show(self) -> Entity:
        return {**self.names, "reason": self.reason}


@dataclass(slots=True)
class ImportPlan:
    """The steps of an import, in order, and its remarks.

    Args:
        left_out: entities and sections that are skipped.
        no_effect: entities that are imported or exist already, but are wholly or partly without effect.
        outcome: of its policies. The warnings also say what the steps do otherwise than on RabbitMQ.
        same: how many entities are unchanged, by section title.
    """

    steps: list[ImportStep] = field(default_factory=list)
    left_out: list[Remark] = field(default_factory=list)
    no_effect: list[Remark] = field(default_factory=list)
    outcome: Outcome = field(default_factory=Outcome)
    same: Counter[str] = field(default_factory=Counter)

    async def version(self) -> Behaviour:
        """The version that all nodes must have reached before the plan is applied."""
        versions = await map_cooperatively(lambda step: step.section.min_version(step.entity), self.steps)
        return max(versions, default=Behaviour(FLOOR))

    def show(self) -> Entity:
        """The plan in JSON. A long list is an iterator."""
        return {
            "changes": (
                {
                    "action": "add" if step.before is None else "change",
                    **_identity_fields(step.section, step.entity),
                    "before": step.before,
                    "after": step.entity,
                }
                for step in self.steps
            ),
            **self.show_remarks(),
            "same": dict(self.same),
        }

    def show_remarks(self) -> Entity:
        """What is left out, what has no effect, and any outcome, in JSON. The lists are iterators."""
        remarks = {"left_out": map(Remark.show, self.left_out), "no_effect": map(Remark.show, self.no_effect)}
        shown = self.outcome.show()
        filled = [key for key in ("warnings", "changed", "overridden") if getattr(self.outcome, key)]
        return remarks | {key: shown[key] for key in filled}


def _identity_fields(section: Section, entity: Entity) -> Entity:
    return {"kind": section.title, **{key: entity[key] for key in section.identity}}


async def make_plan(
    metadata: MetadataMachine,
    sections: Sequence[Section],
    definitions: Mapping[str, Any],
    vhost: str | None = None,
) -> ImportPlan:
    """Diff definitions against the metadata. Raises InvalidDefinitions. `sections` are in dependency order.

    With `vhost`, import into that vhost only, and read only the sections that belong to a vhost.
    The lists of `definitions` are emptied, so that the plan can take their memory.
    """
    planner = _Planner(metadata, sections)
    planner.plan.left_out.extend(_skipped_parts(sections, definitions, vhost))
    for section in sections:
        is_in_scope = vhost is None or section.is_in_vhost
        await planner.add_section(section, _raw_entities(section, definitions) if is_in_scope else [], vhost)
    await planner.release()
    return planner.plan


def _skipped_parts(
    sections: Sequence[Section], definitions: Mapping[str, Any], vhost: str | None
) -> Iterator[Remark]:
    by_name = {section.name: section for section in sections}
    for name, value in definitions.items():
        if name in HEADER_FIELDS or is_empty(value) or is_comment(name):
            continue
        if name == REPEATED_KEYS_FIELD and isinstance(value, list):
            for key in [str(key)[:NAME_BYTES_MAX] for key in value if not is_comment(str(key))]:
                yield Remark(
                    {"kind": "member", "name": key}, "an object has it twice, and only the first one counts"
                )
            continue
        names = {"kind": "section", "name": name[:NAME_BYTES_MAX]}
        if name not in by_name:
            yield Remark(names, "definitions have no such section")
        elif vhost is not None and not by_name[name].is_in_vhost:
            yield Remark(names, "an import into one vhost does not read it")
        elif isinstance(value, list):
            for number, entry in enumerate(value, 1):
                if not isinstance(entry, dict):  # RabbitMQ skips such entries
                    yield Remark(
                        {"kind": by_name[name].title, "name": f"number {number}"}, "it is not an object"
                    )


def _raw_entities(section: Section, definitions: Mapping[str, Any]) -> list[Any]:
    entities = definitions.get(section.name) or []
    if not isinstance(entities, list):
        raise InvalidDefinitions(f"{section.name} must be a list of objects")
    return entities


class _Planner:
    def __init__(self, metadata: MetadataMachine, sections: Sequence[Section]) -> None:
        self.plan = ImportPlan()
        self._sections = {section.name: section for section in sections}
        self._metadata = metadata
        self._entities: dict[EntityKey, Entity] = {}  # the metadata as it is after the steps so far
        self._skipped_keys: set[EntityKey] = set()  # what the file has, and the cluster cannot have

    async def add_section(self, section: Section, raw: list[Any], vhost: str | None) -> None:
        for existing in section.comparable(self._metadata, raw, vhost):
            if existing is not None:
                self._entities[section.key_of(existing)] = existing
                # A file without exact types means this binding too. A second one would outlive the client's unbind.
                plain = without_encoded_tables(existing)
                if len(plain) < len(existing):
                    self._entities.setdefault(section.key_of(plain), plain)
            if is_yield_due():
                await yield_to_loop()
        for given in drain(raw):
            if isinstance(given, dict):
                raw_entity = given if vhost is None else {**given, "vhost": vhost}
                if section.is_in_vhost and raw_entity.get("vhost") is None:
                    raise InvalidDefinitions(f"{section.title} {describe(given)} {NO_VHOST_TEXT}")
                entity = section.parse(raw_entity)
                for line in section.warnings(raw_entity) if self._add(section, entity) else ():
                    self.plan.no_effect.append(Remark.on(section, entity, line))
            if is_yield_due():
                await yield_to_loop()

    async def release(self) -> None:
        """Free the index in slices: freeing a large one at once would stall the event loop."""
        while self._entities:
            self._entities.popitem()
            if is_yield_due():
                await yield_to_loop()

    def _add(self, section: Section, entity: Entity) -> bool:
        """Plan an entity. Returns False if it is skipped."""
        name = section.key_of(entity)
        before = self._find(name)
        if before is not None:
            if repr(before) == repr(entity) or section.is_same(before, entity):
                self.plan.same[section.title] += 1
                return True
            entity = without_encoded_tables(before) | entity
        entity = section.without_defaults(before, entity)
        reason = self._missing_dependency(section, entity)
        if before is not None and not section.is_updatable:
            reason = f"it is there with other properties, and {STAYS_TEXT}"
        commands: list[Command] = []
        try:
            if not reason:
                commands = section.commands(entity)
                section.try_encoding(entity, commands)
        except AmqpError as error:
            reason = error.plain_text.strip().splitlines()[-1]
        except UnicodeEncodeError:
            raise InvalidDefinitions(f"no valid Unicode in {describe(entity)}") from None
        if reason:
            self.plan.left_out.append(Remark.on(section, entity, reason))
            if before is None:
                self._skipped_keys.add(name)
            return False
        self._entities[name] = entity
        self.plan.steps.append(ImportStep(section, entity, before, commands))
        return True

    def _find(self, name: EntityKey) -> Entity | None:
        return self._entities.get(name) or self._sections[name.section].look_up(self._metadata, name)

    def _missing_dependency(self, section: Section, entity: Entity) -> str:
        """Why a dependency keeps the entity out, or ''. Raises InvalidDefinitions for an unknown vhost or user."""
        for dependency in section.dependencies(entity):
            if self._find(dependency) is not None:
                continue
            title = f"{dependency.section[:-1]} {dependency.key[-1]!r}"
            if dependency.section in ("vhosts", "users") and dependency not in self._skipped_keys:
                raise InvalidDefinitions(f"there is no {title}, which is in {describe(entity)}")
            return f"there is no {title}"
        return ""
