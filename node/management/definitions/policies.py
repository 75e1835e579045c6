"""Policies and parameters in the definitions. RabbitMQ counts operator policies and limits of vhosts as parameters."""

from collections.abc import Iterable, Iterator
from typing import Any

from node.broker.metadata import changes
from node.broker.metadata.accounts.limits import LIMIT_NAMES, normalize_limits
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.definition import version_of_definition
from node.broker.metadata.policies.parameter import CLUSTER_NAME, JsonText, ParameterKey
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import Scope
from node.broker.quantities import normalize_definition
from node.broker.version import Behaviour
from node.errors import PreconditionFailed
from node.links.kinds import COMPANION_PARSERS, KINDS
from node.links.quantities import normalize_parameter
from node.management.definitions.field_tables import exact_table, read_table, write_table
from node.management.definitions.files import PAUSED_FIELD
from node.management.definitions.section import (
    ENCODED_TABLE_KEYS,
    Entity,
    InvalidDefinitions,
    Section,
    describe,
    get_bool,
    get_object,
    get_string,
)
from node.management.definitions.unsupported import ignored_policy_keys
from node.management.effects.names import unsupported_reason
from node.management.interfaces import Command
from node.management.links import LinkChanges, check_link_parameter

OPERATOR_POLICY = "operator_policy"
LIMITS_COMPONENT = "vhost-limits"
LOADED_CHECKSUM_PARAMETER = "warren_definitions_loaded"
"""The global parameter with the checksum of the file that a node has imported at its start. No export has it."""
IS_JSON_FIELD = "warren_value_is_json"
"""True: `value` is a string with the JSON of the real value, which nests too deep for the file itself."""


class PolicySection(Section):
    name = "policies"
    title = "policy"
    fields = frozenset(
        {"vhost", "name", "pattern", "apply-to", "priority", "definition", ENCODED_TABLE_KEYS["definition"]}
    )

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
        for vhost in metadata.vhosts.names():
            for policy in metadata.policies.in_vhost(vhost, is_operator=False):
                yield {"vhost": vhost, "name": policy.name, **_policy_to_json(policy)}

    def parse(self, raw: Entity) -> Entity:
        return {"vhost": get_string(raw, "vhost"), "name": get_string(raw, "name"), **_parse_policy(raw)}

    def warnings(self, raw: Entity) -> Iterator[str]:
        yield from super().warnings(raw)
        yield from ignored_policy_keys(get_string(raw, "apply-to", "all"), get_object(raw, "definition"))

    def commands(self, entity: Entity) -> list[Command]:
        return [_set_policy_command(entity["vhost"], entity["name"], entity, is_operator=False)]

    def min_version(self, entity: Entity) -> Behaviour:
        return version_of_definition(entity["definition"])


class ParameterSection(Section):
    name = "parameters"
    title = "parameter"
    fields = frozenset({"vhost", "component", "name", "value", IS_JSON_FIELD, PAUSED_FIELD})
    identity = ("vhost", "component", "name")

    def __init__(self, links: LinkChanges, *, pauses_links: bool) -> None:
        self._links = links
        self._pauses_links = pauses_links

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
        for vhost in metadata.vhosts.names():
            for parameter in metadata.parameters.in_vhost(vhost):
                yield _parameter(vhost, parameter.component, parameter.name, parameter.value)
            for policy in metadata.policies.in_vhost(vhost, is_operator=True):
                yield _parameter(vhost, OPERATOR_POLICY, policy.name, _policy_to_json(policy))
            limits = metadata.limits.of(Scope.VHOST, vhost)
            if limits:
                yield _parameter(vhost, LIMITS_COMPONENT, "limits", dict(limits))

    def parse(self, raw: Entity) -> Entity:
        vhost, component, name = [get_string(raw, key) for key in self.identity]
        value = normalize_parameter(component, _read_value(raw))
        if component == OPERATOR_POLICY:
            value = _parse_policy(get_object(raw, "value"))
        elif component == LIMITS_COMPONENT:
            value = normalize_limits(get_object(raw, "value"))
        return _parameter(vhost, component, name, value) | (
            {PAUSED_FIELD: True} if get_bool(raw, PAUSED_FIELD) else {}
        )

    def is_same(self, before: Entity, entity: Entity) -> bool:
        return super().is_same(before, {key: value for key, value in entity.items() if key != PAUSED_FIELD})

    def warnings(self, raw: Entity) -> Iterator[str]:
        """Every other component belongs to a plugin of RabbitMQ."""
        yield from super().warnings(raw)
        component = raw["component"]
        if component == OPERATOR_POLICY:
            yield from PolicySection().warnings(get_object(raw, "value"))
        elif component in KINDS or component in COMPANION_PARSERS:
            value = normalize_parameter(component, _read_value(raw))
            if mistake := _validation_error((raw["vhost"], component, raw["name"]), value):
                yield f"it is only stored: {mistake}"
        elif component != LIMITS_COMPONENT:
            yield f"it is only stored: {unsupported_reason(component) or 'Warren has no such component'}"

    def commands(self, entity: Entity) -> list[Command]:
        vhost, component, name, value = [entity[key] for key in (*self.identity, "value")]
        if component == OPERATOR_POLICY:
            return [_set_policy_command(vhost, name, value, is_operator=True)]
        if component == LIMITS_COMPONENT:
            limits = dict.fromkeys(LIMIT_NAMES[Scope.VHOST]) | value
            return [lambda request_id: changes.set_limits(request_id, Scope.VHOST, vhost, limits)]
        names = (vhost, component, name)
        if not (mistake := _validation_error(names, value)):
            return [self._links.set(names, value, is_paused=self._pauses_links or PAUSED_FIELD in entity)]
        if self._links.has_links(names):
            raise PreconditionFailed(f"it keeps its valid value, because {mistake}")
        return [self._links.store(names, value)]

    def min_version(self, entity: Entity) -> Behaviour:
        if entity["component"] == OPERATOR_POLICY:
            return version_of_definition(entity["value"]["definition"])
        return super().min_version(entity)


