"""The commit of a transaction, in every protocol. See docs/concepts/transactions.md.

A message is routed when it is published, and then buffered until the commit. So are settlements. Invariants:

- No message is committed if a queue has taken back a delivery that the transaction acknowledges or rejects.
- No settlement is committed before queues have accepted all messages. So a commit that is cut short can make the client
  repeat its work, but cannot lose it.
- A group stores all of its messages, or none if one of its queues has no room.

What a round sends to a group is part of one log entry, and the group checks the conditions there. A transaction within
one group is one round. Groups commit apart, so any other takes up to four:

1. the groups of the settlements check the deliveries, and suspend the timeouts of their consumers;
2. the messages for all groups but the pivot;
3. the messages and the settlements of the pivot, which is a group that has both, and so stays atomic;
4. the other settlements.

A transaction may publish the unique id of a message that it settles. So each round that has messages for a unique queue
names those deliveries.

A commit begins when none of its queues is in a cutover, and a cutover waits for the last round.
"""

from collections.abc import Container, Iterator, Mapping
from typing import NamedTuple

from node.broker.effects import Overflowed, Rejection
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import NO_REFUSAL_EXPECTED_BIT
from node.broker.queues.commands.transactions import Delivery, prepare, unless_refused
from node.errors import ContentTooLarge, PreconditionFailed
from node.message.channel_events import Deliveries, Settle
from node.session.channels.channel import ClientChannel
from node.session.channels.settle import (
    REQUEUE_DISPOSITIONS,
    Settler,
    by_consumer,
    command,
    release_credit,
    resume_deliveries,
)
from node.session.channels.transaction import Transaction
from node.session.flow_control.charges import FANOUT
from node.session.pending_requests import Script
from node.session.publishing.bundle import Bundle
from node.session.publishing.fanout_window import PIECE_BYTES_MAX, await_room

SettlesByHolder = dict[Settler, list[Settle]]


class DeliveryTakenBack(PreconditionFailed):
    """A commit has lost a delivery. `is_partial`: only after its first round, as when a receiver is ended by force."""

    def __init__(self, *, is_partial: bool) -> None:
        outcome = "partial tx completion" if is_partial else "the transaction is rolled back"
        super().__init__(
            f"{outcome}: a queue has taken back one of its deliveries; commit within the consumer timeout"
        )
        self.is_partial = is_partial


class _Settlements(NamedTuple):
    """The commands for one group. `required` are deliveries that must not have been taken back.

    Their keys are the consumer and 0, or the consumer and the delivery id if the queue must know each.
    """

    required: dict[tuple[int, int], Delivery]
    parts: list[bytes]
    holders: set[int]


class _QueueUids:
    """The uids of all queues of a commit. They are listed only during a cutover."""

    __slots__ = ("_settled", "bundles")

    def __init__(self, bundles: list[Bundle], settled: SettlesByHolder) -> None:
        self.bundles, self._settled = bundles, settled

    def __iter__(self) -> Iterator[int]:
        for plan in dict.fromkeys([bundle.plan for bundle in self.bundles]):
            yield from plan.uids
        for channel, events in self._settled.items():
            for event in events:
                yield from [
                    channel.holders[each].uid for each, _, _ in event.deliveries if each in channel.holders
                ]


def commit(channel: ClientChannel, transaction: Transaction) -> Script:
    """It ends when every group has its part on a majority of disks.

    Raises `DeliveryTakenBack`, or another 406 if full queues have refused messages. The caller must then end the
    channel, or return the deliveries that are left in `transaction.settled`: their timeouts may be suspended.
    """
    transaction.check()
    replies = _Replies(channel, transaction)
    bundles, returned, settled = transaction.bundles, transaction.returned, transaction.settled
    transaction.clear()
    if channel.session.context.throttles.copies.active:
        channel.session.context.throttles.pace(channel.session, bundles)
    for count, packed in returned:
        channel.send_returned(count, packed)
    moves, queues = channel.session.context.moves, _QueueUids(bundles, settled)
    if replies.cost_bytes or moves.is_any_moving(queues):
        transaction.settled = dict(settled)
        yield from _await_admission(channel, replies, queues)
        transaction.settled = {}
    if settled and (settlements := _settlements_by_group(settled, bundles)):
        transaction.settled = dict(
            settled
        )  # until they are committed, so that the end of a channel finds them
        moves.users[replies] = queues
        try:
            yield from _commit_in_rounds(replies, transaction, bundles, settlements)
        finally:
            del moves.users[replies]
    elif submit_round(replies, bundles, {}):
        yield
    else:
        return
    if not channel.session.node.lease.is_valid:  # like a confirm; see `Receipt`
        yield from channel.session.context.metadata_sync.await_current(channel)
    if replies.is_taken_back:
        raise DeliveryTakenBack(is_partial=replies.is_prepared)
    if replies.has_failed:
        raise PreconditionFailed("partial tx completion")


