"""The commands of MQTT sessions and retained messages (`Behaviour.RELEASE_0_4`).

`vhost` is the uid of a vhost, and `session` that of a session. `connection` is the id that a node has given to its
client; with the node, it is the owner of the session. A command that names a session changes nothing unless its owner
sends it, and then has the reply `Rejection.TAKEN_OVER`.
"""

import struct
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from node.broker.queues.commands.consuming import decode_settle, settle
from node.broker.queues.commands.fields import (
    FieldReader,
    decode_texts,
    pack_blob,
    pack_numbers,
    pack_text,
)
from node.broker.queues.commands.framing import (
    HEAD,
    U64,
    U64_PAIR,
    CommandKind,
    MalformedCommand,
    Parts,
    Range,
    decode_exact,
    frame,
)
from node.broker.queues.commands.special_ids import SOURCE_NUMBER_LIMIT
from node.broker.queues.mqtt.retained import UNDATED, Date

NEVER_EXPIRES_S = 0xFFFFFFFF
"""The Session Expiry Interval of a session that does not expire."""
QUEUE_PACKET_ID_MAX = 32_767
"""In a persistent session, the packet ids up to here are for its queue, and the others for shared subscriptions."""

_OPEN_STRUCT = struct.Struct(">QQQBII")
_TAKEOVER_STRUCT = struct.Struct(">QBQ")  # the end of `open_session`, which release 0.4 lacks
_AWAITS_OWNER_FLAG, _EXTERNAL_USER_FLAG, _UNPERMITTED_ID_FLAG = 1, 2, 4  # its flags
_OWNER_STRUCT = struct.Struct(">QQQ")  # request id, connection, session
_ATTACH_STRUCT = struct.Struct(">QQQQQQ")
_END_CONNECTION_STRUCT = struct.Struct(">QQQBIQ")
_FREE_STALE_IDS_STRUCT = struct.Struct(">QQQQ")
_EVICT_STRUCT = struct.Struct(">QQQ")
_STALLED = b"\1"
_PIN_QOS_STRUCT = struct.Struct(">QQQb")
LIST_STRUCT = struct.Struct(">QQIB")
_STORE_RETAINED_STRUCT = struct.Struct(">QQQQQQ")
_READ_RETAINED_STRUCT = struct.Struct(">QQI")
_new_tuple = tuple.__new__  # makes a named tuple in a third of the time


class Owner(NamedTuple):
    """How a command on an open session begins."""

    request_id: int
    connection: int
    session: int


class OpenSession(NamedTuple):
    request_id: int
    connection: int
    vhost: int
    clean_start: int
    expiry_s: int
    will_delay_s: int
    client_id: str
    user: str
    will: bytes
    replaces: int
    in_turn: bool
    is_external: bool
    lacks_id_permission: bool
    hung_up_accepted_ms: int


class Retained(NamedTuple):
    """A retained message as one packed record. An empty record deletes it. `expires_ms` 0: it does not expire."""

    topic: str
    record: bytes
    expires_ms: int = 0


class StoreRetained(NamedTuple):
    request_id: int
    vhost: int
    count_max: int
    bytes_max: int
    source: int
    number: int
    items: list[Retained]
    date: Date


RetainedCursor = tuple[int, str]
"""In a list of topic filters: the index of one, and the topic after which its matches resume. (0, "") is the start."""


# --- sessions ---


