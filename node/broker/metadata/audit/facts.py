"""Turns the rows that one command has changed into facts for the audit trail.

This runs in `apply`, and its results are stored. So a change of it needs a behaviour version.
"""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, Final, NamedTuple

from cluster.replication.steps import Steps
from node.broker.argument_tables import CACHED_BYTES_MAX, CACHED_TABLES_MAX, EMPTY, decode_table
from node.broker.metadata.audit.commands import SUBSCRIBER_QUEUE_PREFIXES
from node.broker.metadata.changes import ChangeKind
from node.broker.metadata.founding import FOUNDING_PARAMETER
from node.broker.metadata.graph import Binding
from node.broker.metadata.policies.parameter import JsonText, Parameter
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import RESERVED_PREFIX, ExchangeRecord, LinkRecord, QueueRecord, Scope
from node.broker.metadata.rows import RowChange, RowKind
from node.broker.metadata.state.topology import Topology
from node.broker.metadata.stepping import STEP_ITEMS, slices_of
from node.message.field_types import shown
from node.message.nesting import has_more_values

INDIVIDUAL_FACTS_MAX: Final = 20
"""Things of a kind that go with something else, and still get a record each."""
NAMES_MAX: Final = 200
"""Names in a record for many things."""
KINDS_WITH_MAKER: Final = {RowKind.QUEUE: "queue", RowKind.EXCHANGE: "exchange", RowKind.BINDING: "binding"}
"""The things that have a maker, with their kinds in a record."""
_GENERATED_NAME_PREFIXES: Final = (RESERVED_PREFIX, *SUBSCRIBER_QUEUE_PREFIXES)
_CASCADES_BY_COMMAND: Final[dict[int, tuple[RowKind | None, str]]] = {
    ChangeKind.DELETE_QUEUE: (RowKind.QUEUE, "its queue was deleted"),
    ChangeKind.DELETE_EXCHANGE: (RowKind.EXCHANGE, "its exchange was deleted"),
    ChangeKind.DELETE_VHOST: (RowKind.VHOST, "its vhost was deleted"),
    ChangeKind.DELETE_USER: (RowKind.USER, "its user was deleted"),
    ChangeKind.UNBIND_QUEUE: (RowKind.BINDING, "its exchange was deleted"),
    ChangeKind.UNBIND_EXCHANGE: (RowKind.BINDING, "its exchange was deleted"),
    ChangeKind.CLOSE_SESSION: (None, "its connection has ended"),
    ChangeKind.END_LINK: (None, "its link has done its work"),
    ChangeKind.ADOPT_QUEUE: (None, "a recovery"),
}
"""For commands with side effects: the kind of the row that they aim at, and the cause of the other changes."""

ShownFields = dict[str, Any]

HIDDEN: Final = "***"
VALUE_SIZE_MAX: Final = 4_000
"""Characters of a value in JSON. Of a longer one, so many are kept as a text."""
VALUES_MAX: Final = 256
"""Of a table or a list with more, nothing is kept. Each takes microseconds of `apply`, and one command may end many."""
DEPTH_MAX: Final = 8

_SECRET_NAME: Final = re.compile(
    r"pass|pwd|secret|token|credential|auth|cookie|hash$|(?<!routing.)(?<!exchange.)key",
    re.IGNORECASE | re.ASCII,
)
_URI: Final = re.compile(
    r"([a-z]{1,9}://)(?:[^/?#@\s]*@)?((?:\[[0-9a-f:.]+\]|[\w.-]*)(?::[0-9]{1,5})?)(/[^?#@\s]*)?(?:\?[^@]*)?",
    re.IGNORECASE | re.ASCII,
)


class Fact(NamedTuple):
    """One change, or `total` of a kind.

    Args:
        uid: of the queue, exchange or binding; else 0.
        cause: empty for what the command aims at.
        uids: of all the queues, exchanges or bindings that it stands for, if these are many.
    """

    kind: str
    action: str
    vhost: str
    name: str
    before: ShownFields | None = None
    after: ShownFields | None = None
    uid: int = 0
    is_temporary: bool = False
    cause: str = ""
    total: int = 1
    names: Sequence[str] = ()
    uids: Sequence[int] = ()