class GlobalParameterSection(Section):
    """Args: may_rename: the file is the node's own. Any other may come from another cluster, with that one's name."""

    name = "global_parameters"
    title = "global parameter"
    fields = frozenset({"name", "value", IS_JSON_FIELD})
    identity = ("name",)
    is_in_vhost = False

    def __init__(self, *, may_rename: bool) -> None:
        self._may_rename = may_rename

    def existing(self, metadata: MetadataMachine) -> Iterable[Entity]:
        for parameter in metadata.parameters.in_vhost(""):
            if parameter.name != LOADED_CHECKSUM_PARAMETER:
                yield {"name": parameter.name, **_value_fields(parameter.value)}

    def parse(self, raw: Entity) -> Entity:
        return {"name": get_string(raw, "name"), **_value_fields(_read_value(raw))}

    def commands(self, entity: Entity) -> list[Command]:
        if entity["name"] == CLUSTER_NAME and not self._may_rename:
            raise PreconditionFailed(
                "an import does not rename the cluster, which PUT /api/cluster-name does"
            )
        return [lambda request_id: changes.set_parameter(request_id, "", "", entity["name"], entity["value"])]


def _validation_error(names: ParameterKey, value: Any) -> str:
    """Only an administrator imports, and the file may still grant permissions. So just the value is checked."""
    try:
        check_link_parameter(names, value)
    except ValueError as error:
        return str(error)
    return ""


def _parameter(vhost: str, component: str, name: str, value: Any) -> Entity:
    return {"vhost": vhost, "component": component, "name": name, **_value_fields(value)}


def _value_fields(value: Any) -> Entity:
    return {"value": value, IS_JSON_FIELD: True} if isinstance(value, JsonText) else {"value": value}


def _read_value(raw: Entity) -> Any:
    return JsonText(get_string(raw, "value")) if raw.get(IS_JSON_FIELD) else raw.get("value")


def _policy_to_json(policy: Policy) -> Entity:
    return {
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        **write_table("definition", policy.definition),
        "priority": policy.priority,
    }


def _parse_policy(raw: Entity) -> Entity:
    priority = raw.get("priority") or 0
    if isinstance(priority, float) and priority.is_integer():
        priority = int(priority)
    if not isinstance(priority, int | float) or isinstance(priority, bool):
        raise InvalidDefinitions(f"priority must be a whole number in {describe(raw)}")
    return {
        "pattern": get_string(raw, "pattern"),
        "apply-to": get_string(raw, "apply-to", "all"),
        **read_table(raw, "definition", normalize_definition),
        "priority": priority,
    }


def _set_policy_command(vhost: str, name: str, entity: Entity, *, is_operator: bool) -> Command:
    if isinstance(entity["priority"], float):
        raise PreconditionFailed("its priority must be a whole number")
    return lambda request_id: changes.set_policy(
        request_id, vhost, name, **policy_arguments(entity), is_operator=is_operator
    )


def policy_arguments(policy: Entity) -> dict[str, Any]:
    """As the command takes them, and a `ProposedChanges`."""
    return {
        "pattern": policy["pattern"],
        "definition": exact_table(policy, "definition"),
        "apply_to": policy["apply-to"],
        "priority": policy["priority"],
    }
