"""From the messages of a burst to commands.

Messages of a burst that go to the same queues make one bundle, whatever came between them: a queue keeps the order in
which it was sent messages, and two bundles of a burst never share a queue.

Replies mostly go to an empty exclusive queue whose consumer waits without acks. The queue would remove them at once,
so they bypass it (ADR 42).
"""

from node.limits import RUN_BYTES_MAX_DEFAULT
from node.session.publishing.bundle import Bundle, HeaderOptions
from node.session.publishing.publisher import Publisher
from node.session.publishing.receipt import Receipt, RefusableReceipt
from node.session.publishing.route_cache import RETURN_PLAN, RoutePlan


class Bundler:
    """Sorts the messages of a burst into bundles. `first_seq` is their first confirm number; 0 without confirms.

    Attributes:
        next_seq: of the next message. Raise it for messages that are confirmed elsewhere.
        bundles: those that are open. `_sorter.pyx` extends them as `add` does.
        size_bytes: what all its messages count for in flow control. It sees to their release.
    """

    __slots__ = (
        "_publisher", "_receipt_by_groups", "_receipts", "_uids", "bundles", "next_seq", "size_bytes",
    )  # fmt: skip

    def __init__(self, publisher: Publisher, first_seq: int) -> None:
        self._publisher = publisher
        self.next_seq = first_seq
        self.size_bytes = 0
        self.bundles: dict[RoutePlan, tuple[Bundle, Receipt]] = {}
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

        The plan leads to at least one queue. The arguments are the fields of a `Part`.
        """
        self.size_bytes += size_bytes
        if not self.bundles and header_options is None and self._try_bypass(plan, count, packed):
            self._confirm_unstored(count, size_bytes)
            return
        entry = self.bundles.get(plan)
        if entry is None or entry[0].packed_bytes + len(packed) > RUN_BYTES_MAX_DEFAULT:
            entry = self._begin(plan)
        bundle, receipt = entry
        if header_options is not None:
            bundle.header_options[bundle.count] = header_options
        bundle.count += count
        bundle.packed.append(packed)
        bundle.packed_bytes += len(packed)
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
        if plan is RETURN_PLAN:
            publisher.return_unroutable(count, packed)
        self._confirm_unstored(count, size_bytes)

    def submit(self) -> None:
        for receipt in self._receipts:
            receipt.submit()

    def _try_bypass(self, plan: RoutePlan, count: int, packed: bytes) -> bool:
        """Write messages straight to their consumer, if their queue would do nothing else. Returns whether it did."""
        publisher = self._publisher
        context = publisher.session.context
        if plan.groups != context.local_transient or publisher.transaction is not None:
            return False
        idle = context.node.idle_consumer(plan.only)
        if idle is None:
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

    def _begin(self, plan: RoutePlan) -> tuple[Bundle, Receipt]:
        if self.bundles and plan not in self.bundles:
            self._submit_if_overlapping(plan)
        bundle, receipt = self.bundles[plan] = Bundle(plan), self._receipt(plan)
        receipt.bundles.append(bundle)
        return bundle, receipt

    def _receipt(self, plan: RoutePlan) -> Receipt:
        """The receipt of all that go to the same groups; a new one where a reply counts the messages of a bundle."""
        if plan.may_refuse and self.next_seq:
            receipt: Receipt = RefusableReceipt(self._publisher, plan)
        elif plan.groups in self._receipt_by_groups:
            return self._receipt_by_groups[plan.groups]
        else:
            receipt = self._receipt_by_groups[plan.groups] = Receipt(self._publisher, plan)
        self._receipts.append(receipt)
        return receipt

    def _submit_if_overlapping(self, plan: RoutePlan) -> None:
        """Submit what there is if another bundle has a queue of this plan: its messages came before."""
        if not self._uids:
            self._uids.update(*[earlier.uids for earlier in self.bundles])
        if not self._uids.isdisjoint(plan.uids):
            self.submit()
            self.bundles.clear()
            self._receipts.clear()
            self._receipt_by_groups.clear()
            self._uids.clear()
        self._uids.update(plan.uids)
