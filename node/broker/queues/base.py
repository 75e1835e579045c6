"""What all commands of the queue machine share: its state, reading that state, assignment, and time.

A command changes a queue and then calls `_follow_up`. That does what may follow from any change: messages expire,
consumers are served, limits are kept, and the log learns which messages it need not keep any more.
"""

from array import array
from collections.abc import Iterable, Iterator, KeysView, Mapping
from heapq import heapify, heappop, heappush
from itertools import chain
from typing import NamedTuple

from cluster.replication.state_machine import Meta, Row
from node.broker.effects import (
    Cancelled,
    Deliver,
    GetResult,
    Overflowed,
    QueueEffect,
    QueueState,
    Recall,
    Rejection,
    Reply,
    Slice,
)
from node.broker.queues import basic_get, checksums, read_ahead
from node.broker.queues.assignment import assign
from node.broker.queues.browse import (
    BrowsedRun,
    ConsumerInfo,
    MessageState,
    Position,
    attached,
    browse,
    first_waiting,
)
from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.handlers import reconfigure
from node.broker.queues.handlers.reconfigure import Backfill
from node.broker.queues.state import columns, packed
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.consumer_set import Pause
from node.broker.queues.state.dead_letter_outbox import DeadLetter
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.refcounts import EntryRefCounts, live_counts
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, RETURNS, Run, size_of
from node.broker.version import Behaviour

ASSIGN_SLICES_MAX = 8192
"""Most slices assigned in one `apply`, some 20 ms of work. The rest waits for the next entry
(`LeaderTasks.unfinished`).
"""
STALE_TIMERS_MAX = 10_000
"""Timers that no queue needs any more stay in the heap. When there are more than this, the heap is made anew."""
RELEASED_RUNS_MAX = 8192
"""Most delayed runs of a queue that one `apply` makes ready. If more are due, they wait for the next entry."""
RETRIED_RUNS_MAX = 100_000
"""Runs that came back are not packed. While so many are ready in a queue with delayed retries, no more become ready."""
UNSAVED_RUNS_MAX = 65_536
"""When time, a purge or new arguments have moved so many runs, a checkpoint is due, however short the log is."""
DEAD_MAX = 65_536
"""Most indexes that one call of `take_dead` returns."""


class LeaderTasks(NamedTuple):
    """Work for the leader of the group.

    Args:
        expired: queues that ended by themselves: their last consumer has gone (auto-delete), or nobody used them for
            too long (x-expires). They are empty and refuse every command. The leader deletes each from the topology
            and then sends `delete_queue`, so that the machine forgets it.
        unfinished: `ASSIGN_SLICES_MAX` has stopped the assignment. The leader proposes `commands.tick()`, and the
            machine goes on. Any other command has the same effect.
        lettered: queues with dead letters. The leader forwards them.
    """

    expired: list[int]
    unfinished: bool
    lettered: list[int]


