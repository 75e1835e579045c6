"""The queues of a group with their shared indexes, and the rules that hold after every change and as time passes.

A handler changes a queue and then calls `follow_up`: messages expire, consumers are served, length limits are enforced,
and entries that no message needs any more are released.
"""

from collections import ChainMap, defaultdict
from collections.abc import Iterable, Mapping
from itertools import chain

from cluster.replication.steps import Steps, finish
from node.broker.effects import ActiveConsumerChanged
from node.broker.queues.checkpoint.machine_rows import DirtyQueues
from node.broker.queues.commands import QueueConfig
from node.broker.queues.commands.consuming import UNPORTIONED_MAX, range_pairs
from node.broker.queues.commands.costs import FREE_LANES_MAX, spare_bytes, spare_bytes_of_all
from node.broker.queues.effect_buffer import EffectBuffer, new_counts
from node.broker.queues.kind import Ranges
from node.broker.queues.removal import total_count
from node.broker.queues.state import columns
from node.broker.queues.state.books import ExitObservers
from node.broker.queues.state.consumer import NO_NODE, PORTION_RUNS, Consumer
from node.broker.queues.state.consumer_registry import ConsumerRegistry
from node.broker.queues.state.id_pool import IdPool
from node.broker.queues.state.id_timers import DedupIdTimers
from node.broker.queues.state.inbox import Inbox
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.refcounts import EntryRefCounts
from node.broker.queues.state.runs import Run
from node.broker.queues.state.timer_heap import TimerHeap
from node.broker.queues.state.waiting_letters import NO_TARGET, ROUTE_WATCH, WaitingOutline
from node.broker.queues.stream_share import StreamShare
from node.broker.version import Behaviour

ASSIGN_SLICES_MAX = 8192
"""Most slices assigned in one `apply`, some 20 ms of work. The rest waits for the next entry."""
DUE_RUNS_PER_APPLY_MAX = 8192
"""Most delayed runs of a queue that one `apply` makes ready. The rest waits for the next entry."""
STEP_DUE_RUNS_MAX = 128
"""The same for one step."""
RETRIED_RUNS_MAX = 100_000
"""While so many returned runs are ready in a queue, no delayed ones become ready."""
UNSAVED_LANES_MAX = 1_024
"""A lane takes most of its memory from one checkpoint to the next. So many more or fewer make one due, or else the
measurements of the memory guard would lag far behind."""
PACKING_TIMERS_MIN = 32
LOOSE_RUNS_MAX = 2
"""If so many timers fire at once, a queue packs what its timer has moved, unless that is as little as this. The delays
or times to live of many broadcasts may end together, and nothing can refuse that. `spare_bytes` covers the rest."""
STEP_TIMERS_MAX = 128
"""The queues that one step arms, or counts after a load."""
DETACHED_CONSUMERS_MAX = 1_000
"""With more detached consumers, an auto-delete queue waits for no further link. Any client can claim to be one."""


