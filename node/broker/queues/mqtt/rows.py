"""The checkpoint rows of the MQTT state.

Keys, all big-endian:

    T 0                                      the last session uid and will number; the last will of each shard
    T 1 session u64                          a session, with its will and its QoS 2 state
    T 2 number u64                           a will that is due
    T 3 vhost u64 SHA-256 of the client id   the requests that wait for a client's will
    T 4 vhost u64 SHA-256 of the topic       a retained message
    T 5                                      the evictions

A client id or a topic name may be longer than a key of the store. So the key has its SHA-256, and the value the name.
"""

import struct
from collections.abc import Iterable, Iterator
from hashlib import sha256
from itertools import chain, islice, starmap

from cluster.replication.state_machine import Row
from cluster.replication.steps import Steps
from node.broker.effects import StaleIds
from node.broker.queues.commands.fields import (
    FieldReader,
    pack_blob,
    pack_flags,
    pack_numbers,
    pack_text,
    unpack_flags,
)
from node.broker.queues.commands.framing import U64, U64_PAIR
from node.broker.queues.evictions import Evictions
from node.broker.queues.mqtt.retained import UNDATED, Date, RetainedMessage, RetainedStore, TopicKey
from node.broker.queues.mqtt.sessions import Session
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.mqtt.wills import NO_SIGN, ClientKey, DueWill, LastSign, WaitingRequest

PREFIX = b"T"
_COUNTERS_KEY, _SESSION_PREFIX, _WILL_PREFIX, _WAITERS_PREFIX, _RETAINED_PREFIX, _EVICTIONS_KEY = (
    PREFIX + bytes((section,)) for section in range(6)
)
STEP_ROWS_MAX = 128
_SESSION_VALUE = struct.Struct(">QHQIQIQQQQQb")
_STALE_IDS = struct.Struct(">QQQ")
_EVICTIONS = struct.Struct(">QQQQ")
_FLAGS = struct.Struct(">B")


def all_rows(state: MqttState) -> list[tuple[bytes, bytes]]:
    """In the order of their keys."""
    return sorted([(key, value) for key, value in _each_row(state) if value is not None])


def all_rows_by_step(state: MqttState) -> Iterator[list[Row]]:
    rows = (row for row in _each_row(state) if row[1] is not None)
    while some := list(islice(rows, STEP_ROWS_MAX)):
        yield some
    _mark_saved(state)


def _each_row(state: MqttState) -> Iterator[Row]:
    yield _COUNTERS_KEY, _encode_counters(state)
    yield _EVICTIONS_KEY, encode_evictions(state)
    yield from starmap(_session_row, state.sessions.by_uid.items())
    yield from (_will_row(will.number, will) for will in state.wills.due)
    yield from starmap(_waiters_row, state.wills.waiters.items())
    for vhost, topics in state.retained.by_vhost.items():
        yield from (_retained_row((vhost, topic), message) for topic, message in topics.tree.items())


def take_rows(state: MqttState, *, full: bool) -> list[Row]:
    """Return all rows, or those that have changed since the last call."""
    rows: list[Row] = list(all_rows(state) if full else _changed_rows(state))
    _mark_saved(state)
    return rows


def take_early_rows(state: MqttState) -> list[Row]:
    """Return some of the changed rows, while they are many."""
    sessions, retained = state.sessions, state.retained
    if len(sessions.dirty) > STEP_ROWS_MAX:
        sessions.saved_uid = sessions.last_uid
        uids = [sessions.dirty.popitem()[0] for _ in range(STEP_ROWS_MAX)]
        return [_session_row(uid, sessions.by_uid.get(uid)) for uid in uids]
    if len(retained.dirty) > STEP_ROWS_MAX:
        keys = [retained.dirty.popitem()[0] for _ in range(STEP_ROWS_MAX)]
        return [_retained_row(key, retained.get(*key)) for key in keys]
    return []


def _changed_rows(state: MqttState) -> Iterator[Row]:
    sessions, wills, retained = state.sessions, state.wills, state.retained
    if (counters := _encode_counters(state)) != state.saved_counters:
        yield _COUNTERS_KEY, counters
    if (evictions := encode_evictions(state)) != state.saved_evictions:
        yield _EVICTIONS_KEY, evictions
    for uid in sessions.dirty:
        yield _session_row(uid, sessions.by_uid.get(uid))
    for number, will in wills.dirty.items():
        yield _will_row(number, will)
    for client in wills.dirty_waiters:
        yield _waiters_row(client, wills.waiters.get(client))
    for key in retained.dirty:
        yield _retained_row(key, retained.get(*key))