class QueueBase:
    """See the module. The state is the same on every replica. Only the effects depend on `local_node`.

    Attributes:
        has_leader_tasks: whether `leader_tasks` would name anything. It is stored, because each turn asks all groups
            for it.
        is_save_due: see `cluster.replication.state_machine.StateMachine`.
        backfill_pending: by uid, the first and last entry that the leader must read again; see `online`.
    """

    version: int

    def __init__(self, local_node: int) -> None:
        self._local_node = local_node
        self.has_leader_tasks = False
        self._queues: dict[int, Queue] = {}
        self._expired: dict[int, None] = {}
        self._consumers: dict[ConsumerKey, tuple[Consumer, Queue]] = {}
        self._sessions: dict[ConsumerKey, dict[ConsumerKey, None]] = {}
        self._local_sessions = 0
        self._all_live = EntryRefCounts()
        self._live = self._all_live.recent
        self._dead = array("Q")
        self._unsaved_runs = 0
        self.is_save_due = False
        self._unfinished: dict[int, None] = {}
        self._lettered: dict[int, None] = {}
        self.backfill_pending: dict[int, tuple[int, int]] = {}
        self._unheard = False  # messages of a local command that asks for no reply were refused
        self._fed: dict[int, dict[int, None]] = {}  # source queue: the queues that took its dead letters
        self._timers: list[tuple[int, int]] = []  # a heap of (when, uid); valid if the queue is due then
        self._retimed: dict[int, None] = {}  # timed queues that changed in this `apply`
        self._late: Consumer | None = None  # ready messages had to wait until this consumer settled others
        self._wanted: dict[int, None] = {}  # queues where one consumer wants what lies ahead of another
        self._now = 0  # time of the entry that is applied
        self._effects: list[QueueEffect] = []
        self._deliveries: dict[int, list[Slice]] = {}
        self._slices_left = 0
        self._changes = machine_rows.DirtyQueues()

    # --- saved state ---

    def checkpoint(self, *, full: bool) -> list[Row]:
        """Return the rows that changed since the last call, or all rows if `full`. `checkpoint` has the layout."""
        self._unsaved_runs, self.is_save_due = 0, False
        self._all_live.pack()
        in_blocks = self.version >= Behaviour.BLOCKS
        if full:
            return list(self._changes.all_rows(self._queues, self._expired, in_blocks=in_blocks))
        return self._changes.changed_rows(self._queues, self._expired, in_blocks=in_blocks)

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Become the state that `rows` describe, in any order. The store must have exactly these rows.

        Raises:
            ValueError: a row is of another version, or was not made by this machine.
        """
        stored = list(rows)
        queues, expired = machine_rows.restore(stored, in_blocks=self.version >= Behaviour.BLOCKS)
        self._queues, self._expired = queues, dict.fromkeys(expired)
        self._consumers, self._sessions, self._dead = {}, {}, array("Q")
        self._unsaved_runs, self.is_save_due = 0, False
        self._local_sessions = 0
        self._lettered = {queue.uid: None for queue in queues.values() if queue.outbox.run_count}
        self._retimed, self._fed = {}, {}
        self.backfill_pending = {
            queue.uid: queue.backfill_pending for queue in queues.values() if queue.backfill_pending[1]
        }
        self._unheard = False
        for queue in queues.values():
            for uid in queue.sources:
                self._fed.setdefault(uid, {})[queue.uid] = None
            queue.due_ts = queue.next_due() if queue.is_timed else 0
            for consumer in queue.consumers.by_key.values():
                self._remember(consumer, queue)
        self._begin_timers()
        self._all_live = live_counts(queues.values())
        self._live = self._all_live.recent
        self._unfinished = {
            queue.uid: None for queue in queues.values() if queue.ready_count and queue.consumers.with_credit
        }
        self._changes = machine_rows.DirtyQueues(is_started=bool(stored))
        self.has_leader_tasks = bool(self._expired or self._unfinished or self._lettered)

    def state_bytes(self) -> bytes:
        """Return the whole state as bytes. They are equal on all replicas that applied the same log."""
        return machine_rows.state_bytes(self._queues, self._expired)

    def checksums(self, start: int, size: int) -> tuple[dict[int, int], int]:
        """Make checksums of `size` queues, from the uid `start` on; see `sums`."""
        return checksums.checksums(self._queues, self._expired, start, size)

    def live(self) -> Mapping[int, int]:
        """Return log index -> number of live messages; in two queues, a message counts twice. Do not change it."""
        return self._all_live

    def holding(self, indexes: Iterable[int]) -> dict[int, int]:
        """Return uid -> number of messages in these log entries. This is slow, as it looks at all messages."""
        wanted = list(indexes)
        found = {}
        for uid, queue in self._queues.items():
            live = live_counts([queue])
            if count := sum([live.get(index, 0) for index in wanted]):
                found[uid] = count
        return found

    def take_dead(self) -> list[int]:
        """Return indexes that have left `live`, in the order in which they did. Beyond `DEAD_MAX`, they wait."""
        if not self._dead:
            return []
        # Within its own entry, an index may leave and come back (enqueue, purge, enqueue). Later it cannot.
        live = self._all_live if self._live.pages else self._live
        dead = [index for index in dict.fromkeys(self._dead[:DEAD_MAX]) if index not in live]
        self._dead = self._dead[DEAD_MAX:]
        self.is_save_due = self.is_save_due or bool(self._dead)
        return dead

    # --- read side ---

    def has_queue(self, uid: int) -> bool:
        """Whether the queue is here and not expired."""
        return uid in self._queues

    def counts(self, uid: int) -> tuple[int, int, int]:
        """Return (ready, unacked, attached consumers); zeros for a queue that is not here."""
        queue = self._queues.get(uid)
        if queue is None:
            return 0, 0, 0
        waiting = queue.waiting_count
        return waiting, queue.unacked_count + queue.ready_count - waiting, queue.consumers.attached_count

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

    def state(self, uid: int) -> QueueState | Rejection:
        """Return what a client may ask of a queue, or `Rejection.NO_QUEUE`."""
        ready, _, consumers = self.counts(uid)
        return QueueState(ready, consumers) if uid in self._queues else Rejection.NO_QUEUE

    def waiting(self, uid: int) -> tuple[int, int]:
        """Return the numbers of (delayed messages, dead letters that are not forwarded yet) of a queue."""
        queue = self._queues.get(uid)
        if queue is None:
            return 0, 0
        return queue.delayed.count, queue.outbox.message_count

    def queue_uids(self) -> KeysView[int]:
        """Return the uids of all queues but the expired ones, as a live view in no order."""
        return self._queues.keys()

    def consumers(self, uid: int) -> list[ConsumerInfo]:
        """Return the attached consumers of a queue, by origin and id."""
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
        """Find the messages of a queue in steps; see `browse`."""
        queue = self._queues.get(uid)
        return browse(queue, state, start) if queue is not None else iter(())

    # --- duties of the leader ---

    def leader_tasks(self) -> LeaderTasks:
        """Return the work that waits for the leader."""
        return LeaderTasks(sorted(self._expired), bool(self._unfinished), sorted(self._lettered))

    @property
    def due_ts(self) -> int:
        """When the leader should propose `commands.tick()`. It may be too early. 0: time changes nothing here."""
        return self._timers[0][0] if self._timers else 0

    def dead_letters(self, uid: int) -> Iterable[tuple[int, DeadLetter]]:
        """The dead letters of a queue that wait to be forwarded, each with the number of its first message."""
        queue = self._queues.get(uid)
        return queue.outbox if queue is not None else ()

    def to_backfill(self, uid: int, entries_max: int) -> Backfill:
        """Say what the leader must read next for a queue that is in `backfill_pending`."""
        return reconfigure.to_backfill(self._queues[uid], entries_max)

    def followed(self, uid: int) -> tuple[bytes, int] | None:
        """The arguments that a queue follows, encoded, and their revision. None: the queue is not here."""
        queue = self._queues.get(uid)
        return (queue.config.arguments, queue.revision) if queue is not None else None

    def source_uids(self) -> list[int]:
        """The uids of all queues that have sent dead letters to queues of this group."""
        return list(self._fed)

    # --- one turn ---

    def _begin(self, meta: Meta) -> None:
        self._now = meta.ts
        self._effects = []
        self._deliveries = {}
        self._slices_left = ASSIGN_SLICES_MAX
        if self._unfinished:
            for uid in sorted(self._unfinished):
                self._follow_up(self._queues[uid])
        timers = self._timers
        while timers and timers[0][0] <= meta.ts:
            due, uid = heappop(timers)
            queue = self._queues.get(uid)
            if queue is not None and queue.due_ts == due:
                queue.due_ts = 0
                self._on_time(queue)
        # What was unfinished may have used up the share. The new commands get one of their own.
        self._slices_left = ASSIGN_SLICES_MAX

    def _end(self) -> list[QueueEffect]:
        if self._wanted:
            self._ask_back()
        if self._retimed:
            for uid in self._retimed:
                queue = self._queues.get(uid)
                if queue is not None:
                    self._set_timer(queue)
            self._retimed = {}
        self.has_leader_tasks = bool(self._expired or self._unfinished or self._lettered)
        effects, self._effects = self._effects, []
        return effects

    def _set_timer(self, queue: Queue) -> None:
        """Make sure that a timer wakes the queue before time changes something in it.

        In a busy queue that moment moves later all the time. The queue keeps its old timer, which then finds no work.
        """
        due = queue.next_due()
        if due and not 0 < queue.due_ts <= due:
            queue.due_ts = due
            heappush(self._timers, (due, queue.uid))
            if len(self._timers) > 2 * len(self._queues) + STALE_TIMERS_MAX:
                self._begin_timers()

    def _begin_timers(self) -> None:
        """Make the heap of timers anew, with one timer for each queue that is waiting for its time."""
        self._timers = [(queue.due_ts, queue.uid) for queue in self._queues.values() if queue.due_ts]
        heapify(self._timers)

    def _on_time(self, queue: Queue) -> None:
        """The timer of a queue has run out: do what is due in the queue."""
        now = self._now
        self._changes.touch(queue.uid)
        self._retimed[queue.uid] = None
        unused_ms = queue.settings.expires_ms
        if unused_ms and not queue.consumers.attached_count and queue.used_ts + unused_ms <= now:
            self._end_queue(queue)
            return
        self._note_moved(queue.release_delayed(now, self._releasable(queue)))
        overdue = [
            consumer
            for consumer in queue.consumers.by_key.values()
            if consumer.timeout_ms and 0 < consumer.deadline() <= now
        ]
        for consumer in sorted(overdue, key=lambda found: found.key):
            self.time_out(consumer, queue)
        if not (overdue and self._ends_unused(queue)):
            # A replica that has restarted has fewer timers without work. So a timer alone must change nothing.
            self._follow_up(queue, may_fill=False)

    def _releasable(self, queue: Queue) -> int:
        """Return how many delayed runs of a queue this `apply` may make ready."""
        settings = queue.settings
        if self.version < Behaviour.BLOCKS or not (settings.retries_failed or settings.retries_returned):
            return RELEASED_RUNS_MAX
        return min(RELEASED_RUNS_MAX, RETRIED_RUNS_MAX - sum([len(lane.returned) for lane in queue.in_order]))

    def time_out(self, consumer: Consumer, queue: Queue) -> None:
        """Cancel a consumer that held a message for too long, and take all its messages back."""
        if consumer.attached:
            queue.consumers.detach(consumer)
            if consumer.key[0] == self._local_node:
                self._effects.append(Cancelled(consumer.key[1]))
        runs = consumer.release(1, consumer.next_id)
        queue.unacked_count -= sum([run[COUNT] for run in runs])
        self._forget(consumer, queue)
        queue.requeue(runs, failed=False, now=self._now)
        queue.consumers.activate_next()

    def _reply(
        self, meta: Meta, request_id: int, value: int | Rejection | Overflowed | GetResult | None = None
    ) -> None:
        if request_id and meta.origin == self._local_node:
            self._effects.append(Reply(request_id, value))

    def _ask_back(self) -> None:
        """Ask the consumers of this node for the messages ahead that others could have at once."""
        for uid in self._wanted:
            queue = self._queues.get(uid)
            if (
                queue is None
                or queue.ready_count
                or not (queue.consumers.with_credit or queue.consumers.pending_gets)
            ):
                continue
            for origin, number in sorted(queue.consumers.reading_ahead):
                if origin == self._local_node:
                    self._effects.append(Recall(number, bool(queue.consumers.pending_gets)))
        self._wanted = {}

    # --- what follows from a change ---

    def _follow_up(self, queue: Queue, *, may_fill: bool = True) -> None:
        """Serve the consumers of a queue and keep its rules. Call it after each change of its messages or consumers.

        Args:
            queue: the queue.
            may_fill: messages may lie ahead of consumers that have no room for them yet.
        """
        now = self._now
        if queue.is_timed:
            queue.expire(now, is_served=False)
            self._retimed[queue.uid] = None
        uid = queue.uid
        if queue.consumers.pending_gets:
            self._answer_gets(queue)
        if queue.ready_count and (queue.consumers.with_credit or queue.consumers.with_read_ahead_credit):
            self._changes.touch(uid)
            if self._slices_left > 0:
                may_fill = may_fill and read_ahead.is_worth_filling(queue)
                self._slices_left -= assign(queue, self._slices_left, now, self._assigned, may_fill=may_fill)
        if queue.ready_count and queue.consumers.with_credit:
            self._unfinished[uid] = None
        else:
            self._unfinished.pop(uid, None)
        if queue.ready_count:
            if queue.is_limited:
                queue.enforce_length_limits(now)
            if queue.is_timed:
                queue.expire(now, is_served=True)
        elif queue.consumers.reading_ahead and (queue.consumers.with_credit or queue.consumers.pending_gets):
            self._wanted[uid] = None
        if queue.gone:
            self._unrefer(queue, queue.gone)
            queue.gone = []
        if queue.gone_blocks:
            self._unrefer_blocks(queue, queue.gone_blocks)
            queue.gone_blocks = []
        if queue.outbox.run_count:
            self._lettered[uid] = None

    def _answer_gets(self, queue: Queue) -> None:
        """Answer the basic.gets that wait for messages ahead of others: one came back, or none is left."""
        for key in sorted(queue.consumers.pending_gets):
            holder = queue.consumers.pending_gets[key]
            if queue.consumers.pause is not None:
                value = None
            elif queue.ready_count:
                value = basic_get.take(queue, holder, 0, self._now)
            elif any(other != key for other in queue.consumers.reading_ahead):
                break
            else:
                value = None
            if key[0] == self._local_node:
                self._effects.append(Reply(holder.request_id, value))
            holder.request_id = 0
            del queue.consumers.pending_gets[key]
            queue.consumers.dirty[key] = None
            if not holder.unacked:
                self._forget(holder, queue)

    def _assigned(self, consumer: Consumer, run: Run, first_id: int, attempts: int) -> None:
        origin, number = consumer.key
        if origin != self._local_node:
            return
        slices = self._deliveries.get(number)
        if slices is None:
            slices = self._deliveries[number] = []
            is_ending = read_ahead.is_near_timeout(consumer, self._now)
            self._effects.append(Deliver(number, slices, consumer is self._late and not is_ending))
            if is_ending and consumer.read_ahead:
                self._effects.append(Recall(number, is_asked=True))
        again = run[RETURNS] > 0
        slices.append(Slice(run[LOG_INDEX], run[OFFSET], run[FIRST], run[COUNT], first_id, again, attempts))

    def _unrefer(self, queue: Queue, runs: list[Run]) -> None:
        """Note that a queue no longer needs these messages."""
        if queue.stored_bytes:
            queue.stored_bytes -= size_of(runs)
        live = self._live
        for run in runs:
            index = run[LOG_INDEX]
            left = live[index] - run[COUNT]
            if left:
                live[index] = left
            else:
                del live[index]
                self._dead.append(index)

    def _unrefer_blocks(self, queue: Queue, blocks: Iterable[bytes]) -> None:
        """Do the same for packed runs."""
        live = self._live
        for block in blocks:
            queue.stored_bytes -= packed.size_of(block) if queue.stored_bytes else 0
            for index, count in packed.references(block):
                live[index] -= count
                if not live[index]:
                    del live[index]
                    self._dead.append(index)
            self._note_moved(columns.length(block))

    def _note_moved(self, runs: int) -> None:
        """Count runs that have changed without a command for each. Until a checkpoint, their old blocks take memory."""
        self._unsaved_runs += runs
        self.is_save_due = self.is_save_due or self._unsaved_runs >= UNSAVED_RUNS_MAX

    def _note_unreviewed(self, queue: Queue) -> None:
        if queue.backfill_pending[1]:
            self.backfill_pending[queue.uid] = queue.backfill_pending
        else:
            self.backfill_pending.pop(queue.uid, None)

    # --- consumers and queues ---

    def _remember(self, consumer: Consumer, queue: Queue) -> None:
        self._consumers[consumer.key] = (consumer, queue)
        session = self._sessions.get(consumer.session)
        if session is None:
            session = self._sessions[consumer.session] = {}
            self._local_sessions += consumer.session[0] == self._local_node
        session[consumer.key] = None

    def _forget(self, consumer: Consumer, queue: Queue) -> None:
        queue.consumers.remove(consumer)
        del self._consumers[consumer.key]
        session = self._sessions[consumer.session]
        del session[consumer.key]
        if not session:
            del self._sessions[consumer.session]
            self._local_sessions -= consumer.session[0] == self._local_node

    def _ends_unused(self, queue: Queue) -> bool:
        """End the queue if it is auto-delete and has just lost its last consumer. Returns whether it ended."""
        queue.used_ts = self._now
        if queue.consumers.attached_count or not queue.config.auto_delete:
            return False
        self._end_queue(queue)
        return True

    def _end_queue(self, queue: Queue) -> None:
        """Let a queue end by itself. Until the topology has forgotten the queue, it seems to be empty."""
        self._drop(queue)
        self._expired[queue.uid] = None
        self._changes.expire(queue.uid)

    def _drop(self, queue: Queue) -> None:
        self._unrefer(queue, queue.gone + queue.loose_runs())
        self._unrefer_blocks(queue, chain(queue.gone_blocks, queue.blocks()))
        for key in sorted(queue.consumers.by_key):
            consumer = queue.consumers.by_key[key]
            consumer.release(1, consumer.next_id)
            if consumer.attached and key[0] == self._local_node:
                self._effects.append(Cancelled(key[1]))
            self._forget(consumer, queue)
        for uid in queue.sources:
            del self._fed[uid][queue.uid]
            if not self._fed[uid]:
                del self._fed[uid]
        del self._queues[queue.uid]
        for noted in (self._unfinished, self._lettered, self._retimed):
            noted.pop(queue.uid, None)
        self.backfill_pending.pop(queue.uid, None)
        self._changes.drop(queue)
