"""A consumer on the node of its client. It sends the messages that its group has assigned, as the client has credit.

The other messages wait as slices, which are references into the log. So a slow client takes hardly any memory.

A group learns of an ack only when it is committed. So it assigns to a fast consumer more than its prefetch
(`node.broker.queues.read_ahead`). The rest waits in the read-ahead buffer here, and an ack lets it go out at once.
When others could have these messages, or when they have waited for too long, they go back to the queue: a rewind.
So do messages within the window that the client has not taken after `UNSENT_MS_MAX`; see slow_start.py.

If a consumer does not use acks, messages are settled when they are sent. Nobody waits for that, so it is batched.

A consumer sees its client only as a `DeliveryWriter`, and outlives its connection until the client's last requests are
done. What it may be assigned and sent is decided in send_limits.py.
"""

from itertools import chain
from typing import ClassVar, Final, Protocol

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import PartlyLost, Recall, Slice
from node.broker.queue_arguments import Settings
from node.broker.queues import commands
from node.errors import InternalError
from node.session.clients.connection import ClientConnection, Flushable
from node.session.delivery.ack_batcher import AckBatcher
from node.session.delivery.locator import Locator
from node.session.delivery.progress import AckProgress, Stopwatch
from node.session.delivery.read_ahead import AckRate, ReadAheadBuffer
from node.session.delivery.send_limits import ACTIVE, ENDED, NO_CREDIT, UNLIMITED, SendLimits, window_of
from node.session.delivery.shared_slices import JOINED_BYTES_MAX, SharedRecords, join_records
from node.session.faults import Faults
from node.session.flow_control.output_budget import UNREAD_BYTES_MAX, OutputBudget
from node.session.interfaces import NodeInterface
from node.session.tracing.deliveries import DeliveryTracer

FETCH_COUNT_MIN = 64
"""A consumer that lacks a message of a relayed shard fetches at least so many, if it has been assigned them."""
RESUMED_PER_TURN_MAX = 512
"""So many consumers go on at once when their messages can be read again. The others follow in the next turns."""
REWOUND_MESSAGES_MAX = 4_000
"""The largest read-ahead that goes back to the queue when the client returns a message.

The group might need several entries to assign a larger one again. Meanwhile, a length limit would drop messages.
"""
QUICK_CREDIT_MS = 25
"""A client that has given credit so lately gets as long to take a waiting message. A recall would not be faster."""

_new: Final = tuple.__new__  # makes a named tuple in a third of the time


class SharedCredit(Protocol):
    """A limit beside the prefetch of a consumer; see `SharedPrefetch` and `ClientCredit`."""

    @property
    def credit(self) -> int: ...

    @property
    def prefetch(self) -> int: ...

    @property
    def is_exhausted(self) -> bool:
        """Whether nothing can be sent until the client gives credit."""

    @property
    def credited_ms(self) -> int:
        """When the client last gave credit."""

    def sent(self, consumer: int, count: int, /) -> None: ...

    def suspend_window(self, consumer: ClientConsumer, /) -> None:
        """Close the window of a consumer, and open it when there is credit."""


class BufferedGetter(Protocol):
    """A `Getter` whose group counts some of its messages as read-ahead."""

    uid: int

    def tick(self, now_ms: int) -> None: ...

    def return_read_ahead(self, *, needs_reply: bool = False, is_all: bool = True) -> None: ...


class DeliveryWriter(Protocol):
    """Writes messages to one client, in its protocol."""

    @property
    def session(self) -> ClientConnection: ...

    @property
    def limit(self) -> SharedCredit | None:
        """The limit for all consumers of the client together. None: there is none."""

    def write(self, consumer: ClientConsumer, piece: Slice) -> None:
        """Write the messages of a slice.

        Raises:
            RepairPending: the entry must come from another node. Try again after a tick.
            LostEntry: no node has the entry.
            PartlyLost: nothing was written.
        """

    def write_shared(self, consumer: ClientConsumer, piece: Slice, records: SharedRecords) -> bool:
        """Write the records of several slices. `piece` has their ids, and the log index of the first.

        False: nothing has happened, and `write` must get each slice.
        """

    def write_packed(self, consumer: ClientConsumer, count: int, packed: bytes) -> None:
        """Write messages that are in no entry and need no ack."""

    def cancelled(self, consumer: ClientConsumer) -> None:
        """Notify the client that the queue of a consumer is gone."""


