"""The queue machine: all queues of one group, as a pure function of the group's log.

A message passes here twice. The command `enqueue` puts its run into queues. If a consumer has credit, the machine
assigns the run at once, and the node of that consumer gets the delivery as an effect. Later, `settle` removes the
message.

The machine never looks at bodies. The name of a message is its log index, command offset and record number. `live` says
which entries of the log must be kept. The commands of each node arrive exactly once and in order, so the machine does
not look for doubles.

`apply` never raises on what a client can cause: it answers with a `Rejection`, or ignores the command. It raises only
if the kind of a command belongs to a newer version.
"""

from collections.abc import Callable
from itertools import chain

from cluster.replication.state_machine import Meta
from node.broker.effects import Overflowed, QueueEffect, QueueFlow, Recall, Rejection, Rewound
from node.broker.queues import basic_get
from node.broker.queues.base import LeaderTasks
from node.broker.queues.commands import (
    ALL_IDS,
    UNLIMITED_WINDOW,
    CommandKind,
    MalformedCommand,
    MessageOptions,
    framing,
)
from node.broker.queues.commands.admin import (
    decode_backfill,
    decode_change_queue,
    decode_create_queue,
    decode_delete_queue,
    decode_message_op,
)
from node.broker.queues.commands.consuming import (
    UNSENT,
    decode_get,
    decode_get_some,
    decode_requeue,
    decode_settle,
    pairs,
)
from node.broker.queues.commands.framing import decode_one, decode_pair
from node.broker.queues.commands.publishing import are_valid, decode_enqueue, decode_enqueue_with
from node.broker.queues.consuming import ConsumerCommands
from node.broker.queues.handlers import message_ops, reconfigure
from node.broker.queues.handlers.admission import admit, forget_dead_letters, merged, sizes_for
from node.broker.queues.read_ahead import needs_more
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.dead_letter_outbox import DeathReason
from node.broker.queues.state.dead_letter_sources import DeadLetterSource, Range
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, PLAIN, Run
from node.broker.version import NEWEST, Behaviour

__all__ = ["UNLIMITED_WINDOW", "LeaderTasks", "QueueMachine"]