def open_session(
    request_id: int,
    connection: int,
    vhost: int,
    client_id: str,
    user: str,
    *,
    clean_start: bool,
    expiry_s: int,
    will: bytes,
    will_delay_s: int,
    replaces: int = 0,
    in_turn: bool = False,
    is_external: bool = False,
    lacks_id_permission: bool = False,
    hung_up_accepted_ms: int = 0,
) -> Parts:
    """Become the owner of a client id's session. The reply is `SessionOpened`, or `Rejection.OTHER_USER`.

    An earlier owner gets the effect `TakenOver`, and its connection ends with its will. Resuming the session cancels a
    will that is not due yet.

    Args:
        will: one packed record; empty: the client has no will.
        replaces: the session of another user that Clean Start may end (`Behaviour.RELEASE_0_5`). Before that version,
            it ends any.
        in_turn: an earlier owner stays and gets `TakeoverRequested`; the reply is `Rejection.PRECEDED` (that version).
        hung_up_accepted_ms: for that effect. An owner that has connected after this time, since 1970, stays.
        is_external: a token or a server gives the user its permissions (`Behaviour.RELEASE_1_1`).
        lacks_id_permission: these do not cover the client id. It is ignored before `Behaviour.RELEASE_1_3`.
    """
    head = _OPEN_STRUCT.pack(request_id, connection, vhost, clean_start, expiry_s, will_delay_s)
    fields = pack_text(client_id) + pack_text(user) + pack_blob(will)
    flags = _AWAITS_OWNER_FLAG * in_turn | _EXTERNAL_USER_FLAG * is_external
    flags |= _UNPERMITTED_ID_FLAG * lacks_id_permission
    tail = _TAKEOVER_STRUCT.pack(replaces, flags, hung_up_accepted_ms) if replaces or flags else b""
    return frame(CommandKind.OPEN_SESSION, head + fields + tail)


def decode_open_session(data: bytes, body: int, end: int) -> OpenSession:
    reader = FieldReader(data, body, end)
    fields = (*reader.fixed(_OPEN_STRUCT), reader.text(), reader.text(), reader.blob())
    replaces, flags, accepted_ms = reader.fixed(_TAKEOVER_STRUCT) if reader.has_more else (0, 0, 0)
    reader.finish()
    in_turn, is_external = flags & _AWAITS_OWNER_FLAG > 0, flags & _EXTERNAL_USER_FLAG > 0
    lacks_id_permission = flags & _UNPERMITTED_ID_FLAG > 0
    return _new_tuple(
        OpenSession, (*fields, replaces, in_turn, is_external, lacks_id_permission, accepted_ms)
    )


def attach_session(
    request_id: int, connection: int, session: int, uid: int, consumer: int, *, window: int
) -> Parts:
    """Name the session's queue, and attach a consumer that inherits the held deliveries with their ids.

    The reply is the first new delivery id, or a `Rejection` as for `attach`. The held deliveries follow it, as
    redelivered. Delivery ids ascend from one connection of a session to the next.
    """
    return frame(
        CommandKind.ATTACH_SESSION,
        _ATTACH_STRUCT.pack(request_id, connection, session, uid, consumer, window),
    )


def decode_attach_session(data: bytes, body: int, end: int) -> tuple[Owner, int, int, int]:
    request_id, connection, session, uid, consumer, window = decode_exact(_ATTACH_STRUCT, data, body, end)
    return _new_tuple(Owner, (request_id, connection, session)), uid, consumer, window


def end_connection(
    request_id: int,
    connection: int,
    session: int,
    *,
    has_will: bool,
    expiry_s: int,
    first_unsent: int,
    heard_ts: int = 0,
) -> Parts:
    """Give up a session. It ends after `expiry_s`, with its queue. The reply is None.

    Send this before `close_session` for the same connection, which would requeue the held deliveries.

    Args:
        has_will: the will is due after its delay, or when the session ends. Otherwise it is discarded.
        first_unsent: new deliveries from this id on return to the queue as unsent; 0: none. The others stay held.
        heard_ts: the last sign of life of the client; 0: now. Any other value needs `Behaviour.RELEASE_1_3`.
    """
    body = _END_CONNECTION_STRUCT.pack(request_id, connection, session, has_will, expiry_s, first_unsent)
    return frame(CommandKind.END_CONNECTION, body + U64.pack(heard_ts) if heard_ts else body)


def decode_end_connection(data: bytes, body: int, end: int) -> tuple[Owner, bool, int, int, int]:
    heard_ts = 0
    if end - body == _END_CONNECTION_STRUCT.size + U64.size:
        end -= U64.size
        (heard_ts,) = U64.unpack_from(data, end)
    request_id, connection, session, has_will, expiry_s, first_unsent = decode_exact(
        _END_CONNECTION_STRUCT, data, body, end
    )
    return (
        _new_tuple(Owner, (request_id, connection, session)),
        bool(has_will),
        expiry_s,
        first_unsent,
        heard_ts,
    )