class Consumers:
    """The consumers of all clients of a node.

    Attributes:
        stalled: gets the connections whose deliveries continue in the next turn.
        awaiting: consumers, or requests, whose next message must come from another node.
        blocked: consumers that lack shared credit, with their `sent_count` at the last tick; see `surplus.py`.
        due: consumers whose messages wait only for their turn; see `fanouts.py`.
        due_at_tick: those that become due with a tick.
        assigned_since_tick: consumers that were assigned messages since the last tick.
        getters: getters that have read ahead, by their ids.
        unreported: consumers whose quick clients may yet take their messages: the id after these, and since when.
        waiting: consumers that may have unsent messages, or whose `SlowStart` may be about to end.
    """

    __slots__ = (
        "ack_batcher",
        "assigned_since_tick",
        "awaiting",
        "blocked",
        "by_id",
        "due",
        "due_at_tick",
        "faults",
        "getters",
        "locator",
        "node",
        "notes",
        "output_budget",
        "stalled",
        "stopwatch",
        "unreported",
        "waiting",
    )  # fmt: skip

    def __init__(
        self,
        node: NodeInterface,
        locator: Locator,
        output_budget: OutputBudget,
        stalled: dict[int, ClientConnection],
        stopwatch: Stopwatch,
        *,
        notes: DeliveryTracer,
        faults: Faults,
    ) -> None:
        self.faults = faults
        self.node = node
        self.locator = locator
        self.output_budget = output_budget
        self.stalled = stalled
        self.stopwatch = stopwatch
        self.by_id: dict[int, ClientConsumer] = {}
        self.notes = notes
        self.ack_batcher = AckBatcher(notes)
        self.awaiting: dict[int, Flushable] = {}
        self.blocked: dict[ClientConsumer, int | None] = {}
        self.due: dict[ClientConsumer, None] = {}
        self.due_at_tick: dict[ClientConsumer, None] = {}
        self.assigned_since_tick: dict[ClientConsumer, None] = {}
        self.getters: dict[int, BufferedGetter] = {}
        self.unreported: dict[ClientConsumer, tuple[int, int]] = {}
        self.waiting: dict[ClientConsumer, None] = {}

    @property
    def is_busy(self) -> bool:
        """Whether `tick` has anything to do."""
        return bool(
            self.waiting
            or self.unreported
            or self.blocked
            or self.getters
            or self.awaiting
            or self.due_at_tick
            or self.ack_batcher.by_group
        )

    def tick(self) -> None:
        """Return the unsent messages of slow clients, submit batched acks, and retry entries that could not be read."""
        now_ms = self.node.now_ms()
        for consumer in list(self.waiting):
            consumer.tick(now_ms)
        for consumer in list(self.unreported):
            if not consumer.report_unsent():
                self.unreported.pop(consumer, None)
        for getter in list(self.getters.values()):
            getter.tick(now_ms)
        for group in list(self.ack_batcher.by_group):
            if group >= 0:  # those for a placeholder leave with its other commands; see diversion.py
                self.node.submit_background(group, self.ack_batcher.take(group))
        self.retry_pending_reads()

    def retry_pending_reads(self) -> None:
        awaiting, self.awaiting = self.awaiting, {}
        for position, consumer in enumerate(awaiting.values()):
            if position >= RESUMED_PER_TURN_MAX and isinstance(consumer, ClientConsumer):
                self.due[consumer] = None
            else:
                consumer.flush()

    def submit_settlements(self, group: int, *, is_deferred: bool = True) -> None:
        """Submit the batched acks for a group. Do this before a command whose reply depends on it."""
        if settled := self.ack_batcher.take(group):
            self.node.submit(group, settled, is_deferred=is_deferred)

    def recall_getters(self, uid: int) -> None:
        """End the read-ahead of a queue's getters. Only then does its group know which messages are ready."""
        for getter in [each for each in self.getters.values() if each.uid == uid]:
            getter.return_read_ahead()

    def recall(self, group: int, effect: Recall) -> None:
        """Return messages that a consumer was not sent, because other consumers could have them, or nobody may."""
        consumer_id, needs_reply, is_all = effect
        consumer = self.by_id.get(consumer_id) or self.getters.get(consumer_id)
        if is_all and isinstance(consumer, ClientConsumer):
            consumer.may_be_scheduled, self.blocked[consumer] = True, None
        if isinstance(consumer, ClientConsumer) and consumer.yield_window(is_wanted=not needs_reply):
            return
        if consumer is not None:
            consumer.return_read_ahead(needs_reply=needs_reply, is_all=is_all)
        elif needs_reply:  # the consumer has gone, so there is nothing to return
            self.node.submit(group, commands.requeue_unsent(consumer_id, []))