def facts_of(command: int, changed: Sequence[RowChange], topology: Topology) -> Steps[list[Fact]]:
    """The fact that the command aims at comes first. A row that is put again as it was is no change."""
    rows: list[RowChange] = []
    for some in slices_of(changed):
        rows += [row for row in some if row.new is None or row.old != row.new]
        yield
    target, cause = _CASCADES_BY_COMMAND.get(command, (None, ""))
    if command == ChangeKind.CHANGE_QUEUE:
        return [_arguments_changed(rows, topology)] if rows else []
    groups: dict[tuple[RowKind, bool], list[RowChange]] = {}
    facts: list[Fact] = []
    for number, row in enumerate(rows, 1):
        if not number % STEP_ITEMS:
            yield
        if row.kind is target and not facts:
            facts.append(_fact(row))
        elif row.kind is not RowKind.ONLINE and (row.kind is not RowKind.LINK or len(rows) == 1):
            is_minor = target is not RowKind.VHOST and is_temporary(row.new or row.old)
            groups.setdefault((row.kind, is_minor), []).append(row)
    if facts and facts[0].before and rows[0].kind is RowKind.ONLINE and target is RowKind.QUEUE:
        facts[0].before["online_arguments"] = redacted(decode_table(rows[0].old.arguments))
    # The order in which rows are dropped may depend on whether the replica was loaded from a checkpoint.
    for (kind, is_minor), group in sorted(groups.items()):
        group.sort(key=lambda row: getattr(row.new or row.old, "uid", 0))
        is_unbound = kind is RowKind.EXCHANGE and target is not RowKind.VHOST and group[0].new is None
        own = _bulk_facts(group) if len(group) > INDIVIDUAL_FACTS_MAX else map(_fact, group)
        yield
        for fact in own:
            facts.append(fact._replace(cause="auto-delete" if is_unbound else cause, is_temporary=is_minor))
            yield
    return facts


def is_temporary(entity: object) -> bool:
    """Whether it is of the things that clients make and leave all day."""
    if isinstance(entity, QueueRecord):
        return entity.auto_delete or not entity.durable or entity.name.startswith(_GENERATED_NAME_PREFIXES)
    if isinstance(entity, Binding):
        return is_temporary(entity.destination.record) or is_temporary(entity.source.record)
    return isinstance(entity, ExchangeRecord) and (entity.auto_delete or not entity.durable)


def creation_fact(row: RowChange) -> Fact:
    """The fact of a new queue, exchange or binding."""
    kind, vhost, name, view = _SUBJECT_BUILDERS[row.kind](row.new)
    return Fact(kind, "created", vhost, name, None, view, row.new.uid, is_temporary(row.new))


def _fact(row: RowChange) -> Fact:
    kind, old, new = row
    if kind is RowKind.PARAMETER and new is None and old[1:4] == FOUNDING_PARAMETER:
        return Fact("cluster", old.value["action"], "", old.value["name"])
    subject = _SUBJECT_BUILDERS.get(kind, lambda entity: _fallback_subject(kind, entity))
    *names, view = subject(new or old)
    if old is None or new is None:
        action, before, after = ("created", None, view) if old is None else ("deleted", view, None)
    else:
        action, before, after = "changed", subject(old)[3], view
        if kind is RowKind.USER:
            after["is_password_set_anew"] = new.password_hash != old.password_hash
        elif kind is RowKind.LINK and old.is_paused != new.is_paused:
            action = "paused" if new.is_paused else "resumed"
        elif kind is RowKind.LINK and old.restarts != new.restarts:
            action = "restarted"
    if kind is RowKind.TRACING:
        action = "stopped" if new is None else "started"
    uid = (new or old).uid if kind in KINDS_WITH_MAKER else 0
    return Fact(names[0], action, names[1], names[2], before, after, uid, is_temporary(new or old))


def _bulk_facts(rows: list[RowChange]) -> Iterator[Fact]:
    """A vhost may have 100,000 queues, and no turn may take long. So these facts have only names, and bindings none."""
    first = _fact(rows[0])._replace(name="", before=None, after=None)
    if rows[0].kind is RowKind.BINDING:
        yield first._replace(total=len(rows), uids=[(row.new or row.old).uid for row in rows])
        return
    for start in range(0, len(rows), NAMES_MAX):
        part = rows[start : start + NAMES_MAX]
        names = [getattr(row.old, "name", None) or _fact(row).name for row in part]
        uids = [row.old.uid for row in part] if first.uid else []
        yield first._replace(total=len(names), names=names, uids=uids)


def _arguments_changed(rows: list[RowChange], topology: Topology) -> Fact:
    """The queue's former row is dropped, if it had one, and a new one is put."""
    record = topology.queue_by_uid(rows[-1].new.queue_uid)
    assert record is not None, "the command has changed it"
    declared = record.arguments if record.table else {}
    old = decode_table(rows[0].old.arguments) if rows[0].old else {}
    before, after = [
        {"arguments": redacted({**declared, **online})} for online in (old, decode_table(record.online))
    ]
    return Fact(
        "queue", "changed", record.vhost, record.name, before, after, record.uid, is_temporary(record)
    )


# What a record says of each kind of row: its kind, vhost and name, and how it was.

Subject = tuple[str, str, str, ShownFields]


def _queue(record: QueueRecord) -> Subject:
    """Without `online`: whether the record in a row has that differs between replicas."""
    flags = {"durable": record.durable, "auto_delete": record.auto_delete, "exclusive": record.exclusive}
    arguments = redacted_table(record.table)
    return "queue", record.vhost, record.name, {"type": record.type, **flags, "arguments": arguments}


def _exchange(record: ExchangeRecord) -> Subject:
    flags = {"durable": record.durable, "auto_delete": record.auto_delete, "internal": record.internal}
    view = {"type": record.type, **flags, "arguments": redacted(record.arguments)}
    return "exchange", record.vhost, record.name, view