def pin_qos(
    request_id: int, connection: int, session: int, pinned_qos: Mapping[int, int], removed_qos: int
) -> Parts:
    """Replace these two fields of later `SessionOpened`, before the session's filters change. The reply is None."""
    pins = pack_numbers("Q", pinned_qos) + pack_numbers("B", pinned_qos.values())
    return frame(
        CommandKind.PIN_QOS, _PIN_QOS_STRUCT.pack(request_id, connection, session, removed_qos) + pins
    )


def decode_pin_qos(data: bytes, body: int, end: int) -> tuple[Owner, dict[int, int], int]:
    reader = FieldReader(data, body, end)
    request_id, connection, session, removed_qos = reader.fixed(_PIN_QOS_STRUCT)
    delivery_ids, levels = reader.numbers("Q"), reader.numbers("B")
    if (
        reader.has_more
        or len(delivery_ids) != len(levels)
        or max(levels, default=0) > 2
        or not -1 <= removed_qos <= 2
    ):
        raise MalformedCommand
    return Owner(request_id, connection, session), dict(zip(delivery_ids, levels, strict=True)), removed_qos


def delete_session(request_id: int, vhost: int, client_id: str) -> Parts:
    """End a session at once, and send its will. The reply is 1, or 0 if there is none."""
    return frame(CommandKind.DELETE_SESSION, U64_PAIR.pack(request_id, vhost) + pack_text(client_id))


def await_will(request_id: int, vhost: int, client_id: str) -> Parts:
    """The reply, None, comes once no will of this client id is in the outbox."""
    return frame(CommandKind.AWAIT_WILL, U64_PAIR.pack(request_id, vhost) + pack_text(client_id))


def decode_client(data: bytes, body: int, end: int) -> tuple[int, int, str]:
    """Decode delete_session and await_will."""
    return decode_texts(U64_PAIR, 1, data, body, end)


def wills_done(last_number: int, *, first_number: int = 0) -> Parts:
    """Remove the wills up to this number from the outbox: they have reached their targets.

    Those before `first_number` stay (`Behaviour.RELEASE_1_2`).
    """
    body = U64_PAIR.pack(first_number, last_number) if first_number else U64.pack(last_number)
    return frame(CommandKind.WILLS_DONE, body)


def drop_vhost(vhost: int) -> Parts:
    """End the sessions of a deleted vhost without their wills, and delete its retained messages.

    One command does a bounded part of that. Repeat it while `MqttState.vhosts` has the vhost.
    """
    return frame(CommandKind.DROP_VHOST, U64.pack(vhost))


def expire_queue(uid: int) -> Parts:
    """End a queue as x-expires does, unless it has an attached consumer. There is no reply."""
    return frame(CommandKind.EXPIRE_QUEUE, U64.pack(uid))


def evict(request_id: int, session: int, uid: int, *, is_stalled: bool = False) -> Parts:
    """End a session and its queue to free disk space (`Behaviour.RELEASE_1_3`). Session 0: only the queue.

    The reply is 1, or 0 if it has ended already, or has a client or a consumer and is not `is_far_behind`. A session
    that `is_stalled` ends even then (`Behaviour.RELEASE_1_4`).
    """
    return frame(CommandKind.EVICT, _EVICT_STRUCT.pack(request_id, session, uid) + _STALLED * is_stalled)


def decode_evict(data: bytes, body: int, end: int, *, takes_stalls: bool) -> tuple[int, int, int, bool]:
    is_stalled = takes_stalls and data[body + _EVICT_STRUCT.size : end] == _STALLED
    request_id, session, uid = decode_exact(_EVICT_STRUCT, data, body, end - is_stalled)
    return request_id, session, uid, is_stalled


def find_session(request_id: int, vhost: int, client_id: str) -> Parts:
    """The reply is bytes for `pages.decode_sessions`: the sessions of this client id. Vhost 0: all."""
    return frame(
        CommandKind.LIST_SESSIONS, LIST_STRUCT.pack(request_id, vhost, 1, True) + pack_text(client_id)
    )


def decode_list_sessions(data: bytes, body: int, end: int) -> tuple[int, int, int, bool, str]:
    """Return (request_id, vhost, count, whether it is `find_session`, client id)."""
    request_id, vhost, count, is_exact, client_id = decode_texts(LIST_STRUCT, 1, data, body, end)
    return request_id, vhost, count, bool(is_exact), client_id


