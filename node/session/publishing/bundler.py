"""From the messages of a burst to commands.

Messages of a burst that go to the same queues make one bundle, whatever came between them: a queue keeps the order in
which it was sent messages, and two bundles of a burst never share a queue.

Routes may overlap, as when an audit queue takes every message beside its own queue. Then the open bundles are submitted
first, and messages that alternate would be a command each. So from the second overlap on, a burst is sorted **by
queue**: each queue has a bundle, and a message joins all of its own. To copy a small one costs less than a command.

Replies mostly go to an empty exclusive queue whose consumer waits without acks. The queue would remove them at once,
so they bypass it (ADR 42).
"""

from typing import Final

from node.limits import RUN_BYTES_MAX_DEFAULT
from node.message import codec
from node.session.publishing.bundle import Bundle, HeaderOptions
from node.session.publishing.publisher import Publisher
from node.session.publishing.receipt import GroupReceipt, Receipt, RefusableReceipt
from node.session.publishing.route_cache import RETURN_PLAN, RoutePlan

OVERLAPS_BEFORE_SORTING: Final = 2
QUEUE_COPIES_MAX: Final = 8
COPIED_BYTES_MAX: Final = 4096
"""A plan with more queues, or whose first messages are larger, is not sorted by queue: a group stores them once."""
JOINED_PIECE_BYTES_MAX: Final = 4096
"""Smaller pieces of a bundle are joined: the copy costs less than the loops over them on their way into the log."""

OpenBundles = tuple[tuple[Bundle, ...], Receipt]
"""The bundles that the messages of a plan join, and the receipt that confirms them."""


