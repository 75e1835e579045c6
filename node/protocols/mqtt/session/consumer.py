"""Deliveries from a queue: that of a kept session, or that of a shared subscription.

A stored message is the same for all its queues. So the options of a delivery come from the filters that the session has
when it is sent.
"""

import zlib
from bisect import bisect_left
from typing import TYPE_CHECKING, Final

from cluster.ports import LostEntry, RepairPending
from node.broker.queues import commands
from node.broker.queues.commands.mqtt import hand_over
from node.broker.topics.filter_trie import FilterTrie
from node.errors import InternalError
from node.protocols.mqtt.records import unpack_records
from node.protocols.mqtt.session.delivery import Options, merged, size_of
from node.protocols.mqtt.session.outbound import WINDOW_MAX, derived_ids
from node.session.delivery.consumer import UNLIMITED, ClientConsumer
from node.session.pending_requests import Callback

if TYPE_CHECKING:
    from collections.abc import Callable

    from node.broker.effects import Slice
    from node.broker.metadata.records import QueueRecord
    from node.broker.metadata.subscriptions import Subscription
    from node.protocols.mqtt.message import Header
    from node.protocols.mqtt.session.outbound import Outbound

CONSUMER_TAG: Final = "mqtt"
SHARE_WINDOW_MAX: Final = 100
"""Messages that one member of a shared subscription holds. More would wait behind a slow one."""
UNMATCHED: Final = Options(2)
"""For a message that no filter matches: the client has unsubscribed since, or it has come by a binding.

A delivery that has begun may have done so at QoS 2. Any other has `unmatched_qos` at most."""


class QueueConsumer(ClientConsumer):
    """It is its own `DeliveryWriter` and `SharedCredit`. Its window is fixed, and it returns nothing while it lives.

    Attributes:
        is_held: it sends nothing, because a SUBACK must go first.
    """

    __slots__ = ("_on_cancel", "_outbound", "is_held", "queue", "session")

    def __init__(
        self,
        outbound: "Outbound",
        queue: "QueueRecord",
        window: int,
        on_cancel: "Callable[[QueueConsumer], None]",
    ) -> None:
        self.session = session = outbound.session
        consumers = session.context.consumers
        number = session.node.next_id()
        super().__init__(
            consumers, number, queue.group, self, CONSUMER_TAG, b"", no_ack=False, window=window, prefetch=0
        )
        self.uid, self.queue = queue.uid, queue.name
        self._outbound = outbound
        self._on_cancel = on_cancel
        self.is_held = True
        consumers.by_id[number] = self

    # As a consumer

    def deliver(self, slices: "list[Slice]", *, is_late: bool) -> None:  # noqa: ARG002 - it never reads ahead
        self.read_ahead.add(slices)
        self.flush()

    def flush(self, count_max: int = UNLIMITED) -> bool:
        """Messages at QoS 0 give their credit back at once, so one pass may not be enough."""
        has_sent = False
        while super().flush(count_max):
            has_sent = True
            if not self.read_ahead.count or self.id in self.session.stalled:
                break
        return has_sent

    def return_read_ahead(self, *, needs_reply: bool = False, is_all: bool = False) -> None:
        """Return nothing: an earlier connection may have sent these messages, so they must keep their packet ids."""

    # As its writer

    @property
    def limit(self) -> "QueueConsumer":
        return self

    @property
    def credit(self) -> int:
        """A connection that closes may have lost its deliveries to the next one."""
        return 0 if self.is_held or self.session.mqtt.closing else self._outbound.credit

    def sent(self, consumer: int, count: int) -> None:
        """`Outbound` has counted them."""

    def write(self, _consumer: ClientConsumer, piece: "Slice") -> None:
        session = self.session
        data, offset = self._locate(piece)
        self._check_ids(piece)
        first, now_ms = piece.first_id, session.service.node.cluster_ms()
        session.context.counters.queue(self.uid).deliver += piece.count
        if piece.redelivered:
            session.traffic.redeliver += piece.count
        for header, payloads in unpack_records(data, offset, piece.count):
            options, last = self._options(header, payloads, piece.index), first + len(payloads) - 1
            # A delivery that has begun must end, even if the message has expired.
            has_begun = piece.redelivered and self._repeats_ids
            if options is UNMATCHED and not has_begun:
                options = Options(self.unmatched_qos)
            if options is None or (header.is_expired(now_ms) and not has_begun):
                self.ack(first, last)
            elif header.qos and options.qos:
                self._write_with_ids(header, payloads, options, first, is_dup=has_begun)
            else:
                if not (has_begun or (piece.redelivered and not header.qos)):  # at most once
                    self._outbound.write(header, payloads, (), options)
                self.ack(first, last)
            first = last + 1

    def _locate(self, piece: "Slice") -> tuple[bytes, int]:
        session = self.session
        try:
            return session.context.locator.locate(self.group, piece)
        except LostEntry:
            raise
        except KeyError as missing:  # this node is damaged, and another one can deliver the messages
            error = InternalError(f"entry {piece.index} of group {self.group} is missing")
            error.__cause__ = missing
            session.leave(session.refusal_for(error))
            raise RepairPending from missing

    def _write_with_ids(
        self,
        header: "Header",
        payloads: list[bytes],
        options: "Subscription | Options",
        first: int,
        *,
        is_dup: bool,
    ) -> None:
        packet_ids = self._packet_ids(first, len(payloads))
        held = self._outbound.held
        for delivery_id, packet_id in enumerate(packet_ids, first):
            held[packet_id] = (self, delivery_id)
        self._outbound.write(header, payloads, packet_ids, options, is_dup=is_dup)

    def write_packed(self, _consumer: ClientConsumer, _count: int, _packed: bytes) -> None:
        raise AssertionError  # only exclusive queues are bypassed

    def cancelled(self, _consumer: ClientConsumer) -> None:
        self.end()
        self._on_cancel(self)

    def join(self, group: int) -> None:
        raise AssertionError(group)  # the queue of a session does not move

    def moved(self, consumer: ClientConsumer) -> None:
        raise AssertionError(consumer)

    # What differs between the two kinds

    _repeats_ids = False
    unmatched_qos = 1

    def _options(
        self, header: "Header", payloads: list[bytes], index: int
    ) -> "Subscription | Options | None":
        """None: drop the messages. `index` is that of their log entry."""
        raise NotImplementedError

    def _check_ids(self, piece: "Slice") -> None:
        """Raises RepairPending, to be called again after a tick, if a packet id of the slice is in use."""

    def _packet_ids(self, _first: int, count: int) -> list[int]:
        return self._outbound.new_ids(count)


