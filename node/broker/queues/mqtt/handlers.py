"""Applies the commands that change MQTT sessions, wills and retained messages."""

from collections.abc import Callable
from heapq import nsmallest
from itertools import islice

from cluster.replication.state_machine import Meta
from node.broker.effects import Overflowed, Rejection, Reply, SessionOpened
from node.broker.queues.commands import UNLIMITED_WINDOW, CommandKind, mqtt
from node.broker.queues.commands.framing import decode_one
from node.broker.queues.engine import Engine
from node.broker.queues.handlers import acks
from node.broker.queues.mqtt import deliveries, lifecycle, queries
from node.broker.queues.mqtt.retained import RetainedMessage
from node.broker.queues.mqtt.sessions import Session
from node.broker.queues.state.dead_letter_sources import merge_ranges
from node.broker.version import Behaviour

DROPPED_MAX = 4096
"""Most sessions, and most retained messages, that one `drop_vhost` removes."""

Handler = Callable[[Engine, Meta, bytes, int, int], None]

# --- sessions ---


def open_session(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    command = mqtt.decode_open_session(data, body, end)
    sessions, client = engine.mqtt.sessions, (command.vhost, command.client_id)
    old = sessions.find(*client)
    is_present = old is not None and not command.clean_start and _can_resume(engine, old, meta.ts)
    if old is not None:
        if old.user != command.user and (is_present or _is_protected(engine, old, command, meta.ts)):
            engine.effects.reply(meta, command.request_id, Rejection.OTHER_USER)
            return
        _vacate(engine, old, meta.ts, is_kept=is_present)
    session = sessions.find(*client) or sessions.create(*client, command.user, meta.ts)
    session.expiry_s, session.will_delay_s = command.expiry_s, command.will_delay_s
    session.will, session.will_ts, session.ends_ts = command.will, 0, 0
    sessions.own(session, meta.origin, command.connection)
    generation = sessions.new_uid(meta.ts) if is_present else session.uid
    sessions.touch(session)
    if engine.effects.is_awaited(meta, command.request_id):
        opened = SessionOpened(
            session.uid,
            is_present,
            session.queue_uid,
            session.next_number,
            tuple((session.received or {}).items()),
            tuple(session.released or ()),
            has_will_pending=client in engine.mqtt.wills.pending,
            generation=generation,
            pinned_qos=tuple((session.pinned_qos or {}).items()),
            removed_qos=session.removed_qos,
        )
        engine.effects.reply(meta, command.request_id, opened)


def _can_resume(engine: Engine, session: Session, now: int) -> bool:
    has_lost_queue = session.queue_uid and session.queue_uid not in engine.queues
    return session.expiry_s > 0 and not has_lost_queue and not 0 < session.ends_ts <= now


def _is_protected(engine: Engine, session: Session, command: mqtt.OpenSession, now: int) -> bool:
    """Whether another user may not end the session. Shards know no rights: the sender decides, and then names it."""
    if engine.version < Behaviour.RELEASE_0_5 or command.replaces == session.uid:
        return False
    return session.node != 0 or _can_resume(engine, session, now)


def _vacate(engine: Engine, session: Session, now: int, *, is_kept: bool, is_deleted: bool = False) -> None:
    """Leave a session without an owner, or end it."""
    if session.node:
        lifecycle.evict(engine, session, now, is_deleted=is_deleted)
    else:
        lifecycle.catch_up(engine, session, now)
    if not is_kept and engine.mqtt.has_session(session.uid):
        lifecycle.end(engine, session)


def _owned(engine: Engine, meta: Meta, owner: mqtt.Owner) -> Session | None:
    """Return the session if the sender owns it, and otherwise reject the command."""
    session = engine.mqtt.sessions.by_uid.get(owner.session)
    if session is None or session.node != meta.origin or session.connection != owner.connection:
        engine.effects.reply(meta, owner.request_id, Rejection.TAKEN_OVER)
        return None
    engine.mqtt.sessions.touch(session)
    return session


def attach_session(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    owner, uid, number, window = mqtt.decode_attach_session(data, body, end)
    if (session := _owned(engine, meta, owner)) is None:
        return
    queue = engine.queues.get(uid)
    if queue is None or not uid:
        engine.effects.reply(meta, owner.request_id, Rejection.NO_QUEUE)
    elif (meta.origin, number) in engine.consumers.by_key:
        engine.effects.reply(meta, owner.request_id, Rejection.DUPLICATE)
    elif queue.consumers.has_exclusive():
        engine.effects.reply(meta, owner.request_id, Rejection.EXCLUSIVE_USE)
    else:
        deliveries.detach(engine, session, 0, meta.ts)
        if session.queue_uid != uid:
            lifecycle.expire_queue(engine, session)
            session.queue_uid = uid
        engine.effects.reply(meta, owner.request_id, session.first_new_id)
        deliveries.attach(engine, session, queue, number, min(window, UNLIMITED_WINDOW))
        engine.follow_up(queue)


def end_connection(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    owner, has_will, expiry_s, first_unsent = mqtt.decode_end_connection(data, body, end)
    if (session := _owned(engine, meta, owner)) is not None:
        session.expiry_s = expiry_s
        if not has_will:
            session.will = b""
        lifecycle.disconnect(engine, session, meta.ts, first_unsent=first_unsent)
        engine.effects.reply(meta, owner.request_id)


def pin_qos(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    owner, pinned_qos, removed_qos = mqtt.decode_pin_qos(data, body, end)
    if (session := _owned(engine, meta, owner)) is not None:
        session.pinned_qos, session.removed_qos = pinned_qos or None, removed_qos
        engine.effects.reply(meta, owner.request_id)


def delete_session(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, vhost, client_id = mqtt.decode_client(data, body, end)
    session = engine.mqtt.sessions.find(vhost, client_id)
    if session is not None:
        _vacate(engine, session, meta.ts, is_kept=False, is_deleted=True)
    engine.effects.reply(meta, request_id, int(session is not None))


def drop_vhost(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    vhost = decode_one(data, body, end)
    sessions, retained = engine.mqtt.sessions, engine.mqtt.retained
    for uid in nsmallest(DROPPED_MAX, [each.uid for each in sessions.by_vhost.get(vhost, {}).values()]):
        session = sessions.by_uid[uid]
        session.will, session.will_ts = b"", 0
        _vacate(engine, session, meta.ts, is_kept=False, is_deleted=True)
        engine.unsaved_runs += 1
    if vhost in retained.by_vhost:
        for topic, _ in list(islice(retained.by_vhost[vhost].tree.items(), DROPPED_MAX)):
            retained.delete(vhost, topic)
            engine.unsaved_runs += 1


def expire_queue(engine: Engine, _meta: Meta, data: bytes, body: int, end: int) -> None:
    queue = engine.queues.get(decode_one(data, body, end))
    if queue is not None and not queue.consumers.attached_count:
        engine.expire_queue(queue)


# --- QoS 2 ---


def receive_qos2(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    owner, first_number, packet_ids = mqtt.decode_receive_qos2(data, body, end)
    if (session := _owned(engine, meta, owner)) is not None:
        session.received = received = session.received or {}
        for number, packet_id in enumerate(packet_ids, first_number):
            received[packet_id] = number
        session.next_number = max(session.next_number, first_number + len(packet_ids))
        engine.effects.reply(meta, owner.request_id)


def forget_received(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    owner, packet_ids = mqtt.decode_forget(data, body, end)
    if (session := _owned(engine, meta, owner)) is not None:
        if session.received:
            for packet_id in packet_ids:
                session.received.pop(packet_id, None)
        session.received = session.received or None
        engine.effects.reply(meta, owner.request_id)


def release_qos2(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    owner, packet_ids, settled = mqtt.decode_release_qos2(data, body, end)
    if (session := _owned(engine, meta, owner)) is not None:
        session.released = session.released or {}
        session.released.update(dict.fromkeys(packet_ids))
        engine.effects.reply(meta, owner.request_id)
        acks.settle(engine, meta, data, settled, end)


def forget_released(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    owner, packet_ids = mqtt.decode_forget(data, body, end)
    if (session := _owned(engine, meta, owner._replace(request_id=0))) is not None and session.released:
        for packet_id in packet_ids:
            session.released.pop(packet_id, None)
        session.released = session.released or None


# --- wills ---


def await_will(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, vhost, client_id = mqtt.decode_client(data, body, end)
    if request_id and (vhost, client_id) in engine.mqtt.wills.pending:
        engine.mqtt.wills.wait((vhost, client_id), (meta.origin, request_id))
    else:
        engine.effects.reply(meta, request_id)


def wills_done(engine: Engine, _meta: Meta, data: bytes, body: int, end: int) -> None:
    for node, request_id in engine.mqtt.wills.remove_up_to(decode_one(data, body, end)):
        engine.effects.add(node, Reply(request_id, None))


# --- retained messages ---


def store_retained(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, vhost, count_max, bytes_max, source, number, items = mqtt.decode_store_retained(
        data, body, end
    )
    store, refused = engine.mqtt.retained, []
    if source and number <= store.sources.get(source, 0):
        items = []
    elif source:
        store.sources[source] = number
    for position, (topic, record, expires_ms) in enumerate(items):
        if not record or 0 < expires_ms <= meta.ts:
            store.delete(vhost, topic)
        elif store.has_room(vhost, topic, record, count_max=count_max, bytes_max=bytes_max):
            store.put(vhost, topic, RetainedMessage(record, expires_ms))
        else:
            refused.append((position, position))
    engine.effects.reply(meta, request_id, Overflowed(tuple(merge_ranges(refused))) if refused else None)


def announce(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    """Only transient groups act on it."""
    engine.effects.reply(meta, mqtt.decode_announce(data, body, end)[0])


def _versioned(handler: Handler) -> Handler:
    def apply(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
        if engine.version >= Behaviour.RELEASE_0_4:
            handler(engine, meta, data, body, end)
            engine.mqtt.refresh(meta.ts)

    return apply


HANDLERS: dict[int, Handler] = {
    kind: _versioned(handler)
    for kind, handler in (
        (CommandKind.OPEN_SESSION, open_session),
        (CommandKind.ATTACH_SESSION, attach_session),
        (CommandKind.END_CONNECTION, end_connection),
        (CommandKind.PIN_QOS, pin_qos),
        (CommandKind.DELETE_SESSION, delete_session),
        (CommandKind.LIST_SESSIONS, queries.list_sessions),
        (CommandKind.RECEIVE_QOS2, receive_qos2),
        (CommandKind.FORGET_RECEIVED, forget_received),
        (CommandKind.RELEASE_QOS2, release_qos2),
        (CommandKind.FORGET_RELEASED, forget_released),
        (CommandKind.AWAIT_WILL, await_will),
        (CommandKind.WILLS_DONE, wills_done),
        (CommandKind.STORE_RETAINED, store_retained),
        (CommandKind.READ_RETAINED, queries.read_retained),
        (CommandKind.LIST_TOPICS, queries.list_topics),
        (CommandKind.DROP_VHOST, drop_vhost),
        (CommandKind.ANNOUNCE, announce),
        (CommandKind.EXPIRE_QUEUE, expire_queue),
        (CommandKind.HAND_OVER, acks.hand_over),
    )
}
