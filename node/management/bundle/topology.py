"""The definitions of a cluster without its secrets: no hash, no value of a parameter, and no unknown argument."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import asdict
from itertools import islice
from typing import Any, Final

from node.broker.argument_tables import decode_table
from node.broker.metadata.audit.facts import HIDDEN
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord, Scope
from node.broker.queue_arguments import QUEUE_ARGUMENTS, argument_of_policy_key
from node.management.api.request import ManagedNode
from node.management.interfaces import QueueStatus
from node.system.cooperative import map_cooperatively

ROWS_MAX: Final = 10_000
"""Of each kind."""
ARGUMENTS_MAX: Final = 50
TEXT_SIZE_MAX: Final = 255
_WITH_DEAD_LETTERS: Final = {"x-dead-letter-exchange": ""}
"""Beside these arguments, each other one is valid."""

Row = dict[str, Any]


async def read_topology(managed: ManagedNode) -> tuple[dict[str, list[Row]], list[str]]:
    """The rows of each kind, and what is left out."""
    metadata, kinds, missing = managed.view.metadata, {}, []
    queues, total = await managed.status.queues(0, ROWS_MAX, None)
    rows = await map_cooperatively(lambda each: _queue_row(metadata, each), queues)
    kinds["queues"] = [row for row in rows if row is not None]
    if total > len(queues):
        missing.append(f"the queues beyond the first {ROWS_MAX:,}")
    if uncounted := sum(each.ready is None for each in queues):
        missing.append(f"the message counts of {uncounted:,} queues, because no replica answers")
    for kind, read in _READERS.items():
        found = await map_cooperatively(dict, islice(read(metadata), ROWS_MAX + 1))
        kinds[kind] = found[:ROWS_MAX]
        if len(found) > ROWS_MAX:
            missing.append(f"the {kind} beyond the first {ROWS_MAX:,}")
    return kinds, missing


def _queue_row(metadata: MetadataMachine, status: QueueStatus) -> Row | None:
    """None: it was deleted meanwhile."""
    if (record := metadata.topology.queue(status.vhost, status.name)) is None:
        return None
    return asdict(status) | {
        "name": _name_of(metadata, record),
        "durable": record.durable,
        "auto_delete": record.auto_delete,
        "policy": record.policy and record.policy.name,
        "operator_policy": record.operator_policy and record.operator_policy.name,
        "arguments": _arguments(record.arguments),
        "effective_arguments": _arguments(decode_table(record.effective_arguments)),
    }


def _name_of(metadata: MetadataMachine, record: QueueRecord) -> str:
    """The name of an MQTT session's queue has the client id."""
    return (
        f"(MQTT session {record.uid})" if metadata.subscribers.is_session_queue(record.uid) else record.name
    )


def _arguments(table: Mapping[str, Any], argument_of: Callable[[str], str] = str) -> Row:
    """A value is shown only if it is valid for a queue argument that has an effect."""
    shown = {}
    for name, value in islice(table.items(), ARGUMENTS_MAX):
        row = QUEUE_ARGUMENTS.get(argument_of(name))
        is_valid = row is not None and row.setting and not row.values.check(value, _WITH_DEAD_LETTERS)
        text = value[:TEXT_SIZE_MAX] if isinstance(value, str) else value
        shown[name[:TEXT_SIZE_MAX]] = text if is_valid else HIDDEN
    return shown


def _vhosts(metadata: MetadataMachine) -> Iterator[Row]:
    for name in metadata.vhosts.names():
        yield {"name": name, "limits": dict(metadata.limits.of(Scope.VHOST, name))}


def _exchanges(metadata: MetadataMachine) -> Iterator[Row]:
    for vhost in metadata.vhosts.names():
        for each in metadata.topology.exchanges(vhost):
            flags = {"durable": each.durable, "auto_delete": each.auto_delete, "internal": each.internal}
            names = {"vhost": vhost, "name": each.name, "type": each.type, "alternate": each.alternate}
            yield names | flags | {"arguments": _arguments(each.arguments)}


def _bindings(metadata: MetadataMachine) -> Iterator[Row]:
    for vhost in metadata.vhosts.names():
        for each in metadata.topology.explicit_bindings(vhost):
            queue = None if each.to_exchange else metadata.topology.queue(vhost, each.destination)
            destination = each.destination if queue is None else _name_of(metadata, queue)
            yield each._asdict() | {"destination": destination, "arguments": _arguments(each.arguments)}


def _policies(metadata: MetadataMachine) -> Iterator[Row]:
    for vhost in metadata.vhosts.names():
        for is_operator in (False, True):
            for each in metadata.policies.in_vhost(vhost, is_operator=is_operator):
                yield {
                    "vhost": vhost,
                    "name": each.name,
                    "is_operator": is_operator,
                    "pattern": each.pattern[:TEXT_SIZE_MAX],
                    "apply_to": each.apply_to,
                    "priority": each.priority,
                    "definition": _arguments(each.definition, argument_of_policy_key),
                }


def _parameters(metadata: MetadataMachine) -> Iterator[Row]:
    for vhost in metadata.vhosts.names():
        for each in metadata.parameters.in_vhost(vhost):
            yield {"vhost": vhost, "component": each.component, "name": each.name}


def _users(metadata: MetadataMachine) -> Iterator[Row]:
    for each in metadata.accounts.users():
        yield {
            "name": each.name,
            "tags": each.tags,
            "limits": dict(metadata.limits.of(Scope.USER, each.name)),
        }


def _permissions(metadata: MetadataMachine) -> Iterator[Row]:
    for user, vhost, permission in metadata.accounts.permissions():
        patterns = {name: pattern[:TEXT_SIZE_MAX] for name, pattern in permission._asdict().items()}
        yield {"user": user, "vhost": vhost, **patterns}


_READERS: Final[dict[str, Callable[[MetadataMachine], Iterable[Row]]]] = {
    "vhosts": _vhosts,
    "exchanges": _exchanges,
    "bindings": _bindings,
    "policies": _policies,
    "parameters": _parameters,
    "users": _users,
    "permissions": _permissions,
}
