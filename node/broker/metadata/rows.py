"""The metadata as checkpoint rows: one for each vhost, user, permission, exchange, queue, binding and so on.

The key of a row is its kind and a uid, because names can be too long for a key. The value has the fields of the record,
encoded like those of commands. So equal states give equal bytes. Records are encoded for a checkpoint, and not when
they change. So an object that comes and goes between two checkpoints costs nothing.
"""

import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import IntEnum
from gc import get_referents
from itertools import chain, compress, islice, takewhile
from operator import attrgetter
from sys import getsizeof
from typing import Any, NamedTuple

from cluster.replication.state_machine import Row
from cluster.replication.steps import Steps
from node.broker.argument_tables import decode_table, encode_table
from node.broker.exchanges.headers import Headers
from node.broker.exchanges.topic import Topic
from node.broker.metadata.changes import PRIORITY_BIAS
from node.broker.metadata.fields import pack_fields, unpack_fields
from node.broker.metadata.graph import Binding
from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import (
    ExchangeRecord,
    Limits,
    LinkRecord,
    Owner,
    Permission,
    QueueRecord,
    Scope,
    TopicPermission,
    UserRecord,
    VhostMetadata,
)
from node.broker.metadata.stepping import slices_of
from node.broker.topics.filter_trie import needs_tree
from node.broker.topics.subscriptions import SubscriberQueue
from node.broker.version import Behaviour
from node.message.nesting import estimate_memory_bytes
from node.sizes import NUMBER_BYTES, Holder, Sizes


class RowKind(IntEnum):
    """What a row describes. Rows are restored in this order."""

    HEADER = 1
    VHOST = 2
    USER = 3
    PERMISSION = 4
    EXCHANGE = 5
    QUEUE = 6
    BINDING = 7
    ONLINE = 8
    TOPIC_PERMISSION = 9
    LIMITS = 10
    VHOST_METADATA = 11
    CONNECTION = 12
    UID_GAP = 13
    MOVE = 14
    TOMBSTONE = 15
    TRACING = 16
    MOVE_PLAN = 17
    PLACED_QUEUE = 19
    POLICY = 32
    PARAMETER = 33
    AUTHOR = 34
    HOME_SHARDS = 40
    SUBSCRIBER_NODE = 41
    SUBSCRIBER_QUEUE = 42
    SUBSCRIPTION = 43
    LINK = 48
    LINK_PROGRESS = 49
    AUDIT_SECTION = 55
    AUDIT_RECORD = 56
    AUDIT_MIXED_TALLY = 57
    AUDIT_TALLY = 58
    AUDIT_MAKER = 59
    AUDIT_INTENT = 60
    RETIREMENT = 64
    CLEARED_RETIREMENT = 65
    STANDBY = 66
    PREDECESSOR = 67
    STANDBY_TAG = 68


BOOKKEEPING_KINDS = frozenset(
    (
        RowKind.HEADER,
        RowKind.CONNECTION,
        RowKind.UID_GAP,
        RowKind.MOVE,
        RowKind.MOVE_PLAN,
        RowKind.PLACED_QUEUE,
        RowKind.TOMBSTONE,
        RowKind.LINK_PROGRESS,
        RowKind.AUDIT_SECTION,
        RowKind.AUDIT_RECORD,
        RowKind.AUDIT_MIXED_TALLY,
        RowKind.AUDIT_TALLY,
        RowKind.AUDIT_MAKER,
        RowKind.AUDIT_INTENT,
    )
)
"""No node routes or checks a permission by these rows."""
UNAUDITED_KINDS = BOOKKEEPING_KINDS | {
    RowKind.AUTHOR,
    RowKind.HOME_SHARDS,
    RowKind.SUBSCRIBER_NODE,
    RowKind.SUBSCRIBER_QUEUE,
    RowKind.SUBSCRIPTION,
    RowKind.CLEARED_RETIREMENT,
    RowKind.STANDBY_TAG,
}
"""Changes of these rows have neither an event nor an audit record."""