class Engine:
    """What the handlers work on. The indexes follow from `queues`, `ended` and `expired`.

    Attributes:
        now: the time of the present entry.
        slices_left: of its `ASSIGN_SLICES_MAX`.
        fanout_applied_offset: its enqueue commands up to this offset are applied, some with an earlier one; see
            `Fanout`.
        has_refused_messages: messages were refused in it, since its last command `prepare`.
        transaction_settles: where the commands of that `prepare` end, and by uid and place the messages of unique
            queues that its transaction settles. It may publish their ids again.
        expired: uids of queues that ended by themselves, and are still in the metadata. The values are not
            replicated: see `QueueMachine.messages_at_expiry`.
        ended: the outboxes of queues that have ended, each in an otherwise empty `Queue`. No client reaches them.
        sealed: queues that are leaving for another shard. They keep their messages until that has them, but neither
            commands nor time change them, and their consumers are in no index.
        moved_away_uids: uids of queues that have moved to another shard.
        timers: by uid. Between entries, a queue whose `next_due()` is not 0 has `0 < due_ts <= next_due()`. In a busy
            queue the next deadline moves later all the time, and the queue keeps its old timer, which then fires early.
            So replicas may differ in their timers, and a timer alone must change nothing.
        absence_due_ts: the latest of those timers that may wait for a client.
        retimed: the timed queues that this entry has changed.
        reserving: the queues with `Kind.reserved_bytes`, and some that had any. It is not replicated.
        spare_bytes: the sum of `costs.spare_bytes` over `queues`.
        inbox: only a transient group has one.
        unfinished: queues with ready messages and credit, whose assignment `ASSIGN_SLICES_MAX` has stopped.
        with_dead_letters: queues whose outbox has letters that are due.
        with_waiting_letters: queues whose outbox has letters that wait, each with an outline of them.
        awaited_targets: pairs of such a queue and a target. `ROUTE_WATCH` stands for all of `without_route`.
        without_route: queues with letters that wait for a route, each with the number of its last change, ascending.
        holding_publishers: queues with `at-least-once` whose waiting letters are at their bound.
        to_merge: streams in which a merge is due.
        with_many_names: streams whose unused names may be evicted.
        backfill_pending: by uid, the first and last entry that the leader must read again; see `reconfigure`.
        queue_changes: it grows when a queue comes, goes or gets other arguments. It is not replicated.
        upgraded_version: no queue awaits an upgrade to this version; see `QueueConfig.awaits_upgrade`.
        targets: by the uid of a source queue, the queues that have accepted its dead letters.
        starved_queues: queues in which a consumer waits for messages that are in another's read-ahead.
        unsaved_runs: runs that time, a purge or a backfill has moved since the last checkpoint.
        cut_block_hints: by uid, the block where handlers/message_ops.py looks first. It is not replicated.
        unsaved_lanes: how many more lanes there are than at the last checkpoint.
        settled: by uid, the acks since `QueueMachine.take_flows`.
        enqueued: the new messages since `QueueMachine.take_enqueued_count`, once for each queue.
        published: the new messages since `QueueMachine.take_traffic`.
    """

    def __init__(self, effects: EffectBuffer, inbox: Inbox | None) -> None:
        self.effects = effects
        self.inbox = inbox
        self.moved_away_uids: set[int] = set()
        self.dirty = DirtyQueues()
        self.id_pool = IdPool()
        self.observer = effects.observer
        self.exit_observers: ExitObservers[Queue] = self.observer.exit_observers
        self.settled: defaultdict[int, int] = defaultdict(int)
        self.version = self.incarnation = self.queue_changes = 0
        self.now = 0
        self.slices_left = 0
        self.stream_share = StreamShare()
        self.fanout_applied_offset = -1
        self.has_refused_messages = False
        self.transaction_settles: tuple[int, set[tuple[int, ...]]] | None = None
        finish(self.load({}, ()))

    def load(self, stored: Mapping[int, Queue], expired: Iterable[int]) -> Steps[None]:
        """Replace the queues, and build their indexes."""
        queues = self.queues = {
            uid: queue for uid, queue in stored.items() if not (queue.has_ended or queue.is_sealed)
        }
        candidates = stored.items() if len(stored) > len(queues) else ()
        self.sealed = {uid: queue for uid, queue in candidates if queue.is_sealed}
        self.ended = {uid: queue for uid, queue in candidates if queue.has_ended}
        self.expired: dict[int, int | None] = dict.fromkeys(expired)
        self.evicted_bytes = 0  # of the queues that were ended to free disk space. It is not replicated
        self.observer.clear()
        for queue in stored.values():
            queue.observer = self.observer
        self.consumers = ConsumerRegistry(self.effects.local_node, queues.values())
        yield
        self.timers: TimerHeap[int] = TimerHeap(lambda uid: queues[uid].due_ts if uid in queues else 0)
        timed = [queue for queue in queues.values() if queue.is_timed or queue.dedup_window.limits]
        self.retimed = {queue.uid: None for queue in timed if queue.is_timed}
        self.reserving: dict[int, None] = {}
        self.absence_due_ts = 0
        yield from self.rearm_in_steps()
        self.id_timers = DedupIdTimers(queues)
        for queue in timed:
            if queue.dedup_window.limits is not None:
                self.id_timers.rearm(queue)
                yield
        self.refcounts, self.spare_bytes = EntryRefCounts(), 0
        loaded = list(stored.values())
        for start in range(0, len(loaded), STEP_TIMERS_MAX):
            some = loaded[start : start + STEP_TIMERS_MAX]
            self.refcounts.add_loaded(some)
            self.spare_bytes += spare_bytes_of_all([each.settings for each in some if each.uid in queues])
            yield
        self.unfinished = {uid: None for uid, queue in queues.items() if queue.kind.is_unfinished(queue)}
        self.to_merge = {uid: None for uid, queue in queues.items() if queue.kind.is_merge_due}
        self.with_many_names = {uid: None for uid, queue in queues.items() if queue.kind.has_many_names}
        with_outbox = [each for each in loaded if each.outbox.run_count or each.outbox.waiting is not None]
        self.with_dead_letters = {
            queue.uid: None for queue in with_outbox if queue.outbox.run_count and not queue.is_sealed
        }
        self.with_waiting_letters: dict[int, WaitingOutline] = {}
        self.awaited_targets: dict[tuple[int, int], None] = {}
        self.without_route: dict[int, int] = {}
        self.holding_publishers: dict[int, None] = {}
        self._waiting_changes = 0
        for queue in with_outbox:
            if queue.outbox.waiting is not None and not queue.is_sealed:
                self.index_waiting_letters(queue)
                yield
        self.backfill_pending = {
            uid: queue.backfill_pending for uid, queue in queues.items() if queue.backfill_pending[1]
        }
        self.upgraded_version = 0
        self.queue_changes += 1
        self.targets: dict[int, dict[int, None]] = {}
        for queue in queues.values():
            self.add_dead_letter_target(queue, queue.sources)
        self.starved_queues: dict[int, None] = {}
        self.cut_block_hints: dict[int, int] = {}
        self.unsaved_runs = self.unsaved_lanes = 0
        self.enqueued = 0
        self.published, self.effects.delivered = new_counts(), new_counts()

    def succeed(self, old: Engine) -> None:
        """Take the place of another engine, towards all who get its effects or observe it."""
        effects = old.effects
        effects.unreported_overflows, effects.delivered = (
            self.effects.unreported_overflows,
            self.effects.delivered,
        )
        self.effects, self.observer, self.exit_observers = effects, old.observer, old.exit_observers
        self.queue_changes += old.queue_changes
        self.observer.clear()
        for queue in self.stored.values():
            queue.observer = self.observer

    @property
    def stored(self) -> Mapping[int, Queue]:
        """All that has rows, and may refer to entries."""
        return ChainMap(self.queues, self.ended, self.sealed) if self.ended or self.sealed else self.queues

    def begin(self, now: int, version: int, incarnation: int) -> bool:
        """Start an entry. Returns whether `catch_up` must follow."""
        effects = self.effects
        effects.items, effects.deliveries, effects.delivery_times, self.observer.flagged = [], {}, {}, None
        self.now = effects.now = self.exit_observers.now = now
        self.version = effects.version = version
        self.incarnation, self.has_refused_messages = incarnation, False
        self.fanout_applied_offset, self.transaction_settles = -1, None
        self.slices_left = ASSIGN_SLICES_MAX
        return self.timers.next_ts <= now or self.id_timers.next_ts <= now or bool(self.unfinished)

    def catch_up(self) -> Steps[None]:
        """Resume unfinished assignments, and fire the timers that are due."""
        for uid in sorted(self.unfinished):
            self.follow_up(self.queues[uid])
            yield
        if self.timers.next_ts <= self.now:
            yield from self._fire_timers()
        if self.id_timers.next_ts <= self.now:
            yield from self.id_timers.fire(self.now, self.dirty.touch)
        # That may have used up the budget. The new commands get their own.
        self.slices_left = ASSIGN_SLICES_MAX

    def sweep(self) -> Steps[None]:
        """Free the unique ids of messages that have left in bulk. No command may run before that.

        Also free the pooled ids that all queues have forgotten. That must be done by the end of the entry. And rebuild
        the indexes that are mostly stale.
        """
        if self.id_pool.released:
            yield from self.id_pool.sweep()
        while self.exit_observers.unswept_queue_uids:
            queue = self.stored.get(self.exit_observers.unswept_queue_uids.popitem()[0])
            if queue is None:
                continue
            yield from queue.kind.reindex(queue)
            if (ids := queue.unique_ids) is not None:
                before = ids.count
                yield from queue.sweep_unique_ids()
                self.unsaved_runs += before - ids.count

    def end_entry(self) -> Steps[None]:
        """Sweep, enforce the bound on displaced ids, and close the empty lanes of the queues that have too many."""
        yield from self.sweep()
        if self.id_timers.may_exceed_bound:
            yield from self.id_timers.enforce_bound(self.id_pool, self.dirty.touch)
        opened, self.observer.opened_lanes = self.observer.opened_lanes, defaultdict(int)
        for uid, count in opened.items():
            self.unsaved_lanes += count
            queue = self.queues.get(uid)
            if queue is not None and queue.has_surplus_lanes and self.version >= Behaviour.RELEASE_1_2:
                self.dirty.drop_legacy_rows(queue)
                self.unsaved_lanes -= queue.close_empty_lanes()
            yield
        self.dirty.is_save_due |= abs(self.unsaved_lanes) >= UNSAVED_LANES_MAX

    def add(self, queue: Queue) -> None:
        """Take a queue that is new to this machine."""
        (self.ended if queue.has_ended else self.queues)[queue.uid] = queue
        queue.observer = self.observer
        self.queue_changes += 1
        if not queue.has_ended:
            self.spare_bytes += spare_bytes(queue.settings)
        self.open_books(queue)
        self.pack_dedup_ids(queue)
        if queue.outbox.waiting is not None:
            self.index_waiting_letters(queue)
        if queue.dedup_window.limits is not None:
            queue.dedup_window.expire(self.now)
            self.id_timers.rearm(queue)

    def pack_dedup_ids(self, queue: Queue) -> None:
        if self.version >= Behaviour.RELEASE_1_1 and queue.dedup_window.pack():
            self.dirty.touch(queue.uid)

    def open_books(self, queue: Queue) -> None:
        if self.version >= Behaviour.RELEASE_1_0 and not queue.books.since_ms:
            queue.open_books(self.now)
            self.dirty.touch(queue.uid)

    def changed(self, queue: Queue) -> None:
        """Mark a queue for the next checkpoint, and follow up."""
        self.dirty.touched[queue.uid] = None
        self.follow_up(queue)

    def follow_up(self, queue: Queue, *, allow_read_ahead: bool = True) -> None:
        """Serve the consumers of a queue and enforce its rules. Call it after each change to the queue."""
        now, uid = self.now, queue.uid
        if queue.is_timed:
            self.retimed[uid] = None
            if queue.ready_count:
                queue.expire(now, is_served=False)
        must_finish = queue.kind.serve(queue, self, allow_read_ahead=allow_read_ahead)
        if queue.ready_count:
            if queue.is_limited:
                queue.enforce_length_limits(now)
            if queue.is_timed:
                queue.expire(now, is_served=True)
        if must_finish and queue.kind.finish(queue):
            self.unfinished[uid] = None
        elif uid in self.unfinished:
            del self.unfinished[uid]
        if queue.gone or queue.blocks_to_release:
            self.refcounts.release(queue, queue.gone)
            queue.gone = []
            if queue.blocks_to_release:
                self._release_blocks(queue.blocks_to_release)
                queue.blocks_to_release = []
        if queue.outbox.run_count:
            self.with_dead_letters[uid] = None
        if queue.by_priority and allow_read_ahead and len(queue.by_priority) > FREE_LANES_MAX:
            self.observer.opened_lanes.setdefault(uid, 0)

    def defer_follow_up(self, queue: Queue) -> None:
        """Leave the consumers of a changed queue to the next entry."""
        if queue.is_timed:
            self.retimed[queue.uid] = None
        if queue.kind.is_unfinished(queue):
            self.unfinished[queue.uid] = None
        else:
            self.unfinished.pop(queue.uid, None)

    def release(self, consumer: Consumer, queue: Queue, ranges: Ranges) -> list[Run]:
        """Take deliveries from a consumer that stays. The caller gives them their next place."""
        before = consumer.unacked
        match ranges:
            case first, last:
                runs = consumer.release(first, last)
            case _:
                runs = [run for pair in range_pairs(ranges) for run in consumer.release(*pair)]
        if runs:
            queue.unacked_count -= before - consumer.unacked
            if queue.kind.HAS_BUSY_KEYS:
                queue.kind.on_released(runs)
            queue.consumers.dirty[consumer.key] = None
            if queue.consumers.reading_ahead:
                queue.consumers.update_reading_ahead(consumer)
            self.dirty.touched[queue.uid] = None
        return runs

    def needs_portions(self, queue: Queue, delivery_count: int) -> bool:
        """Whether so many deliveries leave their consumers in portions. The reader of a stream has a small window."""
        is_long = delivery_count > UNPORTIONED_MAX and queue.kind.HAS_COMPETING_CONSUMERS
        return is_long and self.version >= Behaviour.RELEASE_1_3

    def end_portion(self, queue: Queue) -> Steps[None]:
        """Nobody is served before the last portion, or the first messages would be delivered again meanwhile."""
        self.refcounts.release(queue, queue.gone)
        queue.gone = []
        yield

    def take_back_most(self, queue: Queue, leaving: list[Consumer], *, failed: bool) -> Steps[None]:
        """Take back the deliveries of consumers that are about to end, until only a step's worth is left.

        Their messages alternate in the queue. So each round takes some from all, and changes only a few blocks.
        """
        runs: list[Run] = []
        while self.needs_portions(queue, sum([each.unacked for each in leaving])):
            leaving = [each for each in leaving if each.unacked]
            share = max(PORTION_RUNS // len(leaving), 1)
            for consumer in leaving:
                runs += self.release(consumer, queue, consumer.oldest_ids(share))
                if 2 * len(runs) >= PORTION_RUNS:
                    queue.kind.take_back(queue, self, runs, failed=failed)
                    runs = []
                    yield from self.end_portion(queue)
        if runs:
            queue.kind.take_back(queue, self, runs, failed=failed)

    def recall_read_ahead(self) -> None:
        """Recall the unsent messages that other consumers could have at once."""
        for uid in self.starved_queues:
            if uid in self.queues and (queue := self.queues[uid]).kind.is_starved(queue):
                holders, takers = queue.consumers.to_recall()
                self.effects.recall(holders, needs_reply=bool(queue.consumers.pending_gets))
                self.effects.recall(takers, needs_reply=False)
        self.starved_queues = {}

    def _release_blocks(self, blocks: Iterable[bytes]) -> None:
        for block in blocks:
            self.refcounts.release_block(block)
            self.unsaved_runs += columns.record_count(block)

    def index_waiting_letters(self, queue: Queue) -> None:
        """Call this after each change to them."""
        self._unlist_waiting_letters(queue.uid)
        if (waiting := queue.outbox.waiting) is not None and waiting.lines:
            outline = self.with_waiting_letters[queue.uid] = waiting.outline()
            for target in outline.targets:
                self.awaited_targets[(queue.uid, target) if target else ROUTE_WATCH] = None
            if NO_TARGET in outline.targets:
                self.without_route[queue.uid] = self._waiting_changes = self._waiting_changes + 1
            if queue.settings.keeps_every_dead_letter and waiting.is_at_bound():
                self.holding_publishers[queue.uid] = None
        elif waiting is not None:
            queue.outbox.waiting = None

    def _unlist_waiting_letters(self, uid: int) -> None:
        if (outline := self.with_waiting_letters.pop(uid, None)) is None:
            return
        for target in filter(None, outline.targets):
            del self.awaited_targets[uid, target]
        if self.without_route.pop(uid, 0) and not self.without_route:
            del self.awaited_targets[ROUTE_WATCH]
        self.holding_publishers.pop(uid, None)

    def add_dead_letter_target(self, queue: Queue, sources: Iterable[int]) -> None:
        for uid in sources:
            self.targets.setdefault(uid, {})[queue.uid] = None

    def remove_dead_letter_target(self, queue: Queue, source: int) -> None:
        del self.targets[source][queue.uid]
        if not self.targets[source]:
            del self.targets[source]

    # --- timers ---

    def rearm(self) -> None:
        """Restore the invariant of `timers` for the queues in `retimed`."""
        for uid in self.retimed:
            queue = self.queues[uid] if uid in self.queues else None
            if queue is None:
                continue
            if queue.delayed.count and queue.settings.is_fair:
                self.reserving[uid] = None
            if (due := queue.due_for_timer(self.now)) and not 0 < queue.due_ts <= due:
                queue.due_ts = due
                self.timers.add(due, uid)
                self.timers.trim(len(self.queues))
                if due > self.absence_due_ts and (queue.settings.expires_ms or queue.has_timeouts):
                    self.absence_due_ts = due
        self.retimed = {}

    def reservations(self) -> dict[int, int]:
        """By uid, the bytes that the timers of a queue may add."""
        queues = self.queues
        sizes = {uid: queues[uid].kind.reserved_bytes(queues[uid]) for uid in self.reserving if uid in queues}
        self.reserving = {uid: None for uid in sizes if sizes[uid] or queues[uid].delayed.count}
        return sizes

    def rearm_in_steps(self) -> Steps[None]:
        uids = list(self.retimed)
        for start in range(0, len(uids), STEP_TIMERS_MAX):
            self.retimed = dict.fromkeys(uids[start : start + STEP_TIMERS_MAX])
            self.rearm()
            yield

    def _fire_timers(self) -> Steps[None]:
        due = []
        while (uid := self.timers.pop_due(self.now)) is not None:
            self.queues[uid].due_ts = 0
            self.retimed[uid] = None
            due.append(uid)
            yield
        if self.version >= Behaviour.RELEASE_0_4:  # the order of the timers differs between replicas
            due.sort()
        for uid in due:
            queue = self.queues[uid]
            delayed_count = queue.delayed.count
            yield from self._on_timer(queue)
            if len(due) >= PACKING_TIMERS_MIN and uid in self.queues:
                if delayed_count - queue.delayed.count > LOOSE_RUNS_MAX:
                    queue.pack_new_runs()
                if queue.outbox.unpacked_count > LOOSE_RUNS_MAX:
                    queue.outbox.pack()
            yield

    def _on_timer(self, queue: Queue) -> Steps[None]:
        now = self.now
        if queue.kind.ignores_early_timers and not 0 < queue.next_due() <= now:
            return
        self.dirty.touch(queue.uid)
        unused_ms = queue.settings.expires_ms
        if unused_ms and not queue.consumers.attached_count and queue.used_ts + unused_ms <= now:
            if self.version >= Behaviour.RELEASE_1_0:  # the timer may be late, and messages were due before
                queue.expire(queue.used_ts + unused_ms, is_served=True)
            self.expire_queue(queue)
            return
        ready_count = queue.ready_count
        queue.kind.on_timer(queue, now)
        if queue.delayed.count:
            yield from self._release_delayed(queue)
        has_timed_out = queue.has_timeouts and (yield from self._time_out_overdue(queue))
        if not (has_timed_out and self.auto_delete(queue)):
            self.follow_up(queue, allow_read_ahead=False)  # a timer alone must change nothing: see `timers`
            if queue.by_priority and queue.ready_count < ready_count:
                self.observer.opened_lanes.setdefault(queue.uid, 0)

    def _release_delayed(self, queue: Queue) -> Steps[None]:
        left, may_reorder = self._delayed_release_budget(queue), self.version >= Behaviour.RELEASE_1_3
        while left > 0:
            released = queue.release_delayed(self.now, min(left, STEP_DUE_RUNS_MAX), may_reorder=may_reorder)
            self.unsaved_runs += released
            left -= released
            if released < STEP_DUE_RUNS_MAX:
                return
            yield

    def _time_out_overdue(self, queue: Queue) -> Steps[bool]:
        """Returns whether there were any."""
        overdue = [
            consumer
            for consumer in queue.consumers.by_key.values()
            if consumer.timeout_ms and 0 < consumer.deadline() <= self.now
        ]
        overdue.sort(key=lambda each: each.key)
        if self.version >= Behaviour.RELEASE_1_4 and queue.kind.HAS_COMPETING_CONSUMERS:
            self._fail_oldest_deliveries(queue, overdue)
        yield from self.take_back_most(queue, overdue, failed=False)
        for consumer in overdue:
            self.time_out(consumer, queue)
        return bool(overdue)

    def _fail_oldest_deliveries(self, queue: Queue, overdue: list[Consumer]) -> None:
        """Take from each consumer the message that it has held longest, and count a failure of that one.

        The others may only have waited behind it. A holder of reserved deliveries has no client that could have failed.
        """
        runs: list[Run] = []
        for consumer in overdue:
            if consumer.key[0] != NO_NODE:
                oldest_id = consumer.first_unacked_id(1)
                runs += self.release(consumer, queue, (oldest_id, oldest_id))
        queue.kind.take_back(queue, self, runs, failed=True)

    def _delayed_release_budget(self, queue: Queue) -> int:
        """Return how many delayed runs of a queue this `apply` may make ready."""
        settings = queue.settings
        is_bounded = settings.retries_failed or settings.retries_returned
        if queue.ready_count >= RETRIED_RUNS_MAX and self.version >= Behaviour.RELEASE_1_1:
            is_bounded = True  # a consumer can ask any queue for a delayed retry
        if self.version < Behaviour.RELEASE_0_4 or not is_bounded:
            return DUE_RUNS_PER_APPLY_MAX
        return min(
            DUE_RUNS_PER_APPLY_MAX, RETRIED_RUNS_MAX - sum([len(lane.returned) for lane in queue.in_order])
        )

    def time_out(self, consumer: Consumer, queue: Queue) -> None:
        """Cancel a consumer that held a message for too long, and requeue all its messages."""
        if consumer.attached:
            queue.consumers.detach(consumer)
            self.effects.cancel(consumer)
        runs = queue.release(consumer, 1, consumer.next_id)
        if self.awaits_link_reconnect(consumer, queue):
            queue.consumers.dirty[consumer.key] = None
        else:
            self.consumers.remove(consumer, queue)
        queue.kind.take_back(queue, self, runs, failed=False)
        queue.consumers.activate_next(self)

    def notify_active(self, consumer: Consumer, *, is_active: bool) -> None:
        """Tell its node whether a consumer is the single active one."""
        if self.version >= Behaviour.RELEASE_1_1:
            self.effects.add(consumer.key[0], ActiveConsumerChanged(consumer.key[1], is_active))

    # --- the end of a queue ---

    def auto_delete(self, queue: Queue) -> bool:
        """Call this when a consumer has left. Returns whether it was the last of an auto-delete queue, which ends."""
        queue.used_ts = self.now
        if queue.consumers.attached_count or not queue.config.auto_delete:
            return False
        if self.version >= Behaviour.RELEASE_1_1 and any(
            each.link for each in queue.consumers.by_key.values()
        ):
            return False
        self.expire_queue(queue)
        return True

    def awaits_link_reconnect(self, consumer: Consumer, queue: Queue) -> bool:
        """Whether a detached consumer stays, and keeps its auto-delete queue, until its link is back or is deleted."""
        if not (consumer.link and queue.config.auto_delete) or self.version < Behaviour.RELEASE_1_1:
            return False
        return len(queue.consumers.by_key) - queue.consumers.attached_count <= DETACHED_CONSUMERS_MAX

    def expire_queue(self, queue: Queue) -> None:
        """End a queue without a command. It appears empty until it is deleted from the metadata."""
        self.expired[queue.uid] = total_count(queue)
        self.end(queue)
        self.dirty.expire(queue.uid)

    def end(self, queue: Queue) -> None:
        """Like `drop`, but an outbox that was ever used stays, with its numbers, until the command `drop_outbox`."""
        if self.version < Behaviour.RELEASE_1_0 or queue.outbox.next_number == 1:
            self.drop(queue)
        else:
            self.replace(queue, Queue(queue.uid, QueueConfig(), uses_blocks=True, has_ended=True))

    def replace(self, old: Queue, new: Queue) -> None:
        """Drop a queue, and give its outbox to an empty one with the same uid."""
        new.inherit_outbox(old)
        self.drop(old)
        self.add(new)
        self.dirty.touch(new.uid)
        if new.outbox.run_count:
            self.with_dead_letters[new.uid] = None

    def drop(self, queue: Queue) -> None:
        """Remove a queue with its messages and consumers."""
        if queue.is_sealed:  # they go on in another shard
            del self.sealed[queue.uid]
            self.observer.give_up(queue.uid)
        else:
            queue.count_deletion()
        runs = queue.gone + queue.unpacked_runs()
        if len(runs) > UNPORTIONED_MAX:
            self.refcounts.release_later(runs)
        else:
            self.refcounts.release(queue, runs)
        self._release_blocks(chain(queue.blocks_to_release, queue.blocks()))
        if not queue.is_sealed:
            for _, consumer in sorted(queue.consumers.by_key.items()):
                consumer.release_all()
                if consumer.attached:
                    self.effects.cancel(consumer)
                self.consumers.remove(consumer, queue)
            self._remove_from_indexes(queue)
        queue.dedup_window.log.release()
        self.dirty.drop(queue)

    def seal(self, queue: Queue) -> None:
        for consumer in queue.consumers.by_key.values():
            self.consumers.forget(consumer)
        self._remove_from_indexes(queue)
        if (limits := queue.dedup_window.limits) is not None:
            queue.dedup_window.expire(self.now)
            limits.is_stopped = True
        queue.seal_count += 1
        queue.is_sealed, self.sealed[queue.uid] = True, queue
        self.dirty.touch(queue.uid)

    def _remove_from_indexes(self, queue: Queue) -> None:
        self.queue_changes += 1
        for uid in queue.sources:
            self.remove_dead_letter_target(queue, uid)
        del (self.ended if queue.has_ended else self.queues)[queue.uid]
        if not queue.has_ended:
            self.spare_bytes -= spare_bytes(queue.settings)
        self.id_timers.remove(queue)
        if queue.uid in self.with_waiting_letters:
            self._unlist_waiting_letters(queue.uid)
        for index in (
            self.unfinished,
            self.with_dead_letters,
            self.retimed,
            self.backfill_pending,
            self.to_merge,
            self.with_many_names,
        ):
            index.pop(queue.uid, None)
        for by_node in (self.published, self.effects.delivered):
            for node, counts in list(by_node.items()):
                counts.pop(queue.uid, None)
                if not counts:
                    del by_node[node]
