"""Publishes for a named publisher, whose stream takes each id once; see node/broker/queues/streams/publishers.py.

The stream would take the retry of a refused message for a duplicate if a higher id had come meanwhile. So after one
refusal a publisher gets nothing else, until its client declares it again.
"""

from typing import final

from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.records import QueueRecord
from node.broker.queues.commands.publishing import PUBLISHING_ID_BYTES, PublishingIds
from node.errors import AmqpError, NotFound, PreconditionFailed
from node.limits import RUN_BYTES_MAX_DEFAULT
from node.message.published_run import PublishedRun
from node.session.publishing.bundle import Bundle, HeaderOptions
from node.session.publishing.numbering import NumberedReceipt
from node.session.publishing.outcomes import Outcomes, ReportingBundler
from node.session.publishing.publisher import Publisher
from node.session.publishing.route_cache import NO_OPTIONS, RoutePlan


@final
class NamedPublisher:
    """A publisher that its stream knows. Its messages go to that stream alone, also if another takes its name.

    Attributes:
        refusal: why it may publish no more.
    """

    __slots__ = ("_first_seq", "_name", "_publishing_ids", "plan", "refusal")

    def __init__(self, record: QueueRecord, name: bytes) -> None:
        self.plan = RoutePlan(((record.group, (record.uid,)),), (record,))
        self.plan.priority_max = 0  # or a bundle would be divided
        self.refusal: AmqpError | None = None
        self._name = name
        self._first_seq = 0
        self._publishing_ids = b""

    def begin(self, first_seq: int, ids: bytes) -> None:
        """Take the ids of the burst that is published next; see `PublishingIds`.

        Messages with the same id must be in one run, and none may be special. So they become one command.
        """
        self._first_seq, self._publishing_ids = first_seq, ids

    def stop(self, error: AmqpError) -> None:
        """Take no more messages, because one was refused with this error."""
        self.refusal = self.refusal or PreconditionFailed(
            f"declare the publisher again, because an earlier message was refused: {error.text}"
        )

    def ids_of(self, first_seq: int, last_seq: int) -> PublishingIds:
        start, stop = first_seq - self._first_seq, last_seq + 1 - self._first_seq
        ids = self._publishing_ids[PUBLISHING_ID_BYTES * start : PUBLISHING_ID_BYTES * stop]
        assert len(ids) == PUBLISHING_ID_BYTES * (stop - start), "`begin` has the ids of each burst"
        return PublishingIds(self._name, ids)

    def end_burst(self, next_seq: int) -> None:
        """Free the ids, unless a part of the burst is still to come."""
        if PUBLISHING_ID_BYTES * (next_seq - self._first_seq) >= len(self._publishing_ids):
            self._publishing_ids = b""


class NamedBundler(ReportingBundler):
    """Each bundle has its own receipt. `bundles` stays empty, so that every run comes to `add`."""

    __slots__ = ("_named_publisher",)

    def __init__(
        self, publisher: Publisher, first_seq: int, outcomes: Outcomes | None, named: NamedPublisher
    ) -> None:
        assert outcomes is not None, "a refusal must not close the channel"
        super().__init__(publisher, first_seq, outcomes)
        self._named_publisher = named

    def add(
        self,
        plan: RoutePlan,
        count: int,
        packed: bytes,
        size_bytes: int,
        header_options: HeaderOptions | None = None,  # noqa: ARG002 - no message is special
    ) -> None:
        self.size_bytes += size_bytes
        named, receipts = self._named_publisher, self._receipts
        if named.refusal is not None:
            self._outcomes.refused(self.next_seq, self.next_seq + count - 1, named.refusal)
            self._skip(count, size_bytes)
            return
        if plan.groups != named.plan.groups and plan.uids == named.plan.uids:
            named.plan = named.plan.following(plan.records[0])
        if not receipts or receipts[-1].bundles[0].packed_bytes + len(packed) > RUN_BYTES_MAX_DEFAULT:
            receipts.append(NumberedReceipt(self._publisher, named.plan))
            receipts[-1].bundles.append(Bundle(named.plan))
        receipt, bundle = receipts[-1], receipts[-1].bundles[0]
        bundle.count += count
        bundle.packed.append(packed)
        bundle.packed_bytes += len(packed)
        receipt.size_bytes += size_bytes
        self.next_seq += count
        receipt.ranges = [(self.next_seq - bundle.count, self.next_seq - 1)]

    def drop(self, plan: RoutePlan, count: int, packed: bytes, size_bytes: int) -> None:
        named = self._named_publisher
        stream = resource_name("queue", named.plan.records[0].name, self._publisher.session.vhost)
        named.refusal = named.refusal or NotFound(f"no {stream}")
        self.add(plan, count, packed, size_bytes)

    def refuse(self, run: PublishedRun, error: AmqpError) -> PublishedRun:
        self._named_publisher.stop(error)
        return super().refuse(run, error)

    def submit(self) -> None:
        for receipt in self._receipts:
            receipt.bundles[0].options = NO_OPTIONS._replace(
                named=self._named_publisher.ids_of(*receipt.ranges[0])
            )
        self._named_publisher.end_burst(self.next_seq)
        super().submit()
