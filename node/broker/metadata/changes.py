"""The commands of the metadata group, and their encoding.

A command is `kind u8 | body length u32 | body`. The body has the fields that `FIELD_FORMATS` lists, beginning with a
request id. Each builder returns one command as a tuple of parts that the host joins.

The builders reject what must never enter a log: tables that nest too deep, and patterns that do not compile. `apply`
checks whatever depends on the state. Like RabbitMQ, the builders strip CR and LF from exchange and queue names.
"""

# ruff: noqa: PLR0917 - a command has as many arguments as the method of the protocol, in its order

import struct
from collections.abc import Iterable, Mapping
from enum import IntEnum
from typing import Any

from node.broker.argument_tables import Arguments, encode_table
from node.broker.errors import UnknownCommand
from node.broker.metadata.accounts.limits import check_limits
from node.broker.metadata.accounts.permissions import check_pattern
from node.broker.metadata.accounts.topic_patterns import check_topic_pattern
from node.broker.metadata.fields import pack_fields, unpack_fields
from node.broker.metadata.policies.definition import check_definition
from node.broker.metadata.policies.parameter import encode_json_value
from node.broker.metadata.policies.policy import check_apply_to
from node.broker.metadata.records import (
    LinkAction,
    LinkCreator,
    LinkProgress,
    LinkRecord,
    MoveReason,
    Scope,
    VhostMetadata,
)
from node.broker.regex.compiler import compile_pattern
from node.errors import PreconditionFailed

Parts = tuple[bytes, ...]


class ChangeKind(IntEnum):
    """The numbers are stored in logs, so they are never changed or reused."""

    DECLARE_EXCHANGE = 1
    DELETE_EXCHANGE = 2
    BIND_QUEUE = 3
    UNBIND_QUEUE = 4
    BIND_EXCHANGE = 5
    UNBIND_EXCHANGE = 6
    DECLARE_QUEUE = 7
    DELETE_QUEUE = 8
    CLOSE_SESSION = 9
    ADD_VHOST = 10
    DELETE_VHOST = 11
    ADD_USER = 12
    DELETE_USER = 13
    SET_PERMISSIONS = 14
    CLEAR_PERMISSIONS = 15
    CHANGE_QUEUE = 16
    SET_TOPIC_PERMISSION = 17
    CLEAR_TOPIC_PERMISSIONS = 18
    SET_LIMITS = 19
    SET_VHOST_METADATA = 20
    COUNT_CONNECTION = 21
    SKIP_UIDS = 22
    ADOPT_QUEUE = 23
    BEGIN_MOVE = 24
    SWITCH_MOVE = 25
    END_MOVE = 26
    DROP_TOMBSTONES = 27
    SET_TRACING = 28
    PLAN_MOVE = 29
    CANCEL_PLAN = 30
    SETTLE_MOVE = 31
    SET_POLICY = 32
    CLEAR_POLICY = 33
    SET_PARAMETER = 34
    CLEAR_PARAMETER = 35
    SET_AUTHOR = 36
    JOIN_SUBSCRIBERS = 40
    SUBSCRIBE = 41
    DECLARE_SHARE = 42
    LIFT_FORMER_LIMITS = 43
    SET_LINK = 48
    CONTROL_LINK = 49
    SAVE_LINK = 50
    FORGET_LINK = 51
    END_LINK = 52
    ACTOR = 56
    DETAIL = 57
    DROP_ARCHIVED = 58
    NOTE_DISPLACED = 59
    DROP_SECTIONS = 60
    NOTE_INTENT = 61
    END_INTENT = 62
    CONDITION = 63
    RETIRE = 64
    CLEAR_RETIREMENT = 65
    SET_STANDBY = 66
    SAVE_STANDBY = 67
    FORGET_STANDBY = 68
    NOTE_PREDECESSOR_RETIRED = 69


