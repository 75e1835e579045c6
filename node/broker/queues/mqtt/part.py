"""Joins the MQTT state, its commands and its rows to a part of a shard."""

import struct
import zlib
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import ClassVar

from cluster.replication.state_machine import ApplyContext, Row
from cluster.replication.steps import Steps
from node.broker.queues.absence import Outage
from node.broker.queues.commands import CommandKind
from node.broker.queues.commands.publishing import RecordFinder
from node.broker.queues.engine import Engine
from node.broker.queues.mqtt import commands, lifecycle, rows
from node.broker.queues.mqtt.handlers import HANDLERS
from node.broker.queues.mqtt.retained import RetainedStore
from node.broker.queues.mqtt.rows import session_head
from node.broker.queues.mqtt.sessions import Session
from node.broker.queues.mqtt.state import MqttState
from node.broker.queues.part import Handler, ShardPart, StoredRows
from node.broker.queues.state.queue import TIME_MAX
from node.broker.version import Behaviour
from node.sizes import Holder, Sizes

FIRST_ENTITY = 1 << 61
"""Above the uids of all queues. The entity of a session is this plus its uid."""


class MqttPart(ShardPart):
    SINCE = Behaviour.RELEASE_0_4
    KEY_PREFIXES = rows.PREFIX
    RECORD_FINDERS: ClassVar[Mapping[int, RecordFinder]] = {
        CommandKind.OPEN_SESSION: commands.wills_in,
        CommandKind.STORE_RETAINED: commands.retained_in,
        CommandKind.STORE_DATED_RETAINED: commands.retained_in,
    }

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        self.state: MqttState = MqttState(engine)
        self._loaded_retained = RetainedStore()  # for the next `restore`

    def handlers(self) -> Mapping[int, Handler]:
        return {kind: partial(self._apply, handler) for kind, handler in HANDLERS.items()}

    def _apply(
        self, handler: Callable[..., Steps[None] | None], meta: ApplyContext, data: bytes, body: int, end: int
    ) -> Steps[None] | None:
        if steps := handler(self.state, meta, data, body, end):
            return self._finish(steps, meta.ts)
        self._refresh_timers_and_flags(meta.ts)
        return None

    def _finish(self, steps: Steps[None], now: int) -> Steps[None]:
        yield from steps
        self._refresh_timers_and_flags(now)

    def take_rows(self, _version: int, *, full: bool) -> list[Row]:
        return rows.take_rows(self.state, full=full)

    def all_rows_by_step(self, _version: int) -> Iterator[list[Row]]:
        return rows.all_rows_by_step(self.state)

    def take_early_rows(self, _version: int) -> list[Row]:
        return rows.take_early_rows(self.state)

    def row_collector(self, stored: StoredRows) -> Callable[[tuple[bytes, bytes]], None]:
        retained = self._loaded_retained = RetainedStore()

        def collect(row: tuple[bytes, bytes]) -> None:
            if not rows.load_retained(retained, *row):
                stored.append(row)

        return collect

    def restore(self, _version: int, stored: StoredRows) -> Steps[None]:
        self.state = MqttState(self._engine)
        self.state.retained, self._loaded_retained = self._loaded_retained, RetainedStore()
        yield from rows.restore(self.state, stored)
        self._refresh_timers_and_flags(0)

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        return _checksums(self.state, start, size)

    def fire_timers(self, now: int) -> Steps[None]:
        yield from lifecycle.fire_timers(self.state, now)
        self._refresh_timers_and_flags(now)

    def origin_gone(self, node: int, now: int) -> Steps[None]:
        if (yield from lifecycle.origin_gone(self.state, node, now)):
            yield from self.fire_timers(now)

    def skip_outage(self, outage: Outage) -> Steps[None]:
        yield from lifecycle.skip_outage(self.state, outage)
        self._refresh_timers_and_flags(outage.end_ts)

    def rolled_back(self, _now: int) -> None:
        lifecycle.rolled_back(self.state)

    def drop_sources(self) -> None:
        self.state.retained.sources.clear()

    def count_memory(self, sizes: Sizes) -> None:
        sizes.measure(Holder.SUBSCRIBERS, self.state)

    def _refresh_timers_and_flags(self, now: int) -> None:
        state = self.state
        sessions, retained = state.sessions, state.retained
        sessions.timers.trim(len(sessions.by_uid))
        retained.timers.trim(retained.count, retained.size_bytes)
        self.is_unfinished = sessions.timers.has_due(now) or retained.timers.has_due(now)
        self.due_ts = min(sessions.timers.next_ts, retained.timers.next_ts)
        self.awaits_clients = sessions.timers.next_ts < TIME_MAX
        self.has_leader_tasks = self.is_unfinished or bool(state.wills.due)
        self.is_serving = self._engine.effects.local_node in sessions.by_node


def _checksums(state: MqttState, start: int, size: int) -> tuple[dict[int, int], int]:
    """Checksums of the MQTT state. Each session is an entity, and one more covers the wills and retained messages.

    Make checksums of at most `size` entities, from `start` on; see `StateMachine.checksums`.
    """
    sessions = state.sessions.by_uid
    if not (state.last_session_uid or state.retained.count or state.retained.sources):
        return {}, 0
    uids = [0, *sessions]
    first = bisect_left(uids, start - FIRST_ENTITY)
    by_entity = {
        FIRST_ENTITY + uid: _checksum_session(sessions[uid]) if uid else _checksum_other_state(state)
        for uid in uids[first : first + size]
    }
    return by_entity, FIRST_ENTITY + uids[first + size] if first + size < len(uids) else 0


def _checksum_session(session: Session) -> int:
    parts = (session.will, session.received, session.released, session.pinned_qos)
    sizes = struct.pack(">IIII", *[len(part or ()) for part in parts])
    names = f"{session.client_id}\0{session.user}".encode("utf-8", "surrogateescape")
    return zlib.crc32(session_head(session) + sizes + names, session.is_external)


def _checksum_other_state(state: MqttState) -> int:
    wills, retained = state.wills, state.retained
    numbers = [state.last_session_uid, wills.last_number, len(wills.due), len(wills.waiters), retained.digest]
    numbers += [number for source in sorted(retained.sources.items()) for number in source]
    return zlib.crc32(struct.pack(f">{len(numbers)}Q", *numbers) + (rows.encode_evictions(state) or b""))