def _mark_saved(state: MqttState) -> None:
    state.saved_evictions = encode_evictions(state)
    state.saved_counters, state.sessions.saved_uid = _encode_counters(state), state.sessions.last_uid
    state.sessions.dirty, state.wills.dirty, state.wills.dirty_waiters, state.retained.dirty = {}, {}, {}, {}


def load_retained(retained: RetainedStore, key: bytes, value: bytes) -> bool:
    """Returns whether the row is that of a retained message. Raises ValueError if it is malformed."""
    if not key.startswith(_RETAINED_PREFIX):
        return False
    reader = FieldReader(value)
    topic, record, (expires_ms,) = reader.text(), reader.blob(), reader.fixed(U64)
    date = Date(*reader.fixed(U64_PAIR)) if reader.has_more else UNDATED
    reader.finish()
    retained.load(FieldReader(key, 2).fixed(U64)[0], topic, RetainedMessage(record, expires_ms, date))
    return True


def restore(state: MqttState, rows: list[tuple[bytes, bytes]]) -> Steps[None]:
    """Fill a new state that has loaded its retained messages. Each row is freed as it is decoded.

    Raises:
        ValueError: a row is malformed.
    """
    yield from state.retained.finish_load()
    rows.sort(reverse=True)
    while rows:
        key, value = rows.pop()
        if key[:2] not in _ROW_READERS:
            raise ValueError(f"row {key!r} is not of a queue machine")
        reader = FieldReader(value)
        _ROW_READERS[key[:2]](state, FieldReader(key, 2), reader)
        reader.finish()
        yield
    _mark_saved(state)


def _encode_counters(state: MqttState) -> bytes | None:
    """A shard that has never seen MQTT has no such row."""
    sources = state.retained.sources
    if not (state.sessions.last_uid or sources):
        return None
    head = U64_PAIR.pack(state.sessions.last_uid, state.wills.last_number)
    return head + _pack_pairs(sorted(sources.items()))


def _read_counters(state: MqttState, _key: FieldReader, value: FieldReader) -> None:
    state.sessions.last_uid, state.wills.last_number = value.fixed(U64_PAIR)
    state.retained.sources = dict(_read_pairs(value))


def encode_evictions(state: MqttState) -> bytes | None:
    """A shard that has had no part in any has no such row."""
    kept = state.evictions
    if not (kept.turn_node or kept.last_ts):
        return None
    head = _EVICTIONS.pack(kept.turn_node, kept.turn_ends_ts, kept.last_ts, kept.recent_count)
    return head + b"".join(
        [U64.pack(vhost) + pack_text(client_id) for vhost, client_id in kept.recent_clients]
    )


def _read_evictions(state: MqttState, _key: FieldReader, value: FieldReader) -> None:
    turn_node, turn_ends_ts, last_ts, recent_count = value.fixed(_EVICTIONS)
    state.evictions = Evictions(turn_node, turn_ends_ts, last_ts, recent_count)
    while value.has_more:
        state.evictions.recent_clients += ((value.fixed(U64)[0], value.text()),)


def _session_row(uid: int, session: Session | None) -> Row:
    key = _SESSION_PREFIX + U64.pack(uid)
    if session is None:
        return key, None
    received, released, pinned = session.received or {}, session.released or {}, session.pinned_qos or {}
    parts = [
        pack_text(session.client_id),
        pack_text(session.user),
        session_head(session),
        pack_blob(session.will),
    ]
    has_sign = session.last_sign != NO_SIGN
    flags = pack_flags(session.is_external, session.lacks_id_permission, has_sign)
    if received or released or pinned or flags or session.stale_ids:
        parts += (
            pack_numbers("H", received),
            pack_numbers("Q", received.values()),
            pack_numbers("H", released),
            pack_numbers("Q", pinned),
            pack_numbers("B", pinned.values()),
        )
    if flags or session.stale_ids:
        parts.append(_FLAGS.pack(flags))
    if has_sign:
        parts.append(U64_PAIR.pack(*session.last_sign))
    if session.stale_ids:
        parts.append(_STALE_IDS.pack(*session.stale_ids))
    return key, b"".join(parts)