class ShareConsumer(QueueConsumer):
    """One member of a shared subscription. What it has not acknowledged at QoS 1 when it leaves goes to another.

    A delivery at QoS 2 may not pass to another member. So the message first leaves the common queue for good: it moves
    to the queue of a kept session, or is settled and then waits in the backlog of a clean one.
    """

    __slots__ = ("_groups", "_settling", "subscription")

    def __init__(
        self,
        outbound: "Outbound",
        queue: "QueueRecord",
        on_cancel: "Callable[[QueueConsumer], None]",
        subscription: "Subscription",
        groups: dict[int, None],
    ) -> None:
        """Args: groups: gets the shards in which the consumer is, or was."""
        super().__init__(outbound, queue, min(outbound.window, SHARE_WINDOW_MAX), on_cancel)
        self.subscription = subscription
        self._groups = groups
        self._settling = 0  # messages on their way to the backlog
        self.join(queue.group)

    def join(self, group: int) -> None:
        self._groups[group] = None

    def moved(self, consumer: ClientConsumer) -> None:
        self.join(consumer.group)

    def _options(self, _header: "Header", _payloads: list[bytes], _index: int) -> "Subscription":
        return self.subscription

    @property
    def credit(self) -> int:
        return super().credit - self._settling

    def _write_with_ids(
        self,
        header: "Header",
        payloads: list[bytes],
        options: "Subscription | Options",
        first: int,
        *,
        is_dup: bool,
    ) -> None:
        session, ranges = self.session, [(first, first + len(payloads) - 1)]
        if min(header.qos, options.qos) == 1:
            super()._write_with_ids(header, payloads, options, first, is_dup=is_dup)
            return
        self.settled(len(payloads), is_returned=False)
        if session.is_kept:
            session.node.submit(self.group, hand_over(self.id, ranges, session.subscriptions.queue_uid))
            return

        def settled(_value: object) -> None:
            self._settling -= len(payloads)
            if not session.ended:
                session.clean_subscriptions.backlog.send(header, payloads, size_of(header, payloads), options)
                self.flush()

        self._settling += len(payloads)
        request_id = session.requests.issue(Callback(settled, session), self.group, has_deadline=False)
        session.node.submit(self.group, commands.settle(self.id, ranges) + commands.fence(request_id))


