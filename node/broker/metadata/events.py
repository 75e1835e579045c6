"""Translates changed rows into events for the event exchange.

Every change passes through the rows, including cascades such as the bindings of a deleted queue. So events are
derived from the rows that a command has changed. They are not replicated.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from node.broker.argument_tables import decode_table
from node.broker.events import Event, erlang_pid, erlang_table_terms
from node.broker.metadata.graph import Binding
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.parameter import Parameter
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import ExchangeRecord, QueueRecord, Scope, UserRecord
from node.broker.metadata.rows import (
    LimitsRow,
    PermissionRow,
    RowChange,
    RowKind,
    TopicPermissionRow,
    VhostMetadataRow,
)
from node.broker.metadata.vhost import PREDECLARED_EXCHANGES

_CREDENTIAL_PATTERN = re.compile(r"@|pass|pwd|secret|token|key|hash|credential", re.IGNORECASE)
"""The value of a parameter that has any of this may hold a credential, such as the password in a URI."""
_BUILT_IN_EXCHANGES = (("", "direct"), *PREDECLARED_EXCHANGES)


def events_of(
    changes: Iterable[RowChange], metadata: MetadataMachine, node_name: str
) -> Iterator[Event | None]:
    """The events of changed rows, without their actor. None is a step without an event, where the caller may yield."""
    for kind, old, new in changes:
        if kind is RowKind.QUEUE:
            if old is None or new is None:  # otherwise it has moved to another shard
                yield _queue_deleted(old) if new is None else _queue_created(new, node_name)
        elif kind is RowKind.POLICY:
            yield from _queue_policy_events(old, new, metadata)
            yield from _policy_cleared(old) if new is None else _policy_set(new)
        elif kind in _TRANSLATORS:
            yield from _TRANSLATORS[kind](old, new)


def _queue(record: QueueRecord) -> dict[str, Any]:
    return {"name": record.name, "vhost": record.vhost, "type": f"rabbit_{record.type}_queue"}


def _queue_created(record: QueueRecord, node_name: str) -> Event:
    headers = _queue(record) | {
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "exclusive": record.exclusive,
        "owner_pid": erlang_pid(node_name, record.owner.session) if record.owner is not None else "",
        "arguments": erlang_table_terms({**record.arguments, "x-queue-type": record.type}),
    }
    return Event("queue.created", headers)


def _queue_deleted(record: QueueRecord) -> Event:
    return Event("queue.deleted", _queue(record))


def _exchange(old: ExchangeRecord, new: ExchangeRecord | None) -> Iterator[Event]:
    if new is None:
        yield Event("exchange.deleted", {"name": old.name, "vhost": old.vhost})
        return
    policy = new.policy
    headers = {
        "name": new.name,
        "vhost": new.vhost,
        "type": new.type,
        "durable": new.durable,
        "auto_delete": new.auto_delete,
        "internal": new.internal,
        "arguments": erlang_table_terms(new.arguments),
        "policy": policy.name if policy is not None else "",
    }
    yield Event("exchange.created", headers)


def _binding(old: Binding, new: Binding | None) -> Iterator[Event]:
    binding = new or old
    headers = {
        "vhost": binding.source.record.vhost,
        "source_name": binding.source.record.name,
        "source_kind": "exchange",
        "destination_name": binding.destination.record.name,
        "destination_kind": "exchange" if binding.to_exchange else "queue",
        "routing_key": binding.routing_key,
        "arguments": erlang_table_terms(decode_table(binding.arguments)),
    }
    yield Event("binding.deleted" if new is None else "binding.created", headers)


def _vhost(old: str, new: str | None) -> Iterator[Event]:
    for name, kind in _BUILT_IN_EXCHANGES:
        record = ExchangeRecord(0, new or old, name, kind)
        yield from _exchange(record, None if new is None else record)
    if new is None:
        yield Event("vhost.deleted", {"name": old})
    else:
        yield Event("vhost.created", {"name": new, "tracing": False})


def _vhost_metadata(old: VhostMetadataRow | None, new: VhostMetadataRow | None) -> Iterator[Event]:
    if new is not None and (any(new.metadata) if old is None else new != old):
        headers = {
            "name": new.vhost,
            "description": new.metadata.description,
            "tags": list(new.metadata.tags),
        }
        yield Event("vhost.updated", headers)


def _user(old: UserRecord | None, new: UserRecord | None) -> Iterator[Event]:
    if new is None:
        assert old is not None, "a row that is dropped was there"
        yield Event("user.deleted", {"name": old.name})
        return
    if old is None:
        yield Event("user.created", {"name": new.name})
    elif new.password_hash != old.password_hash:
        yield Event(f"user.password.{'changed' if new.password_hash else 'cleared'}", {"name": new.name})
    yield Event("user.tags.set", {"name": new.name, "tags": list(new.tags)})


def _permission(old: PermissionRow, new: PermissionRow | None) -> Iterator[Event]:
    if new is None:
        yield Event("permission.deleted", {"user": old.user, "vhost": old.vhost})
    else:
        yield Event("permission.created", {"user": new.user, "vhost": new.vhost, **new.permission._asdict()})


def _topic_permission(old: TopicPermissionRow, new: TopicPermissionRow | None) -> Iterator[Event]:
    row = new or old
    headers = {"user": row.user, "vhost": row.vhost, "exchange": row.exchange}
    if new is None:
        yield Event("topic.permission.deleted", headers)
    else:
        yield Event("topic.permission.created", headers | new.permission._asdict())


def _limits(old: LimitsRow, new: LimitsRow | None) -> Iterator[Event]:
    row, verb = (old, "cleared") if new is None else (new, "set")
    limits = {} if new is None else dict(new.limits)
    if row.scope is Scope.USER:
        yield Event(f"user.limits.{verb}", {"name": "limits", "username": row.name, **limits})
        return
    headers = {"name": "limits", "vhost": row.name}
    value = {} if new is None else {"value": limits}
    yield Event(f"parameter.{verb}", {**headers, "component": "vhost-limits", **value})
    yield Event(f"vhost.limits.{verb}", {**headers, **limits})


def _parameter(old: Parameter, new: Parameter | None) -> Iterator[Event]:
    parameter = new or old
    headers: dict[str, Any] = {"name": parameter.name, "component": parameter.component or "global"}
    if parameter.vhost:
        headers["vhost"] = parameter.vhost
    if new is not None and not _CREDENTIAL_PATTERN.search(new.name + new.text):
        value = new.value
        headers["value"] = str(value) if isinstance(value, str) else value
    yield Event("parameter.cleared" if new is None else "parameter.set", headers)


def _policy_headers(policy: Policy) -> dict[str, Any]:
    return {
        "pattern": policy.pattern,
        "apply-to": policy.apply_to,
        "priority": policy.priority,
        "definition": dict(policy.definition),
    }


def _policy_set(policy: Policy) -> Iterator[Event]:
    headers = {"name": policy.name, "vhost": policy.vhost}
    if policy.is_operator:
        yield Event(
            "parameter.set", {**headers, "component": "operator_policy", "value": _policy_headers(policy)}
        )
    yield Event("policy.set", headers | _policy_headers(policy))


def _policy_cleared(policy: Policy) -> Iterator[Event]:
    headers = {"name": policy.name, "vhost": policy.vhost}
    if policy.is_operator:
        yield Event("parameter.cleared", {**headers, "component": "operator_policy"})
    yield Event("operator.policy.cleared" if policy.is_operator else "policy.cleared", headers)


def _queue_policy_events(
    old: Policy | None, new: Policy | None, metadata: MetadataMachine
) -> Iterator[Event | None]:
    """Events for the queues to which the policy applies now, or applied until now."""
    policy = new or old
    assert policy is not None, "a row was put or dropped"
    if policy.is_operator or old == new:
        return
    for record in metadata.topology.queues(policy.vhost):
        current = record.policy
        was_first = old is not None and (current is None or old.rank <= current.rank)
        was_applied = old is not None and was_first and old.applies_to(record.type, record.name)
        if current is None:
            yield Event("queue.policy.cleared", _queue(record)) if was_applied else None
        elif was_applied or current is new:
            yield Event("queue.policy.updated", _queue(record) | _policy_headers(current))
        else:
            yield None


_TRANSLATORS: dict[RowKind, Callable[[Any, Any], Iterator[Event]]] = {
    RowKind.EXCHANGE: _exchange,
    RowKind.BINDING: _binding,
    RowKind.VHOST: _vhost,
    RowKind.VHOST_METADATA: _vhost_metadata,
    RowKind.USER: _user,
    RowKind.PERMISSION: _permission,
    RowKind.TOPIC_PERMISSION: _topic_permission,
    RowKind.LIMITS: _limits,
    RowKind.PARAMETER: _parameter,
}
"""Each gets the old and the new row. The first is None for a new row, the second for a dropped one."""
