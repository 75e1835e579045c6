"""Applies the commands that read MQTT state. They change nothing, so only a replica that must reply does the work."""

from collections.abc import Iterator
from heapq import nsmallest
from itertools import islice

from cluster.replication.state_machine import Meta
from node.broker.queues.commands import mqtt, pages
from node.broker.queues.commands.mqtt import Position
from node.broker.queues.commands.pages import SessionInfo, TopicInfo
from node.broker.queues.engine import Engine
from node.broker.queues.mqtt.retained import RetainedMessage, RetainedTopics
from node.broker.queues.mqtt.sessions import Session
from node.broker.topics.topic_tree import TopicTree

PAGE_ITEMS_MAX = 1000
PAGE_BYTES_MAX = 1 << 20
"""The last item of a page may exceed it."""
PAGE_STEPS_MAX = 4000
"""Filters and nodes of the topic tree that one page of retained messages visits, also if none matches."""


def read_retained(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, vhost, filters, position = mqtt.decode_read_retained(data, body, end)
    if not engine.effects.is_awaited(meta, request_id):
        return
    found: dict[int, list[bytes]] = {}
    count = size_bytes = 0
    following: Position | None = None
    for steps, (reached, message) in enumerate(_scan(_tree(engine, vhost), filters, position)):
        if count >= PAGE_ITEMS_MAX or size_bytes >= PAGE_BYTES_MAX or steps >= PAGE_STEPS_MAX:
            following = position
            break
        position = reached
        if message is not None and not 0 < message.expires_ms <= meta.ts:
            found.setdefault(reached[0], []).append(message.record)
            count += 1
            size_bytes += len(message.record)
    matches = [(index, len(records), b"".join(records)) for index, records in found.items()]
    engine.effects.reply(meta, request_id, pages.encode_retained_page(matches, following))


def _scan(
    tree: TopicTree[RetainedMessage], filters: list[str], start: Position
) -> Iterator[tuple[Position, RetainedMessage | None]]:
    """Yield each step: the position after it, and what it has found."""
    first, after = start
    for index in range(first, len(filters)):
        if index > first:
            after = ""
            yield (index, after), None
        for topic, message in tree.scan(filters[index], after):
            yield (index, topic), message


def list_topics(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, vhost, prefix, after, count = mqtt.decode_list_topics(data, body, end)
    if not engine.effects.is_awaited(meta, request_id):
        return
    page = bytearray()
    for number, (level, message, below) in enumerate(_tree(engine, vhost).children(prefix, after), 1):
        record, expires_ms = message or (b"", 0)
        page += pages.encode_topic(TopicInfo(level, below, len(record), expires_ms))
        # To resume after the empty level would mean to start again.
        if level and (number >= min(count, PAGE_ITEMS_MAX) or len(page) >= PAGE_BYTES_MAX):
            break
    engine.effects.reply(meta, request_id, bytes(page))


def _tree(engine: Engine, vhost: int) -> TopicTree[RetainedMessage]:
    return (engine.mqtt.retained.by_vhost.get(vhost) or RetainedTopics()).tree


def list_sessions(engine: Engine, meta: Meta, data: bytes, body: int, end: int) -> None:
    request_id, vhost, count, is_exact, named = mqtt.decode_list_sessions(data, body, end)
    if not engine.effects.is_awaited(meta, request_id):
        return
    by_vhost = engine.mqtt.sessions.by_vhost
    tables = [by_vhost.get(vhost, {})] if vhost else [by_vhost[uid] for uid in sorted(by_vhost)]
    found: dict[str, list[Session]] = {}
    for table in tables:
        later = (client_id for client_id in table if client_id > named)
        for client_id in [named] if is_exact else nsmallest(min(count, PAGE_ITEMS_MAX), later):
            if client_id in table:
                found.setdefault(client_id, []).append(table[client_id])
    page = bytearray()
    for client_id in islice(sorted(found), min(count, PAGE_ITEMS_MAX)):
        page += b"".join([pages.encode_session(_info(session)) for session in found[client_id]])
        if len(page) >= PAGE_BYTES_MAX:
            break
    engine.effects.reply(meta, request_id, bytes(page))


def _info(session: Session) -> SessionInfo:
    return SessionInfo(
        session.client_id,
        session.user,
        session.uid,
        session.vhost,
        session.node,
        session.connection,
        session.expiry_s,
        session.ends_ts,
        session.queue_uid,
        bool(session.will),
        len(session.received or ()),
        len(session.released or ()),
    )