class HeaderRow(NamedTuple):
    format_version: int
    last_uid: int


class PermissionRow(NamedTuple):
    uid: int
    user: str
    vhost: str
    permission: Permission


class TopicPermissionRow(NamedTuple):
    uid: int
    user: str
    vhost: str
    exchange: str
    permission: TopicPermission


class LimitsRow(NamedTuple):
    uid: int
    scope: Scope
    name: str
    limits: Limits


class VhostMetadataRow(NamedTuple):
    uid: int
    vhost: str
    metadata: VhostMetadata


class ConnectionRow(NamedTuple):
    """A connection that counts for the limits of its user and its vhost."""

    uid: int
    owner: Owner
    user: str
    vhost: str


class OnlineArgumentsRow(NamedTuple):
    """The arguments of a queue that were changed while it ran. Each change has a new row."""

    queue_uid: int
    arguments: bytes


class RowChange(NamedTuple):
    """An entity before and after a change. `old` is None for a new one, `new` for a deleted one."""

    kind: RowKind
    old: Any
    new: Any


FORMAT_VERSION = 1
_KIND_SHIFT = 64
"""In memory a key is one number, with the kind above the uid."""
_UID_MASK = (1 << _KIND_SHIFT) - 1
_HEADER_KEY = RowKind.HEADER << _KIND_SHIFT
_KINDS_BY_TYPE: dict[type, int] = {
    QueueRecord: RowKind.QUEUE,
    Binding: RowKind.BINDING,
    SubscriberQueue: RowKind.SUBSCRIBER_QUEUE,
    tuple: RowKind.SUBSCRIPTION,
}
_UID_KEYED_KINDS = frozenset(_KINDS_BY_TYPE.values())
"""The entities of these kinds are filed under their bare uids, which saves a number for each."""
_KINDS = {kind.value: kind for kind in RowKind}
_new_tuple = tuple.__new__
_uid_of = _UID_MASK.__and__
_MEMORY_COUNT_STEP_ROWS = 8
CHECKPOINT_STEP_ROWS = 256
"""So many changed rows are encoded in one step."""
DECLARED_SINCE_1_1_BIT = 1 << 63
"""In the owner's node of a queue's row: all that is stored of `QueueRecord.declared_in`."""
CREATED_SINCE_1_2_BIT = 1 << 63
"""In the count of restarts of a link's row: the opposite of `LinkRecord.is_before_1_2`."""

FIELD_FORMATS: dict[int, str] = {
    RowKind.HEADER: "QQ",
    RowKind.VHOST: "s",
    RowKind.USER: "sxxs",
    RowKind.PERMISSION: "sssss",
    RowKind.EXCHANGE: "sssBBBx",
    RowKind.QUEUE: "ssQBBxBQQ",
    RowKind.BINDING: "ssBssx",
    RowKind.ONLINE: "Qx",
    RowKind.TOPIC_PERMISSION: "sssss",
    RowKind.LIMITS: "Bsx",
    RowKind.VHOST_METADATA: "sss",
    RowKind.CONNECTION: "QQss",
    RowKind.UID_GAP: "Q",
    RowKind.MOVE: "QQQQ",
    RowKind.MOVE_PLAN: "QQQQQ",
    RowKind.PLACED_QUEUE: "QQ",
    RowKind.TOMBSTONE: "QssQxx",
    RowKind.TRACING: "s",
    RowKind.POLICY: "BsssxsQx",
    RowKind.PARAMETER: "ssss",
    RowKind.AUTHOR: "ssssQ",
    RowKind.HOME_SHARDS: "Q",
    RowKind.SUBSCRIBER_NODE: "Q",
    RowKind.SUBSCRIBER_QUEUE: "QsQQ",
    RowKind.SUBSCRIPTION: "QsQ",
    RowKind.LINK: "sssQsQQBBBQQ",
    RowKind.LINK_PROGRESS: "ssssQQQQs",
    RowKind.AUDIT_SECTION: "QsQQ",
    RowKind.AUDIT_RECORD: "QQs",
    RowKind.AUDIT_MIXED_TALLY: "sssBQQQQQQQsss",
    RowKind.AUDIT_TALLY: "sssBQQQQQQQsssQB",
    RowKind.AUDIT_MAKER: "QQQQs",
    RowKind.AUDIT_INTENT: "QQss",
    RowKind.RETIREMENT: "QsQBBs",
    RowKind.CLEARED_RETIREMENT: "Q",
    RowKind.STANDBY: "QsQQ",
    RowKind.PREDECESSOR: "sQQQB",
    RowKind.STANDBY_TAG: "s",
}
"""The fields of each kind of row, in the letters of `changes.FIELD_FORMATS`."""


