"""Forwards dead letters from a queue's outbox to their targets. Moved messages go this way too, and are never dropped.

The leader of the source queue's group reads the dead letters from the queue machine, and routes them by its own
metadata. An `OutboxSender` for each queue sees that they arrive once. An outbox outlives its queue, and then goes by
the queue's tombstone.
"""

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import Overflowed, Rejection
from node.broker.events import is_event_exchange
from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.commands import MessageOptions, merge_ranges
from node.broker.queues.commands.costs import splits_runs
from node.broker.queues.commands.hollow import FoundSpan
from node.broker.queues.death_headers import (
    is_cycle,
    properties_after_move,
    routing_keys_of,
    with_death_headers,
)
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import DeadLetter, DeathReason
from node.broker.topics.names import REPLAY_ID_HEADER, SHARE_HEADER, TOPIC_HEADER, record_key_of
from node.broker.version import Capability
from node.message.content_header import ORIGINAL_PRIORITY, STATED_ZERO
from node.message.field_types import Long, cut_to_shortstr
from node.message.identity import stamp_as_copy
from node.message.properties import AMQP10_ORIGINAL_HEADER, BasicProperties
from node.message.records import Record, joined_record, pack_record, parts_of, read_record
from node.session.context import SessionContext
from node.session.flow_control.charges import FANOUT
from node.session.forwarding.dead_letter_windows import DeadLetterWindows, window_of
from node.session.forwarding.outbox_sender import BatchScript, OutboxSender, Outcome, enqueue
from node.session.interfaces import NodeInterface
from node.session.pending_requests import Script, Task
from node.session.publishing.route_cache import NOWHERE, RoutePlan
from node.session.publishing.router import NoPlanYet
from node.session.publishing.topic_routes import TOPIC_EXCHANGE

Outbox = Iterable[tuple[int, DeadLetter]]
"""The outbox of one queue: runs, each with the sequence number of its first message."""

IN_FLIGHT_MAX = 512
"""Most dead letters of a queue in flight. Their targets must remember so many numbers."""
IN_FLIGHT_BYTES_MAX = 4 << 20
"""Most bytes of dead letters of a queue in flight."""
PROPERTIES_WEIGHT = 8
"""A byte of properties counts so many times for that bound, because it is decoded and encoded again."""
RETRY_MS = 1000
"""Retry interval for an unroutable or rejected dead letter that must not get lost."""


CACHED_TEMPLATES_MAX = 1024
"""All forwarders of a node together cache so many `DeadLetterTemplate`. Most dead letters of a queue are alike."""
CACHEABLE_BYTES_MAX = 4096
"""Messages with longer properties are not cached, because the properties are kept twice."""


class Arrival(NamedTuple):
    """How messages came into the queue that dead-letters them.

    Args:
        is_dead_letter: as dead letters of another queue.
        bcc: with these BCC keys; see `MessageOptions`.
        has_priority: with a priority above 0, which only AMQP 1.0 gives to a message that states none.
            Release 1.0 has stored a bare binary body without `AMQP10_ORIGINAL_HEADER`.
    """

    is_dead_letter: bool
    bcc: bytes
    has_priority: bool

    def priority_of(self, properties: BasicProperties) -> int:
        if properties.priority is not None:
            return properties.priority or STATED_ZERO
        return (
            ORIGINAL_PRIORITY
            if self.has_priority or AMQP10_ORIGINAL_HEADER in (properties.headers or ())
            else 0
        )


class DeadLetterTemplate(NamedTuple):
    """The route and the new properties of dead letters that differ only in their bodies.

    Args:
        plan: the queues to which they go. There may be none.
        ttl_ms: their own time to live, -1: none. Only messages that are moved can have one.
        bcc: the BCC keys that they keep; see `MessageOptions`.
        head: their new exchange and routing key, as in a packed message.
        properties: their new properties, encoded.
        is_cacheable: False: the next message may go to other queues, because the route is random or found none.
        drop_reason: why they are dropped if the plan has no queue.
    """

    plan: RoutePlan
    priority: int
    ttl_ms: int
    bcc: bytes
    head: bytes
    properties: bytes
    is_cacheable: bool
    drop_reason: Exit = Exit.UNROUTABLE


class TemplateCache(dict[tuple[int, bytes, bytes, DeathReason, int, Arrival, int], DeadLetterTemplate]):
    """The forwarders of a node share it. A key begins with its queue's uid. Any of them may clear it at any time."""

    __slots__ = ()