def _await_admission(channel: ClientChannel, replies: _Replies, queues: _QueueUids) -> Script:
    """Wait until no queue moves, and there is room. A commit cannot be cut, so one that costs too much gets 311."""
    guard, charge = channel.session.context.memory, FANOUT.plus(replies.cost_bytes)
    session, moves = channel.session, channel.session.context.moves
    moves.transactions[replies] = queues.bundles
    session.charge(replies.size_bytes)
    try:
        while (is_moving := moves.is_any_moving(queues)) or (
            charge.size_bytes and not guard.has_room(charge)
        ):
            yield from channel.wait(moves.ended) if is_moving else await_room(channel, session)
    finally:
        session.release(replies.size_bytes)
        del moves.transactions[replies]
    if charge.size_bytes <= PIECE_BYTES_MAX or guard.can_fit(charge):
        return
    replies.cost_bytes = sum([each.inspect_cost_bytes() for each in queues.bundles if each.plan.is_costly])
    if replies.cost_bytes > PIECE_BYTES_MAX and not guard.can_fit(FANOUT.plus(replies.cost_bytes)):
        raise ContentTooLarge(
            f"the messages of this transaction can take {replies.cost_bytes} bytes of memory in their queues, and "
            "the nodes have no room for that: commit sooner"
        )


def _settlements_by_group(settled: SettlesByHolder, bundles: list[Bundle]) -> dict[int, _Settlements]:
    """A delivery that the transaction returns is not required: if it was taken back, that is done already."""
    groups: dict[int, _Settlements] = {}
    unique: set[int] = set()
    for bundle in bundles:
        if bundle.plan.has_dedup_queue:
            unique.update([record.uid for record in bundle.plan.records if record.settings.is_unique])
    for channel, events in settled.items():
        for event in events:
            for consumer, ranges in by_consumer(event.deliveries).items():
                if (holder := channel.holders.get(consumer)) is not None:
                    required, parts, holders = groups.setdefault(holder.group, _Settlements({}, [], set()))
                    holders.add(consumer)
                    parts += command(event.outcome, consumer, ranges, event.due_ms)
                    if event.outcome in REQUEUE_DISPOSITIONS:
                        continue
                    if holder.uid in unique:
                        ids = [each for first, last in ranges for each in range(first, last + 1)]
                        required |= {(consumer, each): Delivery(holder.uid, consumer, each) for each in ids}
                    else:
                        required[consumer, 0] = Delivery(holder.uid, consumer, ranges[0][0])
    return groups


def _commit_in_rounds(
    replies: _Replies, transaction: Transaction, bundles: list[Bundle], settlements: dict[int, _Settlements]
) -> Script:
    groups = {group for bundle in bundles for group in bundle.plan.groups}
    pivot = next((each for each in settlements if each in groups), None)
    replies.is_last = False
    named: dict[int, _Settlements] = {}
    if len(groups.union(settlements)) > 1:
        checks = {group: each._replace(parts=[]) for group, each in settlements.items() if each.required}
        if submit_round(replies, [], checks):
            yield
        replies.is_prepared = not replies.has_failed
        for bundle in bundles:
            if bundle.plan.has_dedup_queue:
                named |= {
                    each: checks[each] for each in bundle.plan.groups if each in checks and each != pivot
                }
    replies.is_last = pivot is None
    if not replies.has_failed and submit_round(replies, bundles, named, groups - {pivot}):
        yield
    replies.is_last = True
    of_pivot = {} if pivot is None else {pivot: settlements.pop(pivot)}
    for messages, part in ((bundles, of_pivot), ([], settlements)):
        if part and not replies.has_failed:
            submit_round(replies, messages, part, part)
            yield
            if not replies.has_failed:
                _release_credit(
                    _take_settlements(
                        transaction, {holder for each in part.values() for holder in each.holders}
                    )
                )


def _take_settlements(transaction: Transaction, holders: Container[int]) -> SettlesByHolder:
    """Remove the settlements of some holders from a transaction, and return them."""
    taken: SettlesByHolder = {}
    kept: SettlesByHolder = {}
    for channel, events in transaction.settled.items():
        for event in events:
            inside: Deliveries = []
            outside: Deliveries = []
            for run in event.deliveries:
                (inside if run[0] in holders else outside).append(run)
            for part, deliveries in ((taken, inside), (kept, outside)):
                if deliveries:
                    part.setdefault(channel, []).append(event._replace(deliveries=deliveries))
    transaction.settled = kept
    return taken


def _release_credit(settled: SettlesByHolder) -> None:
    for settler, events in settled.items():
        for event in events:
            release_credit(settler, event.deliveries, event.outcome)
        for event in events:
            resume_deliveries(settler, event.deliveries)


