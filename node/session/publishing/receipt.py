"""Confirms messages to their publisher when the groups have answered."""

from collections import deque

from node.broker.effects import Overflowed, Refusal, disjoint_refusals
from node.broker.queues.commands import TraceFlag
from node.limits import RUN_BYTES_MAX_DEFAULT
from node.session.pending_requests import Script, Task
from node.session.publishing.bundle import Bundle
from node.session.publishing.publisher import ExplainingPublisher, Publisher, fanout_window_of
from node.session.publishing.route_cache import RoutePlan


class Receipt:
    """Waits for as many replies as groups have messages, and confirms them.

    Args:
        plan: one of those that lead to the groups which have to answer.

    Attributes:
        ranges: first and last confirm number, ascending; empty without confirms.
        size_bytes: what the messages count for in flow control.
        bundles: not submitted yet, in the order of their first message.
        only: as in a plan, but for all bundles.
    """

    __slots__ = (
        "_awaited_replies", "_cost_bytes", "_message_count", "_trace_flags", "bundles", "groups", "only",
        "publisher", "ranges", "session",
        "size_bytes",
    )  # fmt: skip

    def __init__(self, publisher: Publisher, plan: RoutePlan) -> None:
        self.publisher = publisher
        self.session = publisher.session
        self.groups = plan.groups
        self.ranges: list[tuple[int, int]] = []
        self.size_bytes = 0
        self.bundles: list[Bundle] = []
        self._awaited_replies = len(self.groups)
        self._message_count = 0  # messages that were submitted
        self._cost_bytes = 0  # of those with costly plans
        self.only = plan.only
        self._trace_flags: list[tuple[int, TraceFlag]] | None = None  # with the positions of their messages

    def submit(self, bundles: list[Bundle]) -> None:
        """Submit its bundles, which are complete and divided, to their groups."""
        session, publisher = self.session, self.publisher
        publisher.in_flight += 1
        for bundle in bundles:
            self._message_count += bundle.count
            if bundle.trace_flags:
                self._trace_flags = [*(self._trace_flags or ()), *bundle.trace_flags.items()]
            if bundle.plan.only != self.only:
                self.only = 0
            if bundle.plan.is_costly:
                self._cost_bytes += bundle.cost_bytes
        if self._cost_bytes:
            fanout_window_of(publisher).submitted(self._cost_bytes)
        if session.context.throttles.copies.active:
            session.context.throttles.pace(session, bundles)
        is_deferred = not self.ranges and session.context.lag_control.apply_backpressure(
            publisher, self.only, self._message_count, self.size_bytes
        )
        submit, last = session.node.submit, bundles[-1]
        shared = session.context.shared_runs
        if shared.has_company and last is bundles[0] and not is_deferred and shared.try_join(last, self):
            return
        shared.has_company = True
        for position, group in enumerate(self.groups):
            # A group applies in order, so the reply to the last command covers all.
            request_id = session.requests.issue(self, group, has_deadline=False, id_flags=last.plan.id_flags)
            parts: list[bytes] = []
            parts_bytes = 0
            for bundle in bundles:
                if bundle.plan.has_dedup_queue:
                    session.context.consumers.submit_settlements(group)
                if parts and parts_bytes + bundle.packed_bytes > RUN_BYTES_MAX_DEFAULT:
                    submit(group, tuple(parts), is_deferred=is_deferred)
                    parts, parts_bytes = [], 0
                parts += bundle.command(request_id if bundle is last else bundle.plan.id_flags, position)
                parts_bytes += bundle.packed_bytes
            submit(group, tuple(parts), is_deferred=is_deferred)

    def follow(self, by_group: dict[int, GroupReceipt]) -> None:
        """Instead of `submit`: its messages are in the bundles of these receipts, which pass their replies on."""
        self.publisher.in_flight += 1
        self.only = 0
        for group in self.groups:
            by_group[group].followers.append(self)

    def answered(self, value: object) -> None:
        """One group has them (or has deleted the queue, with what would have been in it), or has refused some."""
        if value and isinstance(value, Overflowed):
            self._on_rejected(value)
        self._awaited_replies -= 1
        if self._awaited_replies == 0:
            context = self.session.context
            if self._cost_bytes:
                fanout_window_of(self.publisher).ended(self._cost_bytes)
            context.pressure.release(self.session, self.size_bytes)
            if not self.ranges:
                self._finish()
            elif context.node.lease.is_valid and not context.metadata_sync.became_current.waits:
                context.lag_control.confirm_or_defer(
                    self.publisher, self.only, self._message_count, self._finish
                )
            else:
                context.requests.run(self._finish_when_leased, owner=self.session)
            if self._cost_bytes:
                fanout_window_of(self.publisher).resume()

    def _finish_when_leased(self, task: Task) -> Script:
        """The cluster may have been retired, and its successor may lack these messages. Then the client is closed."""
        sync = self.session.context.metadata_sync
        # A lease is valid again a moment before the earlier confirms are resumed, and this one must not overtake them.
        yield from task.wait(sync.became_current) if sync.became_current.waits else sync.await_current(task)
        self.session.context.lag_control.confirm_or_defer(
            self.publisher, self.only, self._message_count, self._finish
        )

    def expired(self) -> None:
        """Messages have no deadline: a confirm comes late rather than wrongly."""
        raise AssertionError

    def abandoned(self) -> None:
        """No reply will come: release the bytes. The messages are never confirmed."""
        if self._awaited_replies > 0:
            self._awaited_replies = 0
            self.session.release(self.size_bytes)
            if self._cost_bytes:
                fanout_window_of(self.publisher).ended(self._cost_bytes)

    def _finish(self) -> None:
        try:
            if self._trace_flags:
                self._trace_confirm(ok=True)
            if self.ranges:
                self.publisher.confirm(self.ranges)
            self.publisher.answer_received()
        except Exception as error:  # noqa: BLE001 - lag control may call it, which does not know the client
            self.session.context.faults.contain(self.session, error)

    def _on_rejected(self, refused: Overflowed) -> None:
        """A queue has moved away, although no refusal was expected. The rejected positions are unknown.

        All of them are nacked. Some may be stored twice when the publisher resends them, but none is lost.
        """
        if self.ranges:
            self._trace_confirm(ok=False)
            if refused.refusals and isinstance(self.publisher, ExplainingPublisher):
                _, _, uid, is_full = refused.refusals[0]
                self.publisher.refused_by(self.ranges, uid, is_full=is_full)
            else:
                self.publisher.confirm(self.ranges, ok=False)
        self.ranges, self._trace_flags = [], None

    def _trace_confirm(self, *, ok: bool) -> None:
        for position, trace_flag in self._trace_flags or ():
            self.session.context.publish_tracer.answered(
                self.session, trace_flag, ok=ok and self._is_accepted(position)
            )

    def _is_accepted(self, _position: int, /) -> bool:
        return True


