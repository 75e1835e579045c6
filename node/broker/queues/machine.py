"""The queue machine: all queues of one group, as a pure function of the group's log.

A message passes here twice. The command `enqueue` puts its run into queues. If a consumer has credit, the machine
assigns the run at once, and that consumer's node gets the delivery as an effect. Later, `settle` removes the message.

The machine never reads bodies. A message is identified by its log index, command offset and record number, and `live`
lists the entries that must be kept. The commands of each node arrive exactly once and in order.

`apply` never raises on what a client can cause: it replies with a `Rejection`, or ignores the command.
"""

from collections.abc import Callable, Container, Iterable, Iterator, KeysView, Mapping
from typing import NamedTuple

from cluster.replication.state_machine import Meta, Relayed, Row
from node.broker.effects import QueueEffect, QueueFlow, QueueState, Rejection
from node.broker.queues import checksums
from node.broker.queues.browse import (
    BrowsedRun,
    ConsumerInfo,
    MessageState,
    Position,
    attached,
    browse,
    first_waiting,
)
from node.broker.queues.checkpoint import machine_rows, moves, overflows
from node.broker.queues.commands import CommandKind, MalformedCommand, framing
from node.broker.queues.commands.publishing import are_valid
from node.broker.queues.effect_buffer import EffectBuffer
from node.broker.queues.engine import Engine
from node.broker.queues.handlers import (
    acks,
    admin,
    consuming,
    gets,
    internal,
    moving,
    publishing,
    reconfigure,
)
from node.broker.queues.handlers.reconfigure import Backfill
from node.broker.queues.mqtt import checksums as mqtt_checksums
from node.broker.queues.mqtt import handlers as mqtt_handlers
from node.broker.queues.mqtt import lifecycle
from node.broker.queues.mqtt import rows as mqtt_rows
from node.broker.queues.state.consumer_set import Pause
from node.broker.queues.state.dead_letter_outbox import DeadLetter
from node.broker.queues.state.moves import MoveMarks
from node.broker.queues.state.queue import TIME_MAX
from node.broker.queues.state.refcounts import LiveSnapshot, live_counts
from node.broker.version import NEWEST, Behaviour

UNSAVED_RUNS_MAX = 65_536
"""Runs that move without a command each keep their old blocks in memory until a checkpoint. So many make one due."""

Handler = Callable[[Engine, Meta, bytes, int, int], None]
"""Applies a command. The last arguments are the entry's data, and the start and end of the command's body in it."""

HANDLERS: Mapping[int, Handler] = {
    CommandKind.ENQUEUE: publishing.enqueue,
    CommandKind.ENQUEUE_WITH: publishing.enqueue_with,
    CommandKind.ATTACH: consuming.attach,
    CommandKind.VOUCH: consuming.vouch,
    CommandKind.DETACH: consuming.detach,
    CommandKind.RESIZE: consuming.resize,
    CommandKind.SET_READ_AHEAD: consuming.set_read_ahead,
    CommandKind.CLOSE_SESSION: consuming.close_session,
    CommandKind.SETTLE: acks.settle,
    CommandKind.REQUEUE: acks.requeue,
    CommandKind.DISCARD: acks.discard,
    CommandKind.GET: gets.get_one,
    CommandKind.GET_SOME: gets.get_some,
    CommandKind.CREATE_QUEUE: admin.create_queue,
    CommandKind.CHANGE_QUEUE: admin.change_queue,
    CommandKind.BACKFILL: admin.backfill,
    CommandKind.DELETE_QUEUE: admin.delete_queue,
    CommandKind.PURGE: admin.purge,
    CommandKind.PAUSE: admin.pause,
    CommandKind.MESSAGE_OP: admin.message_op,
    CommandKind.TICK: internal.tick,
    CommandKind.SYNC_POINT: internal.sync_point,
    CommandKind.DEAD_LETTERS_DONE: internal.dead_letters_done,
    CommandKind.DROP_SOURCE: internal.drop_source,
    CommandKind.DROP_ALL_SOURCES: internal.drop_all_sources,
    CommandKind.PROBE: admin.probe,
    CommandKind.ANSWER: internal.tick,  # only transient groups act on it
    CommandKind.STOP_PUBLISHING: moving.handler(moving.stop_publishing),
    CommandKind.SEAL_QUEUE: moving.handler(moving.seal),
    CommandKind.KEEP_QUEUE: moving.handler(moving.keep),
    CommandKind.IMPORT_QUEUE: moving.handler(moving.import_queue),
    CommandKind.CLAIM_CONSUMERS: moving.handler(moving.claim),
    CommandKind.DROP_UNCLAIMED: moving.handler(moving.drop_unclaimed),
    CommandKind.TRIM_MARK: moving.handler(moving.trim),
    **mqtt_handlers.HANDLERS,
}