class SessionConsumer(QueueConsumer):
    """The consumer of a kept session. It has inherited the deliveries that earlier connections have not completed.

    Retained messages come through the queue as copies, so that they survive a failover. A live message may get in
    between the read and its copy, which is then dropped if it has another value.

    Attributes:
        copies: of retained messages, that this connection has put into the queue.
        first_new_id: the deliveries below this id are inherited; 0: not known yet.
    """

    __slots__ = ("_live", "_reads", "_removed_qos", "copies", "filters", "first_new_id")
    _repeats_ids = True

    def __init__(
        self, outbound: "Outbound", queue: "QueueRecord", on_cancel: "Callable[[QueueConsumer], None]"
    ) -> None:
        super().__init__(outbound, queue, WINDOW_MAX, on_cancel)
        self.first_new_id = 0
        self._removed_qos = -1  # the highest of the filters that this connection has removed
        self.filters: FilterTrie[int, Subscription] = FilterTrie()  # each under the key 0
        self.copies = 0
        # While there are any: the log indexes after which they were read, and by topic the index and a checksum of the
        # last live retained value.
        self._reads: tuple[int, ...] = ()
        self._live: dict[str, tuple[int, int]] = {}

    @property
    def first_unsent(self) -> int:
        """The deliveries from this id on were never sent to the client; 0: not known."""
        return self.first_new_id and max(self.first_new_id, self.read_ahead.next_id)

    @property
    def unmatched_qos(self) -> int:  # type: ignore[override]  # nobody writes it
        """A client must not get a higher QoS than it has asked for: it may not implement that."""
        return 1 if self._removed_qos < 0 else self._removed_qos

    def remove(self, topic_filter: str) -> None:
        if (removed := self.filters.get(topic_filter)) is not None:
            self._removed_qos = max(self._removed_qos, removed[0].qos)
            self.filters.remove(topic_filter, 0)

    def expect_copies(self, count: int, read_after: int) -> None:
        """What is in the queue up to the log index `read_after` is not newer than these copies."""
        self.copies += count
        if self._reads[-1:] != (read_after,):
            self._reads += (read_after,)

    def _options(
        self, header: "Header", payloads: list[bytes], index: int
    ) -> "Subscription | Options | None":
        if header.replay_id >= 0:
            if self._is_overtaken(header.topic, payloads, index):
                return None
            return Options(header.qos, retain_as_published=True, identifier=header.replay_id)
        if header.share_uid:
            return self._options_of_share(header.share_uid)
        if self.copies and header.retain:
            self._live[header.topic] = (index, zlib.crc32(payloads[-1]))
        options: Subscription | Options | None = None
        for matched in self.filters.matching(header.topic):
            options = matched[0] if options is None else merged(options, matched[0])
        return UNMATCHED if options is None else options

    def _options_of_share(self, uid: int) -> "Subscription | Options":
        queue, filters = self.session.node.metadata.mqtt.queue(uid), self.session.subscriptions.filters
        return next(
            (filters[share] for share in (queue.filters if queue else ()) if share in filters), Options(2)
        )

    def _is_overtaken(self, topic: str, payloads: list[bytes], index: int) -> bool:
        """Of copies. Those of an earlier connection always go: it may have sent them."""
        position = bisect_left(self._reads, index)
        if not position:
            return False
        live_index, checksum = self._live.get(topic, (0, 0))
        is_overtaken = live_index > self._reads[position - 1] and checksum != zlib.crc32(payloads[-1])
        self.copies = max(self.copies - len(payloads), 0)
        if not self.copies:
            self._reads, self._live = (), {}
        return is_overtaken

    def _check_ids(self, piece: "Slice") -> None:
        stages = self._outbound.stages
        if stages and not stages.keys().isdisjoint(derived_ids(piece.first_id, piece.count)):
            raise RepairPending

    def _packet_ids(self, first: int, count: int) -> list[int]:
        return derived_ids(first, count)
