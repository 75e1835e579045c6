"""The queue machine: the parts of one group (parts.py), as a pure function of the group's log.

A message passes here twice. The command `enqueue` puts its run into queues. If a consumer has credit, the machine
assigns the run at once, and that consumer's node gets the delivery as an effect. Later, `settle` removes the message.

The machine never reads bodies. A message is identified by its log index, command offset and record number, and `live`
lists the entries that must be kept. The commands of each node arrive exactly once and in order.

`apply` never raises on what a client can cause: it replies with a `Rejection`, or ignores the command.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Container, Iterable, Iterator, KeysView, Mapping
from collections.abc import Set as AbstractSet
from functools import partial
from typing import NamedTuple

from cluster.replication.state_machine import ApplyContext, RelayedEffects, Row
from cluster.replication.steps import Steps, finish
from node.broker.effects import MessageCounts, QueueEffect, QueueFlow, QueueState, Rejection
from node.broker.priorities import priority_of_lane
from node.broker.queues.absence import Outage
from node.broker.queues.books_summary import BooksSummary, bytes_of, losses_of, summarize_books
from node.broker.queues.browse import (
    BrowsedRun,
    MessageState,
    Position,
    browse,
    first_waiting,
)
from node.broker.queues.clock import ShardClock, is_resumed_by_entry
from node.broker.queues.commands import CommandKind, MalformedCommand, TraceFlags, framing
from node.broker.queues.commands.forgetting import RememberedState
from node.broker.queues.commands.special_ids import AUDIT_UIDS
from node.broker.queues.consumer_summary import ConsumerSummary, summarize
from node.broker.queues.dedup_summary import DedupSummary
from node.broker.queues.effect_buffer import EffectBuffer, by_queue, new_counts
from node.broker.queues.engine import STEP_TIMERS_MAX, Engine
from node.broker.queues.handlers import admin, gets, reconfigure
from node.broker.queues.handlers.reconfigure import BackfillRequest
from node.broker.queues.handlers.transactions import ConditionFailed
from node.broker.queues.legacy.empty_moves import import_queue
from node.broker.queues.moves.rows import Snapshot, export_rows
from node.broker.queues.moves.states import MoveStates
from node.broker.queues.observer import Observations
from node.broker.queues.ordering.kind import order_of
from node.broker.queues.ordering.summary import BusyKey, OrderSummary, busy_keys, summarize_order
from node.broker.queues.part import Handler, ShardPart, StoredRows
from node.broker.queues.parts import PARTS
from node.broker.queues.replay.summary import HistorySummary, summarize_history
from node.broker.queues.state import packed
from node.broker.queues.state.books import Departure, Exit
from node.broker.queues.state.consumer_set import Pause
from node.broker.queues.state.dead_letter_outbox import DeadLetter
from node.broker.queues.state.dedup import NO_DEDUP_WINDOW
from node.broker.queues.state.history import History
from node.broker.queues.state.queue import TIME_MAX, Queue
from node.broker.queues.state.refcounts import EntryRefCounts, LiveSnapshot
from node.broker.queues.state.runs import COUNT, LOG_INDEX, Run, count_of
from node.broker.queues.state.waiting_letters import WaitingLetters
from node.broker.queues.streams import forgetting
from node.broker.queues.streams.commands import Seek
from node.broker.queues.streams.handlers import facts_of
from node.broker.queues.streams.kind import stream_of
from node.broker.queues.streams.local_reading import LocalSlices, next_slices
from node.broker.queues.streams.overtaking import reference_count
from node.broker.queues.streams.stream import Stream
from node.broker.queues.streams.summary import AttachedReader, attached_readers
from node.broker.queues.validation import are_valid
from node.broker.version import NEWEST, Behaviour

UNSAVED_RUNS_MAX = 65_536
"""Runs that move without a command each keep their old blocks in memory until a checkpoint. So many make one due."""
UNSAVED_CONSUMERS_MAX = 4_096
"""The same for consumers that have left, of which one command can remove thousands."""


class LeaderTasks(NamedTuple):
    """Work for the leader of the group.

    Args:
        expired: queues that ended by auto-delete or x-expires. They are empty and reject every command. The leader
            deletes each from the metadata, and then sends `delete_queue`.
        unfinished: `ASSIGN_SLICES_MAX` has stopped an assignment, or timers are overdue. The leader proposes
            `commands.tick()` to resume. Any other command does so too.
    """

    expired: list[int]
    unfinished: bool


class QueueMachine:
    """Implements `StateMachine`, and answers queries. Only the effects depend on `local_node`.

    Attributes:
        has_leader_tasks: whether `leader_tasks`, a job or a part has any. It is stored, because each turn reads it.
        backfill_pending, with_dead_letters, awaited_targets, to_merge: see `Engine`. The leader has a job for each.
        with_waiting_letters, without_route, holding_publishers: see there, too.
        changes: it grows whenever the state may have changed, so not with a comparison of replicas. Not replicated.
        has_throttled_publishers: publishers of this node are under back-pressure from queues here. Not replicated.
    """

    version: int = NEWEST

    def __init__(self, local_node: int) -> None:
        self._engine = self._new_engine(local_node)
        self._parts = tuple([part(self._engine) for part in PARTS])
        self._handlers: dict[int, tuple[int, Handler]] = {
            kind: (part.SINCE, handler) for part in self._parts for kind, handler in part.handlers().items()
        }
        self._handlers[CommandKind.DROP_ALL_SOURCES] = (0, partial(_drop_all_sources, self._parts))
        self.has_throttled_publishers = False
        self.changes = 0
        self._on_loaded()

    def _new_engine(self, local_node: int) -> Engine:
        return Engine(EffectBuffer(local_node), inbox=None)

    def _on_loaded(self) -> None:
        self._queues = self._engine.queues
        self._states = {type(part.state): part.state for part in self._parts}
        self._clock = self.state_of(ShardClock)
        self.backfill_pending = self._engine.backfill_pending
        self.with_dead_letters, self.to_merge = self._engine.with_dead_letters, self._engine.to_merge
        self.with_waiting_letters = self._engine.with_waiting_letters
        self.awaited_targets, self.without_route = self._engine.awaited_targets, self._engine.without_route
        self.holding_publishers = self._engine.holding_publishers
        self.with_many_names = self._engine.with_many_names
        self.stream_share = self._engine.stream_share
        self.is_save_due = self.is_retaining = False
        self._finish_entry()

    @property
    def relayed(self) -> Container[int]:
        return self._engine.effects.relayed

    @relayed.setter
    def relayed(self, nodes: Container[int]) -> None:
        self._engine.effects.relayed = nodes

    def blank(self) -> QueueMachine:
        return type(self)(self._engine.effects.local_node)

    def watch_exits(self, observer: Callable[[Queue, Departure], None], reasons: Collection[Exit]) -> None:
        """Have messages reported that leave for these reasons, and for no others; see `ExitObservers`."""
        self._engine.exit_observers.watch(observer, reasons)

    def report_to(self, observations: Observations, group: int) -> None:
        """Have lost and traced messages reported from now on."""
        self._engine.observer.attach(group, observations)

    # --- entries ---

    understands = staticmethod(are_valid)

    def apply(self, meta: ApplyContext, data: bytes, offset: int) -> list[QueueEffect]:
        return finish(self.apply_in_steps(meta, data, offset))

    def apply_in_steps(self, meta: ApplyContext, data: bytes, offset: int) -> Steps[list[QueueEffect]]:
        """Run the commands in `data[offset:]`. Returns the effects for the local node, in order.

        Raises:
            UnknownCommand: a command is of a newer version. Nothing was changed.
        """
        batch, engine = iter(framing.frames(data, offset)), self._engine
        if self._clock.stopped_ts:
            meta = yield from self._time_entry_in_retirement(meta, data, offset)
        if engine.begin(meta.ts, self.version, meta.incarnation):
            yield from engine.catch_up()
        if engine.upgraded_version < self.version:
            yield from admin.upgrade_queues(engine, meta)
        for part in self._parts:
            if part.due_ts <= meta.ts:
                yield from part.fire_timers(meta.ts)
        for kind, start, body, end in batch:
            if start > offset:
                yield
            if engine.exit_observers.unswept_queue_uids:
                yield from engine.sweep()
            since, handler = self._handlers[kind]
            try:
                if since <= self.version and (steps := handler(meta, data, body, end)):
                    yield from steps
            except MalformedCommand:  # decoding comes first, so nothing has changed
                continue
            except ConditionFailed as failed:
                failed.skip(batch)
        if (
            engine.exit_observers.unswept_queue_uids
            or engine.id_pool.released
            or engine.id_timers.may_exceed_bound
            or engine.observer.opened_lanes
        ):
            yield from engine.end_entry()
        if engine.retimed and len(engine.retimed) > STEP_TIMERS_MAX:
            yield from engine.rearm_in_steps()
        return self._finish_entry(len(data))

    def _time_entry_in_retirement(self, meta: ApplyContext, data: bytes, offset: int) -> Steps[ApplyContext]:
        if not is_resumed_by_entry(self._clock, data, offset):
            return meta._replace(ts=self._clock.stopped_ts)
        yield from self._postpone_timers(self._clock.stopped_ts, meta.ts)
        return meta

    def origin_gone(self, meta: ApplyContext) -> list[QueueEffect]:
        return finish(self.origin_gone_in_steps(meta))

    def origin_gone_in_steps(self, meta: ApplyContext) -> Steps[list[QueueEffect]]:
        """End all sessions of the node `meta.origin`, because its process has ended."""
        meta = meta._replace(ts=self._clock.stopped_ts or meta.ts)
        if self._engine.begin(meta.ts, self.version, meta.incarnation):
            yield from self._engine.catch_up()
        for part in reversed(self._parts):
            yield from part.origin_gone(meta.origin, meta.ts)
        yield from self._engine.end_entry()
        yield from self._engine.rearm_in_steps()
        return self._finish_entry()

    def skip_outage(self, since_ts: int, now: int) -> Steps[None]:
        """A retirement is one outage, which counts when it ends."""
        if not self._clock.stopped_ts:
            yield from self._postpone_timers(since_ts, now)
            self._finish_entry()

    def _postpone_timers(self, since_ts: int, now: int) -> Steps[None]:
        if self.version >= Behaviour.RELEASE_1_3 and since_ts < now:
            for part in self._parts:
                yield from part.skip_outage(Outage(now, now - since_ts))

    def rolled_back(self, now: int) -> None:
        """No timer has fired since the rollback, so not even a delayed message has got a number."""
        if self.version >= Behaviour.RELEASE_1_1:
            self._engine.version = self.version
            for part in self._parts:
                part.rolled_back(now)
            self.changes += 1

    def fell_out_of_step(self, _meta: ApplyContext) -> None:
        """Another shard may give out the numbers of its dead letters again."""
        for part in self._parts:
            part.drop_sources()

    def _finish_entry(self, entry_bytes: int = 0) -> list[QueueEffect]:
        engine = self._engine
        self.changes += 1
        if engine.stream_share.surplus_bytes:
            self.is_retaining = engine.stream_share.end_entry(entry_bytes)
        if engine.starved_queues:
            engine.recall_read_ahead()
        if engine.retimed:
            engine.rearm()
        if (
            engine.unsaved_runs >= UNSAVED_RUNS_MAX
            or engine.consumers.unsaved_removals >= UNSAVED_CONSUMERS_MAX
            or engine.dirty.is_save_due
        ):
            self.is_save_due = True
        self.is_counting = engine.refcounts.is_counting
        self.has_leader_tasks = bool(
            engine.expired
            or engine.unfinished
            or engine.with_dead_letters
            or engine.awaited_targets
            or engine.to_merge
        )
        for part in self._parts:
            self.has_leader_tasks |= part.has_leader_tasks
        if engine.effects.joined_runs:
            engine.effects.report_joined_runs()
        effects, engine.effects.items = engine.effects.items, []
        if engine.effects.others:
            effects.append(RelayedEffects(engine.effects.others))  # type: ignore[arg-type]  # the group takes it out
            engine.effects.others = {}
        return effects

    def serves(self) -> bool:
        """Whether this node has a consumer, a basic.get or a throttled publisher here, or state in a part."""
        is_serving = self._engine.consumers.local_session_count > 0 or self.has_throttled_publishers
        for part in self._parts:
            is_serving |= part.is_serving
        return is_serving

    # --- checkpoints and compaction ---

    def checkpoint(self, *, full: bool) -> list[Row]:
        """Return the rows that changed since the last call, or all rows if `full`."""
        engine = self._engine
        engine.unsaved_runs = engine.unsaved_lanes = engine.consumers.unsaved_removals = 0
        engine.refcounts.pack()
        rows: list[Row] = []
        for part in self._parts:
            if self.version >= part.SINCE:
                rows += part.take_rows(self.version, full=full)
        self.is_save_due = engine.dirty.is_save_due
        return rows

    def all_rows_by_step(self) -> Iterator[list[Row]]:
        for part in self._parts:
            if self.version >= part.SINCE:
                yield from part.all_rows_by_step(self.version)

    def take_early_rows(self) -> list[Row]:
        for part in self._parts:
            if rows := part.take_early_rows(self.version):
                return rows
        return []

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        finish(self.restore_in_steps(rows))

    def restore_in_steps(self, rows: Iterable[tuple[bytes, bytes]]) -> Steps[None]:
        """Replace the state by that of `rows`, which may come in any order. The store must have exactly these rows.

        Raises:
            ValueError: a row is of another version, or not of a queue machine.
        """
        stored: list[StoredRows] = [[] for _ in PARTS]
        by_prefix: dict[int, Callable[[tuple[bytes, bytes]], None]] = {}
        for part, own in zip(self._parts, stored, strict=True):
            by_prefix |= dict.fromkeys(part.KEY_PREFIXES, part.row_collector(own))
        for row in rows:
            if not row[0] or row[0][0] not in by_prefix:
                raise ValueError(f"row {row[0]!r} is not of a queue machine")
            by_prefix[row[0][0]](row)
            yield
        for part, own in zip(self._parts, stored, strict=True):
            yield from part.restore(self.version, own) or ()
            own.clear()
        self._on_loaded()

    def adopt(self, loaded: QueueMachine) -> None:
        loaded._engine.succeed(self._engine)
        self._engine, self._parts, self._handlers = loaded._engine, loaded._parts, loaded._handlers
        self._on_loaded()

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        by_entity: dict[int, int] = {}
        for part in self._parts:
            own, following = part.checksums(start, size - len(by_entity))
            by_entity |= own
            if following:
                return by_entity, following
        return by_entity, 0

    def live(self) -> EntryRefCounts:
        """Return log index -> number of live messages. A message in two queues counts twice. Do not change it."""
        return self._engine.refcounts

    def live_snapshot(self, after: int = 0) -> LiveSnapshot:
        if after:  # the sum of its uses means nothing, so no queue is looked at
            return LiveSnapshot(self._engine.refcounts, after=after)
        with_history = [each for each in self._engine.stored.values() if each.kind.history is not None]
        being_read = sum([reference_count(each) for each in with_history if stream_of(each)])
        audit_pages = sum([self.counts(uid)[0] for uid in AUDIT_UIDS if uid in self._queues])
        pinned = self.state_of(MoveStates).incoming.pinned_count
        return LiveSnapshot(self._engine.refcounts, being_read + audit_pages + pinned)

    def stored_queues(self) -> Mapping[int, Queue]:
        """By uid, all that may refer to entries. Do not change them, or keep them."""
        return self._engine.stored

    def count_more(self) -> None:
        refcounts = self._engine.refcounts
        refcounts.count_more()
        self.is_counting = refcounts.is_counting
        self.is_save_due = self.is_save_due or refcounts.has_dead_to_take

    def take_dead(self) -> list[int]:
        refcounts = self._engine.refcounts
        if not (refcounts.dead or refcounts.is_counting):
            return []
        dead = refcounts.take_dead()
        self.is_save_due = self.is_save_due or (bool(refcounts.dead) and refcounts.has_dead_to_take)
        return dead

    # --- queries ---

    def state_of[S](self, kind: type[S]) -> S:
        """The state of a part. Do not change it, or keep it: `restore` may replace it."""
        return self._states[kind]  # type: ignore[return-value]  # the keys are the types of the values

    def has_queue(self, uid: int) -> bool:
        """Whether the queue is here and not expired."""
        return uid in self._queues

    def _sealed_queue(self, uid: int) -> Queue | None:
        """A queue as it has left for another shard. Readers ask here until the metadata names that one."""
        exported = uid in self._engine.moved_away_uids and self.state_of(MoveStates).get(uid).exported
        return import_queue(uid, exported) if exported else self._engine.sealed.get(uid)

    def _live_or_sealed_queue(self, uid: int) -> Queue | None:
        """Also while it is sealed with its messages."""
        return self._queues.get(uid) or self._engine.sealed.get(uid)

    def is_sealed(self, uid: int) -> bool:
        """See `Engine.sealed`."""
        return uid in self._engine.sealed

    def export_rows(self, uid: int) -> Snapshot:
        """See `moves.rows.export_rows`. Empty: the queue is not here."""
        queue = self._live_or_sealed_queue(uid)
        return export_rows(queue, self.version) if queue is not None else {}

    def is_empty(self, uid: int) -> bool:
        """Whether the queue is here, and a basic.get would find nothing and change nothing, whatever the time is."""
        queue = self._queues.get(uid)
        return queue is not None and gets.can_answer_empty_locally(queue)

    def stream(self, uid: int) -> Stream | None:
        """None: there is no such stream here. Do not change it, or keep it."""
        return stream_of(self._live_or_sealed_queue(uid))

    def history(self, uid: int) -> History | None:
        """Like `stream`, for any queue that keeps messages."""
        queue = self._live_or_sealed_queue(uid)
        return queue.kind.history if queue is not None else None

    def last_uses(self, uid: int, what: RememberedState, after: bytes) -> tuple[dict[bytes, int], bytes]:
        """See `forgetting.scan_last_use_times`."""
        stream = stream_of(self._queues.get(uid))
        return forgetting.scan_last_use_times(self._queues[uid], stream, what, after) if stream else ({}, b"")

    def attached_readers(self, uid: int) -> list[AttachedReader]:
        stream = self.stream(uid)
        return attached_readers(self._engine.stored[uid], stream) if stream is not None else []

    def history_summary(self, uid: int) -> HistorySummary | None:
        queue = self._queues.get(uid) or self._sealed_queue(uid)
        return summarize_history(queue) if queue is not None else None

    def unique_id_count(self, uid: int) -> int:
        queue = self._queues.get(uid)
        ids = queue.unique_ids if queue is not None else None
        return ids.count - ids.suspended_count if ids is not None else 0

    def order(self, uid: int) -> OrderSummary | None:
        """None: there is no such ordered queue here."""
        order = order_of(self._queues.get(uid) or self._sealed_queue(uid))
        return summarize_order(order) if order is not None and order.is_ordered else None

    def busy_keys(self, uid: int, count: int, only: int | None = None) -> list[BusyKey]:
        order = order_of(self._queues.get(uid))
        return busy_keys(self._queues[uid], order, count, only) if order is not None else []

    def dedup_ids(self, uid: int) -> DedupSummary | None:
        """None: no such queue here has ever had an id."""
        queue = self._live_or_sealed_queue(uid)
        return (
            None if queue is None or queue.dedup_window is NO_DEDUP_WINDOW else queue.dedup_window.summary()
        )

    def early_dedup_evictions(self) -> Iterator[tuple[int, DedupSummary]]:
        """With their uids; see `DedupIdTimers.queues_evicting_early`."""
        return (
            (uid, self._queues[uid].dedup_window.summary())
            for uid in self._engine.id_timers.queues_evicting_early
        )

    def failures_max(self, uid: int) -> int | None:
        queue = self._queues.get(uid)
        return queue.failures_max() if queue is not None else None

    def priority_counts(self, uid: int) -> list[tuple[int, int]] | None:
        queue = self._queues.get(uid)
        return (
            count_by_priority(queue) if queue is not None and queue.settings.has_quorum_priorities else None
        )

    def consumers_above_priority(self, uid: int, priority: int) -> ConsumerSummary | None:
        queue = self._queues.get(uid)
        return summarize(queue, priority) if queue is not None else None

    def queue_uids(self) -> AbstractSet[int]:
        """Return the uids of the clients' queues but the expired ones, in no order. Do not keep them."""
        uids = self._queues.keys()
        return uids if uids.isdisjoint(AUDIT_UIDS) else uids - AUDIT_UIDS

    @property
    def queue_changes(self) -> int:
        """See `Engine`."""
        return self._engine.queue_changes

    def messages_at_expiry(self, uid: int) -> int | None:
        """How many messages went with a queue that has ended by itself. None: this replica was loaded since."""
        return self._engine.expired.get(uid)

    def ended_uids(self) -> KeysView[int]:
        """Like `queue_uids`, for the ended queues whose outboxes are still here."""
        return self._engine.ended.keys()

    def has_dead_letters(self, uid: int) -> bool:
        return uid in self.with_dead_letters or uid in self.with_waiting_letters

    def counts(self, uid: int) -> tuple[int, int, int]:
        """Return (ready, unacked, attached consumers); zeros for a queue that is not here."""
        queue = self._queues.get(uid) or self._sealed_queue(uid)
        return (*queue.kind.counts(queue), queue.consumers.attached_count) if queue is not None else (0, 0, 0)

    def backlog(self, uid: int) -> tuple[int, int, int]:
        """Like `counts`, but without the messages of a stream, which wait for nobody."""
        counts = self.counts(uid)
        return (0, 0, counts[2]) if counts[0] and self.stream(uid) else counts

    def state(self, uid: int) -> QueueState | Rejection:
        """Return the counts for declare-ok, or `Rejection.NO_QUEUE`."""
        return admin.queue_state(self._engine, uid)

    def stream_facts(self, uid: int, name: bytes, place: Seek) -> bytes | Rejection:
        """Return what the command `query_stream` would reply."""
        return facts_of(self._engine, uid, name, place)

    def local_slices(
        self, consumer: int, next_id: int, *, slices_max: int, bytes_max: int
    ) -> LocalSlices | None:
        return next_slices(self._engine, consumer, next_id, slices_max=slices_max, bytes_max=bytes_max)

    def waiting(self, uid: int) -> tuple[int, int]:
        """Return the numbers of (delayed messages, dead letters that are not forwarded yet) of a queue."""
        queue = self._live_or_sealed_queue(uid) or self._engine.ended.get(uid)
        if queue is None:
            return 0, 0
        return queue.delayed.count, queue.outbox.message_count

    def reservations(self) -> dict[int, int]:
        """See `Engine.reservations`."""
        return self._engine.reservations()

    @property
    def spare_bytes(self) -> int:
        """See `Engine`."""
        return self._engine.spare_bytes

    def stored_bytes(self, uid: int) -> int:
        """Return the bytes of all messages of a queue, wherever they wait, as far as it knows them."""
        queue = self._live_or_sealed_queue(uid) or self._engine.ended.get(uid)
        if queue is None:
            return 0
        return queue.stored_bytes + (queue.kind.history.size_bytes if queue.kind.history is not None else 0)

    def stored_bytes_by_uid(self) -> dict[int, int]:
        """The `stored_bytes` of the queues that may have some."""
        return {
            uid: queue.stored_bytes if queue.kind.history is None else self.stored_bytes(uid)
            for queues in (self._queues, self._engine.ended, self._engine.sealed)
            for uid, queue in queues.items()
            if queue.stored_bytes or queue.kind.history is not None
        }

    def message_bytes(self, uid: int) -> tuple[int, int, int] | None:
        """See `bytes_of`."""
        queue = self._queues.get(uid) or self._sealed_queue(uid)
        return bytes_of(queue) if queue is not None else (0, 0, 0)

    def books(self, uid: int) -> BooksSummary | None:
        queue = self._queues.get(uid) or self._sealed_queue(uid)
        return summarize_books(queue) if queue is not None else None

    def losses(self, uid: int, now: int) -> tuple[int, int] | None:
        """See `losses_of`."""
        queue = self._queues.get(uid) or self._sealed_queue(uid)
        return losses_of(queue, now) if queue is not None else None

    def holding(self, indexes: Iterable[int]) -> dict[int, int]:
        """Return uid -> number of messages in these log entries. This is slow, as it scans all messages."""
        log_indexes = set(indexes)
        counts = {}
        for uid, queue in self._engine.stored.items():
            if queue.is_drained():
                continue
            live = EntryRefCounts([queue])
            count = sum([live.get(index, 0) for index in log_indexes])
            for reader in queue.consumers.by_key.values() if stream_of(queue) else ():
                for chunk in reader.chunks.values():  # its references stand for no further messages
                    count -= sum([run[COUNT] for _, run in chunk if run[LOG_INDEX] in log_indexes])
            if count:
                counts[uid] = count
        return counts

    def first_waiting(self, uid: int) -> Run | None:
        """The run of the oldest message that waits in a queue."""
        queue = self._live_or_sealed_queue(uid)
        return first_waiting(queue) if queue is not None and not stream_of(queue) else None

    def pause(self, uid: int) -> Pause | None:
        """Since when the consumers of a queue are paused, and by whom. None: they are not."""
        queue = self._queues.get(uid) or self._sealed_queue(uid)
        return queue.consumers.pause if queue is not None else None

    def can_deliver(self, uid: int) -> bool | None:
        """False: messages wait, and no consumer can take one. None: the queue has no consumer, or is paused."""
        queue = self._queues.get(uid) or self._sealed_queue(uid)
        if queue is None or not queue.consumers.attached_count or queue.consumers.pause is not None:
            return None
        return bool(queue.consumers.with_credit) or not self.backlog(uid)[0]

    def sole_consumer(self, uid: int) -> tuple[int, int] | None:
        """The node and the id of a queue's exclusive or single active consumer."""
        queue = self._queues.get(uid) or self._sealed_queue(uid)
        return queue.consumers.sole_consumer_key() if queue is not None else None

    def browse(self, uid: int, state: MessageState, start: Position) -> Iterator[list[BrowsedRun]]:
        queue = self._live_or_sealed_queue(uid)
        return browse(queue, state, start) if queue is not None else iter(())

    def take_enqueued_count(self) -> int:
        """Return how many messages have come into the queues since the last call."""
        count, self._engine.enqueued = self._engine.enqueued, 0
        return count

    def take_flows(self) -> dict[int, QueueFlow]:
        """Return by uid the flow of the queues whose consumers have acked messages since the last call."""
        settled, self._engine.settled = self._engine.settled, defaultdict(int)
        flows = {}
        for uid, count in settled.items():
            queue = self._queues.get(uid)
            if queue is not None and (flow := queue.kind.flow(queue, count)) is not None:
                flows[uid] = flow
        return flows

    # --- for the leader ---

    def leader_tasks(self) -> LeaderTasks:
        engine = self._engine
        is_unfinished = bool(engine.unfinished)
        for part in self._parts:
            is_unfinished |= part.is_unfinished
        return LeaderTasks(sorted(engine.expired), is_unfinished)

    @property
    def due_ts(self) -> int:
        """When the leader should propose `commands.tick()`. It may be too early. 0: no timer is set."""
        due_ts = self._engine.timers.next_ts
        if self._engine.id_timers.next_ts < due_ts:  # noqa: PLR1730 - as below
            due_ts = self._engine.id_timers.next_ts
        for part in self._parts:
            if part.due_ts < due_ts:  # noqa: PLR1730 - each tick asks each busy shard, and `min` is a call
                due_ts = part.due_ts
        return due_ts if due_ts < TIME_MAX and not self._clock.stopped_ts else 0

    @property
    def awaits_clients(self) -> bool:
        """Whether it may have a timer that an outage would move (absence.py). Not replicated."""
        is_awaiting = self._engine.absence_due_ts > self._engine.now
        for part in self._parts:
            is_awaiting |= part.awaits_clients
        return is_awaiting

    def dead_letters(self, uid: int) -> Iterable[tuple[int, DeadLetter]]:
        """The dead letters of a queue that wait to be forwarded, each with the number of its first message."""
        queue = self._queues.get(uid) or self._engine.ended.get(uid)
        return queue.outbox if queue is not None else ()

    def last_letter_number(self, uid: int) -> int:
        """The last number that a queue's outbox has given."""
        queue = self._queues.get(uid) or self._engine.ended.get(uid)
        return queue.outbox.next_number - 1 if queue is not None else 0

    def waiting_letters(self, uid: int) -> WaitingLetters | None:
        """Those of a queue's dead letters that were set aside. Do not change them, or keep them."""
        queue = self._live_or_sealed_queue(uid) or self._engine.ended.get(uid)
        return queue.outbox.waiting if queue is not None else None

    def holds_up_publishers(self, uid: int) -> bool:
        """Whether a queue has `at-least-once`, and is at the bound of its waiting dead letters."""
        return uid in self.holding_publishers

    def trace_flags_of(self, uid: int, dead_letter: DeadLetter) -> TraceFlags:
        """Those that its traced messages take along, by their records."""
        observer = self._engine.observer
        return observer.trace_flags_in(uid, dead_letter.run) if uid in observer.traced else {}

    def to_backfill(self, uid: int, entries_max: int) -> BackfillRequest:
        """Return what the leader must read next for a queue that is in `backfill_pending`."""
        return reconfigure.next_backfill(self._queues[uid], entries_max)

    def to_extend(self, uid: int, entries_max: int) -> BackfillRequest | None:
        """The same for `commands.admin.extend_expiries`. None: nothing is left to do."""
        return reconfigure.next_extension(self._queues[uid], entries_max)

    def arguments_of(self, uid: int) -> tuple[bytes, int] | None:
        """The effective arguments of a queue, encoded, and their revision. None: the queue is not here."""
        queue = self._queues.get(uid)
        return (queue.config.arguments, queue.revision) if queue is not None else None

    def is_drained(self, uid: int) -> bool:
        """Whether the queue is here, and has no messages."""
        return uid in self._queues and self._queues[uid].is_drained()

    def take_traffic(self) -> tuple[MessageCounts, MessageCounts]:
        """Return the messages that were published, and those that consumers have got, since the last call."""
        engine = self._engine
        traffic = by_queue(engine.published), by_queue(engine.effects.delivered)
        engine.published, engine.effects.delivered = new_counts(), new_counts()
        return traffic

    def published_by_node(self, uid: int) -> dict[int, int]:
        """By node, the new messages of one queue since the last `take_traffic`."""
        return {node: by_uid[uid] for node, by_uid in self._engine.published.items() if uid in by_uid}

    def source_uids(self) -> list[int]:
        """The uids of all queues that have sent dead letters to queues of this group, or numbered messages."""
        inbox = self._engine.inbox
        return list(dict.fromkeys([*self._engine.targets, *(inbox.sources if inbox is not None else ())]))


def _drop_all_sources(
    parts: Iterable[ShardPart], _meta: ApplyContext, _data: bytes, _body: int, _end: int
) -> None:
    """The one command for all parts."""
    for part in parts:
        part.drop_sources()


def count_by_priority(queue: Queue) -> list[tuple[int, int]]:
    """Counts the ready messages of each priority, for the HTTP API.

    Pairs of a level of x-quorum-priorities and its count. The longest lane is not read: it has the rest.
    """
    *others, longest = sorted(queue.in_order, key=lambda lane: lane.end - lane.head + len(lane.returned))
    counts = Counter[int]()
    for lane in others:
        unpacked_count = sum(map(count_of, lane.unpacked_runs()))
        counts[priority_of_lane(lane.priority)] += unpacked_count + sum(
            map(packed.message_count, lane.blocks())
        )
    counts[priority_of_lane(longest.priority)] += queue.waiting_count - counts.total()
    return sorted((+counts).items())