class GroupReceipt(Receipt):
    """For the bundles of one group in a burst that is sorted by queue. Its `followers` confirm their messages."""

    __slots__ = ("followers",)

    def __init__(self, publisher: Publisher, plan: RoutePlan) -> None:
        super().__init__(publisher, plan)
        self.only = 0  # it does not know whether the publisher wants confirms, which lag control asks
        self.followers: list[Receipt] = []

    def answered(self, value: object) -> None:
        super().answered(value)
        for receipt in self.followers:
            receipt.answered(value)

    def abandoned(self) -> None:
        for receipt in self.followers:
            receipt.abandoned()


class RefusableReceipt(Receipt):
    """For a single bundle to queues that may refuse its messages: what one of them refused is not confirmed.

    A message is published to all of its queues or nacked, though some may have it.
    """

    __slots__ = ("_refusals", "_refused_ranges")

    def __init__(self, publisher: Publisher, plan: RoutePlan) -> None:
        super().__init__(publisher, plan)
        self._refusals: list[Refusal] = []
        self._refused_ranges: list[tuple[int, int]] = []

    def submit(self, bundles: list[Bundle]) -> None:
        """If the bundle was divided, each part needs a reply, and so a receipt, of its own."""
        if len(bundles) > 1:
            numbers = [number for first, last in self.ranges for number in range(first, last + 1)]
            for bundle in bundles:
                receipt = self if bundle is bundles[-1] else type(self)(self.publisher, bundle.plan)
                receipt.ranges = [(numbers[at], numbers[at]) for at in bundle.positions]
                Receipt.submit(receipt, [bundle])
        else:
            super().submit(bundles)

    def _on_rejected(self, refused: Overflowed) -> None:
        self._refused_ranges += refused.ranges
        self._refusals += refused.refusals or [(*each, 0, True) for each in refused.ranges]

    def _is_accepted(self, position: int, /) -> bool:
        return not any(first <= position <= last for first, last in self._refused_ranges)

    def _finish(self) -> None:
        taken, refused = _split_confirms(self.ranges, sorted(self._refused_ranges))
        if refused and isinstance(self.publisher, ExplainingPublisher):
            self._report_refusing_queues(self.publisher)
        elif refused:
            self.publisher.confirm(refused, ok=False)
        self.ranges = taken
        super()._finish()

    def _report_refusing_queues(self, publisher: ExplainingPublisher) -> None:
        publisher.note_refusals(self._refusals)
        by_queue: dict[tuple[int, bool], list[tuple[int, int]]] = {}
        for first, last, uid, is_full in disjoint_refusals(self._refusals):
            by_queue.setdefault((uid, is_full), []).append((first, last))
        for (uid, is_full), positions in by_queue.items():
            publisher.refused_by(_split_confirms(self.ranges, positions)[1], uid, is_full=is_full)


def _split_confirms(
    numbers: list[tuple[int, int]], refused: list[tuple[int, int]]
) -> tuple[list[tuple[int, int]], list[tuple[int, int]]]:
    """The confirm numbers of the messages of a run that were taken, and of those that were refused.

    Args:
        numbers: of all, as ranges; ascending.
        refused: positions in the run, as ranges; ascending by the first, they may overlap.
    """
    acked: list[tuple[int, int]] = []
    nacked: list[tuple[int, int]] = []
    start = at = 0  # position of the first number of a range, and of the next one that is not classified yet
    left = deque(refused)
    for first, last in numbers:
        shift, end = first - start, start + last - first
        while at <= end:
            while left and left[0][1] < at:
                left.popleft()
            low, high = left[0] if left else (end + 1, end + 1)
            if low > at:
                until = min(low - 1, end)
                acked.append((at + shift, until + shift))
            else:
                until = min(high, end)
                nacked.append((at + shift, until + shift))
            at = until + 1
        start = end + 1
    return acked, nacked