class ClientConsumer:
    """One consumer: it writes its unsent messages, and submits the changes of its `limits` to its group.

    Args:
        consumer_id: the id by which the group knows this consumer.
        tag: the tag by which the client knows this consumer.
        head: bytes that the writer puts before each delivery.
        no_ack: True: messages are settled when they are written to the client.
        window, prefetch: see `SendLimits`.
        uid: of its queue.

    Attributes:
        limits: during their slow start, flush it when it gets credit, even if it has no messages.
        read_ahead: messages that are assigned to the consumer and not sent yet.
        has_unsent: as last submitted to the group; see `report_unsent`.
        is_ordered: see `Deliver`.
        may_be_scheduled: its queue has had limits or keys, or may have got them. Only then are `settings` looked up.
        timeout_ms: the consumer timeout with which it has attached; 0: none.
        needs_each_slice: what it sends depends on the place of a message, so `flush` never joins its slices.
    """

    __slots__ = (
        "_ack_rate",
        "_consumers",
        "_joined_runs",
        "_oversized_delivery_id",
        "_runs",
        "group",
        "has_unsent",
        "head",
        "id",
        "is_ordered",
        "limits",
        "may_be_scheduled",
        "no_ack",
        "progress",
        "read_ahead",
        "tag",
        "timeout_ms",
        "uid",
        "writer",
    )  # fmt: skip

    needs_each_slice: ClassVar[bool] = False
    reads_ahead: ClassVar[bool] = True
    reads_stream: ClassVar[bool] = False
    reads_chunks: ClassVar[bool] = False

    def __init__(  # noqa: PLR0917 - what it is, then how it behaves
        self,
        consumers: Consumers,
        consumer_id: int,
        group: int,
        writer: DeliveryWriter,
        tag: str,
        head: bytes,
        *,
        no_ack: bool,
        window: int,
        prefetch: int,
        uid: int = 0,
    ) -> None:
        self._consumers = consumers
        self.id = consumer_id
        self.group = group
        self.uid = uid
        self.writer: DeliveryWriter | None = writer
        self.tag = tag
        self.head = head
        self.no_ack = no_ack
        self.limits = SendLimits(prefetch=prefetch, window=window, no_ack=no_ack)
        self.timeout_ms = 0
        self._oversized_delivery_id = 0  # of a delivery that is too large for any portion
        self._runs = 0  # it held no more at the last `take_run_growth`
        self._joined_runs = 0  # its read-ahead has at most so many more runs than slices
        self.is_ordered = self.may_be_scheduled = self.has_unsent = False
        self.read_ahead = ReadAheadBuffer()
        self.progress = AckProgress(consumers.stopwatch)
        if self.reads_ahead:
            self._ack_rate = AckRate(consumers.node.now_ms())

    @property
    def lacks_credit(self) -> bool:
        """Whether messages may be waiting for its client's credit."""
        return self.limits.state is NO_CREDIT or self.read_ahead.count > 0

    @property
    def assigned_count(self) -> int:
        """How many messages it has got from its group and not rewound."""
        return self.limits.settled + self.limits.unacked + self.read_ahead.count

    @property
    def sent_count(self) -> int:
        return self.limits.settled + self.limits.unacked

    @property
    def settings(self) -> Settings:
        """Those of its queue, as far as this node knows."""
        record = self._consumers.node.metadata.topology.queue_by_uid(self.uid)
        return Settings() if record is None else record.settings

    @property
    def has_rate_limit(self) -> bool:
        """Then a message that goes back unsent has used up its turn, unless the window closes; see `may_yield`."""
        settings = self.settings
        return bool(settings.delivery_rate or settings.key_delivery_rate)

    @property
    def may_yield(self) -> bool:
        """Whether other consumers may have its unsent messages. Under the rate of a key, they would lose their turn."""
        return not (self.reads_stream or (self.may_be_scheduled and self.settings.key_delivery_rate))

    @property
    def has_inherited_unsent(self) -> bool:
        """Whether an earlier connection may have begun to send its next message. Then that cannot go back."""
        return False

    @property
    def inherited_count_max(self) -> int:
        """While it `has_inherited_unsent`, at most so many of its unsent messages are such. The others can go back."""
        return UNLIMITED

    def take_run_growth(self) -> int:
        """By how many runs what it holds has grown since the last call, at most. It is negative if that has shrunk."""
        before, buffer = self._runs, self.read_ahead
        self._joined_runs = min(self._joined_runs, buffer.count)
        runs_max = self.limits.unacked + buffer.slice_count + self._joined_runs
        self._runs, buffer.added = min(before + buffer.added, runs_max), 0
        return self._runs - before

    def note_joined_runs(self, count: int) -> None:
        """The next slices stand for so many more runs; see `Deliver`."""
        self.read_ahead.added += count
        self._joined_runs += count

    # From the group to the client

    def deliver(self, slices: list[Slice], *, is_late: bool) -> None:
        """Take messages that the group has assigned. Write as many as the credit allows, in order. The others wait.

        Args:
            is_late: the messages had to wait for the client's acks to reach the group.
        """
        buffer, limits, consumers = self.read_ahead, self.limits, self._consumers
        if limits.pending_rewinds:
            return  # the group is about to take these messages back, too
        buffer.add(slices)
        self.flush()
        limits.low_water = buffer.count // 2
        if buffer.count:
            if self.may_be_scheduled:
                consumers.blocked.setdefault(self)
            never_returns = self.no_ack and self.reads_stream
            if not never_returns:
                consumers.waiting[self] = None
        if self.no_ack:
            return
        node = consumers.node
        if is_late and limits.window:  # without a prefetch, nothing is read ahead: all is sent at once
            self._set_depth(
                self._ack_rate.target_depth(limits.settled, node.clock.now_ms, node.round_ms(self.group))
            )
        else:  # the client may have been idle, so this time says nothing about its rate
            self._ack_rate.start = (limits.settled, node.clock.now_ms)

    def takes_shared(self) -> bool:
        """Whether `send_shared` may do for new messages what `deliver` does."""
        writer = self.writer
        return not (
            self.needs_each_slice or self.limits.pending_rewinds or writer is None or writer.limit is not None
        )

    def send_shared(self, records: SharedRecords, now_ms: int) -> bool:
        """Write all the shared messages of its buffer. False: nothing has happened, so call `catch_up`."""
        writer, consumers, buffer, limits = self.writer, self._consumers, self.read_ahead, self.limits
        shared, count, held = buffer.shared, records.count, limits.unacked
        if writer is None or held + count > limits.unacked_max:
            return False
        has_room = consumers.output_budget.may_send(writer.session, at_once=True)
        if not has_room or shared is None or self.id in consumers.notes.by_holder:
            return False
        # A limit may have been set after `takes_shared`. A subclass that overrides that tests its own limit.
        if not self.needs_each_slice and writer.limit is not None:
            return False
        piece = _new(Slice, (shared.slices[0][0], 0, 0, count, buffer.end_id - count, None))
        buffer.shared, buffer.count, limits.low_water = None, 0, 0
        if not writer.write_shared(self, piece, records):
            buffer.shared, buffer.count = shared, count
            return False
        limits.unacked += count
        if self.no_ack:
            self.ack(*piece.ids)
        elif limits.window and self.reads_ahead:
            self._ack_rate.start = (limits.settled, consumers.node.clock.now_ms)
        self.progress.sent(self.uid, piece, limits.unacked - held, 0, now_ms, records.waits)
        return True

    def catch_up(self) -> None:
        """Take shared messages as any others, without waiting for its turn."""
        if self.read_ahead.shared is not None and self.limits.state is not ENDED:
            self.deliver(self.read_ahead.take_shared(), is_late=False)

    def flush(self, count_max: int = UNLIMITED) -> bool:  # noqa: C901 - the hot path
        """Write waiting messages, as far as the socket and the credit allow. Returns whether any was written.

        `count_max` is this consumer's share of a `SharedCredit`, or is set by a stream's filter.
        """
        if (writer := self.writer) is None:
            return False
        session, shared, consumers = writer.session, writer.limit, self._consumers
        buffer, limits, portion = self.read_ahead, self.limits, UNLIMITED
        if buffer.shared is not None:
            if self not in consumers.due_at_tick:
                consumers.due[self] = None
            return False
        if not consumers.output_budget.may_send(session) and not (portion := self._overdraft(session)):
            self._await_output_budget(session, shared)
            return False
        credit = (
            limits.unacked_max - limits.unacked if shared is None else limits.credit(shared.credit, count_max)
        )
        if self.reads_stream and count_max < credit:
            credit = count_max
        has_sent, now_ms, may_join = False, 0, portion == UNLIMITED
        while credit > 0 and buffer.count and session.budget_bytes > 0 and session.writable:
            piece, held = buffer.take(credit if credit < portion else portion), limits.unacked
            if may_join and not self.reads_chunks:
                comes_in_small_slices = self.may_be_scheduled or piece.redelivery is not None
                has_credit_for_more = piece.count < credit
                may_join = comes_in_small_slices and has_credit_for_more
            try:
                if may_join and buffer.count and (joined := self._write_joined(writer, piece, credit)):
                    (piece, waits), due_ms = joined, 0
                else:
                    writer.write(self, piece)
                    may_join, waits, due_ms = False, 0, consumers.locator.due_ms
            except LostEntry:  # settle these messages, so that those behind them go on
                consumers.node.submit(self.group, commands.settle(self.id, [piece.ids]))
                continue
            except PartlyLost as lost:
                for part in reversed(lost.parts):
                    buffer.put_back(part)
                continue
            except RepairPending:
                self._await_entry(piece, credit)
                credit = 0
                break
            except Exception as error:  # noqa: BLE001 - it is this client's fault, whoever has called
                consumers.faults.contain(session, error)
                return False
            count, has_sent, credit = piece.count, True, credit - piece.count
            limits.unacked += count
            if self.id in consumers.notes.by_holder:
                consumers.notes.sent(session, self.id, self.tag, piece)
            if self.no_ack:
                self.ack(*piece.ids)
            elif shared is not None:
                shared.sent(self.id, count)
            now_ms = now_ms or consumers.stopwatch.now_ms()
            self.progress.sent(self.uid, piece, limits.unacked - held, due_ms, now_ms, waits)
        if credit > 0 and buffer.count:
            self._stall(session)
        elif session.stalled or shared is not None:
            self._rest(session, shared)
        if limits.slow_start is not None:
            self._widen(session, could_send=credit > 0)
        return has_sent

    def _write_joined(self, writer: DeliveryWriter, first: Slice, credit: int) -> tuple[Slice, int] | None:
        """Write a slice that was taken, and those behind it, as one. Keys and redeliveries make many small slices.

        Returns a slice with all their ids, and their times in the queue. None: nothing has happened.
        """
        consumers, buffer, stopwatch = self._consumers, self.read_ahead, self._consumers.stopwatch
        if self.needs_each_slice or self.id in consumers.notes.by_holder:
            return None  # these need the place of each message
        slices, bytes_max = chain((first,), buffer.slices), min(writer.session.budget_bytes, JOINED_BYTES_MAX)
        cluster_ms = stopwatch.now_ms() - stopwatch.clock.ahead_ms
        records = join_records(consumers.locator, self.group, slices, credit, bytes_max, cluster_ms)
        if records.count <= first.count:
            return None
        piece, others = first.part(0, records.count), buffer.take_slices(records.count - first.count)
        if writer.write_shared(self, piece, records):
            return piece, records.waits
        for each in reversed(others):
            buffer.put_back(each)
        return None

    def _overdraft(self, session: ClientConnection) -> int:
        """How many messages it may write while the output budget is used up."""
        buffer, consumers = self.read_ahead, self._consumers
        if not buffer.count or session.unread_bytes or buffer.next_id == self._oversized_delivery_id:
            return 0
        piece, holds_nothing = next(buffer.peek(1)), not (self.limits.unacked or self.no_ack)
        try:
            if next(consumers.locator.sizes(self.group, piece)) > UNREAD_BYTES_MAX:
                self._oversized_delivery_id = piece.first_id  # its entry need not be read at each attempt
                return 0
        except RepairPending, LostEntry, PartlyLost, InternalError:
            return 1  # the write raises it again, and `flush` deals with it
        sizes = consumers.locator.sizes(self.group, piece)
        return consumers.output_budget.portion(session, sizes, holds_nothing=holds_nothing)

    def _await_output_budget(self, session: ClientConnection, shared: SharedCredit | None) -> None:
        """Go on when the budget allows it. A client that has read everything needs messages for its overdraft."""
        session.stalled[self.id] = self
        if self.limits.slow_start is not None:
            has_credit = shared is None or shared.credit > 0
            self._widen(session, could_send=has_credit and not session.unread_bytes)

    def _await_entry(self, piece: Slice, credit: int) -> None:
        """Put back a slice that cannot be read yet, and go on when it has been fetched, or with the next tick."""
        self.read_ahead.put_back(piece)
        self._consumers.awaiting[self.id] = self
        self._consumers.node.fetch_records(self.group, self.read_ahead.peek(max(credit, FETCH_COUNT_MIN)))

    def _stall(self, session: ClientConnection) -> None:
        """Go on in the next turn, or when the socket has room again."""
        session.stalled[self.id] = self
        if session.writable:
            self._consumers.stalled[session.conn] = session

    def deliver_directly(self, next_id: int, count: int, packed: bytes) -> bool:
        """Write messages that bypass their queue. False: they must wait in the queue.

        `next_id` is the group's next delivery id: all earlier deliveries must be written first.
        """
        writer = self.writer
        if writer is None or self.read_ahead.next_id != next_id:
            return False
        session = writer.session
        is_full = writer.limit is not None and writer.limit.credit <= 0
        if is_full or not self._consumers.output_budget.may_send(session, at_once=True):
            return False
        try:
            writer.write_packed(self, count, packed)
        except Exception as error:  # noqa: BLE001 - it is not the publisher's fault
            self._consumers.faults.contain(session, error)
            return False
        clock = self._consumers.stopwatch.clock
        self.progress.sent(self.uid, (0, 0, 0, count, 0, None), 0, clock.ts, clock.now_ms)  # type: ignore[arg-type]  # a plain tuple is faster
        return True

    # From the client to the group

    def ack(self, first_id: int, last_id: int) -> None:
        """Settle deliveries, and submit the batched acks if they are urgent."""
        self._consumers.ack_batcher.add(self.group, self.id, first_id, last_id)
        if self.progress.batches:
            self.progress.settled(first_id, last_id)
        if self.limits.settle(last_id - first_id + 1, self.read_ahead.count) or self.is_ordered:
            self._consumers.submit_settlements(self.group, is_deferred=False)

    def submit_blocking_acks(self) -> None:
        """The client has run dry without an ack. Submit the batched ones if they take much of its window."""
        if self.limits.take_blocking_acks():
            self._consumers.submit_settlements(self.group, is_deferred=False)

    def settled(self, count: int, *, is_returned: bool) -> None:
        """Record that the client no longer holds `count` messages. The caller has submitted that to the group.

        The caller also tells `progress`, which needs their ids. `is_returned`: they must be delivered again.
        """
        limits = self.limits
        limits.release(count)
        if not is_returned:
            return
        # They come back as new runs, which share less with their neighbours. So they are charged again.
        self._runs = max(self._runs - count, 0)
        may_be_overtaken = limits.depth or not limits.unacked
        if may_be_overtaken and self.read_ahead.count <= REWOUND_MESSAGES_MAX:
            would_lose_turn = self.may_be_scheduled and not limits.depth and self.has_rate_limit
            if not would_lose_turn:
                self._submit(self._rewind(0))

    def rewound(self) -> None:
        """Count a rewind that the group has applied. After the last one, assigned messages count again."""
        self.limits.pending_rewinds -= 1
        self.report_unsent()

    def return_read_ahead(self, *, needs_reply: bool = False, is_all: bool = False) -> None:
        """Return the read-ahead to the queue: others could have these messages, or the client is slow.

        Args:
            needs_reply: the group waits for the rewind, so submit it even if there is nothing to return.
            is_all: return all unsent messages, also those for which the client has credit.
        """
        kept = 0 if is_all else self.limits.window_room
        if self.read_ahead.count > kept or needs_reply:
            self._submit(self._rewind(kept))

    def _rewind(self, kept: int) -> commands.Parts:
        """Make the command that returns all but `kept` unsent messages, and all that are in flight to this node."""
        self.limits.begin_rewind()
        self._consumers.unreported.pop(self, None)
        return commands.rewind(self.id, self.read_ahead.keep(kept))

    def _with_rewind(self, change: commands.Parts, kept: int) -> commands.Parts:
        """Make the commands that change the window and return all but `kept` unsent messages."""
        # When the window changes, the group resets the read-ahead. So return these messages first.
        # Otherwise the group would answer a waiting basic.get with get-empty.
        before = self._rewind(kept) if self.limits.depth else ()
        return before + change + self._rewind(kept)

    def _submit(self, command: commands.Parts) -> None:
        """Submit a resize or a rewind behind all batched acks, so that the group knows the client's credit."""
        self._consumers.submit_settlements(self.group)
        self._consumers.node.submit(self.group, command)
        self.has_unsent = False
        self.report_unsent()

    # Messages that the client does not take

    def tick(self, now_ms: int) -> None:
        """Return the messages that have waited for too long. Call this while it is among `Consumers.waiting`."""
        buffer, waiting = self.read_ahead, self._consumers.waiting
        if not buffer.count:
            waiting.pop(self, None)
            if self.limits.slow_start is not None:
                self.flush()
            return
        is_stale = buffer.is_stale(now_ms)
        # The timeout counts from the assignment, and would blame a message that the client has never seen.
        is_near_timeout = self.timeout_ms > 0 and 2 * buffer.waited_ms(now_ms) >= self.timeout_ms
        if not (is_stale or is_near_timeout):
            return
        if self.has_inherited_unsent:
            if buffer.is_overdue(now_ms) and buffer.count > (kept := self.inherited_count_max):
                self.limits.fall_behind()
                self._submit(self._with_rewind(commands.resize_window(self.id, 0), kept))
            return
        self.return_read_ahead()
        if self.reads_stream or self.writer is None or not buffer.count:
            waiting.pop(self, None)
        elif is_near_timeout or (buffer.is_overdue(now_ms) and not self._must_keep_unsent(self.writer.limit)):
            self._fall_behind(self.writer.limit)

    def _must_keep_unsent(self, shared: SharedCredit | None) -> bool:
        """Whether its next message might never be sent if it went back whenever it is overdue."""
        awaits_entry = self.id in self._consumers.awaiting and not self.read_ahead.has_moved
        lacks_credit = shared is not None and shared.credit <= 0
        has_turn_of_key = self.may_be_scheduled and bool(self.settings.key_delivery_rate)
        return awaits_entry or (lacks_credit and has_turn_of_key)

    def _fall_behind(self, shared: SharedCredit | None) -> None:
        """Return all unsent messages to their queue, and begin a slow start."""
        limits, node = self.limits, self._consumers.node
        limits.fall_behind()
        if shared is not None and shared.is_exhausted and limits.state is ACTIVE:
            # It must get a message when it is its turn for the credit.
            limits.widen(now_ms=node.now_ms(), round_ms=node.round_ms(self.group))
            shared.suspend_window(self)
        else:
            self._submit(self._closed_and_rewound())
            self.flush()

    def _widen(self, session: ClientConnection, *, could_send: bool) -> None:
        """Go on with its slow start if the client could take more messages than it has."""
        limits, node = self.limits, self._consumers.node
        if limits.slow_start is None or self.writer is None:
            return
        if not session.writable:
            session.stalled[self.id] = self
        wants_more = could_send and session.writable and limits.state is ACTIVE and not self.read_ahead.count
        if not wants_more:
            limits.slow_start.note_busy()
            return
        self._consumers.waiting[self] = None
        if limits.widen(now_ms=node.now_ms(), round_ms=node.round_ms(self.group)):
            self._submit(self._resize_command())

    # Messages that wait for `SharedCredit`

    def report_unsent(self) -> bool:
        """Tell the group if messages within the window wait for the client's credit, so that it can recall them.

        One report lasts for a whole backlog. So a client whose queues all have work costs its groups nothing.

        Returns whether the report is put off, because the client is quick.
        """
        buffer = self.read_ahead
        if (
            self.has_unsent
            or not buffer.count
            or self.limits.pending_rewinds
            or not (limit := self._blocking_limit())
        ):
            return False
        node, unreported = self._consumers.node, self._consumers.unreported
        now_ms = node.clock.now_ms
        if now_ms < limit.credited_ms + QUICK_CREDIT_MS:
            end_id, since_ms = unreported.get(self, (0, 0))
            if end_id <= buffer.next_id:
                unreported[self] = buffer.end_id, now_ms
                return True
            if now_ms < since_ms + QUICK_CREDIT_MS:
                return True
        self.has_unsent = True
        node.submit(self.group, commands.report_unsent(self.id, has_unsent=True))
        return False

    def withdraw_report(self, *, is_deferred: bool = False) -> None:
        if self.has_unsent:
            self.has_unsent = False
            command = commands.report_unsent(self.id, has_unsent=False)
            self._consumers.node.submit(self.group, command, is_deferred=is_deferred)

    def yield_window(self, *, is_wanted: bool) -> bool:
        """Answer a `Recall`. True: its client is busy, so the window is closed, and all unsent messages go back.

        `is_wanted`: by another consumer. To a purge or a basic.get, the messages within a window are unacked.
        """
        limit = self._blocking_limit() if is_wanted else None
        is_overdue = self.has_unsent and self.read_ahead.count
        if limit and (is_overdue or self._consumers.node.clock.now_ms >= limit.credited_ms + QUICK_CREDIT_MS):
            limit.suspend_window(self)
            return True
        self.withdraw_report()
        if self.read_ahead.count:  # the next tick reports these again
            self._consumers.unreported.setdefault(self, (0, 0))
        return False

    def _rest(self, session: ClientConnection, limit: SharedCredit | None) -> None:
        """It has written all that the credit allows."""
        if session.stalled:
            session.stalled.pop(self.id, None)
        if limit is None:
            return
        if self.read_ahead.count:
            if not self.has_unsent:
                self.report_unsent()
        elif self.has_unsent and not limit.is_exhausted:
            self.withdraw_report(is_deferred=True)

    def _blocking_limit(self) -> SharedCredit | None:
        """That of its client, if it leaves no credit for the rest of the window."""
        writer, limits = self.writer, self.limits
        is_window_full = 0 < limits.window <= limits.unacked
        if is_window_full or limits.state is not ACTIVE or writer is None:
            return None
        limit = writer.limit
        return limit if limit is not None and limit.is_exhausted and self.may_yield else None

    # The window

    def resize(self, window: int) -> None:
        """Submit a new window. Unsent messages beyond this window go back."""
        limits = self.limits
        if not limits.resize(window):
            return
        resize, kept = self._resize_command(), limits.window_room
        must_rewind = self.read_ahead.count > kept or limits.depth
        self._submit(self._with_rewind(resize, kept) if must_rewind else resize)
        if limits.slow_start is not None:
            self._consumers.waiting[self] = None

    def full_window(self, *, is_scheduled: bool) -> int | None:  # noqa: ARG002 - for subclasses
        """Its window while there is shared credit. None: leave the window as it is."""
        assert self.writer is not None
        assert self.writer.limit is not None
        if self.reads_stream:
            return None
        return (
            commands.NO_ACK_WINDOW
            if self.no_ack
            else window_of(self.limits.prefetch, self.writer.limit.prefetch)
        )

    def resize_and_rewind(self, window: int) -> None:
        """Like `resize`, but it also returns what was on its way here when the window last shrank."""
        self.resize(window)
        if self.read_ahead.count > (kept := self.limits.window_room):
            self._submit(self._rewind(kept))

    def narrow_window(self, window: int) -> None:
        """Submit a smaller window, and keep what the group has assigned."""
        if self.limits.narrow(window):
            self._submit(self._resize_command())

    def set_window_cap(self, cap: int) -> None:
        """What the group has assigned within the window stays. One without credit gets its cap with its next window."""
        limits = self.limits
        is_changed = limits.set_cap(cap)
        is_read_ahead_void = is_changed or limits.allowed_depth(limits.depth) < limits.depth
        if limits.state is ACTIVE and limits.depth and is_read_ahead_void:
            self.return_read_ahead(needs_reply=True)
        if is_changed:
            self._submit(self._resize_command())

    def close_window(self) -> None:
        """Return all unsent messages, and get no new ones until `resize`."""
        if self.limits.close():
            self._submit(self._closed_and_rewound())

    def _resize_command(self) -> commands.Parts:
        return commands.resize_window(self.id, self.limits.open_window)

    def _closed_and_rewound(self) -> commands.Parts:
        """Make the commands that close the window and return all unsent messages."""
        return self._with_rewind(commands.resize_window(self.id, 0), 0)

    def _set_depth(self, count: int) -> None:
        limits = self.limits
        if count == limits.depth or (count := limits.allowed_depth(count)) == limits.depth:
            return
        if count:
            # A client without read-ahead needs it soon: its next ack should find a message here.
            command = commands.set_read_ahead(self.id, count)
            self._consumers.node.submit(self.group, command, is_deferred=limits.depth > 0)
            limits.depth = count
        else:
            self.return_read_ahead(needs_reply=True)

    # When its queue moves

    @property
    def open_window(self) -> int:
        """The window to claim in the next shard; 0: it is closed."""
        return self.limits.open_window

    def relocate(self, places: list[Slice]) -> None:
        """Find the unsent messages in the next shard. It may lack some, as when a stream has dropped them."""
        self._consumers.notes.relocated(self.id)
        if (kept := self.read_ahead.relocate(places)) < self.read_ahead.count:
            self._submit(ClientConsumer._rewind(self, kept))  # not even a link can keep them

    def forget_pending_commands(self) -> None:
        """Its last commands may have come after the seal of its empty queue, so no rewind will be answered."""
        self.limits.forget_pending_commands()
        self.has_unsent = False

    # The end

    def end(self) -> None:
        """Send no more messages to this consumer. The group still knows which messages it holds."""
        self._consumers.by_id.pop(self.id, None)
        self._consumers.waiting.pop(self, None)
        self._consumers.unreported.pop(self, None)
        self.suspend()
        self.limits.end()

    def suspend(self) -> None:
        """Take the writer away. The client is gone, so assigned messages wait for the end."""
        if self.writer is not None:
            self.writer.session.stalled.pop(self.id, None)
            self.writer = None

    def closing(self) -> commands.Parts:
        """Make the command that closes the window before the consumer ends.

        With an open window, the group assigns messages that the node must return. These messages may expire
        meanwhile. But the window stays open if the consumer reads ahead: when a window changes, the group loses
        track of which messages were read ahead. A consumer without acks gets all that came before its end.
        """
        return () if self.limits.depth or self.no_ack else commands.resize_window(self.id, 0)

    def detach_commands(self, request_id: int) -> commands.Parts:
        """Make the commands that end the consumer and return its unsent messages, also those in flight.

        The commands must be in one entry. Otherwise a new message could come while no consumer is active.
        """
        return commands.detach(request_id, self.id) + self._rewind(0)

    def release_all(self) -> None:
        """Before `leaving`: return what the client holds, so that it does not count as failed either."""
        if self.limits.unacked and not self.reads_stream:
            self.close_window()
            self._submit(commands.requeue(self.id, [(1, self.read_ahead.next_id - 1)], failed=False))

    def leaving(self) -> commands.Parts:
        """Make the commands that precede the end of the session, so that unsent messages do not count as failed."""
        # The consumer must not be assigned the same messages again. If it uses acks, it stays attached. So the next
        # single active consumer begins only when the messages that this client holds are back, too.
        return self.detach_commands(0) if self.no_ack else self._closed_and_rewound()
