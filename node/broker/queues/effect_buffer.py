"""Collects the effects of the entry that is being applied."""

from collections.abc import Iterable

from cluster.replication.state_machine import Meta
from node.broker.effects import (
    Cancelled,
    Deliver,
    GetResult,
    Overflowed,
    QueueEffect,
    Recall,
    Rejection,
    Reply,
    Slice,
)
from node.broker.queues.read_ahead import is_near_timeout
from node.broker.queues.state.consumer import Consumer, ConsumerKey
from node.broker.queues.state.runs import COUNT, FIRST, LOG_INDEX, OFFSET, RETURNS, Run

ReplyValue = int | Rejection | Overflowed | GetResult | None


class EffectBuffer:
    """Invariant: it keeps only effects for clients of the local node, and one `Deliver` for each consumer.

    Nothing here is replicated state, so nothing here may influence it.

    Attributes:
        deliveries: by consumer id, the slices of its `Deliver` in `items`.
        late: ready messages had to wait until this consumer settled others.
        has_unreported_overflow: queues rejected messages of a local command that asked for no reply.
    """

    def __init__(self, local_node: int) -> None:
        self.local_node = local_node
        self.items: list[QueueEffect] = []
        self.deliveries: dict[int, list[Slice]] = {}
        self.now = 0
        self.late: Consumer | None = None
        self.has_unreported_overflow = False

    def reply(self, meta: Meta, request_id: int, value: ReplyValue = None) -> None:
        if request_id and meta.origin == self.local_node:
            self.items.append(Reply(request_id, value))

    def reply_overflowed(self, meta: Meta, request_id: int, overflowed: Overflowed) -> None:
        """Report that queues rejected messages of this command, or of earlier ones that asked for no reply.

        A node asks for one reply to several commands until it learns that a queue rejects messages.
        """
        if meta.origin == self.local_node:
            self.reply(meta, request_id, overflowed)
            self.has_unreported_overflow = not request_id

    def deliver(self, consumer: Consumer, run: Run, first_id: int, attempts: int) -> None:
        origin, number = consumer.key
        if origin != self.local_node:
            return
        slices = self.deliveries.get(number)
        if slices is None:
            slices = self.deliveries[number] = []
            is_ending = is_near_timeout(consumer, self.now)
            self.items.append(Deliver(number, slices, consumer is self.late and not is_ending))
            if is_ending and consumer.read_ahead:
                self.items.append(Recall(number, needs_reply=True))
        again = run[RETURNS] > 0
        slices.append(Slice(run[LOG_INDEX], run[OFFSET], run[FIRST], run[COUNT], first_id, again, attempts))

    def cancel(self, consumer: Consumer) -> None:
        if consumer.key[0] == self.local_node:
            self.items.append(Cancelled(consumer.key[1]))

    def recall(self, keys: Iterable[ConsumerKey], *, needs_reply: bool, is_all: bool = False) -> None:
        self.items += [
            Recall(number, needs_reply, is_all)
            for origin, number in sorted(keys)
            if origin == self.local_node
        ]