# --- QoS 2 ---


def receive_qos2(
    request_id: int, connection: int, session: int, first_number: int, packet_ids: Sequence[int]
) -> Parts:
    """Record the client's PUBLISH packets, with consecutive numbers. The reply is None."""
    head = _OWNER_STRUCT.pack(request_id, connection, session) + U64.pack(first_number)
    return frame(CommandKind.RECEIVE_QOS2, head + pack_numbers("H", packet_ids))


def decode_receive_qos2(data: bytes, body: int, end: int) -> tuple[Owner, int, tuple[int, ...]]:
    reader = FieldReader(data, body, end)
    owner, (first_number,) = Owner._make(reader.fixed(_OWNER_STRUCT)), reader.fixed(U64)
    packet_ids = reader.numbers("H")
    if reader.has_more or first_number + len(packet_ids) >= SOURCE_NUMBER_LIMIT:
        raise MalformedCommand
    return owner, first_number, packet_ids


def forget_received(request_id: int, connection: int, session: int, packet_ids: Sequence[int]) -> Parts:
    """The client has sent PUBREL. The reply is None."""
    body = _OWNER_STRUCT.pack(request_id, connection, session) + pack_numbers("H", packet_ids)
    return frame(CommandKind.FORGET_RECEIVED, body)


def forget_released(connection: int, session: int, packet_ids: Sequence[int]) -> Parts:
    """The client has sent PUBCOMP. There is no reply."""
    body = _OWNER_STRUCT.pack(0, connection, session) + pack_numbers("H", packet_ids)
    return frame(CommandKind.FORGET_RELEASED, body)


def decode_forget_released(data: bytes, body: int, end: int) -> tuple[Owner, tuple[int, ...]]:
    reader = FieldReader(data, body, end)
    owner, packet_ids = Owner._make(reader.fixed(_OWNER_STRUCT)), reader.numbers("H")
    reader.finish()
    return owner, packet_ids


def release_qos2(
    request_id: int, connection: int, session: int, consumer: int, deliveries: Sequence[tuple[int, int]]
) -> Parts:
    """The client has sent PUBREC: settle these (delivery id, packet id), and keep the packet ids. The reply is None."""
    ranges: list[Range] = []
    for delivery_id, _ in deliveries:
        is_next = ranges and ranges[-1][1] + 1 == delivery_id
        ranges.append((ranges.pop()[0] if is_next else delivery_id, delivery_id))
    packet_ids = pack_numbers("H", [packet_id for _, packet_id in deliveries])
    settled = b"".join(settle(consumer, ranges))[HEAD.size :]
    return frame(
        CommandKind.RELEASE_QOS2, _OWNER_STRUCT.pack(request_id, connection, session) + packet_ids + settled
    )


def decode_release_qos2(data: bytes, body: int, end: int) -> tuple[Owner, tuple[int, ...], int]:
    """Return (owner, packet ids, offset of the rest). The rest is the body of a valid `settle`."""
    reader = FieldReader(data, body, end)
    owner, packet_ids = Owner._make(reader.fixed(_OWNER_STRUCT)), reader.numbers("H")
    decode_settle(data, reader.offset, end)
    return owner, packet_ids, reader.offset


def free_stale_ids(request_id: int, connection: int, session: int, first: int) -> Parts:
    """Raise `StaleIds.first`, or else count an attempt (`Behaviour.RELEASE_1_1`). The reply is None."""
    return frame(
        CommandKind.FREE_STALE_IDS, _FREE_STALE_IDS_STRUCT.pack(request_id, connection, session, first)
    )


def decode_free_stale_ids(data: bytes, body: int, end: int) -> tuple[Owner, int]:
    request_id, connection, session, first = decode_exact(_FREE_STALE_IDS_STRUCT, data, body, end)
    return Owner(request_id, connection, session), first


def move_to_member_queue(consumer: int, ranges: Sequence[Range], target: int) -> Parts:
    """Move deliveries of a shared subscription to the queue of a member, exactly once, like dead letters. No reply."""
    return frame(CommandKind.HAND_OVER, U64.pack(target) + b"".join(settle(consumer, ranges))[HEAD.size :])