def session_head(session: Session) -> bytes:
    """The fields of fixed size."""
    return _SESSION_VALUE.pack(
        session.vhost,
        session.node,
        session.connection,
        session.expiry_s,
        session.ends_ts,
        session.will_delay_s,
        session.will_ts,
        session.queue_uid,
        session.consumer,
        session.first_new_id,
        session.next_number,
        session.removed_qos,
    )


def _read_session(state: MqttState, key: FieldReader, value: FieldReader) -> None:
    session = Session(key.fixed(U64)[0], 0, value.text(), value.text())
    (
        session.vhost,
        session.node,
        session.connection,
        session.expiry_s,
        session.ends_ts,
        session.will_delay_s,
        session.will_ts,
        session.queue_uid,
        session.consumer,
        session.first_new_id,
        session.next_number,
        session.removed_qos,
    ) = value.fixed(_SESSION_VALUE)
    session.will = value.blob()
    if value.has_more:
        session.received = dict(zip(value.numbers("H"), value.numbers("Q"), strict=True)) or None
        session.released = dict.fromkeys(value.numbers("H")) or None
        session.pinned_qos = dict(zip(value.numbers("Q"), value.numbers("B"), strict=True)) or None
    if value.has_more:
        (flags,) = value.fixed(_FLAGS)
        session.is_external, session.lacks_id_permission, has_sign = unpack_flags(flags, 3)
        if has_sign:
            session.last_sign = LastSign(*value.fixed(U64_PAIR))
    if value.has_more:
        session.stale_ids = StaleIds(*value.fixed(_STALE_IDS))
    state.sessions.add(session)


def _will_row(number: int, will: DueWill | None) -> Row:
    key = _WILL_PREFIX + U64.pack(number)
    if will is None:
        return key, None
    last_sign = U64_PAIR.pack(*will.last_sign) if will.last_sign != NO_SIGN else b""
    return key, U64.pack(will.vhost) + pack_blob(will.record) + pack_text(will.client_id) + last_sign


def _read_will(state: MqttState, key: FieldReader, value: FieldReader) -> None:
    fields = (key.fixed(U64)[0], value.fixed(U64)[0], value.blob(), value.text())
    state.wills.add(DueWill(*fields, LastSign(*value.fixed(U64_PAIR)) if value.has_more else NO_SIGN))


def _waiters_row(client: ClientKey, requests: list[WaitingRequest] | None) -> Row:
    name = pack_text(client[1])
    return _hashed_name_key(_WAITERS_PREFIX, client[0], name), name + _pack_pairs(
        requests
    ) if requests else None


def _read_waiters(state: MqttState, key: FieldReader, value: FieldReader) -> None:
    client = (key.fixed(U64)[0], value.text())
    state.wills.waiters[client] = _read_pairs(value)


def _retained_row(topic_key: TopicKey, message: RetainedMessage | None) -> Row:
    name = pack_text(topic_key[1])
    key = _hashed_name_key(_RETAINED_PREFIX, topic_key[0], name)
    if message is None:
        return key, None
    date = U64_PAIR.pack(*message.date) if message.date != UNDATED else b""
    return key, b"".join((name, pack_blob(message.record), U64.pack(message.expires_ms), date))


def _hashed_name_key(section: bytes, vhost: int, name: bytes) -> bytes:
    return section + U64.pack(vhost) + sha256(name).digest()


def _pack_pairs(pairs: Iterable[tuple[int, int]]) -> bytes:
    return pack_numbers("Q", list(chain.from_iterable(pairs)))


def _read_pairs(reader: FieldReader) -> list[tuple[int, int]]:
    numbers = reader.numbers("Q")
    return list(zip(numbers[::2], numbers[1::2], strict=True))


_ROW_READERS = {
    _COUNTERS_KEY: _read_counters,
    _SESSION_PREFIX: _read_session,
    _WILL_PREFIX: _read_will,
    _WAITERS_PREFIX: _read_waiters,
    _EVICTIONS_KEY: _read_evictions,
}