class Bundler:
    """Sorts the messages of a burst into bundles. `first_seq` is their first confirm number; 0 without confirms.

    Attributes:
        next_seq: of the next message. Raise it for messages that are confirmed elsewhere.
        bundles: those that are open. `_sorter.pyx` extends them as `add` does.
        size_bytes: what all its messages count for in flow control. It sees to their release.
    """

    __slots__ = (
        "_by_queue", "_overlap_count", "_publisher", "_receipt_by_groups", "_receipts", "_uids", "bundles", "next_seq",
        "size_bytes",
    )  # fmt: skip

    def __init__(self, publisher: Publisher, first_seq: int) -> None:
        self._publisher = publisher
        self.next_seq = first_seq
        self.size_bytes = 0
        self.bundles: dict[RoutePlan, OpenBundles] = {}
        self._by_queue: dict[int, Bundle] = {}  # by uid; all open bundles, or none
        self._overlap_count = 0
        self._receipts: list[Receipt] = []
        self._receipt_by_groups: dict[tuple[int, ...], Receipt] = {}  # those that any bundle may join
        self._uids: set[int] = set()  # of all bundles, once there are two

    def add(
        self,
        plan: RoutePlan,
        count: int,
        packed: bytes,
        size_bytes: int,
        header_options: HeaderOptions | None = None,
    ) -> None:
        """Add the next messages of the burst to the bundle of their plan.

        The plan leads to at least one queue. The arguments are the fields of a `RoutedPart`.
        """
        self.size_bytes += size_bytes
        may_bypass = (
            not self.bundles and plan.groups == self._publisher.session.context.local_transient_groups
        )
        if may_bypass and header_options is None and self._try_direct_delivery(plan, count, packed):
            self._confirm_unstored(count, size_bytes)
            return
        packed_bytes, opened = len(packed), self.bundles.get(plan)
        if opened is None or not _have_room(opened[0], packed_bytes):
            opened = self.bundles[plan] = self._open(plan, count, packed_bytes)
        bundles, receipt = opened
        for bundle in bundles:
            if header_options is not None:
                bundle.header_options[bundle.count] = header_options
            bundle.count += count
            bundle.packed.append(packed)
            bundle.packed_bytes += packed_bytes
        receipt.size_bytes += size_bytes
        first_seq = self.next_seq
        if first_seq:
            self.next_seq = first_seq + count
            if receipt.ranges and receipt.ranges[-1][1] + 1 == first_seq:
                receipt.ranges[-1] = (receipt.ranges[-1][0], first_seq + count - 1)
            else:
                receipt.ranges.append((first_seq, first_seq + count - 1))

    def drop(self, plan: RoutePlan, count: int, packed: bytes, size_bytes: int) -> None:
        """No queue takes the next messages of the burst: the broker is done with them."""
        self.size_bytes += size_bytes
        publisher = self._publisher
        for traffic in (publisher.traffic, publisher.session.traffic):
            if plan is RETURN_PLAN:
                traffic.return_unroutable += count
            else:
                traffic.drop_unroutable += count
        session = publisher.session
        session.context.publish_tracer.unroutable(session, count, packed, is_returned=plan is RETURN_PLAN)
        if plan is RETURN_PLAN:
            self._return(count, packed, size_bytes)
        else:
            self._confirm_unstored(count, size_bytes)

    def _return(self, count: int, packed: bytes, size_bytes: int, /) -> None:
        self._publisher.return_unroutable(count, packed)
        self._confirm_unstored(count, size_bytes)

    def submit(self) -> None:
        """Complete the open bundles. Submit them to their groups, or pass them to the open transaction."""
        session, transaction = self._publisher.session, self._publisher.transaction
        sampled_below, notes = session.context.tracer.sampled_below, session.context.publish_tracer
        for receipt in self._receipts_by_group() if self._by_queue else self._receipts:
            bundles: list[Bundle] = []
            for bundle in receipt.bundles:
                if bundle.count > 1 and bundle.packed_bytes < JOINED_PIECE_BYTES_MAX * len(bundle.packed):
                    bundle.packed = [b"".join(bundle.packed)]
                columns = codec.option_columns(
                    bundle.packed,
                    bundle.plan.priority_max,
                    sampled_below=sampled_below,
                    for_quorum=bundle.plan.has_quorum_priorities,
                )
                if (columns and columns[2]) or session.vhost in notes.rules:
                    bundle.trace_flags = notes.choose(session, bundle.packed, bundle.plan)
                if bundle.header_options:
                    receipt.only = 0
                if columns or bundle.header_options:
                    bundles += bundle.divide(*columns[:2] if columns else ((), ()))
                else:
                    bundles += (bundle,)
            receipt.bundles = []
            if transaction is None:
                receipt.submit(bundles)
            else:
                session.release(receipt.size_bytes)
                transaction.keep(bundles, receipt.size_bytes)

    def _try_direct_delivery(self, plan: RoutePlan, count: int, packed: bytes) -> bool:
        """Write messages straight to their consumer, if their local transient queue would do nothing else.

        Returns whether it did.
        """
        publisher = self._publisher
        context = publisher.session.context
        if publisher.transaction is not None:
            return False
        if publisher.session.vhost in context.firehose.vhosts:  # it sees only the deliveries of queues
            return False
        idle = context.node.idle_consumer(plan.only)
        if idle is None:
            return False
        vhost, notes = publisher.session.vhost, context.publish_tracer
        has_id_flags = (
            codec.option_columns([packed], 0, sampled_below=context.tracer.sampled_below)
            or vhost in notes.rules
        )
        if has_id_flags and notes.wants(vhost, packed):
            return False
        consumer_id, next_id = idle
        consumer = context.consumers.by_id.get(consumer_id)
        return consumer is not None and consumer.deliver_directly(next_id, count, packed)

    def _confirm_unstored(self, count: int, size_bytes: int) -> None:
        """Confirm the next messages of the burst, which no group has to store."""
        if self.next_seq:
            self._publisher.confirm([(self.next_seq, self.next_seq + count - 1)])
            self.next_seq += count
        self._publisher.session.release(size_bytes)

    def _open(self, plan: RoutePlan, count: int, packed_bytes: int) -> OpenBundles:
        """Find room for messages of a plan that has no bundle, or a full one.

        All that go to the same groups share a receipt, except where a reply counts the messages of a bundle.
        """
        bundles = self._make_room(plan, count, packed_bytes) if self.bundles else ()
        if plan.may_refuse and self.next_seq:
            receipt: Receipt = RefusableReceipt(self._publisher, plan)
            self._receipts += (receipt,)
        elif plan.groups in self._receipt_by_groups:
            receipt = self._receipt_by_groups[plan.groups]
        else:
            receipt = self._receipt_by_groups[plan.groups] = Receipt(self._publisher, plan)
            self._receipts += (receipt,)
        if not bundles:
            bundles = (Bundle(plan),)
            receipt.bundles += bundles
        return bundles, receipt

    def _make_room(self, plan: RoutePlan, count: int, packed_bytes: int) -> tuple[Bundle, ...]:
        """Submit the open bundles if they must leave first. Returns those of the plan's queues, if it is sorted so."""
        if self._by_queue:
            if not self._may_sort_by_queue(plan, count, packed_bytes):
                self._submit_and_reset()
        elif plan not in self.bundles and self._overlaps_open(plan):
            self._overlap_count += 1
            self._submit_and_reset()
        if (
            self._overlap_count < OVERLAPS_BEFORE_SORTING
            or (self.bundles and not self._by_queue)
            or not self._may_sort_by_queue(plan, count, packed_bytes)
        ):
            return ()
        bundles = self._queue_bundles(plan)
        if not _have_room(bundles, packed_bytes):
            self._submit_and_reset()
            bundles = self._queue_bundles(plan)
        return bundles

    def _may_sort_by_queue(self, plan: RoutePlan, count: int, packed_bytes: int) -> bool:
        """A refusal names positions in a bundle, and only the plan has options and a cost. Inboxes have no record."""
        return (
            len(plan.uids) == len(plan.records) <= QUEUE_COPIES_MAX
            and packed_bytes <= count * COPIED_BYTES_MAX
            and not (plan.may_refuse or plan.is_costly)
            and plan.options is None
            and self._publisher.transaction is None
        )

    def _queue_bundles(self, plan: RoutePlan) -> tuple[Bundle, ...]:
        by_queue = self._by_queue
        for record in plan.records:
            if record.uid not in by_queue:
                by_queue[record.uid] = Bundle(RoutePlan(((record.group, (record.uid,)),), (record,)))
        return tuple([by_queue[record.uid] for record in plan.records])

    def _overlaps_open(self, plan: RoutePlan) -> bool:
        """Whether an open bundle has a queue of this new plan. Its messages came before, so it must leave first."""
        if not self._uids:
            self._uids.update(*[earlier.uids for earlier in self.bundles])
        is_overlapping = not self._uids.isdisjoint(plan.uids)
        self._uids.update(plan.uids)
        return is_overlapping

    def _submit_and_reset(self) -> None:
        """Submit the open bundles."""
        self.submit()
        self.bundles.clear()
        self._by_queue.clear()
        self._receipts.clear()
        self._receipt_by_groups.clear()
        self._uids.clear()

    def _receipts_by_group(self) -> list[Receipt]:
        """For a burst that is sorted by queue. The receipts of its plans follow these."""
        by_group: dict[int, GroupReceipt] = {}
        for bundle in self._by_queue.values():
            if bundle.count:
                (group,) = bundle.plan.groups
                if group not in by_group:
                    by_group[group] = GroupReceipt(self._publisher, bundle.plan)
                by_group[group].bundles.append(bundle)
        for receipt in self._receipts:
            receipt.follow(by_group)
        return list(by_group.values())


def _have_room(bundles: tuple[Bundle, ...], packed_bytes: int) -> bool:
    for bundle in bundles:  # noqa: SIM110 - `all` costs a call for each
        if bundle.packed_bytes + packed_bytes > RUN_BYTES_MAX_DEFAULT:
            return False
    return True