def _user_fields(record: UserRecord) -> tuple[Any, ...]:
    return (record.name, record.salt, record.password_hash, ",".join(record.tags))


def _permission_fields(row: PermissionRow) -> tuple[Any, ...]:
    return (row.user, row.vhost, *row.permission)


def _exchange(record: ExchangeRecord) -> tuple[Any, ...]:
    flags = (record.durable, record.auto_delete, record.internal)
    return (record.vhost, record.name, record.type, *flags, encode_table(record.arguments))


def _queue(record: QueueRecord) -> tuple[Any, ...]:
    node, session = record.owner if record.owner is not None else (0, 0)
    return (
        record.vhost,
        record.name,
        record.group,
        record.durable,
        record.auto_delete,
        record.table,
        record.owner is not None,
        node if record.declared_in < Behaviour.RELEASE_1_1 else node | DECLARED_SINCE_1_1_BIT,
        session,
    )


def _binding_fields(binding: Binding) -> tuple[Any, ...]:
    source, target = binding.source.record, binding.destination.record
    ends = (source.vhost, source.name, binding.to_exchange, target.name)
    return (*ends, binding.routing_key, binding.arguments)


def _policy_fields(policy: Policy) -> tuple[Any, ...]:
    names = (policy.is_operator, policy.vhost, policy.name)
    meaning = (policy.pattern, policy.automaton, policy.apply_to)
    return (*names, *meaning, policy.priority + PRIORITY_BIAS, policy.table)


def link_fields(record: LinkRecord) -> tuple[Any, ...]:
    return (*record[:-2], record.restarts | (0 if record.is_before_1_2 else CREATED_SINCE_1_2_BIT))


def link_record(fields: list[Any]) -> LinkRecord:
    restarts = fields[-1]
    return LinkRecord(*fields)._replace(
        restarts=restarts & ~CREATED_SINCE_1_2_BIT, is_before_1_2=not restarts & CREATED_SINCE_1_2_BIT
    )


_FIELDS_OF: dict[int, Callable[[Any], tuple[Any, ...]]] = {
    RowKind.VHOST: lambda name: (name,),
    RowKind.USER: _user_fields,
    RowKind.PERMISSION: _permission_fields,
    RowKind.EXCHANGE: _exchange,
    RowKind.QUEUE: _queue,
    RowKind.BINDING: _binding_fields,
    RowKind.TOPIC_PERMISSION: lambda row: (row.user, row.vhost, row.exchange, *row.permission),
    RowKind.LIMITS: lambda row: (row.scope is Scope.USER, row.name, encode_table(row.limits)),
    RowKind.VHOST_METADATA: lambda row: (row.vhost, row.metadata.description, ",".join(row.metadata.tags)),
    RowKind.CONNECTION: lambda row: (*row.owner, row.user, row.vhost),
    RowKind.TRACING: lambda vhost: (vhost,),
    RowKind.POLICY: _policy_fields,
    RowKind.PARAMETER: lambda parameter: parameter[1:],
    RowKind.SUBSCRIBER_QUEUE: attrgetter("uid", "client_id", "session", "generation"),
    RowKind.LINK: link_fields,
    RowKind.AUDIT_MIXED_TALLY: lambda tally: tally.fields[:-2],
    RowKind.AUDIT_TALLY: attrgetter("fields"),
    RowKind.AUDIT_MAKER: lambda made: (made.first, made.last, made.left, *made.maker),
}
"""Any other entity is the tuple of its fields."""