FIELD_FORMATS: dict[int, str] = {
    ChangeKind.DECLARE_EXCHANGE: "QsssBBBx",
    ChangeKind.DELETE_EXCHANGE: "QssB",
    ChangeKind.BIND_QUEUE: "QssssxQ",
    ChangeKind.UNBIND_QUEUE: "QssssxQ",
    ChangeKind.BIND_EXCHANGE: "Qssssx",
    ChangeKind.UNBIND_EXCHANGE: "Qssssx",
    ChangeKind.DECLARE_QUEUE: "QssBBBBxQQ",
    ChangeKind.DELETE_QUEUE: "QQ",
    ChangeKind.CLOSE_SESSION: "QQ",
    ChangeKind.ADD_VHOST: "Qs",
    ChangeKind.DELETE_VHOST: "Qs",
    ChangeKind.ADD_USER: "Qsxxs",
    ChangeKind.DELETE_USER: "Qs",
    ChangeKind.SET_PERMISSIONS: "Qsssss",
    ChangeKind.CLEAR_PERMISSIONS: "Qss",
    ChangeKind.CHANGE_QUEUE: "Qssx",
    ChangeKind.SET_TOPIC_PERMISSION: "Qsssss",
    ChangeKind.CLEAR_TOPIC_PERMISSIONS: "Qsss",
    ChangeKind.SET_LIMITS: "QBsx",
    ChangeKind.SET_VHOST_METADATA: "Qsss",
    ChangeKind.COUNT_CONNECTION: "QQssB",
    ChangeKind.SKIP_UIDS: "Q",
    ChangeKind.ADOPT_QUEUE: "QQQx",
    ChangeKind.BEGIN_MOVE: "QQQQ",
    ChangeKind.SWITCH_MOVE: "QQQQQ",
    ChangeKind.END_MOVE: "QQQ",
    ChangeKind.SETTLE_MOVE: "QQQB",
    ChangeKind.PLAN_MOVE: "QQQQQ",
    ChangeKind.CANCEL_PLAN: "QQQ",
    ChangeKind.DROP_TOMBSTONES: "Qx",
    ChangeKind.SET_TRACING: "QsB",
    ChangeKind.SET_POLICY: "QBsssxsQx",
    ChangeKind.CLEAR_POLICY: "QBss",
    ChangeKind.SET_PARAMETER: "Qssss",
    ChangeKind.CLEAR_PARAMETER: "Qsss",
    ChangeKind.SET_AUTHOR: "QssssQ",
    ChangeKind.JOIN_SUBSCRIBERS: "QQ",
    ChangeKind.SUBSCRIBE: "QssQQQxsxs",
    ChangeKind.DECLARE_SHARE: "QssQx",
    ChangeKind.LIFT_FORMER_LIMITS: "Qx",
    ChangeKind.SET_LINK: "QssssBQsQ",
    ChangeKind.CONTROL_LINK: "QsssQQsQ",
    ChangeKind.SAVE_LINK: "QsssQQsQQQQs",
    ChangeKind.FORGET_LINK: "QsssQs",
    ChangeKind.END_LINK: "QsssQQ",
    ChangeKind.ACTOR: "Qs",
    ChangeKind.DETAIL: "QsQ",
    ChangeKind.DROP_ARCHIVED: "QQQ",
    ChangeKind.NOTE_DISPLACED: "QQQ",
    ChangeKind.DROP_SECTIONS: "QQ",
    ChangeKind.NOTE_INTENT: "QQ",
    ChangeKind.END_INTENT: "QQB",
    ChangeKind.CONDITION: "QQQsssss",
    ChangeKind.RETIRE: "QsBBs",
    ChangeKind.CLEAR_RETIREMENT: "Q",
    ChangeKind.SET_STANDBY: "QsQQ",
    ChangeKind.SAVE_STANDBY: "QQQ",
    ChangeKind.FORGET_STANDBY: "Qs",
    ChangeKind.NOTE_PREDECESSOR_RETIRED: "Q",
}
"""The fields of each kind, one letter for each: Q u64, B bool, s string, x bytes (for tables see `argument_tables`)."""

LEGACY_IMPORT_SESSION = (1 << 64) - 1
"""In place of a session: an import declares the queue by the rules of that release, so arguments stay dormant."""
PRIORITY_BIAS = 1 << 31
"""Added to the priority of a policy, which may be negative."""
NO_COUNT = (1 << 64) - 1
"""Stands for a count of None, such as `LinkProgress.remaining`."""

_HEAD = struct.Struct(">BI")
_LONG = struct.Struct(">Q")


def strip_name(name: str) -> str:
    return name.replace("\r", "").replace("\n", "")


def declare_exchange(
    request_id: int,
    vhost: str,
    name: str,
    exchange_type: str,
    *,
    durable: bool,
    auto_delete: bool,
    internal: bool,
    arguments: Arguments,
) -> Parts:
    """Reply: ExchangeDeclared, or 403, 406."""
    table = encode_table(arguments)
    flags = (durable, auto_delete, internal)
    return command(
        ChangeKind.DECLARE_EXCHANGE, request_id, vhost, strip_name(name), exchange_type, *flags, table
    )


