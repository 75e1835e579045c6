"""The first part of a shard: the commands and the rows of its queues."""

from collections.abc import Callable, Mapping
from functools import partial

from cluster.replication.state_machine import ApplyContext, Row
from cluster.replication.steps import Steps
from node.broker.queues import checksums
from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.checkpoint.layout import OVERFLOW_KEY
from node.broker.queues.commands import CommandKind
from node.broker.queues.commands.special_ids import AUDIT_UIDS
from node.broker.queues.engine import Engine
from node.broker.queues.handlers import (
    acks,
    admin,
    consuming,
    gets,
    internal,
    link_consumers,
    publishing,
    transactions,
)
from node.broker.queues.kinds import kind_for
from node.broker.queues.part import Handler, ShardPart, StoredRows
from node.broker.queues.replay import handlers as replay
from node.broker.queues.sizes import count_queue_memory
from node.broker.queues.streams import handlers as streams
from node.broker.queues.streams.kind import stream_of
from node.broker.version import Behaviour
from node.sizes import Holder, Sizes

_OVERFLOW_PREFIX = b"Z"

HANDLERS: Mapping[int, Callable[[Engine, ApplyContext, bytes, int, int], Steps[None] | None]] = {
    CommandKind.ENQUEUE: publishing.enqueue,
    CommandKind.ENQUEUE_WITH: publishing.enqueue,
    CommandKind.ENQUEUE_COLUMNS: publishing.enqueue,
    CommandKind.ENQUEUE_NAMED: publishing.enqueue,
    CommandKind.ENQUEUE_COPIED: internal.tick,  # it stands only within another command
    CommandKind.TRACE: publishing.trace,
    CommandKind.ATTACH: consuming.attach,
    CommandKind.ATTACH_LINK: link_consumers.attach_link,
    CommandKind.RELEASE_LINK: link_consumers.release_link,
    CommandKind.VOUCH: consuming.confirm_liveness,
    CommandKind.DETACH: consuming.detach,
    CommandKind.RESIZE: consuming.resize_window,
    CommandKind.SET_READ_AHEAD: consuming.set_read_ahead,
    CommandKind.CLOSE_SESSION: consuming.close_session,
    CommandKind.SETTLE: acks.settle,
    CommandKind.SETTLE_MANY: acks.settle_many,
    CommandKind.REQUEUE: acks.requeue,
    CommandKind.DISCARD: acks.discard,
    CommandKind.DROP: acks.drop,
    CommandKind.PREPARE: transactions.prepare,
    CommandKind.UNLESS_REFUSED: transactions.unless_refused,
    CommandKind.GET: gets.get_one,
    CommandKind.GET_SOME: gets.get_some,
    CommandKind.CREATE_QUEUE: admin.create_queue,
    CommandKind.CHANGE_QUEUE: admin.change_queue,
    CommandKind.BACKFILL: admin.backfill,
    CommandKind.DELETE_QUEUE: admin.delete_queue,
    CommandKind.PURGE: admin.purge,
    CommandKind.FORGET: admin.forget_client_state,
    CommandKind.PAUSE: admin.pause,
    CommandKind.MESSAGE_OP: admin.message_op,
    CommandKind.TICK: internal.tick,
    CommandKind.SYNC_POINT: internal.sync_point,
    CommandKind.DEAD_LETTERS_DONE: internal.dead_letters_done,
    CommandKind.DROP_OUTBOX: internal.drop_outbox,
    CommandKind.DROP_SOURCE: internal.drop_source,
    CommandKind.PROBE: admin.probe,
    CommandKind.ANSWER: internal.tick,  # only transient groups act on it
    CommandKind.ANNOUNCE: internal.announce,
    CommandKind.ATTACH_READER: streams.attach_reader,
    CommandKind.TRUNCATE: streams.truncate,
    CommandKind.STORE_OFFSET: streams.store_offset,
    CommandKind.DELETE_OFFSET: streams.delete_offset,
    CommandKind.DECLARE_PUBLISHER: streams.declare_publisher,
    CommandKind.STORE_LAST_OFFSET: streams.store_last_offset,
    CommandKind.QUERY_STREAM: streams.query_stream,
    CommandKind.ANSWER_TURN: streams.answer_activation,
    CommandKind.MERGE: streams.merge,
    CommandKind.START_REPLAY: replay.start_replay,
    CommandKind.CANCEL_REPLAY: replay.cancel_replay,
    CommandKind.DROP_HISTORY: replay.drop_history,
}


class QueuePart(ShardPart):
    """Its state is the engine, whose timers and unfinished work the machine reads without this class."""

    KEY_PREFIXES = b"0QX" + _OVERFLOW_PREFIX

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        self.state = engine
        self._saved_overflow_origins: set[int] = set()

    def handlers(self) -> Mapping[int, Handler]:
        return {kind: partial(handler, self._engine) for kind, handler in HANDLERS.items()}

    def take_rows(self, version: int, *, full: bool) -> list[Row]:
        engine, is_new_format = self._engine, version >= Behaviour.RELEASE_0_4
        take = engine.dirty.all_rows if full else engine.dirty.changed_rows
        rows: list[Row] = [*take(engine.stored, engine.expired, version)]
        if is_new_format:
            origins = engine.effects.unreported_overflows
            nodes = sorted(origins if full else origins ^ self._saved_overflow_origins)
            rows += [
                (OVERFLOW_KEY.pack(_OVERFLOW_PREFIX, node), b"" if node in origins else None)
                for node in nodes
            ]
            self._saved_overflow_origins = set(origins)
        return rows

    def take_early_rows(self, version: int) -> list[Row]:
        return self._engine.dirty.early_rows(self._engine.stored, version)

    def restore(self, version: int, rows: StoredRows) -> Steps[None]:
        engine = self._engine
        origins = {key for key, _ in rows if key[:1] == _OVERFLOW_PREFIX and len(key) == OVERFLOW_KEY.size}
        rows[:] = [row for row in rows if row[0] not in origins]
        dirty = machine_rows.DirtyQueues(is_started=bool(rows))
        dirty.take_orphan_rows(rows)
        yield
        stored = yield from machine_rows.restore(rows, kind_for, in_blocks=version >= Behaviour.RELEASE_0_4)
        yield from engine.load(*stored)
        engine.dirty = dirty
        self._saved_overflow_origins = {OVERFLOW_KEY.unpack(key)[1] for key in origins}
        engine.effects.unreported_overflows = set(self._saved_overflow_origins)

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        return checksums.checksums(self._engine.stored, self._engine.expired, start, size)

    def origin_gone(self, node: int, now: int) -> Steps[None]:
        engine = self._engine
        sessions = sorted(key for key in engine.consumers.by_session if key[0] == node)
        yield from consuming.end_sessions(engine, sessions, now, failed=False)
        engine.effects.unreported_overflows.discard(node)

    def rolled_back(self, now: int) -> None:
        for uid, queue in self._engine.stored.items():
            if uid not in AUDIT_UIDS and (stream := stream_of(queue)) is not None:
                stream.skip_lost_offsets(now, queue.settings.initial_offset)
                self._engine.dirty.touch(uid)

    def drop_sources(self) -> None:
        internal.drop_all_sources(self._engine)
        internal.forget_forwarded_ids(self._engine)

    def count_memory(self, sizes: Sizes) -> None:
        sizes.count_each(self._engine.queues.values(), count_queue_memory)
        sizes.count_each(self._engine.sealed.values(), count_queue_memory)
        sizes.count_each(self._engine.ended.values(), count_queue_memory)
        sizes.measure(Holder.QUEUES, self._engine, self._saved_overflow_origins)