def keep_with_member(consumer: int, ranges: Sequence[Range]) -> Parts:
    """For a member without a queue: if its consumer ends before it settles these deliveries, they are dead letters.

    No reply (`Behaviour.RELEASE_1_2`).
    """
    return move_to_member_queue(consumer, ranges, 0)


def decode_move_to_member(data: bytes, body: int, end: int) -> tuple[int, int, tuple[int, ...]]:
    """Return the target, and what `decode_settle` does."""
    reader = FieldReader(data, body, end)
    (target,) = reader.fixed(U64)
    return target, *decode_settle(data, reader.offset, end)


# --- retained messages ---


def store_retained(
    request_id: int,
    vhost: int,
    items: Sequence[Retained],
    *,
    count_max: int,
    bytes_max: int,
    source: int = 0,
    number: int = 0,
    date: Date = UNDATED,
) -> Parts:
    """Replace or delete retained messages. The reply is None, or `Overflowed` with the positions of refused items.

    Args:
        count_max, bytes_max: of the vhost. An item is refused if it would grow the vhost beyond one of them.
        source: the shard whose will this is. Then it is ignored unless `number` is above that shard's last one.
        date: needs `Behaviour.RELEASE_1_3`. If a will meets a newer message, the reply is `Rejection.TAKEN_OVER`.
    """
    parts = [_STORE_RETAINED_STRUCT.pack(request_id, vhost, count_max, bytes_max, source, number)]
    for topic, record, expires_ms in items:
        parts += (pack_text(topic), pack_blob(record), U64.pack(expires_ms))
    if date == UNDATED:
        return frame(CommandKind.STORE_RETAINED, b"".join(parts))
    parts.insert(1, U64_PAIR.pack(*date))
    return frame(CommandKind.STORE_DATED_RETAINED, b"".join(parts))


def decode_store_retained(data: bytes, body: int, end: int) -> StoreRetained:
    reader = FieldReader(data, body, end)
    head, items = reader.fixed(_STORE_RETAINED_STRUCT), []
    is_dated = data[body - HEAD.size] == CommandKind.STORE_DATED_RETAINED
    date = Date(*reader.fixed(U64_PAIR)) if is_dated else UNDATED
    while reader.has_more:
        items.append(Retained(reader.text(), reader.blob(), *reader.fixed(U64)))
        if not items[-1].topic:
            raise MalformedCommand
    return StoreRetained._make((*head, items, date))


def read_retained(request_id: int, vhost: int, filters: Sequence[str], position: RetainedCursor) -> Parts:
    """Read one page of the retained messages that match. The reply is bytes for `pages.decode_retained_page`."""
    texts = b"".join(map(pack_text, (position[1], *filters)))
    return frame(
        CommandKind.READ_RETAINED, _READ_RETAINED_STRUCT.pack(request_id, vhost, position[0]) + texts
    )


def decode_read_retained(data: bytes, body: int, end: int) -> tuple[int, int, list[str], RetainedCursor]:
    reader = FieldReader(data, body, end)
    (request_id, vhost, index), after, filters = reader.fixed(_READ_RETAINED_STRUCT), reader.text(), []
    while reader.has_more:
        filters.append(reader.text())
    return request_id, vhost, filters, (index, after)


def list_topics(request_id: int, vhost: int, prefix: str | None, after: str, count: int) -> Parts:
    """List the levels below `prefix` (None: the first levels). The reply is bytes for `pages.decode_topics`."""
    head = LIST_STRUCT.pack(request_id, vhost, count, prefix is not None)
    return frame(CommandKind.LIST_TOPICS, head + pack_text(prefix or "") + pack_text(after))


def decode_list_topics(data: bytes, body: int, end: int) -> tuple[int, int, str | None, str, int]:
    request_id, vhost, count, has_prefix, prefix, after = decode_texts(LIST_STRUCT, 2, data, body, end)
    return request_id, vhost, prefix if has_prefix else None, after, count


# --- for `are_valid` ---


def wills_in(data: bytes, body: int, end: int) -> list[bytes]:
    return [decode_open_session(data, body, end).will]


def retained_in(data: bytes, body: int, end: int) -> list[bytes]:
    return [item.record for item in decode_store_retained(data, body, end).items]