def delete_exchange(request_id: int, vhost: str, name: str, *, if_unused: bool) -> Parts:
    """Reply: None (also if there is no such exchange), or 403, 406 (the exchange is in use)."""
    return command(ChangeKind.DELETE_EXCHANGE, request_id, vhost, strip_name(name), if_unused)


def bind_queue(
    request_id: int,
    vhost: str,
    queue: str,
    exchange: str,
    routing_key: str,
    arguments: Arguments,
    session: int,
) -> Parts:
    """Reply: None, or 403, 404, 405 (the queue belongs to another session), 406 (x-match)."""
    names = (vhost, strip_name(queue), strip_name(exchange), routing_key)
    return command(ChangeKind.BIND_QUEUE, request_id, *names, encode_table(arguments), session)


def unbind_queue(
    request_id: int,
    vhost: str,
    queue: str,
    exchange: str,
    routing_key: str,
    arguments: Arguments,
    session: int,
) -> Parts:
    """Reply: None (also if there is no such binding), or 403, 405."""
    names = (vhost, strip_name(queue), strip_name(exchange), routing_key)
    return command(ChangeKind.UNBIND_QUEUE, request_id, *names, encode_table(arguments), session)


def bind_exchange(
    request_id: int, vhost: str, destination: str, source: str, routing_key: str, arguments: Arguments
) -> Parts:
    """Reply: None, or 403, 404, 406 (x-match)."""
    names = (vhost, strip_name(destination), strip_name(source), routing_key)
    return command(ChangeKind.BIND_EXCHANGE, request_id, *names, encode_table(arguments))


def unbind_exchange(
    request_id: int, vhost: str, destination: str, source: str, routing_key: str, arguments: Arguments
) -> Parts:
    """Reply: None (also if there is no such binding), or 403."""
    names = (vhost, strip_name(destination), strip_name(source), routing_key)
    return command(ChangeKind.UNBIND_EXCHANGE, request_id, *names, encode_table(arguments))


def declare_queue(
    request_id: int,
    vhost: str,
    name: str,
    *,
    durable: bool,
    exclusive: bool,
    auto_delete: bool,
    arguments: Arguments,
    group: int,
    session: int,
    server_named: bool = False,
) -> Parts:
    """Reply: QueueDeclared, or 403, 405, 406.

    Args:
        name: never empty. If the client gave no name, the session has generated one (`amq.gen-...`).
        group: the shard for the queue. An exclusive queue goes into the transient group of the submitting node instead.
        session: the session that declares the queue. It owns the queue if the queue is exclusive.
        server_named: the session has generated the name, so the name may begin with the reserved `amq.`.
    """
    flags = (durable, exclusive, auto_delete, server_named)
    fields = (vhost, strip_name(name), *flags, encode_table(arguments), group, session)
    return command(ChangeKind.DECLARE_QUEUE, request_id, *fields)


def delete_queue(request_id: int, uid: int) -> Parts:
    """Reply: None (also if there is no such queue). Delete the queue in its shard first, which checks if-unused."""
    return command(ChangeKind.DELETE_QUEUE, request_id, uid)


def drop_tombstones(uids: Iterable[int]) -> Parts:
    """These deleted queues have nothing more to send. Only `Behaviour.RELEASE_1_0` has tombstones."""
    return command(ChangeKind.DROP_TOMBSTONES, 0, b"".join(map(_LONG.pack, uids)))


def unpack_uids(data: bytes) -> list[int]:
    return [uid for (uid,) in _LONG.iter_unpack(data[: len(data) - len(data) % _LONG.size])]


def close_session(request_id: int, session: int) -> Parts:
    """Delete the exclusive queues of a session of the submitting node. Reply: None."""
    return command(ChangeKind.CLOSE_SESSION, request_id, session)


def change_queue(request_id: int, vhost: str, name: str, arguments: Arguments) -> Parts:
    """Change arguments of a queue while it runs. Reply: its QueueRecord, or 404, 405 (the queue is exclusive), 406.

    The caller must also submit `commands.change_queue` to the queue's group. An argument of None returns to its
    declared value.
    """
    return command(ChangeKind.CHANGE_QUEUE, request_id, vhost, strip_name(name), encode_table(arguments))