def _binding(binding: Binding) -> Subject:
    view = {
        "source": binding.source.record.name,
        "destination_type": "exchange" if binding.to_exchange else "queue",
        "routing_key": binding.routing_key,
        "arguments": redacted_table(binding.arguments),
    }
    return "binding", binding.source.record.vhost, binding.destination.record.name, view


def _policy(policy: Policy) -> Subject:
    view = {"pattern": policy.pattern, "apply-to": policy.apply_to, "priority": policy.priority}
    kind = "operator_policy" if policy.is_operator else "policy"
    return kind, policy.vhost, policy.name, view | {"definition": redacted(policy.definition)}


def _parameter(parameter: Parameter) -> Subject:
    """One with a component and no vhost is the broker's own record of something, which its value may name."""
    _, vhost, component, name, _ = parameter
    value = parameter.value
    view = {"component": component, "value": redacted(value, "" if component else name)}
    if vhost or not component:
        return "parameter", vhost, name, view
    own = value if isinstance(value, dict) else {}
    return component, str(own.get("vhost", "")), str(own.get("name", name)), view


def _link(record: LinkRecord) -> Subject:
    view = {"component": record.component, "is_paused": record.is_paused, "creator": record.creator}
    return "link", record.vhost, record.name, view


def _fallback_subject(kind: RowKind, entity: object) -> Subject:
    """Without its fields: they may be secret."""
    return kind.name.lower(), str(getattr(entity, "vhost", "")), str(getattr(entity, "name", "")), {}


_SUBJECT_BUILDERS: Final[dict[RowKind, Callable[[Any], Subject]]] = {
    RowKind.QUEUE: _queue,
    RowKind.EXCHANGE: _exchange,
    RowKind.BINDING: _binding,
    RowKind.POLICY: _policy,
    RowKind.PARAMETER: _parameter,
    RowKind.LINK: _link,
    RowKind.RETIREMENT: lambda row: (
        *("retirement", "", row.successor),
        {"is_final": row.is_final, "is_forced": row.is_forced},
    ),
    RowKind.STANDBY: lambda row: ("standby", "", row.name, {"age_ms_max": row.age_ms_max}),
    RowKind.PREDECESSOR: lambda row: ("predecessor", "", row.cluster_id, {"is_retired": row.is_retired}),
    RowKind.VHOST: lambda name: ("vhost", name, name, {}),
    RowKind.TRACING: lambda vhost: ("firehose", vhost, vhost, {}),
    RowKind.VHOST_METADATA: lambda row: (
        *("vhost_metadata", row.vhost, row.vhost),
        {"description": redacted(row.metadata.description), "tags": row.metadata.tags},
    ),
    RowKind.USER: lambda user: (
        *("user", "", user.name),
        {"tags": user.tags, "has_password": bool(user.password_hash)},
    ),
    RowKind.PERMISSION: lambda row: ("permission", row.vhost, row.user, row.permission._asdict()),
    RowKind.TOPIC_PERMISSION: lambda row: (
        *("topic_permission", row.vhost, row.user),
        {"exchange": row.exchange, **row.permission._asdict()},
    ),
    RowKind.LIMITS: lambda row: (
        *(f"{row.scope}_limits", row.name if row.scope is Scope.VHOST else "", row.name),
        dict(row.limits),
    ),
}
"""Rows of any other kind are audited too, unless they are `UNAUDITED_KINDS`."""


def redacted_table(table: bytes) -> Any:
    """For encoded arguments. Callers share the result: do not change it."""
    return (
        _redacted_cached(table or EMPTY) if len(table) <= CACHED_BYTES_MAX else redacted(decode_table(table))
    )


@lru_cache(CACHED_TABLES_MAX)
def _redacted_cached(table: bytes) -> Any:
    return redacted(decode_table(table))


def redacted(value: Any, name: str = "") -> Any:
    """Makes a value fit for an audit record: JSON, short, and without secrets. In doubt, a part is hidden.

    `name`: that of the value, which may show that it is a secret.
    """
    if has_more_values(value, VALUES_MAX):
        return f"more than {VALUES_MAX} values"
    safe = _redacted(value, name, 0)
    if isinstance(safe, dict | list | str) and len(text := json.dumps(safe, sort_keys=True)) > VALUE_SIZE_MAX:
        return f"{text[:VALUE_SIZE_MAX]}..."
    return safe


def _redacted(value: Any, name: str, depth: int) -> Any:
    if depth > DEPTH_MAX or isinstance(value, JsonText) or _SECRET_NAME.search(name):
        return HIDDEN
    if isinstance(value, Mapping):
        return {_redact_uri(key): _redacted(each, key, depth + 1) for key, each in value.items()}
    if isinstance(value, list):
        return [_redacted(each, "", depth + 1) for each in value]
    value = value if isinstance(value, str) else shown(value)
    return _redact_uri(value) if isinstance(value, str) else value


def _redact_uri(text: str) -> str:
    """A URI keeps its host, and its path if that is a vhost. Of a malformed one, any part may be the secret."""
    if "@" not in text and "://" not in text:
        return text
    match = _URI.fullmatch(text)
    if match is None:
        return HIDDEN
    scheme, host, path = match.groups("")
    return scheme + host + (path if scheme.startswith("amqp") else "")