_MEMORY_BY_KIND: dict[int, tuple[Holder, int]] = {
    RowKind.ONLINE: (Holder.QUEUES, 300),
    RowKind.MOVE: (Holder.QUEUES, 500),
    RowKind.PLACED_QUEUE: (Holder.QUEUES, 300),
    RowKind.MOVE_PLAN: (Holder.QUEUES, 500),
    RowKind.TOMBSTONE: (Holder.QUEUES, 900),
    RowKind.EXCHANGE: (Holder.BINDINGS, 1_400),
    RowKind.CONNECTION: (Holder.CONNECTIONS, 500),
    RowKind.AUDIT_RECORD: (Holder.AUDIT, 300),
    RowKind.AUDIT_TALLY: (Holder.AUDIT, 700),
    RowKind.AUDIT_INTENT: (Holder.AUDIT, 500),
}
"""The holder of a row, and the memory of its objects and of its places in the tables of its part, beside its texts."""
_DEFAULT_ROW_MEMORY = (Holder.DEFINITIONS, 700)
_QUEUE_BYTES, _OWNER_BYTES, _BINDING_BYTES, _SUBSCRIBER_BYTES, _FILTER_BYTES = 480, 350, 480, 480, 220
"""The same for the `_UID_KEYED_KINDS` kinds."""
_MATCHER_NODE_BYTES = 650
"""For a filter in a tree, or the pattern of a headers binding."""
_TOPIC_WORD_BYTES = 280
"""For each word of a binding key, which a topic exchange keeps in a tree."""