def add_vhost(request_id: int, name: str) -> Parts:
    """Reply: None (also if the vhost exists already), or 406 for a bad name."""
    return command(ChangeKind.ADD_VHOST, request_id, name)


def delete_vhost(request_id: int, name: str) -> Parts:
    """Delete a vhost with its exchanges, queues and permissions. Reply: None, or 404."""
    return command(ChangeKind.DELETE_VHOST, request_id, name)


def add_user(
    request_id: int, name: str, salt: bytes, password_hash: bytes, tags: tuple[str, ...] = ()
) -> Parts:
    """Add a user, or change the password and tags of a user. Permissions stay. Reply: None, or 406 for a bad name.

    With an empty hash, the user cannot log in. A tag that is given twice is kept once.
    """
    return command(ChangeKind.ADD_USER, request_id, name, salt, password_hash, ",".join(dict.fromkeys(tags)))


def delete_user(request_id: int, name: str) -> Parts:
    """Delete a user with all permissions. Reply: None, or 404."""
    return command(ChangeKind.DELETE_USER, request_id, name)


def set_permissions(request_id: int, user: str, vhost: str, configure: str, write: str, read: str) -> Parts:
    """Reply: None, or 404. Raises 406 at once for a pattern that is invalid, too long or too complex."""
    for pattern in (configure, write, read):
        check_pattern(pattern)
    return command(ChangeKind.SET_PERMISSIONS, request_id, user, vhost, configure, write, read)


def clear_permissions(request_id: int, user: str, vhost: str) -> Parts:
    """Reply: None (also if the user has no permissions there), or 404."""
    return command(ChangeKind.CLEAR_PERMISSIONS, request_id, user, vhost)


def set_topic_permission(
    request_id: int, user: str, vhost: str, exchange: str, write: str, read: str
) -> Parts:
    """Restrict a user's routing keys at a topic exchange, which need not exist. Reply: None, or 404.

    The patterns may contain `{username}` and `{vhost}`. Raises 406 here as `set_permissions` does.
    """
    for pattern in (write, read):
        check_topic_pattern(pattern, user, vhost)
    return command(ChangeKind.SET_TOPIC_PERMISSION, request_id, user, vhost, exchange, write, read)


def clear_topic_permissions(request_id: int, user: str, vhost: str, exchange: str = "") -> Parts:
    """Clear them at one exchange, or (empty) at all exchanges of the vhost. Reply: None, or 404."""
    return command(ChangeKind.CLEAR_TOPIC_PERMISSIONS, request_id, user, vhost, exchange)


def set_limits(request_id: int, scope: Scope, name: str, limits: Mapping[str, int | str | None]) -> Parts:
    """Set limits of a user or a vhost; None clears one, and the others stay. Reply: None, or 404.

    Raises 406 here for a limit that does not exist, or whose value is not normalized.
    """
    check_limits(scope, limits)
    return command(ChangeKind.SET_LIMITS, request_id, scope is Scope.USER, name, encode_table(limits))


def set_vhost_metadata(request_id: int, name: str, metadata: VhostMetadata) -> Parts:
    """Set the description and tags of a vhost. Reply: None, or 404."""
    return command(
        ChangeKind.SET_VHOST_METADATA, request_id, name, metadata.description, ",".join(metadata.tags)
    )


def set_tracing(request_id: int, vhost: str, *, is_on: bool) -> Parts:
    """Switch the firehose of a vhost. It needs `Behaviour.RELEASE_1_0`. Reply: None, or 404."""
    return command(ChangeKind.SET_TRACING, request_id, vhost, is_on)


def count_connection(request_id: int, session: int, user: str, vhost: str, *, is_open: bool) -> Parts:
    """Count a connection of the submitting node until `close_session`. Reply: None, or 530 where a limit is reached.

    One that `is_open` was opened before the limit was set, so it is counted even above it.
    """
    return command(ChangeKind.COUNT_CONNECTION, request_id, session, user, vhost, is_open)


def set_policy(
    request_id: int,
    vhost: str,
    name: str,
    *,
    pattern: str,
    definition: Arguments,
    apply_to: str = "all",
    priority: int = 0,
    is_operator: bool = False,
) -> Parts:
    """Add a policy, or change it. Reply: PolicyChanged, or 404. Raises 406 here for an invalid policy.

    The caller must also update the groups of the affected queues, as after `change_queue`.
    """
    check_apply_to(apply_to)
    if not -PRIORITY_BIAS <= priority < PRIORITY_BIAS:
        raise PreconditionFailed(f"{priority} is not a valid priority")
    check_definition(definition, is_operator=is_operator)
    automaton = compile_pattern(pattern)
    names = (is_operator, vhost, name)
    values = (pattern, automaton, apply_to, priority + PRIORITY_BIAS, encode_table(definition))
    return command(ChangeKind.SET_POLICY, request_id, *names, *values)


