"""Collects the effects of the entry that is being applied."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Container, Iterable
from functools import partial
from operator import itemgetter
from typing import Final

from cluster.replication.state_machine import ApplyContext
from node.broker.effects import (
    Cancelled,
    ChunkedReply,
    Deliver,
    DeliverMany,
    DeliveryTimes,
    GetResult,
    MessageCounts,
    MessagesSent,
    Overflowed,
    QueueEffect,
    QueueState,
    Recall,
    Rejection,
    Reply,
    Rewound,
    SessionOpened,
    Slice,
    TracedDelivery,
)
from node.broker.queues.observer import Observer
from node.broker.queues.read_ahead import is_near_timeout
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, RETURNS, Run, slice_of

ReplyValue = (
    int
    | Rejection
    | Overflowed
    | GetResult
    | QueueState
    | MessagesSent
    | SessionOpened
    | bytes
    | ChunkedReply
    | None
)

_returns_of: Final = itemgetter(RETURNS)
_new_tuple: Final = tuple.__new__  # makes a named tuple in a third of the time


NodeCounts = dict[int, dict[int, int]]
"""Messages by the node of their client, and by the uid of their queue. So a queue needs no table of its own."""


def new_counts() -> NodeCounts:
    return defaultdict(partial(defaultdict, int))


def by_queue(counts: NodeCounts) -> MessageCounts:
    turned: MessageCounts = {}
    for node, by_uid in counts.items():
        for uid in by_uid:
            if uid in turned:
                turned[uid][node] = by_uid[uid]
            else:
                turned[uid] = {node: by_uid[uid]}
    return turned


class EffectBuffer:
    """Invariant: it keeps only effects for the local node and those in `relayed`.

    Nothing here may influence the queues.

    Attributes:
        items: for the local node.
        others: for the nodes in `relayed`.
        deliveries: by consumer, the slices of its `Deliver`, unless a `DeliverMany` has followed that.
        joined_runs: by consumer, what `report_joined_runs` has yet to put into its `Deliver`.
        delivery_times: by reader, the times of its `DeliveryTimes`.
        delivered: the messages for the consumers of all nodes since `QueueMachine.take_traffic`.
        late: ready messages had to wait until this consumer settled others.
        unreported_overflows: nodes whose messages queues have rejected, in a command that asked for no reply. It is
            saved, because another replica may have to give the next reply.
    """

    def __init__(self, local_node: int) -> None:
        self.local_node = local_node
        self.relayed: Container[int] = ()
        self.items: list[QueueEffect] = []
        self.others: dict[int, list[QueueEffect]] = {}
        self.deliveries: dict[ConsumerKey, list[Slice]] = {}
        self.joined_runs: dict[ConsumerKey, int] = {}
        self.delivery_times: dict[ConsumerKey, list[tuple[int, int]]] = {}
        self.delivered = new_counts()
        self.now = self.version = 0
        self.late: Consumer | None = None
        self.unreported_overflows: set[int] = set()
        self.observer = Observer(self._prepend_trace_effect)

    def add(self, origin: int, effect: QueueEffect) -> None:
        if origin == self.local_node:
            self.items.append(effect)
        elif origin in self.relayed:
            self.others.setdefault(origin, []).append(effect)

    def _prepend_trace_effect(self, origin: int, effect: TracedDelivery) -> None:
        """The `Deliver` that it concerns may have been added already."""
        if origin == self.local_node or origin in self.relayed:
            effects = self.items if origin == self.local_node else self.others.setdefault(origin, [])
            effects.insert(
                bisect_left(effects, True, key=lambda each: type(each) is not TracedDelivery), effect
            )

    def is_awaited(self, meta: ApplyContext, request_id: int) -> bool:
        """Whether `reply` would keep a reply. If not, there is no need to compute it."""
        return request_id > 0 and (meta.origin == self.local_node or meta.origin in self.relayed)

    def reply(self, meta: ApplyContext, request_id: int, value: ReplyValue = None) -> None:
        if request_id and meta.origin == self.local_node:
            self.items.append(_new_tuple(Reply, (request_id, value)))
        elif request_id and meta.origin in self.relayed:
            self.add(meta.origin, Reply(request_id, value))

    def reply_overflowed(self, meta: ApplyContext, request_id: int, overflowed: Overflowed) -> None:
        """Report that queues rejected messages of this command, or of earlier ones that asked for no reply.

        A node asks for one reply to several commands until it learns that a queue rejects messages.
        """
        self.reply(meta, request_id, overflowed)
        if request_id:
            self.unreported_overflows.discard(meta.origin)
        else:
            self.unreported_overflows.add(meta.origin)

    def deliver(
        self, consumer: Consumer, run: Run, first_id: int, attempts_mask: int, is_ordered: bool = False
    ) -> None:
        if consumer.queue_uid in self.observer.traced:
            self.observer.assigned(consumer, run, first_id)
        origin, number = key = consumer.key
        self.delivered[origin][consumer.queue_uid] += run[COUNT]
        if origin == self.local_node:
            effects = self.items
        elif origin in self.relayed:
            effects = self.others.setdefault(origin, [])
        else:
            return
        if run[RETURNS]:
            piece = slice_of(run, first_id, attempts_mask, self.version)
        else:  # the same, without a call
            piece = _new_tuple(Slice, (*run[:RETURNS], first_id, None))
        if key in self.deliveries:
            self.deliveries[key].append(piece)
            return
        slices = self.deliveries[key] = [piece]
        is_ending = consumer.timeout_ms > 0 and is_near_timeout(consumer, self.now)
        effects.append(
            _new_tuple(Deliver, (number, slices, consumer is self.late and not is_ending, is_ordered, 0))
        )
        if is_ending and consumer.read_ahead:
            effects.append(Recall(number, needs_reply=True))

    def deliver_all(
        self, consumer: Consumer, runs: list[Run], first_id: int, *, attempts_mask: int, is_ordered: bool
    ) -> None:
        """Like `deliver` for each of the runs that a consumer has just been given. Neighbours share a slice."""
        uid, key = consumer.queue_uid, consumer.key
        is_plain = runs[1:] and not any(map(_returns_of, runs))
        for run in runs[:1] if is_plain else runs:
            self.deliver(consumer, run, first_id, attempts_mask, is_ordered)
            first_id += run[COUNT]
        if is_plain:
            self.delivered[key[0]][uid] += consumer.next_id - first_id
            if key in self.deliveries:
                self.note_joined_runs(consumer, _extend_slices(self.deliveries[key], runs[1:]))
            for run in runs[1:] if uid in self.observer.traced else ():
                self.observer.assigned(consumer, run, first_id)
                first_id += run[COUNT]

    def note_joined_runs(self, consumer: Consumer, count: int) -> None:
        """So many runs that a consumer is given share the slice of the run before them."""
        self.joined_runs[consumer.key] = self.joined_runs.get(consumer.key, 0) + count

    def report_joined_runs(self) -> None:
        """Call this at the end of an entry. A consumer's node charges for each run, and sees only slices."""
        counts, self.joined_runs = self.joined_runs, {}
        for origin, effects in ((self.local_node, self.items), *self.others.items()):
            for at, effect in enumerate(effects):
                if type(effect) is Deliver and (count := counts.pop((origin, effect.consumer), 0)):
                    effects[at] = _new_tuple(Deliver, (*effect[:-1], count))

    def deliver_many(self, node: int, consumers: list[Consumer], slices: list[Slice], count: int) -> None:
        """These consumers of a node have just been given the same `count` messages, none of which is followed."""
        if node == self.local_node or node in self.relayed:
            for consumer in consumers if self.deliveries else ():
                self.deliveries.pop(consumer.key, None)
            first_ids = [consumer.next_id - count for consumer in consumers]
            self.add(node, DeliverMany([consumer.key[1] for consumer in consumers], first_ids, slices))

    def add_delivery_time(self, reader: Consumer, ts: int, end: int) -> None:
        """Call this before the next run is delivered to a reader. `end` is that of its stream."""
        if reader.key not in self.delivery_times:
            times = self.delivery_times[reader.key] = [(reader.next_id, ts)]
            self.add(reader.key[0], DeliveryTimes(reader.key[1], end, times))
        elif (times := self.delivery_times[reader.key])[-1][1] != ts:
            times.append((reader.next_id, ts))

    def rewound(self, key: ConsumerKey) -> None:
        self.deliveries.pop(key, None)
        if key in self.delivery_times:
            del self.delivery_times[key]
        self.add(key[0], Rewound(key[1]))

    def cancel(self, consumer: Consumer) -> None:
        self.add(consumer.key[0], Cancelled(consumer.key[1]))

    def recall(self, keys: Iterable[ConsumerKey], *, needs_reply: bool, is_all: bool = False) -> None:
        for origin, number in sorted(keys):
            self.add(origin, Recall(number, needs_reply, is_all))


def _extend_slices(slices: list[Slice], runs: list[Run]) -> int:
    """Add runs that were never delivered, as the last slice was not. Returns how many have joined a slice."""
    unjoined_count = len(slices) + len(runs)
    index, offset, first, count, first_id = slices.pop()[:5]
    for run in runs:
        if run[FIRST] == first + count and run[LOG_INDEX] == index and run[OFFSET] == offset:
            count += run[COUNT]
        else:
            slices += (_new_tuple(Slice, (index, offset, first, count, first_id, None)),)
            first_id += count
            index, offset, first, count, _, _, _ = run
    slices += (_new_tuple(Slice, (index, offset, first, count, first_id, None)),)
    return unjoined_count - len(slices)