class _Replies:
    """The `Waiter` of a commit. After the last reply of a round, it resumes the channel.

    The channel does not wait for them itself, because the bytes stay charged until then, even if it ends.

    Attributes:
        cost_bytes: of the messages with costly plans. Like the bytes, it is charged for each round.
        dependent_request_ids: the requests of this round that get no reply if a delivery was taken back.
        has_failed: queues have refused messages, or `is_taken_back`.
        is_prepared: the first of several rounds has succeeded.
        is_last: no later round has messages.
    """

    __slots__ = (
        "_channel", "_trace_flags", "awaited", "cost_bytes", "dependent_request_ids", "has_failed", "is_last",
        "is_prepared", "is_taken_back",
        "session", "size_bytes",
    )  # fmt: skip

    def __init__(self, channel: ClientChannel, transaction: Transaction) -> None:
        self._channel = channel
        self.session = channel.session
        self.size_bytes = transaction.size_bytes
        self.awaited = self.cost_bytes = 0
        self.dependent_request_ids: list[int] = []
        self.has_failed = self.is_taken_back = self.is_prepared = False
        self.is_last = True
        self._trace_flags: list[commands.TraceFlag] = []
        for bundle in transaction.bundles:
            if bundle.plan.is_costly:
                self.cost_bytes += bundle.cost_bytes
            if bundle.trace_flags:
                self._trace_flags += bundle.trace_flags.values()

    def request(self, group: int, id_flags: int = 0) -> int:
        self.awaited += 1
        return self.session.requests.issue(self, group, has_deadline=False, id_flags=id_flags)

    def answered(self, value: object) -> None:
        self.has_failed |= isinstance(value, Overflowed)
        self.awaited -= 1
        if value is Rejection.TAKEN_BACK:
            self.has_failed = self.is_taken_back = True
            while self.dependent_request_ids:
                self.session.requests.drop(self.dependent_request_ids.pop())
                self.awaited -= 1
        if self.awaited == 0:
            self.dependent_request_ids = []
            self.session.release(self.size_bytes)
            if self.cost_bytes:
                self.session.context.memory.end(FANOUT.plus(self.cost_bytes))
            if self._trace_flags and (self.is_last or self.has_failed):
                self.end_trace_flags()
            if self._channel.is_busy:
                self._channel.answered(None)

    def end_trace_flags(self) -> None:
        """Tell the timelines of the traced messages how the commit has ended for them."""
        trace_flags, self._trace_flags = self._trace_flags, []
        for trace_flag in trace_flags:
            self.session.context.publish_tracer.answered(self.session, trace_flag, ok=not self.has_failed)

    def expired(self) -> None:
        """There is no deadline: a late commit is still a commit."""
        raise AssertionError

    def abandoned(self) -> None:
        """Release the bytes once. The replies of other groups no longer count."""
        if self.awaited > 0:
            self.awaited = 0
            self.session.release(self.size_bytes)
            self.session.context.memory.end(FANOUT.plus(self.cost_bytes))


def submit_round(
    replies: _Replies,
    bundles: list[Bundle],
    settlements: Mapping[int, _Settlements],
    groups: Container[int] | None = None,
) -> bool:
    """Submit one round, with the messages for `groups`, or for all. Returns whether replies will come."""
    session, node = replies.session, replies.session.node
    by_group: dict[int, list[bytes]] = {}
    needs_room: dict[int, None] = {}
    for bundle in bundles:
        for position, group in enumerate(bundle.plan.groups):
            if groups is None or group in groups:
                if bundle.plan.has_dedup_queue:
                    session.context.consumers.submit_settlements(group)
                # Single commands refuse nothing, not even by a policy that is newer than the routes.
                id_flags = bundle.plan.id_flags
                if bundle.plan.may_refuse:
                    id_flags, needs_room[group] = NO_REFUSAL_EXPECTED_BIT, None
                request_id = replies.request(group, id_flags)
                by_group.setdefault(group, []).extend(bundle.command(request_id, position))
                if group in settlements:
                    replies.dependent_request_ids.append(request_id)
    for group in needs_room:
        checked = unless_refused(tuple(by_group[group]))
        by_group[group] = [*(checked if group in settlements else prepare(0, (), checked))]
    for group, (required, parts, _) in settlements.items():
        messages = by_group.get(group, [])
        dependent = (*messages, *(unless_refused(tuple(parts)) if messages else parts))
        by_group[group] = [*prepare(replies.request(group), required.values(), dependent)]
    for group, parts in by_group.items():
        node.submit(group, tuple(parts))
    if by_group:
        session.charge(replies.size_bytes)
        if replies.cost_bytes:
            session.context.memory.begin(FANOUT.plus(replies.cost_bytes))
    return bool(by_group)