class QueueMachine(ConsumerCommands):
    """See the module. Implements `cluster.replication.state_machine.StateMachine`."""

    version: int = NEWEST

    def __init__(self, local_node: int) -> None:
        super().__init__(local_node)
        self._settled: dict[int, int] = {}  # by uid, since `take_flows`; no part of the replicated state
        self.is_needed = False  # whether publishers of this node wait for acks here; not replicated
        self._handlers: dict[int, Callable[[Meta, bytes, int, int, int], None]] = {
            CommandKind.ENQUEUE: self._enqueue,
            CommandKind.ENQUEUE_WITH: self._enqueue_with,
            CommandKind.CREATE_QUEUE: self._create_queue,
            CommandKind.DELETE_QUEUE: self._delete_queue,
            CommandKind.PURGE: self._purge,
            CommandKind.ATTACH: self._attach,
            CommandKind.DETACH: self._detach,
            CommandKind.SETTLE: self._settle,
            CommandKind.REQUEUE: self._give_back,
            CommandKind.DISCARD: self._discard,
            CommandKind.GET: self._get,
            CommandKind.GET_SOME: self._get_some,
            CommandKind.SET_READ_AHEAD: self._set_ahead,
            CommandKind.CLOSE_SESSION: self._close_session,
            CommandKind.TICK: self._tick,
            CommandKind.FENCE: self._fence,
            CommandKind.DEAD_LETTERS_DONE: self._letters_done,
            CommandKind.FORGET_SOURCE: self._forget_source,
            CommandKind.RESIZE: self._resize,
            CommandKind.CHANGE_QUEUE: self._change_queue,
            CommandKind.BACKFILL: self._review,
            CommandKind.MESSAGE_OP: self._pick,
            CommandKind.PAUSE: self._pause,
            # Only the memory groups of nodes handle these two: see `transient`.
            CommandKind.PROBE: self._tick,
            CommandKind.ANSWER: self._tick,
        }

    # --- StateMachine ---

    def blank(self) -> "QueueMachine":
        """Return a new machine without queues."""
        return type(self)(self._local_node)

    def understands(self, data: bytes, offset: int) -> bool:
        """Whether `data[offset:]` may get into a log; see `are_valid`."""
        return are_valid(data, offset)

    def apply(self, meta: Meta, data: bytes, offset: int) -> list[QueueEffect]:
        """Run the commands in `data[offset:]`. Returns the effects for the local node, in order.

        Raises:
            UnknownCommand: a command has an unknown kind. Nothing was changed.
        """
        batch = framing.frames(data, offset)
        self._begin(meta)
        for kind, command_offset, body, end in batch:
            try:
                self._handlers[kind](meta, data, command_offset, body, end)
            except MalformedCommand:  # decoding comes first, so nothing has changed
                continue
        return self._end()

    def origin_gone(self, meta: Meta) -> list[QueueEffect]:
        """End all sessions of the node `meta.origin`, because its process has ended."""
        self._begin(meta)
        self._end_sessions(sorted(key for key in self._sessions if key[0] == meta.origin), failed=False)
        return self._end()

    def serves(self) -> bool:
        """Whether a client of this node waits for entries: a consumer, a basic.get, or a publisher that makes way."""
        return self._local_sessions > 0 or self.is_needed

    def take_flows(self) -> dict[int, QueueFlow]:
        """Tell by uid of the queues whose consumers have acknowledged messages since the last call.

        A queue is left out if a new message need not wait for all others: it has priorities, or a limit of length.
        """
        settled, self._settled = self._settled, {}
        flows = {}
        for uid, count in settled.items():
            queue = self._queues.get(uid)
            if queue is not None and queue.settings.is_plain_line:
                flows[uid] = QueueFlow(count, queue.waiting_count, bool(queue.consumers.with_credit))
        return flows

    # --- messages ---

    def _enqueue(self, meta: Meta, data: bytes, command_offset: int, body: int, end: int) -> None:
        request_id, count, uids = decode_enqueue(data, body, end)
        if len(uids) > 1:
            uids = tuple(dict.fromkeys(uids))
        queues = [queue for uid in uids if (queue := self._queues.get(uid)) is not None]
        refused: list[Range] = []
        if queues:
            index = meta.index
            sizes = sizes_for(queues, data, command_offset)
            run = (index, command_offset, 0, count, 0, 0, PLAIN)
            self._live[index] = self._live.get(index, 0) + count * len(queues)
            touch = self._changes.touch
            for queue in queues:
                touch(queue.uid)
                if queue.takes_as_is:
                    queue.put(run)
                    if (
                        queue.consumers.with_credit
                        or queue.consumers.with_read_ahead_credit
                        or queue.is_timed
                    ):
                        self._follow_up(queue)
                else:
                    refused += admit(queue, run, None, sizes, meta.ts, self._follow_up)
        if refused or self._unheard:
            self._reply_refused(meta, request_id, refused)
        else:
            self._reply(meta, request_id, len(uids) - len(queues))

    def _enqueue_with(self, meta: Meta, data: bytes, command_offset: int, body: int, end: int) -> None:
        request_id, count, uids, options = decode_enqueue_with(data, body, end)
        if options.bcc and self.version < Behaviour.RABBITMQ_4:
            raise MalformedCommand
        uids = tuple(dict.fromkeys(uids))
        queues = [queue for uid in uids if (queue := self._queues.get(uid)) is not None]
        refused: list[Range] = []
        if queues:
            index = meta.index
            sizes = sizes_for(queues, data, command_offset)
            for queue in queues:
                self._changes.touch(queue.uid)
                for first, last in self._new_to(queue, options, count):
                    run = (index, command_offset, first, last - first + 1, 0, 0, PLAIN)
                    self._live[index] = self._live.get(index, 0) + run[COUNT]
                    turned_away = admit(queue, run, options, sizes, meta.ts, self._follow_up)
                    refused += turned_away
                    if options.source_uid:
                        forget_dead_letters(queue, options, turned_away)
        if refused or self._unheard:
            self._reply_refused(meta, request_id, refused)
        else:
            self._reply(meta, request_id, len(uids) - len(queues))

    def _reply_refused(self, meta: Meta, request_id: int, refused: list[Range]) -> None:
        """Reply that queues refused messages of this command, or of earlier ones that asked for no reply.

        A node asks for one reply to several commands if it has not heard yet that a queue refuses messages.
        """
        if meta.origin == self._local_node:
            self._reply(meta, request_id, Overflowed(merged(refused)))
            self._unheard = not request_id

    def _new_to(self, queue: Queue, options: MessageOptions, count: int) -> list[Range]:
        """The messages of a command that are new to the queue, as ranges. Only dead letters can come twice."""
        uid = options.source_uid
        if not uid:
            return [(0, count - 1)]
        source = queue.sources.get(uid)
        if source is None:
            source = queue.sources[uid] = DeadLetterSource()
            self._fed.setdefault(uid, {})[queue.uid] = None
        queue.dirty_sources[uid] = None
        first = options.source_seq
        return [
            (start - first, last - first) for start, last in source.accept(options.source_low, first, count)
        ]

    def _settle(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        number, ranges = decode_settle(data, body, end)
        found = self._consumers.get((meta.origin, number))
        if found is None:
            return
        consumer, queue = found
        if queue.ready_count and needs_more(consumer) and queue.settings.is_plain_line:
            self._late = consumer
        held = consumer.unacked
        self._unrefer(queue, self._release(consumer, queue, ranges))
        self._settled[queue.uid] = self._settled.get(queue.uid, 0) + held - consumer.unacked
        self._let_go(consumer, queue)
        self._follow_up(queue)
        self._late = None

    def _discard(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        number, ranges = decode_settle(data, body, end)
        found = self._consumers.get((meta.origin, number))
        if found is None:
            return
        consumer, queue = found
        queue.dead_letter(self._release(consumer, queue, ranges), DeathReason.REJECTED, meta.ts)
        self._let_go(consumer, queue)
        self._follow_up(queue)

    def _give_back(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        number, failed, ranges = decode_requeue(data, body, end)
        found = self._consumers.get((meta.origin, number))
        if found is None:
            return
        consumer, queue = found
        if failed == UNSENT:
            if consumer.purged:
                purged = [(first, min(last, consumer.purged)) for first, last in pairs(ranges)]
                self._unrefer(queue, self._release(consumer, queue, tuple(chain.from_iterable(purged))))
            queue.consumers.drop_read_ahead(consumer)
            self._changes.touch(queue.uid)
            is_marked = self.version < Behaviour.RELEASE_0_3
            queue.undo(self._release(consumer, queue, ranges), meta.ts, is_marked=is_marked)
            queue.consumers.activate_next()
            if meta.origin == self._local_node and ranges[-1:] == (ALL_IDS,):
                self._deliveries.pop(number, None)
                self._effects.append(Rewound(number))
        else:
            runs = self._release(consumer, queue, ranges)
            queue.requeue(runs, failed=bool(failed), now=meta.ts)
        self._let_go(consumer, queue)
        self._follow_up(queue)

    def _release(self, consumer: Consumer, queue: Queue, ranges: tuple[int, ...]) -> list[Run]:
        before = consumer.unacked
        runs = consumer.release(ranges[0], ranges[1]) if len(ranges) == 2 else []
        if len(ranges) > 2:
            for first, last in pairs(ranges):
                runs += consumer.release(first, last)
        if runs:
            queue.unacked_count -= before - consumer.unacked
            queue.consumers.dirty[consumer.key] = None
            if queue.consumers.reading_ahead:
                queue.consumers.update_reading_ahead(consumer)
            self._changes.touch(queue.uid)
        return runs

    def _get(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        self._serve_get(meta, *decode_get(data, body, end), more=0)

    def _get_some(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        *asked, more = decode_get_some(data, body, end)
        self._serve_get(meta, *asked, more=more)

    def _serve_get(
        self, meta: Meta, request_id: int, session: int, number: int, uid: int, *, more: int
    ) -> None:
        queue = self._queues.get(uid)
        if queue is None:
            self._reply(meta, request_id, Rejection.NO_QUEUE)
            return
        key = (meta.origin, number)
        holder, home = self._consumers.get(key, (None, queue))
        if home is not queue or (holder is not None and holder.attached):
            self._reply(meta, request_id, Rejection.DUPLICATE)
            return
        queue.used_ts = meta.ts
        self._changes.touch(uid)
        self._follow_up(queue)
        is_empty = not (queue.ready_count or any(other != key for other in queue.consumers.reading_ahead))
        if is_empty or queue.consumers.pause is not None:
            self._reply(meta, request_id)
            return
        if holder is None:
            holder = Consumer(key, (meta.origin, session), window=0, attached=False)
            queue.consumers.by_key[key] = holder
            self._remember(holder, queue)
        if queue.ready_count:
            found = basic_get.take(queue, holder, more, meta.ts)
            # Expired messages behind this one are next now. They go, and are not counted.
            self._follow_up(queue)
            remaining = queue.waiting_count - holder.read_ahead
            self._reply(meta, request_id, found._replace(remaining=remaining))
        else:
            # Messages lie ahead of other consumers. The queue is empty only if all of those were sent: ask for them.
            holder.request_id = request_id
            queue.consumers.pending_gets[key] = holder
            queue.consumers.dirty[key] = None
            self._follow_up(queue)

    # --- queues ---

    def _create_queue(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, uid, config = decode_create_queue(data, body, end)
        # An expired queue is not created again: it is on its way out of the topology.
        if uid not in self._queues and uid not in self._expired:
            self._queues[uid] = Queue(uid, config, is_in_blocks=self.version >= Behaviour.BLOCKS)
        queue = self._queues.get(uid)
        if queue is not None:
            # For x-expires, a declaration counts as use.
            queue.used_ts = meta.ts
            self._changes.touch(uid)
            self._follow_up(queue)
        self._reply(meta, request_id)

    def _change_queue(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, uid, revision, arguments = decode_change_queue(data, body, end)
        queue = self._queues.get(uid)
        if queue is not None and revision > queue.revision:
            reconfigure.change(queue, revision, arguments, meta)
            self._changed_online(queue)
        self._reply(meta, request_id, Rejection.NO_QUEUE if queue is None else None)

    def _review(self, _meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        uid, revision, last, facts = decode_backfill(data, body, end)
        queue = self._queues.get(uid)
        if queue is not None and revision == queue.revision:
            reconfigure.backfill(queue, last, facts)
            self._note_moved(len(facts))
            self._changed_online(queue)

    def _changed_online(self, queue: Queue) -> None:
        if not queue.outbox.run_count:
            self._lettered.pop(queue.uid, None)
        self._note_unreviewed(queue)
        self._changes.touch(queue.uid)
        self._follow_up(queue)

    def _delete_queue(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, uid, if_unused, if_empty = decode_delete_queue(data, body, end)
        queue = self._queues.get(uid)
        if uid in self._expired:
            del self._expired[uid]
            self._changes.expire(uid)
            self._reply(meta, request_id, 0)
        elif queue is None:
            self._reply(meta, request_id, Rejection.NO_QUEUE)
        elif if_unused and queue.consumers.attached_count:
            self._reply(meta, request_id, Rejection.IN_USE)
        elif if_empty and queue.waiting_count:
            self._reply(meta, request_id, Rejection.NOT_EMPTY)
        else:
            waiting = queue.waiting_count
            self._drop(queue)
            self._reply(meta, request_id, waiting)

    def _purge(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, uid = decode_pair(data, body, end)
        queue = self._queues.get(uid)
        if queue is None:
            self._reply(meta, request_id, Rejection.NO_QUEUE)
            return
        purged = queue.waiting_count
        queue.drop_ready()
        for key, consumer in sorted(queue.consumers.reading_ahead.items()):
            consumer.purged = consumer.next_id - 1
            queue.consumers.dirty[key] = None
            if key[0] == self._local_node:
                self._effects.append(Recall(key[1], is_asked=True))
        self._changes.touch(uid)
        self._follow_up(queue)
        self._reply(meta, request_id, purged)

    def _pick(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, uid, deed, value, picks = decode_message_op(data, body, end)
        queue = self._queues.get(uid)
        if queue is None:
            self._reply(meta, request_id, Rejection.NO_QUEUE)
            return
        found = message_ops.apply_action(queue, deed, value, picks, meta.ts)
        self._changes.touch(uid)
        self._follow_up(queue)
        self._reply(meta, request_id, found)

    def _letters_done(self, _meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        uid, last = decode_pair(data, body, end)
        queue = self._queues.get(uid)
        if queue is None:
            return
        queue.dead_letters_done(last)
        queue.drop_dead_letters()
        if not queue.outbox.run_count:
            self._lettered.pop(uid, None)
        self._changes.touch(uid)
        self._follow_up(queue)

    def _forget_source(self, _meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        uid = decode_one(data, body, end)
        for target in self._fed.pop(uid, {}):
            queue = self._queues[target]
            del queue.sources[uid]
            queue.dirty_sources[uid] = None
            self._changes.touch(target)

    def _fence(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        self._reply(meta, decode_one(data, body, end))

    def _tick(self, _meta: Meta, _data: bytes, _offset: int, _body: int, _end: int) -> None:
        """Do nothing: `_begin` has done already what a tick is for."""