class DeadLetterBatch:
    """Consecutive dead letters with the same route. `options` are priority, time to live and BCC keys.

    Attributes:
        dropped: the first and the last number of those that were given up, and why.
        cost_bytes: what they take in the queues of a costly plan. It is a part of `size_bytes`, so windows cut by it.
    """

    def __init__(
        self, first: int, plan: RoutePlan, options: tuple[int, int, bytes], *, is_moved: bool
    ) -> None:
        self.first, self.last = first, first - 1
        self.dropped: list[tuple[int, int, Exit]] = []
        self.plan = plan
        self.options = options
        self.is_moved = is_moved
        self.packed: list[bytes] = []
        self.trace_flags: dict[int, commands.TraceFlag] = {}
        self.size_bytes = self.cost_bytes = 0

    def add(self, packed: bytes, properties_bytes: int) -> None:
        if self.plan.is_costly:
            cost_bytes = self.plan.split_bytes if self.packed else self.plan.run_bytes
            self.cost_bytes += cost_bytes
            self.size_bytes += cost_bytes
        self.packed.append(packed)
        self.last += 1
        self.size_bytes += len(packed) + (PROPERTIES_WEIGHT - 1) * properties_bytes

    def drop(self, first: int, last: int, reason: Exit) -> None:
        if self.dropped and self.dropped[-1][1:] == (first - 1, reason):
            first = self.dropped.pop()[0]
        self.dropped.append((first, last, reason))


def _adds_memory(plan: RoutePlan) -> bool:
    return len(plan.uids) > 1 or any(splits_runs(record.settings) for record in plan.records)


def _submit_done(
    node: NodeInterface, group: int, uid: int, in_flight: deque[DeadLetterBatch], last: int
) -> None:
    """It needs no reply: the origin repeats it while this node leads, and the next leader sends all again."""
    dropped: list[tuple[int, int, Exit]] = []
    while in_flight and in_flight[0].last <= last:
        dropped += in_flight.popleft().dropped
    if dropped and not node.has_version(group, Capability.BOOKS):
        dropped = []
    node.submit(group, commands.dead_letters_done(uid, last, dropped))


