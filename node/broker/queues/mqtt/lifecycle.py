"""What happens to a session when its connection ends, and as time passes."""

from node.broker.effects import TakenOver
from node.broker.queues.commands.mqtt import NEVER_EXPIRES_S
from node.broker.queues.engine import Engine
from node.broker.queues.mqtt import deliveries
from node.broker.queues.mqtt.sessions import Session
from node.broker.queues.state.queue import Queue

FIRED_TIMERS_MAX = 1024
"""Most timers of sessions, and of retained messages, that fire at a time. The rest waits for the next entry."""


def disconnect(engine: Engine, session: Session, now: int, *, first_unsent: int = 0) -> None:
    """End the connection of a session. Its will and its end may be due at once."""
    queue = _leave(engine, session, now, first_unsent)
    if queue is not None:
        engine.follow_up(queue)
    catch_up(engine, session, now)


def evict(engine: Engine, session: Session, now: int, *, is_deleted: bool) -> None:
    """Take a session from its owner, if it has one."""
    if session.node:
        engine.effects.add(session.node, TakenOver(session.connection, is_deleted))
        disconnect(engine, session, now)


def origin_gone(engine: Engine, node: int, now: int) -> None:
    """End all connections of a node. Wills and ends are left to the timers, because there may be very many."""
    mqtt = engine.mqtt
    mqtt.wills.drop_waiters(node)
    owned = mqtt.sessions.by_node.get(node)
    if not owned:
        return
    for uid in sorted(owned):
        session = owned[uid]
        queue = _leave(engine, session, now, 0)
        # Other consumers of the queue may be of the same node, and must not get a message before they end.
        if queue is not None and queue.is_timed:
            engine.timers.changed[queue.uid] = None
        if queue is not None and queue.ready_count and queue.consumers.with_credit:
            engine.unfinished[queue.uid] = None
        elif queue is not None:
            engine.unfinished.pop(queue.uid, None)
        mqtt.sessions.touch(session)
    fire_timers(engine, now)


def _leave(engine: Engine, session: Session, now: int, first_unsent: int) -> Queue | None:
    queue = deliveries.detach(engine, session, first_unsent, now) if session.queue_uid else None
    engine.mqtt.sessions.disown(session)
    expiry_s = session.expiry_s
    if expiry_s != NEVER_EXPIRES_S:
        session.ends_ts = max(now + 1000 * expiry_s, 1)
    if session.will:
        session.will_ts = max(now + 1000 * min(session.will_delay_s, expiry_s), 1)
    return queue


def fire_timers(engine: Engine, now: int) -> None:
    sessions, retained = engine.mqtt.sessions, engine.mqtt.retained
    for _ in range(FIRED_TIMERS_MAX):
        if (uid := sessions.deadlines.pop_due(now)) is None:
            break
        catch_up(engine, sessions.by_uid[uid], now)
        engine.unsaved_runs += 1
    for _ in range(FIRED_TIMERS_MAX):
        if (key := retained.deadlines.pop_due(now)) is None:
            break
        retained.delete(*key)
        engine.unsaved_runs += 1
    engine.mqtt.refresh(now)


def catch_up(engine: Engine, session: Session, now: int) -> None:
    """Do what is due for a session without an owner. Its timer may still wait behind many others."""
    if 0 < session.ends_ts <= now:
        end(engine, session)
        return
    if 0 < session.will_ts <= now:
        _send_will(engine, session)
    engine.mqtt.sessions.touch(session)


def end(engine: Engine, session: Session) -> None:
    """End a session without an owner, and its queue. A will need not wait for its delay any longer."""
    if session.will:
        _send_will(engine, session)
    expire_queue(engine, session)
    engine.mqtt.sessions.remove(session)


def expire_queue(engine: Engine, session: Session) -> None:
    if session.queue_uid and (queue := engine.queues.get(session.queue_uid)) is not None:
        engine.expire_queue(queue)


def _send_will(engine: Engine, session: Session) -> None:
    engine.mqtt.wills.append(session.vhost, session.client_id, session.will)
    session.will, session.will_ts = b"", 0