def clear_policy(request_id: int, vhost: str, name: str, *, is_operator: bool = False) -> Parts:
    """Delete a policy. Reply: PolicyChanged, or 404."""
    return command(ChangeKind.CLEAR_POLICY, request_id, is_operator, vhost, name)


def set_parameter(request_id: int, vhost: str, component: str, name: str, value: Any) -> Parts:
    """Set a runtime parameter to any JSON value. Reply: whether it is new, or 404. Raises 406 here if it is too large.

    The vhost and the component of a global parameter are ''.
    """
    return command(ChangeKind.SET_PARAMETER, request_id, vhost, component, name, encode_json_value(value))


def clear_parameter(request_id: int, vhost: str, component: str, name: str) -> Parts:
    """Reply: None, or 404."""
    return command(ChangeKind.CLEAR_PARAMETER, request_id, vhost, component, name)


def set_author(vhost: str, component: str, name: str, author: LinkCreator) -> Parts:
    """Follows `set_policy` or `set_parameter` in the same entry (`Behaviour.RELEASE_1_1`). It has no reply.

    Since `Behaviour.RELEASE_1_3`, it can also follow `declare_queue` or `declare_exchange`.
    """
    return command(ChangeKind.SET_AUTHOR, 0, vhost, component, name, *author)


def set_link(
    request_id: int,
    vhost: str,
    component: str,
    name: str,
    value: Any,
    *,
    key: int,
    creator: LinkCreator,
    is_paused: bool = False,
) -> Parts:
    """Like `set_parameter`, and let its links run (`Behaviour.RELEASE_0_5`, like the next four). Paused ones stay so.

    `key` is random, and counts only if there is no record yet.
    """
    fields = (encode_json_value(value), is_paused, key, *creator)
    return command(ChangeKind.SET_LINK, request_id, vhost, component, name, *fields)


def control_link(
    request_id: int,
    vhost: str,
    component: str,
    name: str,
    *,
    action: LinkAction,
    key: int,
    creator: LinkCreator,
) -> Parts:
    """Reply: None, or 404, 406. `key` and `creator` count only for a resumed parameter that has none."""
    return command(ChangeKind.CONTROL_LINK, request_id, vhost, component, name, action, key, *creator)


def save_link_progress(request_id: int, record: LinkRecord, link: str, progress: LinkProgress) -> Parts:
    """Add to the counts of one of a record's links, lower its `remaining`, and set any checkpoint. Reply: None."""
    counts = (
        *progress[:3],
        NO_COUNT if progress.remaining is None else progress.remaining,
        progress.checkpoint,
    )
    return command(ChangeKind.SAVE_LINK, request_id, *record[:3], record.key, record.revision, link, *counts)


def forget_link_progress(record: LinkRecord, link: str) -> Parts:
    """Drop the progress of a link that is gone, while its parameter stays. No reply."""
    return command(ChangeKind.FORGET_LINK, 0, *record[:3], record.key, link)


def end_link(request_id: int, record: LinkRecord) -> Parts:
    """Delete a parameter whose link has done its work, unless it has changed since. Reply: None."""
    return command(ChangeKind.END_LINK, request_id, *record[:3], record.key, record.revision)


def skip_uids() -> Parts:
    """Leave a gap for the uids that lost entries may have given out (state/uid_gaps.py). No reply."""
    return command(ChangeKind.SKIP_UIDS, 0)


def adopt_queue(uid: int, group: int, arguments: bytes) -> Parts:
    """Enter a queue that a shard has, if its uid is in a gap. No reply."""
    return command(ChangeKind.ADOPT_QUEUE, 0, uid, group, arguments)


def plan_move(request_id: int, uid: int, *, source: int, target: int, reason: MoveReason) -> Parts:
    """Have a queue moved (`Behaviour.RELEASE_1_1`). Reply: whether it has a plan with this target now."""
    return command(ChangeKind.PLAN_MOVE, request_id, uid, source, target, int(reason))