@dataclass(slots=True, eq=False, repr=False)
class MetadataRows:
    """All persistent entities, and which of them are dirty since the last checkpoint.

    `_entities` is in uid order, which is the same on all replicas. No two have the same uid. Those above
    `_saved_uid` are new since the last checkpoint.

    `_dirty` maps the key of each other dirty entity to whether the store has a row for it. An entity that
    came and went since the last checkpoint is in neither: the next checkpoint may be hours away.

    Attributes:
        last_uid: the highest that was given out. It is stored in the header.
        change_log: collects each change but the `UNAUDITED_KINDS` ones, for the events (events.py) and the audit trail.
            None if neither needs it.
        change_count: of all kinds but `BOOKKEEPING_KINDS`. Not replicated.
        change_counts: the same, by kind.
    """

    last_uid: int = 0
    change_log: list[RowChange] | None = None
    change_count: int = 0
    change_counts: dict[RowKind, int] = field(default_factory=lambda: dict.fromkeys(RowKind, 0))
    _entities: dict[int, Any] = field(default_factory=lambda: {_HEADER_KEY: HeaderRow(FORMAT_VERSION, 0)})
    _dirty: dict[int, bool] = field(default_factory=dict)
    _saved_uid: int = -1
    # While a checkpoint is prepared: the next new places, by falling uid.
    _unsaved: list[int] = field(default_factory=list)

    def put(self, kind: RowKind, uid: int, entity: Any) -> None:
        """Add or replace an entity. One that has changed in place is put again."""
        place = uid if kind in _UID_KEYED_KINDS else kind << _KIND_SHIFT | uid
        if kind not in BOOKKEEPING_KINDS:
            self.change_counts[kind] += 1
            self.change_count += 1
            if self.change_log is not None and kind not in UNAUDITED_KINDS:
                self.change_log.append(_new_tuple(RowChange, (kind, self._entities.get(place), entity)))
        if uid <= self._saved_uid:
            self._dirty.setdefault(kind << _KIND_SHIFT | uid, place in self._entities)
        self._entities[place] = entity

    def drop(self, kind: RowKind, uid: int) -> None:
        key = kind << _KIND_SHIFT | uid
        entity = self._entities.pop(uid if kind in _UID_KEYED_KINDS else key)
        if kind not in BOOKKEEPING_KINDS:
            self.change_counts[kind] += 1
            self.change_count += 1
            if self.change_log is not None and kind not in UNAUDITED_KINDS:
                self.change_log.append(_new_tuple(RowChange, (kind, entity, None)))
        if uid <= self._saved_uid and not self._dirty.setdefault(key, True):
            del self._dirty[key]

    def all(self) -> list[Row]:
        """Every row, in the order of the keys. It does not count as a checkpoint: the rows may go to another member."""
        return sorted(chain.from_iterable(self.all_by_step()))

    def all_by_step(self) -> Iterator[list[Row]]:
        self._update_header()
        items = iter(self._entities.items())
        while rows := [_row(_row_key_of(*item), item[1]) for item in islice(items, CHECKPOINT_STEP_ROWS)]:
            yield rows

    def take_changes(self) -> list[Row]:
        """The rows that have changed since the last call, in the order of the keys. A deleted row has no value."""
        self._update_header()
        self._unsaved = self._new_entity_keys()
        return sorted(self._take_rows(len(self._dirty) + len(self._unsaved)))

    def take_some_changes(self) -> list[Row]:
        """Some of these rows, which then count as saved. Empty if only a few are left."""
        while True:
            if len(self._dirty) + len(self._unsaved) <= CHECKPOINT_STEP_ROWS:
                self._unsaved = self._new_entity_keys()
                if len(self._dirty) + len(self._unsaved) <= CHECKPOINT_STEP_ROWS:
                    return []
            if rows := self._take_rows(CHECKPOINT_STEP_ROWS):
                return rows

    def _take_rows(self, count: int) -> list[Row]:
        entities, rows = self._entities, []
        for _ in range(min(count, len(self._unsaved))):
            place = self._unsaved.pop()
            self._saved_uid = place & _UID_MASK
            if (entity := entities.get(place)) is not None:
                rows.append(_row(_row_key_of(place, entity), entity))
        for _ in range(min(count - len(rows), len(self._dirty))):
            key, _ = self._dirty.popitem()
            rows.append(_row(key, entities.get(_entity_key_of(key))))
        if not self._dirty:
            self._dirty.clear()  # which frees its table
        return rows

    def _new_entity_keys(self) -> list[int]:
        """Those above `_saved_uid`, by falling uid. They may be half a million, so no line of Python runs for each."""
        uids = map(_uid_of, reversed(self._entities))
        places = compress(reversed(self._entities), takewhile(bool, map(self._saved_uid.__lt__, uids)))
        return sorted(places, key=_uid_of, reverse=True)

    def mark_restored(self) -> Steps[None]:
        """End a restore: bring the entities, which came kind by kind, into uid order, and mark all as clean."""
        self._update_header()
        yield from self.sort()
        self._saved_uid = next(reversed(self._entities)) & _UID_MASK

    def sort(self) -> Steps[None]:
        """Restore the uid order, after an entity has come that has not the highest uid."""
        entities, ordered = self._entities, {}
        for places in slices_of(sorted(entities, key=_uid_of)):
            for place in places:
                ordered[place] = entities[place]
            yield
        self._entities, self._unsaved = ordered, []

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        """Checksums of `size` rows, from row number `start` on; see `StateMachine.checksums`."""
        self._update_header()
        end, checksums = start + size, {}
        for place in islice(self._entities, start, end):
            entity = self._entities[place]
            kind = _row_key_of(place, entity) >> _KIND_SHIFT
            checksums[place & _UID_MASK] = zlib.crc32(_encode(kind, entity), kind)
        return checksums, end if end < len(self._entities) else 0

    def _update_header(self) -> None:
        if self._entities[_HEADER_KEY].last_uid != self.last_uid:
            self.put(RowKind.HEADER, 0, HeaderRow(FORMAT_VERSION, self.last_uid))

    def count_memory(self, sizes: Sizes) -> None:
        sizes.add(Holder.DEFINITIONS, NUMBER_BYTES * len(self._dirty))
        places = list(self._entities)
        sizes.count_each(
            range(0, len(places), _MEMORY_COUNT_STEP_ROWS),
            lambda at, _: self._count_row_memory(places[at : at + _MEMORY_COUNT_STEP_ROWS], sizes),
        )

    def _count_row_memory(self, places: list[int], sizes: Sizes) -> None:
        of_queues = of_bindings = of_subscribers = 0
        for place in places:
            if (entity := self._entities.get(place)) is None:
                continue
            if place > _UID_MASK:
                holder, size_bytes = _MEMORY_BY_KIND.get(place >> _KIND_SHIFT, _DEFAULT_ROW_MEMORY)
                sizes.add(holder, size_bytes + _varying_bytes(entity))
            elif type(entity) is QueueRecord:
                of_queues += _QUEUE_BYTES + entity.name.__sizeof__() + len(entity.table)
                of_queues += 0 if entity.owner is None else _OWNER_BYTES
            elif type(entity) is Binding:
                of_bindings += _binding_bytes(entity)
            elif type(entity) is SubscriberQueue:
                of_subscribers += _SUBSCRIBER_BYTES + entity.client_id.__sizeof__()
            else:
                of_subscribers += _filter_bytes(entity[1])
        sizes.add(Holder.QUEUES, of_queues)
        sizes.add(Holder.BINDINGS, of_bindings)
        sizes.add(Holder.SUBSCRIBERS, of_subscribers)


