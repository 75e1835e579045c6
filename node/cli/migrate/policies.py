"""Narrows RabbitMQ's policies to the queues that follow them there, and finds the policies of a queue. Pure."""

from collections.abc import Iterator, Mapping
from typing import Any

from node.broker.argument_tables import encode_table
from node.broker.metadata.accounts.permissions import automaton_of
from node.broker.metadata.policies.definition import ALTERNATE, FEDERATION_KEYS, effective_definition
from node.cli.migrate.definitions import EntitiesByKey, Entity, EntityKey, describe
from node.errors import AmqpError
from node.management.definitions.rabbitmq_policies import (
    APPLY_TO_BY_KIND,
    kinds_on_rabbitmq,
    kinds_on_warren,
    skipped_kinds,
)


def narrow_apply_to(index: EntitiesByKey, major: int) -> tuple[EntitiesByKey, list[str]]:
    """RabbitMQ's definitions for Warren, and a note for each change.

    A policy that RabbitMQ skips for a type of queue becomes one policy for each kind that follows it there. The first
    keeps the name. Exchanges get one only in a vhost where a policy has a key for them.
    """
    for_exchanges = {
        key[1]
        for key, policy in _policies(index)
        if not {ALTERNATE, *FEDERATION_KEYS}.isdisjoint(policy["definition"])
    }
    policies, narrowed, notes = dict(_policies(index)), {}, []
    for key, entity in index.items():
        policy = policies.get(key)
        skipped = policy and skipped_kinds(_apply_to(policy), policy["definition"], major)
        if not (policy and skipped):
            narrowed[key] = entity
            continue
        targets = [
            APPLY_TO_BY_KIND[kind]
            for kind in kinds_on_rabbitmq(_apply_to(policy), policy["definition"], major)
            if kind != "exchange" or (key[0] == "policies" and key[1] in for_exchanges)
        ]
        for target in targets:
            name = entity["name"] if target == targets[0] else f"{entity['name']} ({target})"
            changed = policy | {"apply-to": target}
            whole = changed if key[0] == "policies" else entity | {"value": changed}
            narrowed[(*key[:-1], name)] = whole | {"name": name}
        causes = " and ".join(
            f"{APPLY_TO_BY_KIND[kind]} ({', '.join(keys)})" for kind, keys in skipped.items()
        )
        outcome = f"comes with apply-to {' and '.join(targets)}" if targets else "is left out"
        notes.append(f"{describe(key)}: RabbitMQ skips it for {causes}, so it {outcome}")
    return narrowed, notes


class Policies:
    """Those of one broker. `major`: of RabbitMQ's version; None: it is Warren."""

    def __init__(self, index: EntitiesByKey, major: int | None) -> None:
        self._rabbitmq_major = major
        self._ranked_policies: dict[tuple[str, str], list[Entity]] = {}  # by section and vhost
        for key, policy in sorted(_policies(index), key=lambda each: -each[1].get("priority", 0)):
            self._ranked_policies.setdefault((key[0], key[1]), []).append(policy)

    def definition(self, vhost: str, name: str, kind: str) -> Mapping[str, Any] | None:
        """What they set for a queue. None: RabbitMQ may choose one of several, or Warren cannot read one."""
        tables = []
        try:
            for section in ("policies", "parameters"):
                matching = [
                    each
                    for each in self._ranked_policies.get((section, vhost), ())
                    if kind in self._target_kinds(each) and automaton_of(each["pattern"]).matches(name)
                ]
                first, *others = matching or [{"definition": {}}]
                if self._rabbitmq_major and any(
                    each.get("priority") == first.get("priority")
                    and each["definition"] != first["definition"]
                    for each in others
                ):
                    return None
                tables.append(encode_table(first["definition"]))
        except AmqpError:
            return None
        return effective_definition(*tables)

    def _target_kinds(self, policy: Entity) -> list[str]:
        if self._rabbitmq_major is None:
            return kinds_on_warren(_apply_to(policy), policy["definition"])
        return kinds_on_rabbitmq(_apply_to(policy), policy["definition"], self._rabbitmq_major)


def _policies(index: EntitiesByKey) -> Iterator[tuple[EntityKey, Entity]]:
    """Policies and operator policies. The latter are the values of parameters."""
    for key, entity in index.items():
        if key[0] == "policies" or (key[0] == "parameters" and key[2] == "operator_policy"):
            policy = entity if key[0] == "policies" else entity["value"]
            if isinstance(policy, dict) and isinstance(policy.get("definition"), dict):
                yield key, policy


def _apply_to(policy: Entity) -> str:
    return policy.get("apply-to") or "all"