class LeaderTasks(NamedTuple):
    """Work for the leader of the group.

    Args:
        expired: queues that ended by auto-delete or x-expires. They are empty and reject every command. The leader
            deletes each from the metadata, and then sends `delete_queue`.
        unfinished: `ASSIGN_SLICES_MAX` has stopped an assignment, or MQTT timers are overdue. The leader proposes
            `commands.tick()` to resume. Any other command does so too.
        with_dead_letters: queues whose dead letters the leader must forward.
    """

    expired: list[int]
    unfinished: bool
    with_dead_letters: list[int]


class QueueMachine:
    """Implements `StateMachine`, and answers queries. Only the effects depend on `local_node`.

    Attributes:
        has_leader_tasks: whether `leader_tasks` has any, or wills are due. It is stored, because each turn reads it for
            all groups.
        mqtt: the MQTT state, for queries. `restore` replaces it.
        backfill_pending: see `Engine`.
        has_throttled_publishers: publishers of this node are under back-pressure from queues here. Not replicated.
    """

    version: int = NEWEST

    def __init__(self, local_node: int) -> None:
        self._handlers = HANDLERS
        self.has_throttled_publishers = False
        self._saved_overflows: set[int] = set()
        self._use(Engine(EffectBuffer(local_node), {}, ()))

    def _use(self, engine: Engine) -> None:
        self._engine = engine
        self._queues = engine.queues
        self.mqtt = engine.mqtt
        self.backfill_pending = engine.backfill_pending
        self.has_leader_tasks = bool(
            engine.expired or engine.unfinished or engine.with_dead_letters or engine.mqtt.has_leader_tasks
        )
        self.is_save_due = False

    @property
    def relayed(self) -> Container[int]:
        return self._engine.effects.relayed

    @relayed.setter
    def relayed(self, nodes: Container[int]) -> None:
        self._engine.effects.relayed = nodes

    def blank(self) -> "QueueMachine":
        return type(self)(self._engine.effects.local_node)

    # --- entries ---

    def understands(self, data: bytes, offset: int) -> bool:
        """Whether `data[offset:]` may be appended to a log; see `are_valid`."""
        return are_valid(data, offset)

    def apply(self, meta: Meta, data: bytes, offset: int) -> list[QueueEffect]:
        """Run the commands in `data[offset:]`. Returns the effects for the local node, in order.

        Raises:
            UnknownCommand: a command is of a newer version. Nothing was changed.
        """
        batch, engine = framing.frames(data, offset), self._engine
        engine.begin(meta.ts, self.version)
        if engine.mqtt.due_ts <= meta.ts:
            lifecycle.fire_timers(engine, meta.ts)
        for kind, _, body, end in batch:
            try:
                self._handlers[kind](engine, meta, data, body, end)
            except MalformedCommand:  # decoding comes first, so nothing has changed
                continue
        return self._end()

    def origin_gone(self, meta: Meta) -> list[QueueEffect]:
        """End all sessions of the node `meta.origin`, because its process has ended."""
        engine = self._engine
        engine.begin(meta.ts, self.version)
        lifecycle.origin_gone(engine, meta.origin, meta.ts)
        sessions = sorted(key for key in engine.consumers.by_session if key[0] == meta.origin)
        consuming.end_sessions(engine, sessions, meta.ts, failed=False)
        engine.effects.unreported_overflows.discard(meta.origin)
        return self._end()

    def _end(self) -> list[QueueEffect]:
        engine = self._engine
        if engine.starved:
            engine.recall_read_ahead()
        if engine.timers.changed:
            engine.timers.rearm()
        if engine.unsaved_runs >= UNSAVED_RUNS_MAX:
            self.is_save_due = True
        self.has_leader_tasks = bool(
            engine.expired or engine.unfinished or engine.with_dead_letters or engine.mqtt.has_leader_tasks
        )
        effects, engine.effects.items = engine.effects.items, []
        if engine.effects.others:
            effects.append(Relayed(engine.effects.others))  # type: ignore[arg-type]  # the group takes it out
            engine.effects.others = {}
        return effects

    def serves(self) -> bool:
        """Whether this node has a consumer, a basic.get, a throttled publisher or an MQTT session here."""
        engine = self._engine
        return (
            engine.consumers.local_session_count > 0
            or self.has_throttled_publishers
            or engine.effects.local_node in engine.mqtt.sessions.by_node
        )

    # --- checkpoints and compaction ---

    def checkpoint(self, *, full: bool) -> list[Row]:
        """Return the rows that changed since the last call, or all rows if `full`."""
        engine = self._engine
        engine.unsaved_runs, self.is_save_due = 0, False
        engine.refcounts.pack()
        in_blocks = self.version >= Behaviour.RELEASE_0_4
        rows: list[Row]
        if full:
            rows, self._saved_overflows = (
                [*engine.dirty.all_rows(engine.queues, engine.expired, in_blocks=in_blocks)],
                set(),
            )
        else:
            rows = engine.dirty.changed_rows(engine.queues, engine.expired, in_blocks=in_blocks)
        if self.version >= Behaviour.RELEASE_0_4:
            rows += overflows.changed_rows(self._saved_overflows, engine.effects.unreported_overflows)
            self._saved_overflows = set(engine.effects.unreported_overflows)
            rows += moves.take_rows(engine.moves, full=full)
        if self.version >= Behaviour.RELEASE_0_4:
            rows += mqtt_rows.take_rows(engine.mqtt, full=full)
        return rows

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Replace the state by that of `rows`, which may come in any order. The store must have exactly these rows.

        Raises:
            ValueError: a row is of another version, or not of a queue machine.
        """
        stored, mqtt = mqtt_rows.split(rows)  # first: a list of all rows would keep the large ones in memory
        (stored, saved_overflows), old = overflows.split(stored), self._engine
        stored, marks = moves.split(stored)
        engine = Engine(
            old.effects, *machine_rows.restore(stored, in_blocks=self.version >= Behaviour.RELEASE_0_4)
        )
        engine.dirty = machine_rows.DirtyQueues(is_started=bool(stored))
        engine.settled, engine.moves = old.settled, marks
        engine.mqtt, engine.inbox = mqtt, old.inbox
        self._saved_overflows, engine.effects.unreported_overflows = saved_overflows, set(saved_overflows)
        self._use(engine)

    def state_bytes(self) -> bytes:
        """Return the whole state as bytes. They are equal on all replicas that applied the same log."""
        rows = moves.all_rows(self._engine.moves) + mqtt_rows.all_rows(self.mqtt)
        others = b"".join([key + value for key, value in rows])
        return machine_rows.state_bytes(self._queues, self._engine.expired) + others

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        of_queues, following = checksums.checksums(self._queues, self._engine.expired, start, size)
        if following:
            return of_queues, following
        of_mqtt, following = mqtt_checksums.checksums(self.mqtt, start, size - len(of_queues))
        return of_queues | of_mqtt, following

    def live(self) -> Mapping[int, int]:
        """Return log index -> number of live messages. A message in two queues counts twice. Do not change it."""
        return self._engine.refcounts

    def live_snapshot(self) -> LiveSnapshot:
        return LiveSnapshot(self._engine.refcounts)

    def take_dead(self) -> list[int]:
        refcounts = self._engine.refcounts
        if not refcounts.dead:
            return []
        dead = refcounts.take_dead()
        self.is_save_due = self.is_save_due or bool(refcounts.dead)
        return dead

    # --- queries ---

    def has_queue(self, uid: int) -> bool:
        """Whether the queue is here and not expired."""
        return uid in self._queues

    def queue_uids(self) -> KeysView[int]:
        """Return the uids of all queues but the expired ones, as a live view in no order."""
        return self._queues.keys()

    def counts(self, uid: int) -> tuple[int, int, int]:
        """Return (ready, unacked, attached consumers); zeros for a queue that is not here."""
        queue = self._queues.get(uid)
        if queue is None:
            return 0, 0, 0
        waiting = queue.waiting_count
        return waiting, queue.unacked_count + queue.ready_count - waiting, queue.consumers.attached_count

    def state(self, uid: int) -> QueueState | Rejection:
        """Return the counts for declare-ok, or `Rejection.NO_QUEUE`."""
        return admin.queue_state(self._engine, uid)

    def waiting(self, uid: int) -> tuple[int, int]:
        """Return the numbers of (delayed messages, dead letters that are not forwarded yet) of a queue."""
        queue = self._queues.get(uid)
        if queue is None:
            return 0, 0
        return queue.delayed.count, queue.outbox.message_count

    def stored_bytes(self, uid: int) -> int:
        """Return the bytes of all messages of a queue, wherever they wait. 0: the queue does not count them."""
        queue = self._queues.get(uid)
        return queue.stored_bytes if queue is not None else 0

    def message_bytes(self, uid: int) -> int | None:
        """Return what `stored_bytes` does. None: the queue has messages whose bytes it has not counted."""
        queue = self._queues.get(uid)
        if queue is None or not (
            queue.ready_count or queue.unacked_count or queue.delayed.count or queue.outbox.run_count
        ):
            return 0
        return queue.stored_bytes if queue.counts_bytes and not queue.backfill_pending[1] else None

    def holding(self, indexes: Iterable[int]) -> dict[int, int]:
        """Return uid -> number of messages in these log entries. This is slow, as it scans all messages."""
        log_indexes = list(indexes)
        counts = {}
        for uid, queue in self._queues.items():
            live = live_counts([queue])
            if count := sum([live.get(index, 0) for index in log_indexes]):
                counts[uid] = count
        return counts

    def consumers(self, uid: int) -> list[ConsumerInfo]:
        queue = self._queues.get(uid)
        return attached(queue) if queue is not None else []

    def first_waiting(self, uid: int) -> int:
        """The log index of the oldest message that waits in a queue. 0: there is none."""
        queue = self._queues.get(uid)
        return first_waiting(queue) if queue is not None else 0

    def pause(self, uid: int) -> Pause | None:
        """Since when the consumers of a queue are paused, and by whom. None: they are not."""
        queue = self._queues.get(uid)
        return queue.consumers.pause if queue is not None else None

    def browse(self, uid: int, state: MessageState, start: Position) -> Iterator[list[BrowsedRun]]:
        queue = self._queues.get(uid)
        return browse(queue, state, start) if queue is not None else iter(())

    def take_enqueued(self) -> int:
        """Return how many messages have come into the queues since the last call."""
        count, self._engine.enqueued = self._engine.enqueued, 0
        return count

    def take_overflowed(self) -> int:
        """Return how many messages the length limits of the queues have pushed out since the last call."""
        count, self._engine.overflowed = self._engine.overflowed, 0
        return count

    def take_flows(self) -> dict[int, QueueFlow]:
        """Return by uid the flow of the queues whose consumers have acked messages since the last call.

        A queue is left out if a new message need not wait for all others: it has priorities, or a limit of length.
        """
        settled, self._engine.settled = self._engine.settled, {}
        flows = {}
        for uid, count in settled.items():
            queue = self._queues.get(uid)
            if queue is not None and queue.settings.is_plain_fifo:
                flows[uid] = QueueFlow(count, queue.waiting_count, bool(queue.consumers.with_credit))
        return flows

    # --- for the leader ---

    def leader_tasks(self) -> LeaderTasks:
        engine = self._engine
        is_unfinished = bool(engine.unfinished) or engine.mqtt.is_unfinished
        return LeaderTasks(sorted(engine.expired), is_unfinished, sorted(engine.with_dead_letters))

    @property
    def due_ts(self) -> int:
        """When the leader should propose `commands.tick()`. It may be too early. 0: no timer is set."""
        heap = self._engine.timers.heap
        if self.mqtt.due_ts < (heap[0][0] if heap else TIME_MAX):
            return self.mqtt.due_ts
        return heap[0][0] if heap else 0

    def dead_letters(self, uid: int) -> Iterable[tuple[int, DeadLetter]]:
        """The dead letters of a queue that wait to be forwarded, each with the number of its first message."""
        queue = self._queues.get(uid)
        return queue.outbox if queue is not None else ()

    def to_backfill(self, uid: int, entries_max: int) -> Backfill:
        """Return what the leader must read next for a queue that is in `backfill_pending`."""
        return reconfigure.to_backfill(self._queues[uid], entries_max)

    def arguments_of(self, uid: int) -> tuple[bytes, int] | None:
        """The effective arguments of a queue, encoded, and their revision. None: the queue is not here."""
        queue = self._queues.get(uid)
        return (queue.config.arguments, queue.revision) if queue is not None else None

    @property
    def moves(self) -> MoveMarks:
        """Do not change them."""
        return self._engine.moves

    def is_drained(self, uid: int) -> bool:
        """Whether the queue is here, and could leave for another shard now."""
        return uid in self._queues and moving.is_drained(self._queues[uid])

    def delivery_counts(self) -> dict[int, int]:
        """By uid, about how many messages the present consumers of each queue have got so far."""
        counts: dict[int, int] = {}
        for consumer, queue in self._engine.consumers.by_key.values():
            counts[queue.uid] = counts.get(queue.uid, 0) + consumer.next_id
        return counts

    def source_uids(self) -> list[int]:
        """The uids of all queues that have sent dead letters to queues of this group, or numbered messages."""
        inbox = self._engine.inbox
        return list(dict.fromkeys([*self._engine.targets, *(inbox.sources if inbox is not None else ())]))