def _binding_bytes(binding: Binding) -> int:
    matcher, key = binding.source.matcher, binding.routing_key
    size_bytes = _BINDING_BYTES + key.__sizeof__() + len(binding.arguments)
    if isinstance(matcher, Topic):
        size_bytes += _TOPIC_WORD_BYTES * (key.count(".") + 1) + len(key)
    elif isinstance(matcher, Headers):
        size_bytes += 2 * estimate_memory_bytes(dict(decode_table(binding.arguments))) + _MATCHER_NODE_BYTES
    return size_bytes


def _filter_bytes(text: str) -> int:
    """A tree, and a shared subscription, keep a copy of the text."""
    if needs_tree(text) or text[0] == "$":
        return _FILTER_BYTES + _MATCHER_NODE_BYTES + 2 * text.__sizeof__()
    return _FILTER_BYTES + text.__sizeof__()


def _varying_bytes(entity: object) -> int:
    """The memory of an entity that depends on the names and arguments which a client has chosen."""
    size_bytes = 0
    for value in get_referents(entity) or (entity,):
        if isinstance(value, (str, bytes)):
            size_bytes += getsizeof(value)
        elif isinstance(value, tuple):
            size_bytes += sum(map(getsizeof, value))
    if isinstance(entity, ExchangeRecord):
        size_bytes += estimate_memory_bytes(dict(entity.arguments))
    return size_bytes


def _row_key_of(place: int, entity: object) -> int:
    return place if place > _UID_MASK else _KINDS_BY_TYPE[type(entity)] << _KIND_SHIFT | place


def _entity_key_of(key: int) -> int:
    return key & _UID_MASK if key >> _KIND_SHIFT in _UID_KEYED_KINDS else key


def _row(key: int, entity: object) -> Row:
    return key.to_bytes(9, "big"), None if entity is None else _encode(key >> _KIND_SHIFT, entity)


def _encode(kind: int, entity: Any) -> bytes:
    return pack_fields(FIELD_FORMATS[kind], _FIELDS_OF[kind](entity) if kind in _FIELDS_OF else entity)


def encode_row(kind: RowKind, uid: int, fields: tuple[Any, ...]) -> tuple[bytes, bytes]:
    return (kind << _KIND_SHIFT | uid).to_bytes(9, "big"), pack_fields(FIELD_FORMATS[kind], fields)


def decode_row(key: bytes, value: bytes) -> tuple[RowKind, int, list[Any]]:
    """Its kind, uid and fields."""
    kind = _KINDS.get(key[0]) or RowKind(key[0])
    return kind, int.from_bytes(key[1:]), unpack_fields(FIELD_FORMATS[kind], value, 0)