def cancel_move_plan(request_id: int, uid: int, plan: int) -> Parts:
    """Reply: whether this command has ended the plan. It cannot during a cutover."""
    return command(ChangeKind.CANCEL_PLAN, request_id, uid, plan)


def begin_queue_cutover(request_id: int, uid: int, *, source: int, target: int) -> Parts:
    """Begin a cutover (`Behaviour.RELEASE_0_4`). Reply: False if the queues of another shard are moving."""
    return command(ChangeKind.BEGIN_MOVE, request_id, uid, source, target)


def switch_move(request_id: int, uid: int, move: int, *, source: int, target: int) -> Parts:
    """Let the record of a queue name the target, which has imported it. Reply: whether this command has done it."""
    return command(ChangeKind.SWITCH_MOVE, request_id, uid, move, source, target)


def end_move(request_id: int, uid: int, move: int) -> Parts:
    """The shard that the record names serves the queue again. Reply: whether this command has ended the move."""
    return command(ChangeKind.END_MOVE, request_id, uid, move)


def settle_move(request_id: int, uid: int, move: int, *, is_imported: bool) -> Parts:
    """Every voter of the target has the queue. Or else a recovery has lost the import, and the switch is undone."""
    return command(ChangeKind.SETTLE_MOVE, request_id, uid, move, is_imported)


def retire_cluster(
    request_id: int, successor: str, *, is_final: bool, is_forced: bool = False, claim: str = ""
) -> Parts:
    """Take a step of a retirement (`Behaviour.RELEASE_1_0`, like the next five). No command takes a flag back.

    Reply: the Retirement, or 406 if it has another successor or, unless the switch was forced, another claim.
    """
    return command(ChangeKind.RETIRE, request_id, successor, is_final, is_forced, claim)


def clear_retirement(request_id: int) -> Parts:
    """Reply: None (also if there is no retirement)."""
    return command(ChangeKind.CLEAR_RETIREMENT, request_id)


def set_standby(request_id: int, name: str, instant_ms: int, age_ms_max: int) -> Parts:
    """Add a standby, or change it. Reply: its Standby, or 406 if there are too many."""
    return command(ChangeKind.SET_STANDBY, request_id, name, instant_ms, age_ms_max)


def save_standby_instant(uid: int, instant_ms: int) -> Parts:
    """Raise the instant of a standby, unless that is forgotten. No reply."""
    return command(ChangeKind.SAVE_STANDBY, 0, uid, instant_ms)


def forget_standby(request_id: int, name: str) -> Parts:
    """Reply: None, or 404."""
    return command(ChangeKind.FORGET_STANDBY, request_id, name)


def note_predecessor_retired(request_id: int) -> Parts:
    """After a forced switch, the old primary has been reached and retired. Reply: None."""
    return command(ChangeKind.NOTE_PREDECESSOR_RETIRED, request_id)


def command(kind: ChangeKind, *values: Any) -> Parts:
    body = pack_fields(FIELD_FORMATS[kind], values)
    return (_HEAD.pack(kind, len(body)) + body,)


def request_id_of(encoded: bytes) -> int:
    request_id: int = _LONG.unpack_from(encoded, _HEAD.size)[0]
    return request_id


def decode_commands(data: bytes, offset: int) -> list[tuple[int, list[Any]]]:
    """Decode all commands in `data[offset:]` as (kind, values). Raises UnknownCommand if one of them is unknown."""
    commands = []
    while offset < len(data):
        kind, size = _HEAD.unpack_from(data, offset)
        fields = FIELD_FORMATS.get(kind)
        if fields is None:
            raise UnknownCommand(f"metadata command kind {kind}")
        offset += _HEAD.size
        commands.append((kind, unpack_fields(fields, data, offset)))
        offset += size
    return commands


def are_valid(data: bytes, offset: int) -> bool:
    """Whether `data[offset:]` has only commands that the functions above could have encoded."""
    while offset < len(data):
        head = data[offset : offset + _HEAD.size]
        if len(head) < _HEAD.size or head[0] not in FIELD_FORMATS:
            return False
        kind, size = _HEAD.unpack(head)
        start, offset = offset + _HEAD.size, offset + _HEAD.size + size
        try:
            values = unpack_fields(FIELD_FORMATS[kind], data, start)
        except struct.error, IndexError:
            return False
        if pack_fields(FIELD_FORMATS[kind], tuple(values)) != data[start:offset]:
            return False
    return offset == len(data)
