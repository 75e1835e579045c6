"""The first part of a shard: the commands and the rows of its queues."""

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from cluster.replication.state_machine import ApplyContext, Row
from cluster.replication.steps import Steps
from node.broker.queues import checksums
from node.broker.queues.absence import Outage, postpone_timers
from node.broker.queues.checkpoint import duplicates, machine_rows
from node.broker.queues.checkpoint.layout import OVERFLOW_KEY
from node.broker.queues.commands import CommandKind
from node.broker.queues.commands.admin import decode_create_queue
from node.broker.queues.commands.framing import U64
from node.broker.queues.commands.special_ids import AUDIT_UIDS
from node.broker.queues.engine import Engine
from node.broker.queues.handlers import (
    acks,
    admin,
    consuming,
    gets,
    internal,
    link_consumers,
    numbered,
    publishing,
    transactions,
    waiting_letters,
)
from node.broker.queues.kinds import kind_for
from node.broker.queues.part import Handler, ShardPart, StoredRows
from node.broker.queues.replay import handlers as replay
from node.broker.queues.sizes import count_queue_memory
from node.broker.queues.state.id_pool import PAGE_KEY_PREFIX
from node.broker.queues.state.queue import Queue
from node.broker.queues.streams import handlers as streams
from node.broker.queues.streams.kind import stream_of
from node.broker.version import Behaviour
from node.sizes import Holder, Sizes

LOST_STREAMS_RETURN_MS = 7 * 24 * 3_600_000
"""For so long after a rollback, a new stream may be one that was lost whole, and whose offsets readers remember."""

