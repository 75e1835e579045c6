"""Checksums of the MQTT state. Each session is an entity, and one more covers the wills and retained messages."""

import struct
import zlib
from bisect import bisect_left

from node.broker.queues.mqtt.rows import session_head
from node.broker.queues.mqtt.sessions import Session
from node.broker.queues.mqtt.state import MqttState

FIRST_ENTITY = 1 << 61
"""Above the uids of all queues. The entity of a session is this plus its uid."""


def checksums(state: MqttState, start: int, size: int) -> tuple[dict[int, int], int]:
    """Make checksums of at most `size` entities, from `start` on; see `StateMachine.checksums`."""
    sessions = state.sessions.by_uid
    if not (state.last_session_uid or state.retained.count or state.retained.sources):
        return {}, 0
    uids = [0, *sessions]
    first = bisect_left(uids, start - FIRST_ENTITY)
    by_entity = {
        FIRST_ENTITY + uid: _of_session(sessions[uid]) if uid else _checksum_other_state(state)
        for uid in uids[first : first + size]
    }
    return by_entity, FIRST_ENTITY + uids[first + size] if first + size < len(uids) else 0


def _of_session(session: Session) -> int:
    parts = (session.will, session.received, session.released, session.pinned_qos)
    sizes = struct.pack(">IIII", *[len(part or ()) for part in parts])
    names = f"{session.client_id}\0{session.user}".encode("utf-8", "surrogateescape")
    return zlib.crc32(session_head(session) + sizes + names, session.is_external)


def _checksum_other_state(state: MqttState) -> int:
    wills, retained = state.wills, state.retained
    numbers = [state.last_session_uid, wills.last_number, len(wills.due), len(wills.waiters), retained.digest]
    numbers += [number for source in sorted(retained.sources.items()) for number in source]
    return zlib.crc32(struct.pack(f">{len(numbers)}Q", *numbers))
