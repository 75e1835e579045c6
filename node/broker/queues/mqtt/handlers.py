"""Applies the commands that change MQTT sessions, wills and retained messages."""

from collections.abc import Callable
from heapq import nsmallest

from cluster.replication.state_machine import ApplyContext
from cluster.replication.steps import Steps
from node.broker.effects import Overflowed, Rejection, Reply, SessionOpened, StaleIds, TakeoverRequested
from node.broker.queues.commands import UNLIMITED_WINDOW, CommandKind, merge_ranges
from node.broker.queues.commands.consuming import decode_settle, range_pairs
from node.broker.queues.commands.framing import U64_PAIR, decode_u64, decode_u64_pair
from node.broker.queues.evictions import RECORD_OVERHEAD_BYTES, is_far_behind
from node.broker.queues.handlers import acks
from node.broker.queues.handlers.consuming import serve_or_remove
from node.broker.queues.mqtt import commands, deliveries, lifecycle, queries
from node.broker.queues.mqtt.retained import UNDATED, Date, RetainedMessage
from node.broker.queues.mqtt.sessions import Session
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.mqtt.wills import NO_SIGN
from node.broker.queues.state.consumer import HELD_SHIFT, Consumer, HeldRun
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.runs import COUNT, as_last_attempt, first_part, last_part
from node.broker.version import Behaviour

VHOST_DROP_BATCH_MAX = 4096
"""Most sessions, and most retained messages, that one `drop_vhost` removes."""

# --- sessions ---