_OVERFLOW_PREFIX = b"Z"
_ROLLBACK_KEY = b"R"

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
    CommandKind.SKIP_NUMBERS: numbered.skip_numbers,
    CommandKind.VOUCH: consuming.confirm_liveness,
    CommandKind.DETACH: consuming.detach,
    CommandKind.RESIZE: consuming.resize_window,
    CommandKind.SET_READ_AHEAD: consuming.set_read_ahead,
    CommandKind.REPORT_UNSENT: consuming.report_unsent,
    CommandKind.CLOSE_SESSION: consuming.close_session,
    CommandKind.SETTLE: acks.settle,
    CommandKind.SETTLE_MANY: acks.settle_many,
    CommandKind.REQUEUE: acks.requeue,
    CommandKind.DISCARD: acks.discard,
    CommandKind.DROP: acks.drop,
    CommandKind.AWAIT_ACKS: acks.await_acks,
    CommandKind.PREPARE: transactions.prepare,
    CommandKind.UNLESS_REFUSED: transactions.unless_refused,
    CommandKind.GET: gets.get_one,
    CommandKind.GET_SOME: gets.get_some,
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
    CommandKind.SET_ASIDE_DEAD_LETTERS: waiting_letters.set_aside,
    CommandKind.DEAD_LETTERS_RETRIED: waiting_letters.retried,
    CommandKind.RELEASE_DEAD_LETTERS: waiting_letters.release,
    CommandKind.DROP_UNROUTABLE_LETTERS: waiting_letters.drop_unroutable,
    CommandKind.EVICT_LETTERS: waiting_letters.evict,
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

    KEY_PREFIXES = b"0QX" + PAGE_KEY_PREFIX + _OVERFLOW_PREFIX + _ROLLBACK_KEY

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        self.state = engine
        self._saved_overflow_origins: set[int] = set()
        self._rollback_ts = self._saved_rollback_ts = 0  # of the last one; 0: there was none

    def handlers(self) -> Mapping[int, Handler]:
        handlers = {kind: partial(handler, self._engine) for kind, handler in HANDLERS.items()}
        return {**handlers, CommandKind.CREATE_QUEUE: self._create_queue}

    def _create_queue(self, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
        engine, count = self._engine, len(self._engine.queues)
        admin.create_queue(engine, meta, data, body, end)
        if 0 < self._rollback_ts > meta.ts - LOST_STREAMS_RETURN_MS and len(engine.queues) > count:
            self._skip_lost_offsets(engine.queues[decode_create_queue(data, body, end)[1]], meta.ts)

    def take_rows(self, version: int, *, full: bool) -> list[Row]:
        engine = self._engine
        take = engine.dirty.all_rows if full else engine.dirty.changed_rows
        return [*take(engine.stored, engine.expired, version), *self._take_other_rows(version, full=full)]

    def all_rows_by_step(self, version: int) -> Iterator[list[Row]]:
        engine = self._engine
        yield from engine.dirty.all_rows_by_step(engine.stored, engine.expired, version)
        yield self._take_other_rows(version, full=True)

    def _take_other_rows(self, version: int, *, full: bool) -> list[Row]:
        engine = self._engine
        rows = engine.id_pool.take_rows(full=full)
        if version >= Behaviour.RELEASE_0_4:
            origins = engine.effects.unreported_overflows
            nodes = sorted(origins if full else origins ^ self._saved_overflow_origins)
            rows += [
                (OVERFLOW_KEY.pack(_OVERFLOW_PREFIX, node), b"" if node in origins else None)
                for node in nodes
            ]
            self._saved_overflow_origins = set(origins)
        if self._rollback_ts != (0 if full else self._saved_rollback_ts):
            rows.append((_ROLLBACK_KEY, U64.pack(self._rollback_ts)))
            self._saved_rollback_ts = self._rollback_ts
        return rows

    def take_early_rows(self, version: int) -> list[Row]:
        return self._engine.dirty.early_rows(self._engine.stored, version)

    def restore(self, version: int, rows: StoredRows) -> Steps[None]:
        engine = self._engine
        prefixes = (_OVERFLOW_PREFIX, _ROLLBACK_KEY, PAGE_KEY_PREFIX)
        own = {key: value for key, value in rows if key[:1] in prefixes}
        pages = [(key, own.pop(key)) for key in list(own) if key[:1] == PAGE_KEY_PREFIX]
        origins = {key for key in own if len(key) == OVERFLOW_KEY.size}
        rollback_ts = U64.unpack(own[_ROLLBACK_KEY])[0] if _ROLLBACK_KEY in own else 0
        self._rollback_ts = self._saved_rollback_ts = rollback_ts
        rows[:] = [row for row in rows if row[0] not in origins and row[0] != _ROLLBACK_KEY]
        if pages:
            rows[:] = [row for row in rows if row[0][:1] != PAGE_KEY_PREFIX]
        dirty = machine_rows.DirtyQueues(is_started=bool(rows))
        dirty.take_orphan_rows(rows)
        yield
        stored = yield from machine_rows.restore(rows, kind_for, in_blocks=version >= Behaviour.RELEASE_0_4)
        engine.id_pool = yield from duplicates.restore_pool(pages, stored[0].values())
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

    def skip_outage(self, outage: Outage) -> Steps[None]:
        if self._rollback_ts:
            self._rollback_ts = outage.postponed(self._rollback_ts)
        for queue in list(self._engine.queues.values()):
            postpone_timers(self._engine, queue, outage)
            yield

    def rolled_back(self, now: int) -> None:
        self._expect_lost_streams(now)
        for queue in self._engine.stored.values():
            self._skip_lost_offsets(queue, now)

    def _skip_lost_offsets(self, queue: Queue, now: int) -> None:
        if queue.uid not in AUDIT_UIDS and (stream := stream_of(queue)) is not None:
            stream.skip_lost_offsets(now, queue.settings.initial_offset)
            self._engine.dirty.touch(queue.uid)

    def _expect_lost_streams(self, now: int) -> None:
        if self._engine.version >= Behaviour.RELEASE_1_2:
            self._rollback_ts = now

    def drop_sources(self) -> None:
        """A shard that has lost nothing itself may still get a stream whose declaration was lost."""
        self._expect_lost_streams(self._engine.now)
        internal.drop_all_sources(self._engine)
        internal.forget_forwarded_ids(self._engine)

    def count_memory(self, sizes: Sizes) -> None:
        sizes.count_each(self._engine.queues.values(), count_queue_memory)
        sizes.count_each(self._engine.sealed.values(), count_queue_memory)
        sizes.count_each(self._engine.ended.values(), count_queue_memory)
        sizes.measure(Holder.QUEUES, self._engine, self._saved_overflow_origins)