class DeadLetterForwarder:
    """Forwards the dead letters of one queue, whose group this node leads.

    There is a new one whenever the outbox has been empty, so it must be in no reference cycle (`tune_gc`).
    """

    def __init__(
        self,
        context: SessionContext,
        windows: DeadLetterWindows,
        group: int,
        uid: int,
        trace_flags_of: Callable[[DeadLetter], commands.TraceFlags],
        *,
        admit: Callable[[], bool],
        cache: TemplateCache,
    ) -> None:
        """`admit` says whether the nodes have room for a batch that takes more in its targets than it frees here."""
        self._admit = admit
        self._context = context
        self._windows = windows
        self._awaited_window: int | None = None  # it has stopped the last `forward`
        self._granted_window: int | None = None  # the present `forward` has waited for it
        self._trace_flags_of = trace_flags_of
        self._group = group
        self._uid = uid
        self._in_flight: deque[DeadLetterBatch] = deque()
        self._sender = OutboxSender(
            context, partial(_submit_done, context.node, group, uid, self._in_flight), RETRY_MS
        )
        self._synced_through_seq = 0  # the metadata here is as new as the dead letters up to this number
        self._last_unroutable_seq = 0  # the last of a run that has found no queue
        self._routes_version = -1
        self._cache = cache

    def run(self, task: Task, outbox: Callable[[], Outbox], next_turn: Callable[[], Script]) -> Script:
        """It goes on until it is closed. The replies to the batches that are in flight then no longer matter."""
        sync = self._context.metadata_sync
        try:
            while True:
                if paused_ms := self._sender.pause_left_ms():
                    yield from task.sleep(paused_ms)
                elif not sync.need():
                    yield from sync.await_current(task)
                else:
                    self.forward(outbox())
                    if self._last_unroutable_seq > self._synced_through_seq:
                        # A binding made on another node may not be here yet. Slowness is no reason to drop a message.
                        yield from task.barrier()
                        self._synced_through_seq = self._last_unroutable_seq
                    if self._awaited_window is None:
                        yield from next_turn()
                    else:
                        yield from self._windows.wait(self._awaited_window, next_turn)
        finally:
            self._sender.restart()
            self._cache.clear()

    def forward(self, outbox: Outbox) -> None:
        """Send the dead letters that were not sent yet, within the in-flight limits."""
        sender = self._sender
        self._granted_window, self._awaited_window = self._awaited_window, None
        if not sender.sent:
            # The creation of a target may be lost with a batch, and only `_make_template` repeats it.
            self._cache.clear()
        record = self._queue_record()
        if record is None or record.group != self._group:
            return  # the queue, or its move to this group, will soon be in this node's metadata. Or its vhost is gone
        if self._context.node.metadata.is_shard_uncertain(self._uid):
            return  # a twin would use the numbers of other messages
        low = 0
        for first, dead_letter in outbox:
            low = low or first
            last = first + dead_letter.run[3] - 1
            if last <= sender.sent:
                continue
            if dead_letter.target or record.settings.dead_letters:
                if not self._send(record, dead_letter, max(first, sender.sent + 1), first, low):
                    return
            elif self._is_deleted() and first - low < IN_FLIGHT_MAX:
                self._skip(first, last, Exit.ABANDONED)
            else:
                # Either the dead letter exchange is gone, and the group will soon drop the messages. Or it will soon
                # be in this node's metadata.
                return

    def _queue_record(self) -> QueueRecord | None:
        metadata = self._context.node.metadata
        return metadata.topology.queue_by_uid(self._uid) or metadata.tombstones.get(self._uid)

    def _is_deleted(self) -> bool:
        return self._context.node.metadata.topology.queue_by_uid(self._uid) is None

    def _skip(self, first: int, last: int, reason: Exit) -> None:
        """Send the messages with these numbers nowhere."""
        nothing = DeadLetterBatch(max(first, self._sender.sent + 1), NOWHERE, (0, -1, b""), is_moved=False)
        nothing.last = last
        nothing.drop(nothing.first, last, reason)
        self._submit(nothing, last)

    def _send(self, record: QueueRecord, dead_letter: DeadLetter, number: int, first: int, low: int) -> bool:
        """Send the messages of a run, from sequence number `number` on. Returns whether more can be sent now."""
        index, command_offset, first_record, count = dead_letter.run[:4]
        left = first + count - number
        try:
            data = self._context.node.entry_data(self._group, index)
            found = commands.find(data, command_offset, first_record + number - first, left)
        except RepairPending:
            return False  # the next tick tries again
        except LostEntry:
            found = FoundSpan(b"", 0, 0, left)
        end, is_whole = number + found.messages, found.messages == left
        if not found.data:
            self._skip(number, end - 1, Exit.UNREADABLE)
            return is_whole
        data, command_offset, offset = found.data, found.command_offset, found.offset
        came_with = commands.options_of(data, command_offset)
        arrival = Arrival(
            commands.is_dead_letter(data, command_offset), came_with.bcc, came_with.priority > 0
        )
        batch: DeadLetterBatch | None = None
        more, trace_flags = True, self._trace_flags_of(dead_letter)
        while more and number < end:
            if number - low >= IN_FLIGHT_MAX or self._is_full(batch):
                more = False
                break
            try:
                prepared, packed, offset = self._prepare_message(record, dead_letter, data, offset, arrival)
                plan, options = prepared.plan, (prepared.priority, prepared.ttl_ms, prepared.bcc)
                if not plan.groups and not self._may_drop(record, dead_letter, number, first + count - 1):
                    more = False
                    break
                if dead_letter.target and not plan.groups and not self._is_deleted():
                    plan = self._plan_to(record)  # its target is gone, so it goes back to its queue
            except NoPlanYet:  # the next tick tries again
                more = False
                break
            is_in_batch = batch is not None and batch.plan is plan and batch.options == options
            if not (self._may_add(plan) if is_in_batch else self._may_begin_batch(plan, after=batch)) or (
                self._context.throttles.copies.active and not self._sender.admit(plan, len(packed))
            ):
                more = False
                break
            if batch is None or not is_in_batch:
                self._submit(batch, low)
                batch = DeadLetterBatch(number, plan, options, is_moved=dead_letter.target > 0)
            if (record_number := first_record + number - first) in trace_flags:
                batch.trace_flags[len(batch.packed)] = trace_flags[record_number]
            batch.add(packed, len(prepared.properties) + len(prepared.bcc))
            if not plan.groups:
                batch.drop(number, number, prepared.drop_reason)
            number += 1
            if self._context.taps.open and not dead_letter.target:
                self._context.taps.observe_records(record.vhost, [(1, packed)])
        self._submit(batch, low)
        return more and is_whole

    def _may_add(self, plan: RoutePlan) -> bool:
        """Without room, each target of a costly plan gets only one run at a time."""
        return not (plan.is_costly and plan.split_bytes) or self._context.memory.has_room(FANOUT)

    def _may_begin_batch(self, plan: RoutePlan, *, after: DeadLetterBatch | None) -> bool:
        """If not, `run` waits for the window of its targets, or the next tick asks the memory guard again."""
        if _adds_memory(plan) and not (
            self._context.memory.has_room(FANOUT) or self._has_drained(plan, after) or self._admit()
        ):
            return False
        window = window_of(plan.groups)
        if not plan.groups or self._windows.is_open(window, has_waited=window == self._granted_window):
            return True
        self._awaited_window = window
        return False

    def _has_drained(self, plan: RoutePlan, unsent: DeadLetterBatch | None) -> bool:
        """Empty targets need no room: the outbox may be what holds the memory, and it leaves only through them."""
        if plan.is_costly and (unsent is not None or self._sender.in_flight_bytes):
            return False
        node = self._context.node
        return all(node.is_empty(each.group, each.uid) for each in plan.records)

    def _is_full(self, batch: DeadLetterBatch | None) -> bool:
        return (
            self._sender.in_flight_bytes + (batch.size_bytes if batch is not None else 0)
            >= IN_FLIGHT_BYTES_MAX
        )

    def _may_drop(self, record: QueueRecord, dead_letter: DeadLetter, number: int, last: int) -> bool:
        """Whether to give up on the unroutable dead letter `number` now. If not, it is retried later.

        Those of a deleted queue wait for no binding: nobody could see them, or give them up.
        """
        if record.settings.holds_unrouted_dead_letters and not (dead_letter.target or self._is_deleted()):
            self._sender.pause()
            return False
        if number > self._synced_through_seq:
            self._last_unroutable_seq = last
        return number <= self._synced_through_seq

    def _prepare_message(
        self, record: QueueRecord, dead_letter: DeadLetter, data: bytes, offset: int, arrival: Arrival
    ) -> tuple[DeadLetterTemplate, bytes, int]:
        """Return the `DeadLetterTemplate` of the message at `offset`, its new record, and the offset after the message.

        Raises NoPlanYet.
        """
        version = self._context.node.metadata.routes_version + self._context.topics.version
        if version != self._routes_version or len(self._cache) >= CACHED_TEMPLATES_MAX:
            self._cache.clear()
            self._routes_version = version
        head, properties, body, end = parts_of(data, offset)
        key = (
            self._uid,
            head,
            properties,
            dead_letter.reason,
            dead_letter.ts // 1000,
            arrival,
            dead_letter.target,
        )
        prepared = self._cache.get(key)
        if prepared is None:
            message, _ = read_record(data, offset)
            prepare = self._make_move_template if dead_letter.target else self._make_template
            prepared = prepare(record, dead_letter, message, arrival)
            if prepared.is_cacheable and len(properties) + len(arrival.bcc) <= CACHEABLE_BYTES_MAX:
                self._cache[key] = prepared
        return prepared, joined_record(prepared.head, prepared.properties, body), end

    def _make_template(
        self, record: QueueRecord, dead_letter: DeadLetter, message: Record, arrival: Arrival
    ) -> DeadLetterTemplate:
        """Route a dead letter, and add its x-death headers."""
        node = self._context.node
        settings = record.settings
        exchange, own_key = settings.dead_letter_exchange or "", settings.dead_letter_routing_key
        before = message.properties
        routing_keys = routing_keys_of(message.routing_key, before)
        bcc = arrival.bcc if own_key is None else b""
        keys = [own_key] if own_key is not None else routing_keys + commands.unpack_bcc_keys(bcc)
        properties = with_death_headers(
            before,
            dead_letter,
            queue=record.name,
            exchange=message.exchange,
            routing_keys=routing_keys,
            is_dead_letter=arrival.is_dead_letter,
            has_key=own_key is not None,
        )
        (properties.headers or {}).pop(REPLAY_ID_HEADER, None)
        # A link that reads the exchange adds no stamp, and its destination may remember the message that has died.
        stamp_as_copy(properties.headers or {}, dead_letter.ts // 1000)
        if own_key is not None and exchange == TOPIC_EXCHANGE:
            _drop_unchecked_topic(properties.headers or {}, own_key)
        view = DecodedMessage(properties, node.random_bytes)
        router, plan, if_nowhere = self._context.router, NOWHERE, Exit.UNROUTABLE

        def accepts(target: QueueRecord) -> bool:
            nonlocal if_nowhere
            if is_refused := is_cycle(target.name, properties):
                if_nowhere = Exit.CYCLE
            return not is_refused

        if not is_event_exchange(record.vhost, exchange):
            plan = router.plan(
                router.node_plans(record.vhost), exchange, list(dict.fromkeys(keys)), view,
                is_current=False, accepts=accepts,
            )  # fmt: skip
        packed = pack_record(cut_to_shortstr(exchange), cut_to_shortstr(keys[0]), properties, b"")
        head, encoded, _, _ = parts_of(packed, 0)
        is_cacheable = plan is not NOWHERE and not view.is_route_random
        return DeadLetterTemplate(
            plan, arrival.priority_of(properties), -1, bcc, head, encoded, is_cacheable, if_nowhere
        )

    def _plan_to(self, queue: QueueRecord) -> RoutePlan:
        router = self._context.router
        return router.plan_to(router.node_plans(queue.vhost), [queue])

    def _make_move_template(
        self, record: QueueRecord, dead_letter: DeadLetter, message: Record, arrival: Arrival
    ) -> DeadLetterTemplate:
        """Rewrite a moved message for its target queue."""
        properties, (exchange, key) = properties_after_move(
            message.properties,
            queue=record.name,
            is_dead_letter=arrival.is_dead_letter,
            route=(message.exchange, message.routing_key),
            is_redriven=dead_letter.reason == DeathReason.REDRIVEN,
        )
        (properties.headers or {}).pop(REPLAY_ID_HEADER, None)
        if dead_letter.reason == DeathReason.HANDED_OVER:
            properties.headers = {**(properties.headers or {}), SHARE_HEADER: Long(record.uid)}
        target = self._context.node.metadata.topology.queue_by_uid(dead_letter.target)
        head, encoded, _, _ = parts_of(pack_record(exchange, key, properties, b""), 0)
        plan = NOWHERE if target is None else self._plan_to(target)
        ttl_ms = int(properties.expiration) if properties.expiration else -1
        return DeadLetterTemplate(
            plan,
            arrival.priority_of(properties),
            ttl_ms,
            arrival.bcc,
            head,
            encoded,
            is_cacheable=target is not None,
        )

    def _submit(self, batch: DeadLetterBatch | None, low: int) -> None:
        if batch is not None:
            if not self._sender.sent:  # it has given up those that were in flight
                self._in_flight.clear()
            self._in_flight.append(batch)
            self._sender.send(
                partial(self._send_batch, batch, low), last=batch.last, size_bytes=batch.size_bytes
            )

    def _send_batch(self, batch: DeadLetterBatch, low: int, task: Task) -> BatchScript:
        with (
            self._windows.in_flight(window_of(batch.plan.groups), batch.size_bytes),
            self._context.memory.in_flight(FANOUT.plus(batch.cost_bytes)),
        ):
            return (yield from self._enqueue(batch, low, task))

    def _enqueue(self, batch: DeadLetterBatch, low: int, task: Task) -> BatchScript:
        priority, ttl_ms, bcc = batch.options
        if not batch.plan.has_quorum_priorities:
            priority %= STATED_ZERO
        options = MessageOptions(
            priority, ttl_ms, source_uid=self._uid, source_low=low, source_seq=batch.first, bcc=bcc
        )
        awaited = enqueue(task, batch.plan, batch.packed, options, batch.trace_flags)
        batch.packed, is_refused, missing = [], False, 0
        full: list[commands.Range] = []
        for _ in range(awaited):
            reply = yield
            if reply is Rejection.MOVED:
                return Outcome.INTERRUPTED
            # A queue that has just been deleted takes nothing. What somebody moves there must not get lost.
            is_refused = is_refused or isinstance(reply, Overflowed) or (batch.is_moved and bool(reply))
            if isinstance(reply, Overflowed):
                full += reply.ranges
            elif isinstance(reply, int):
                missing += reply
        for first, last in merge_ranges(full) if full else ():
            batch.drop(batch.first + first, min(batch.first + last, batch.last), Exit.TARGET_REFUSED)
        if missing and missing == len(batch.plan.uids):
            batch.drop(batch.first, batch.last, Exit.UNROUTABLE)
        is_kept = is_refused and (batch.is_moved or self._is_at_least_once())
        return Outcome.REFUSED if is_kept else Outcome.ARRIVED

    def _is_at_least_once(self) -> bool:
        record = self._queue_record()
        return record is not None and record.settings.holds_unrouted_dead_letters


def _drop_unchecked_topic(headers: dict[str, Any], key: str) -> None:
    """A header chooses among the topics of one key. Only a publish to `amq.topic` with that key has checked it."""
    topic = headers.get(TOPIC_HEADER)
    if isinstance(topic, str) and record_key_of(topic) == key:
        routes = [(death["exchange"], death["routing-keys"][0]) for death in headers["x-death"]]
        if (TOPIC_EXCHANGE, key) not in routes:
            del headers[TOPIC_HEADER]
