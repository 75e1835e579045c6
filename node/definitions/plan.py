"""What an import of definitions would change: each thing of a file is compared with what there is.

A plan is all that an import does, so a dry run that shows it tells the truth. A thing that Warren cannot have, such as
a stream, is left out with the reason, and everything else is imported all the same. But JSON that makes no sense is
refused as a whole.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from node.broker.topology.machine import TopologyMachine
from node.definitions.section import (
    Command,
    Named,
    Section,
    Thing,
    WrongDefinitions,
    canonical,
    shown,
    without_exact,
)
from node.errors import AmqpError
from node.pace import drop, rest


class ImportStep(NamedTuple):
    """A thing that is to be made or changed. Args: before: what is there now; None: nothing."""

    section: Section
    thing: Thing
    before: Thing | None
    commands: list[Command]


class LeftOut(NamedTuple):
    """A thing of the file that stays out, or as it is."""

    section: Section
    thing: Thing
    reason: str


@dataclass(slots=True, frozen=True)
class ImportPlan:
    """What is to be done, in this order, and what is not.

    Args:
        same: how many things of each kind are there already as the file has them, by title.
    """

    steps: list[ImportStep] = field(default_factory=list)
    left_out: list[LeftOut] = field(default_factory=list)
    same: Counter[str] = field(default_factory=Counter)

    def show(self) -> Thing:
        """The plan in JSON. A long list is an iterator."""
        return {
            "changes": (
                {
                    "action": "add" if step.before is None else "change",
                    **_show(step.section, step.thing),
                    "before": step.before,
                    "after": step.thing,
                }
                for step in self.steps
            ),
            "left_out": (
                {**_show(each.section, each.thing), "reason": each.reason} for each in self.left_out
            ),
            "same": dict(self.same),
        }


def _show(section: Section, thing: Thing) -> Thing:
    return {"kind": section.title, **{key: thing[key] for key in section.identity}}


async def make_plan(
    topology: TopologyMachine,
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
        WrongDefinitions: they make no sense.
    """
    planner = _Planner(topology)
    for section in sections:
        is_wanted = vhost is None or section.is_in_vhost
        await planner.read(section, _written(section, definitions, vhost) if is_wanted else [])
    await planner.forget()
    return planner.plan


def _written(section: Section, definitions: Mapping[str, Any], vhost: str | None) -> list[Thing]:
    things = definitions.get(section.name) or []
    if not isinstance(things, list) or not all(isinstance(thing, dict) for thing in things):
        raise WrongDefinitions(f"{section.name} must be a list of objects")
    return [thing if vhost is None else {**thing, "vhost": vhost} for thing in things]


class _Planner:
    def __init__(self, topology: TopologyMachine) -> None:
        self.plan = ImportPlan()
        self._topology = topology
        self._there: dict[Named, Thing] = {}  # now, or after the steps so far
        self._missing: set[Named] = set()  # what the file has, and the cluster cannot have

    async def read(self, section: Section, written: list[Thing]) -> None:
        for thing in section.present(self._topology):
            self._there[section.named(thing)] = thing
            # A file without exact types means this binding too. A second one would outlive the client's unbind.
            plain = without_exact(thing)
            if len(plain) < len(thing):
                self._there.setdefault(section.named(plain), plain)
            await rest()
        for each in written:
            self._add(section, section.read(each))
            await rest()

    async def forget(self) -> None:
        """Let go of what there is."""
        there = list(self._there.items())
        self._there.clear()
        await drop(there)

    def _add(self, section: Section, thing: Thing) -> None:
        name = section.named(thing)
        before = self._there.get(name)
        if before is not None:
            if canonical(before) == canonical(before | thing):
                self.plan.same[section.title] += 1
                return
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
            raise WrongDefinitions(f"no valid Unicode in {shown(thing)}") from None
        if reason:
            self.plan.left_out.append(LeftOut(section, thing, reason))
            if before is None:
                self._missing.add(name)
            return
        self._there[name] = thing
        self.plan.steps.append(ImportStep(section, thing, before, commands))

    def _lacks(self, section: Section, thing: Thing) -> str:
        """What the thing needs and does not find. Raises WrongDefinitions if that is a vhost or a user."""
        for needed in section.needs(thing):
            if needed in self._there:
                continue
            title = f"{needed.section[:-1]} {needed.key[-1]!r}"
            if needed.section in ("vhosts", "users") and needed not in self._missing:
                raise WrongDefinitions(f"there is no {title}, which is in {shown(thing)}")
            return f"there is no {title}"
        return ""