def open_session(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    command = commands.decode_open_session(data, body, end)
    sessions, client = state.sessions, (command.vhost, command.client_id)
    old = sessions.find(*client)
    is_present = old is not None and not command.clean_start and _can_resume(state, old, meta.ts)
    if old is not None:
        if old.user != command.user and (is_present or _is_takeover_forbidden(state, old, command, meta.ts)):
            state.engine.effects.reply(meta, command.request_id, Rejection.OTHER_USER)
            return
        if old.node and command.in_turn and state.engine.version >= Behaviour.RELEASE_0_5:
            asked = TakeoverRequested(
                old.connection, meta.origin, command.connection, command.hung_up_accepted_ms
            )
            state.engine.effects.add(old.node, asked)
            state.engine.effects.reply(meta, command.request_id, Rejection.PRECEDED)
            return
        _disown_or_end(state, old, meta.ts, is_kept=is_present)
    session = sessions.find(*client) or sessions.create(*client, command.user, meta.ts)
    session.expiry_s, session.will_delay_s = command.expiry_s, command.will_delay_s
    session.will, session.will_ts, session.ends_ts = command.will, 0, 0
    session.last_sign = NO_SIGN
    session.is_external = command.is_external and state.engine.version >= Behaviour.RELEASE_1_1
    session.lacks_id_permission = (
        command.lacks_id_permission and state.engine.version >= Behaviour.RELEASE_1_3
    )
    sessions.own(session, meta.origin, command.connection)
    generation = sessions.new_uid(meta.ts) if is_present else session.uid
    sessions.touch(session)
    if state.engine.effects.is_awaited(meta, command.request_id):
        opened = SessionOpened(
            session.uid,
            is_present,
            session.queue_uid,
            session.next_number,
            tuple((session.received or {}).items()),
            tuple(session.released or ()),
            has_will_pending=client in state.wills.pending,
            generation=generation,
            pinned_qos=tuple((session.pinned_qos or {}).items()),
            removed_qos=session.removed_qos,
            stale_ids=session.stale_ids,
        )
        state.engine.effects.reply(meta, command.request_id, opened)


def _can_resume(state: MqttState, session: Session, now: int) -> bool:
    has_lost_queue = session.queue_uid and session.queue_uid not in state.engine.queues
    return session.expiry_s > 0 and not has_lost_queue and not 0 < session.ends_ts <= now


def _is_takeover_forbidden(
    state: MqttState, session: Session, command: commands.OpenSession, now: int
) -> bool:
    """Whether another user may not end the session. Shards know no permissions: the sender decides, and names it."""
    if state.engine.version < Behaviour.RELEASE_0_5 or command.replaces == session.uid:
        return False
    return session.node != 0 or _can_resume(state, session, now)


def _disown_or_end(
    state: MqttState, session: Session, now: int, *, is_kept: bool, is_deleted: bool = False
) -> None:
    """Leave a session without an owner, or end it."""
    if session.node:
        lifecycle.evict_owner(state, session, now, is_deleted=is_deleted)
    else:
        lifecycle.apply_due_will_and_expiry(state, session, now)
    if not is_kept and state.has_session(session.uid):
        lifecycle.end_session(state, session)


def _owned_session(state: MqttState, meta: ApplyContext, owner: commands.Owner) -> Session | None:
    """Return the session if the sender owns it, and otherwise reject the command."""
    session = state.sessions.by_uid.get(owner.session)
    if session is None or session.node != meta.origin or session.connection != owner.connection:
        state.engine.effects.reply(meta, owner.request_id, Rejection.TAKEN_OVER)
        return None
    state.sessions.touch(session)
    return session


def attach_session(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    owner, uid, number, window = commands.decode_attach_session(data, body, end)
    if (session := _owned_session(state, meta, owner)) is None:
        return
    queue = state.engine.queues.get(uid)
    if queue is None or not uid:
        state.engine.effects.reply(meta, owner.request_id, Rejection.NO_QUEUE)
    elif (meta.origin, number) in state.engine.consumers.by_key:
        state.engine.effects.reply(meta, owner.request_id, Rejection.DUPLICATE)
    elif queue.consumers.has_exclusive():
        state.engine.effects.reply(meta, owner.request_id, Rejection.EXCLUSIVE_USE)
    else:
        deliveries.detach(state.engine, session, 0, meta.ts)
        if session.queue_uid != uid:
            lifecycle.expire_queue(state, session)
            session.queue_uid = uid
        state.engine.effects.reply(meta, owner.request_id, session.first_new_id)
        deliveries.attach(state.engine, session, queue, number, min(window, UNLIMITED_WINDOW))
        state.engine.follow_up(queue)


def end_connection(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    owner, has_will, expiry_s, first_unsent, heard_ts = commands.decode_end_connection(data, body, end)
    if (session := _owned_session(state, meta, owner)) is not None:
        session.expiry_s = expiry_s
        if not has_will:
            session.will = b""
        lifecycle.disconnect(state, session, meta.ts, first_unsent=first_unsent, heard_ts=heard_ts)
        state.engine.effects.reply(meta, owner.request_id)


def pin_qos(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    owner, pinned_qos, removed_qos = commands.decode_pin_qos(data, body, end)
    if (session := _owned_session(state, meta, owner)) is not None:
        session.pinned_qos, session.removed_qos = pinned_qos or None, removed_qos
        state.engine.effects.reply(meta, owner.request_id)


def delete_session(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, vhost, client_id = commands.decode_client(data, body, end)
    session = state.sessions.find(vhost, client_id)
    if session is not None:
        _disown_or_end(state, session, meta.ts, is_kept=False, is_deleted=True)
    state.engine.effects.reply(meta, request_id, int(session is not None))


def drop_vhost(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> Steps[None]:
    vhost = decode_u64(data, body, end)
    sessions, retained = state.sessions, state.retained
    for uid in nsmallest(
        VHOST_DROP_BATCH_MAX, [each.uid for each in sessions.by_vhost.get(vhost, {}).values()]
    ):
        session = sessions.by_uid[uid]
        session.will, session.will_ts = b"", 0
        _disown_or_end(state, session, meta.ts, is_kept=False, is_deleted=True)
        state.engine.unsaved_runs += 1
        yield
    if vhost in retained.by_vhost:
        state.engine.unsaved_runs += retained.delete_first(vhost, VHOST_DROP_BATCH_MAX)


def expire_queue(state: MqttState, _meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    queue = state.engine.queues.get(decode_u64(data, body, end))
    if queue is not None and not queue.consumers.attached_count:
        state.engine.expire_queue(queue)


def take_eviction_turn(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    version = state.engine.version
    if version >= Behaviour.RELEASE_1_4 and end - body == U64_PAIR.size:
        request_id, holder = decode_u64_pair(data, body, end)
    else:
        request_id, holder = decode_u64(data, body, end), meta.origin
    has_turn = version >= Behaviour.RELEASE_1_3 and state.evictions.take_turn(holder, meta.ts)
    state.engine.effects.reply(meta, request_id, int(has_turn))


def evict(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    engine = state.engine
    request_id, session_uid, uid, is_stalled = commands.decode_evict(
        data, body, end, takes_stalls=engine.version >= Behaviour.RELEASE_1_4
    )
    session, queue = state.sessions.by_uid.get(session_uid), engine.queues.get(uid)
    is_consumed = queue is not None and queue.consumers.attached_count > 0
    if not session_uid:
        may_end = queue is not None and not is_consumed
    elif session is None or session.queue_uid != uid:
        may_end = False
    else:
        is_away = not (session.node or is_consumed)
        may_end = is_away or is_stalled or (queue is not None and is_far_behind(queue))
    if engine.version < Behaviour.RELEASE_1_3 or not may_end:
        engine.effects.reply(meta, request_id, 0)
        return
    if queue is not None:
        engine.evicted_bytes += queue.stored_bytes + RECORD_OVERHEAD_BYTES * queue.ready_count
    if session is not None:
        state.evictions.note_session(session.vhost, session.client_id, meta.ts)
        _disown_or_end(state, session, meta.ts, is_kept=False, is_deleted=True)
    elif queue is not None:
        state.evictions.note_queue(meta.ts)
        engine.expire_queue(queue)
    engine.effects.reply(meta, request_id, 1)


# --- QoS 2 ---


def receive_qos2(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    owner, first_number, packet_ids = commands.decode_receive_qos2(data, body, end)
    if (session := _owned_session(state, meta, owner)) is not None:
        session.received = received = session.received or {}
        for number, packet_id in enumerate(packet_ids, first_number):
            received[packet_id] = number
        session.next_number = max(session.next_number, first_number + len(packet_ids))
        state.engine.effects.reply(meta, owner.request_id)


def forget_received(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    owner, packet_ids = commands.decode_forget_released(data, body, end)
    if (session := _owned_session(state, meta, owner)) is not None:
        if session.received:
            for packet_id in packet_ids:
                session.received.pop(packet_id, None)
        session.received = session.received or None
        state.engine.effects.reply(meta, owner.request_id)


def release_qos2(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    owner, packet_ids, settled = commands.decode_release_qos2(data, body, end)
    if (session := _owned_session(state, meta, owner)) is not None:
        session.released = session.released or {}
        session.released.update(dict.fromkeys(packet_ids))
        state.engine.effects.reply(meta, owner.request_id)
        number, ranges = decode_settle(data, settled, end)
        if session.stale_ids is not None:
            deliveries.clear_stale_ids_on_pubrec(session, number, ranges)
        acks.settle_at_once(state.engine, (meta.origin, number), ranges)


def forget_released(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    owner, packet_ids = commands.decode_forget_released(data, body, end)
    if (
        session := _owned_session(state, meta, owner._replace(request_id=0))
    ) is not None and session.released:
        for packet_id in packet_ids:
            session.released.pop(packet_id, None)
        session.released = session.released or None


def free_stale_ids(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    owner, first = commands.decode_free_stale_ids(data, body, end)
    if (session := _owned_session(state, meta, owner)) is None:
        return
    if (stale := session.stale_ids) is not None and first <= stale.first:
        session.stale_ids = stale._replace(attempts=stale.attempts + 1)
    elif stale is not None:
        session.stale_ids = StaleIds(first, stale.end) if first < stale.end else None
    state.engine.effects.reply(meta, owner.request_id)


# --- wills ---


def await_will(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, vhost, client_id = commands.decode_client(data, body, end)
    if request_id and (vhost, client_id) in state.wills.pending:
        state.wills.wait((vhost, client_id), (meta.origin, request_id))
    else:
        state.engine.effects.reply(meta, request_id)


def wills_done(state: MqttState, _meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    if end - body == U64_PAIR.size and state.engine.version >= Behaviour.RELEASE_1_2:
        first, last = decode_u64_pair(data, body, end)
    else:
        first, last = 0, decode_u64(data, body, end)
    for node, request_id in state.wills.remove(first_number=first, last_number=last):
        state.engine.effects.add(node, Reply(request_id, None))


# --- retained messages ---


def store_retained(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    request_id, vhost, count_max, bytes_max, source, number, items, date = commands.decode_store_retained(
        data, body, end
    )
    store, refused = state.retained, []
    if state.engine.version < Behaviour.RELEASE_1_3:
        date = UNDATED
    is_late = source > 0 and any(_has_newer(store.get(vhost, item.topic), date, meta.ts) for item in items)
    if source and number <= store.sources.get(source, 0):
        items = []
    elif source:
        store.sources[source] = number
    if is_late:
        state.engine.effects.reply(meta, request_id, Rejection.TAKEN_OVER)
        return
    for position, (topic, record, expires_ms) in enumerate(items):
        if not record or 0 < expires_ms <= meta.ts:
            store.delete(vhost, topic)
        elif store.has_room(vhost, topic, record, count_max=count_max, bytes_max=bytes_max):
            store.put(vhost, topic, RetainedMessage(record, expires_ms, date))
        else:
            refused.append((position, position))
    state.engine.effects.reply(
        meta, request_id, Overflowed(tuple(merge_ranges(refused))) if refused else None
    )


def _has_newer(stored: RetainedMessage | None, will: Date, now: int) -> bool:
    if stored is None or will == UNDATED or 0 < stored.expires_ms <= now:
        return False
    return stored.date.is_newer_than(will)


def hand_over_to_member(state: MqttState, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    """Keeps a shared subscription's deliveries at QoS 2 with the member that has got them (MQTT 5, 4.8.2)."""
    target, number, ranges = commands.decode_move_to_member(data, body, end)
    engine = state.engine
    indexed = engine.consumers.by_key.get((meta.origin, number))
    if indexed is None:
        return
    consumer, queue = indexed
    if target:
        queue.send(engine.release(consumer, queue, ranges), DeathReason.HANDED_OVER, target, meta.ts)
        serve_or_remove(engine, consumer, queue)
        engine.follow_up(queue)
    elif engine.version >= Behaviour.RELEASE_1_2 and queue.kind.HAS_COMPETING_CONSUMERS:
        for first, last in range_pairs(ranges):
            _mark_last_attempts(consumer, first, last)
        queue.consumers.dirty[consumer.key] = None
        engine.dirty.touch(queue.uid)


def _mark_last_attempts(consumer: Consumer, first: int, last: int) -> None:
    for number, chunk in consumer.chunks.items():
        if first >> HELD_SHIFT <= number <= last >> HELD_SHIFT:
            chunk[:] = [part for held in chunk for part in _marked_parts(held, first, last)]
            consumer.dirty_chunks[number] = None


def _marked_parts(held: HeldRun, first: int, last: int) -> list[HeldRun]:
    """Cut a run at both ends of the ids `first..last`, and mark the part between them."""
    first_id, run = held
    start, stop = max(first - first_id, 0), min(last + 1 - first_id, run[COUNT])
    if start >= stop:
        return [held]
    parts = [
        (first_id, first_part(run, start)),
        (first_id + start, as_last_attempt(last_part(first_part(run, stop), start))),
        (first_id + stop, last_part(run, stop)),
    ]
    return [each for each in parts if each[1][COUNT]]


HANDLERS: dict[int, Callable[[MqttState, ApplyContext, bytes, int, int], Steps[None] | None]] = {
    CommandKind.OPEN_SESSION: open_session,
    CommandKind.ATTACH_SESSION: attach_session,
    CommandKind.END_CONNECTION: end_connection,
    CommandKind.PIN_QOS: pin_qos,
    CommandKind.DELETE_SESSION: delete_session,
    CommandKind.LIST_SESSIONS: queries.list_sessions,
    CommandKind.RECEIVE_QOS2: receive_qos2,
    CommandKind.FORGET_RECEIVED: forget_received,
    CommandKind.RELEASE_QOS2: release_qos2,
    CommandKind.FORGET_RELEASED: forget_released,
    CommandKind.FREE_STALE_IDS: free_stale_ids,
    CommandKind.AWAIT_WILL: await_will,
    CommandKind.WILLS_DONE: wills_done,
    CommandKind.STORE_RETAINED: store_retained,
    CommandKind.STORE_DATED_RETAINED: store_retained,
    CommandKind.READ_RETAINED: queries.read_retained,
    CommandKind.LIST_TOPICS: queries.list_topics,
    CommandKind.DROP_VHOST: drop_vhost,
    CommandKind.EXPIRE_QUEUE: expire_queue,
    CommandKind.TAKE_EVICTION_TURN: take_eviction_turn,
    CommandKind.EVICT: evict,
    CommandKind.HAND_OVER: hand_over_to_member,
}
