"""Policies and parameters in the definitions. RabbitMQ counts operator policies and limits of vhosts as parameters."""

from collections.abc import Iterable, Iterator
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.accounts.limits import LIMIT_NAMES
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.parameter import JsonText
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import Scope
from node.errors import PreconditionFailed
from node.management.definitions.field_tables import exact_table, read_table, write_table
from node.management.definitions.section import (
    EXACT,
    Command,
    Entity,
    EntityKey,
    InvalidDefinitions,
    Section,
    shown,
    table,
    text,
)
from node.management.definitions.unsupported import feature_of, idle_policy_keys

OPERATOR_POLICY = "operator_policy"
LIMITS = "vhost-limits"
LOADED = "warren_definitions_loaded"
"""The global parameter with the checksum of the file that a node has imported at its start. No export has it."""
IS_TEXT = "warren_value_is_json"
"""True: `value` is a text with the JSON of the real value, which nests too deep to stand in the file itself."""


class PolicySection(Section):
    """The policies."""

    name = "policies"
    title = "policy"
    members = frozenset(
        {"vhost", "name", "pattern", "apply-to", "priority", "definition", EXACT["definition"]}
    )

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All policies."""
        for vhost in metadata.vhosts.names():
            for policy in metadata.policies.in_vhost(vhost, is_operator=False):
                yield {"vhost": vhost, "name": policy.name, **_show(policy)}

    def read(self, written: Entity) -> Entity:
        """A policy is for all things, with priority 0, unless the file says otherwise."""
        return {"vhost": text(written, "vhost"), "name": text(written, "name"), **_read(written)}

    def without_effect(self, written: Entity) -> Iterator[str]:
        """Keys that are kept for RabbitMQ's sake."""
        yield from super().without_effect(written)
        yield from idle_policy_keys(text(written, "apply-to", "all"), table(written, "definition"))

    def commands(self, thing: Entity) -> list[Command]:
        """Set it."""
        return [_setting(thing["vhost"], thing["name"], thing, is_operator=False)]


class ParameterSection(Section):
    """The parameters that belong to a vhost."""

    name = "parameters"
    title = "parameter"
    members = frozenset({"vhost", "component", "name", "value", IS_TEXT})
    identity = ("vhost", "component", "name")

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """The parameters, and what RabbitMQ counts among them."""
        for vhost in metadata.vhosts.names():
            for parameter in metadata.parameters.in_vhost(vhost):
                yield _parameter(vhost, parameter.component, parameter.name, parameter.value)
            for policy in metadata.policies.in_vhost(vhost, is_operator=True):
                yield _parameter(vhost, OPERATOR_POLICY, policy.name, _show(policy))
            limits = metadata.limits.of(Scope.VHOST, vhost)
            if limits:
                yield _parameter(vhost, LIMITS, "limits", dict(limits))

    def read(self, written: Entity) -> Entity:
        """A parameter."""
        vhost, component, name = [text(written, key) for key in self.identity]
        value = _read_value(written)
        if component == OPERATOR_POLICY:
            value = _read(table(written, "value"))
        elif component == LIMITS:
            value = table(written, "value")
        return _parameter(vhost, component, name, value)

    def without_effect(self, written: Entity) -> Iterator[str]:
        """Every other component belongs to a plugin of RabbitMQ."""
        yield from super().without_effect(written)
        component = written["component"]
        if component == OPERATOR_POLICY:
            yield from PolicySection().without_effect(table(written, "value"))
        elif component != LIMITS:
            yield f"it is only stored: {feature_of(component) or 'Warren has no such component'}"

    def commands(self, thing: Entity) -> list[Command]:
        """Set it."""
        vhost, component, name, value = [thing[key] for key in (*self.identity, "value")]
        if component == OPERATOR_POLICY:
            return [_setting(vhost, name, value, is_operator=True)]
        if component == LIMITS:
            limits = dict.fromkeys(LIMIT_NAMES[Scope.VHOST]) | value
            return [lambda request_id: changes.set_limits(request_id, Scope.VHOST, vhost, limits)]
        return [lambda request_id: changes.set_parameter(request_id, vhost, component, name, value)]


class GlobalParameterSection(Section):
    """The parameters that belong to no vhost."""

    name = "global_parameters"
    title = "global parameter"
    members = frozenset({"name", "value", IS_TEXT})
    identity = ("name",)
    is_in_vhost = False

    def present(self, metadata: MetadataMachine) -> Iterable[Entity]:
        """All of them."""
        for parameter in metadata.parameters.in_vhost(""):
            if parameter.name != LOADED:
                yield {"name": parameter.name, **_value(parameter.value)}

    def read(self, written: Entity) -> Entity:
        """A global parameter."""
        return {"name": text(written, "name"), **_value(_read_value(written))}

    def without_effect(self, written: Entity) -> Iterator[str]:
        """Most global parameters are only stored by RabbitMQ, too. Those of its plugins are named."""
        yield from super().without_effect(written)
        if written["name"].startswith("mqtt_"):
            yield f"it is only stored: {feature_of(written['name'])}"

    def commands(self, thing: Entity) -> list[Command]:
        """Set it."""
        return [lambda request_id: changes.set_parameter(request_id, "", "", thing["name"], thing["value"])]

    def needs(self, thing: Entity) -> list[EntityKey]:  # noqa: ARG002  # the same for all
        """Nothing."""
        return []


def _parameter(vhost: str, component: str, name: str, value: Any) -> Entity:
    return {"vhost": vhost, "component": component, "name": name, **_value(value)}


def _value(value: Any) -> Entity:
    return {"value": value, IS_TEXT: True} if isinstance(value, JsonText) else {"value": value}


def _read_value(written: Entity) -> Any:
    return JsonText(text(written, "value")) if written.get(IS_TEXT) else written.get("value")


def _show(policy: Policy) -> Entity:
    return {
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        **write_table("definition", policy.definition),
        "priority": policy.priority,
    }


def _read(written: Entity) -> Entity:
    priority = written.get("priority") or 0
    if isinstance(priority, float) and priority.is_integer():
        priority = int(priority)
    if not isinstance(priority, int | float) or isinstance(priority, bool):
        raise InvalidDefinitions(f"priority must be a whole number in {shown(written)}")
    return {
        "pattern": text(written, "pattern"),
        "apply-to": text(written, "apply-to", "all"),
        **read_table(written, "definition"),
        "priority": priority,
    }


def _setting(vhost: str, name: str, thing: Entity, *, is_operator: bool) -> Command:
    if isinstance(thing["priority"], float):
        raise PreconditionFailed("its priority must be a whole number")
    return lambda request_id: changes.set_policy(
        request_id,
        vhost,
        name,
        pattern=thing["pattern"],
        definition=exact_table(thing, "definition"),
        apply_to=thing["apply-to"],
        priority=thing["priority"],
        is_operator=is_operator,
    )
