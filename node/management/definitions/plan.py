"""What an import of definitions would change: each thing of a file is compared with what there is.

A plan is all that an import does, so a dry run that shows it tells the truth. A thing that Warren cannot have, such as
a stream, is left out with the reason, and everything else is imported all the same. What is imported and does nothing
here, such as a shovel, is named too. But JSON that makes no sense is refused as a whole.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from node.broker.metadata.machine import MetadataMachine
from node.broker.version import Behaviour
from node.errors import AmqpError
from node.limits import NAME_BYTES_MAX
from node.management.definitions.files import REPEATED
from node.management.definitions.section import (
    Command,
    Entity,
    EntityKey,
    InvalidDefinitions,
    Section,
    is_comment,
    is_empty,
    shown,
    without_exact,
)
from node.system.cooperative import clear_cooperatively, map_cooperatively, yield_if_due

HEADER = frozenset(
    {
        "rabbit_version", "rabbitmq_version", "product_name", "product_version", "rabbitmq_definition_format",
        "original_cluster_name", "original_vhost_name", "explanation", "metadata", "notes",
    }
)  # fmt: skip
"""Members of an export that say where it comes from."""


class ImportStep(NamedTuple):
    """A thing that is to be made or changed. Args: before: what is there now; None: nothing."""

    section: Section
    entity: Entity
    before: Entity | None
    commands: list[Command]


class Remark(NamedTuple):
    """Why a part of the file does not do what it says. Args: names: its kind, and the members that identify it."""

    names: Entity
    reason: str

    @classmethod
    def on(cls, section: Section, thing: Entity, reason: str) -> "Remark":
        """A remark on a thing."""
        return cls(_show(section, thing), reason)

    @property
    def subject(self) -> str:
        """The part of the file, in words."""
        kind, *names = self.names.values()
        return f"{kind} {names}"

    def show(self) -> Entity:
        """The remark in JSON."""
        return {**self.names, "reason": self.reason}


@dataclass(slots=True, frozen=True)
class ImportPlan:
    """What is to be done, in this order, and what is not.

    Args:
        left_out: things and sections of the file that stay out, or as they are.
        no_effect: things that are imported, or are there already, but of which all or a part does nothing.
        same: how many things of each kind are there already as the file has them, by title.
    """

    steps: list[ImportStep] = field(default_factory=list)
    left_out: list[Remark] = field(default_factory=list)
    no_effect: list[Remark] = field(default_factory=list)
    same: Counter[str] = field(default_factory=Counter)

    async def version(self) -> Behaviour:
        """The version that all nodes must have reached before the plan is carried out."""
        versions = await map_cooperatively(lambda step: step.section.version(step.entity), self.steps)
        return max(versions, default=Behaviour.RELEASE_0_3)

    def show(self) -> Entity:
        """The plan in JSON. A long list is an iterator."""
        return {
            "changes": (
                {
                    "action": "add" if step.before is None else "change",
                    **_show(step.section, step.entity),
                    "before": step.before,
                    "after": step.entity,
                }
                for step in self.steps
            ),
            **self.show_remarks(),
            "same": dict(self.same),
        }

    def show_remarks(self) -> Entity:
        """What is left out and what has no effect, in JSON. The lists are iterators."""
        return {"left_out": map(Remark.show, self.left_out), "no_effect": map(Remark.show, self.no_effect)}


def _show(section: Section, thing: Entity) -> Entity:
    return {"kind": section.title, **{key: thing[key] for key in section.identity}}


async def make_plan(
    metadata: MetadataMachine,
    sections: Sequence[Section],
    definitions: Mapping[str, Any],
    vhost: str | None = None,
) -> ImportPlan:
    """Compare definitions with what there is.

    Args:
        topology: what there is.
        sections: all kinds of things, in the order in which they need each other.
        definitions: the JSON.
        vhost: only what belongs into a vhost is read, and all of it is for this one.

    Raises:
        InvalidDefinitions: they make no sense.
    """
    planner = _Planner(metadata, sections)
    planner.plan.left_out.extend(_unread(sections, definitions, vhost))
    for section in sections:
        is_wanted = vhost is None or section.is_in_vhost
        await planner.read(section, _written(section, definitions, vhost) if is_wanted else [])
    await planner.forget()
    return planner.plan


def _unread(
    sections: Sequence[Section], definitions: Mapping[str, Any], vhost: str | None
) -> Iterator[Remark]:
    known = {section.name: section for section in sections}
    for name, value in definitions.items():
        if name in HEADER or is_empty(value) or is_comment(name):
            continue
        if name == REPEATED and isinstance(value, list):
            for key in [str(key)[:NAME_BYTES_MAX] for key in value if not is_comment(str(key))]:
                yield Remark(
                    {"kind": "member", "name": key}, "an object has it twice, and only the first one counts"
                )
            continue
        names = {"kind": "section", "name": name[:NAME_BYTES_MAX]}
        if name not in known:
            yield Remark(names, "definitions have no such section")
        elif vhost is not None and not known[name].is_in_vhost:
            yield Remark(names, "an import into one vhost does not read it")
        elif isinstance(value, list):
            for number, entry in enumerate(value, 1):
                if not isinstance(entry, dict):  # RabbitMQ skips such entries
                    yield Remark(
                        {"kind": known[name].title, "name": f"number {number}"}, "it is not an object"
                    )


def _written(section: Section, definitions: Mapping[str, Any], vhost: str | None) -> list[Entity]:
    things = definitions.get(section.name) or []
    if not isinstance(things, list):
        raise InvalidDefinitions(f"{section.name} must be a list of objects")
    return [
        thing if vhost is None else {**thing, "vhost": vhost} for thing in things if isinstance(thing, dict)
    ]


class _Planner:
    def __init__(self, metadata: MetadataMachine, sections: Sequence[Section]) -> None:
        self.plan = ImportPlan()
        self._sections = {section.name: section for section in sections}
        self._metadata = metadata
        self._there: dict[EntityKey, Entity] = {}  # now, or after the steps so far
        self._missing: set[EntityKey] = set()  # what the file has, and the cluster cannot have

    async def read(self, section: Section, written: list[Entity]) -> None:
        for thing in section.present(self._metadata):
            self._there[section.named(thing)] = thing
            # A file without exact types means this binding too. A second one would outlive the client's unbind.
            plain = without_exact(thing)
            if len(plain) < len(thing):
                self._there.setdefault(section.named(plain), plain)
            await yield_if_due()
        for one in written:
            thing = section.read(one)
            if self._add(section, thing):
                self.plan.no_effect.extend(
                    Remark.on(section, thing, line) for line in section.without_effect(one)
                )
            await yield_if_due()

    async def forget(self) -> None:
        """Let go of what there is."""
        there = list(self._there.items())
        self._there.clear()
        await clear_cooperatively(there)

    def _add(self, section: Section, thing: Entity) -> bool:
        """Plan a thing. False: it is left out."""
        name = section.named(thing)
        before = self._find(name)
        if before is not None:
            if section.is_same(before, thing):
                self.plan.same[section.title] += 1
                return True
            thing = without_exact(before) | thing
        reason = self._lacks(section, thing)
        if before is not None and not section.replaces:
            reason = "it is there with other properties, and stays as it is"
        commands: list[Command] = []
        try:
            if not reason:
                commands = section.commands(thing)
            for command in commands:
                command(0)  # raises for what no command can carry
        except AmqpError as error:
            reason = error.text.strip().splitlines()[-1]
        except UnicodeEncodeError:
            raise InvalidDefinitions(f"no valid Unicode in {shown(thing)}") from None
        if reason:
            self.plan.left_out.append(Remark.on(section, thing, reason))
            if before is None:
                self._missing.add(name)
            return False
        self._there[name] = thing
        self.plan.steps.append(ImportStep(section, thing, before, commands))
        return True

    def _find(self, name: EntityKey) -> Entity | None:
        return self._there.get(name) or self._sections[name.section].built_in(self._metadata, name)

    def _lacks(self, section: Section, thing: Entity) -> str:
        """What the thing needs and does not find. Raises InvalidDefinitions if that is a vhost or a user."""
        for needed in section.needs(thing):
            if self._find(needed) is not None:
                continue
            title = f"{needed.section[:-1]} {needed.key[-1]!r}"
            if needed.section in ("vhosts", "users") and needed not in self._missing:
                raise InvalidDefinitions(f"there is no {title}, which is in {shown(thing)}")
            return f"there is no {title}"
        return ""
