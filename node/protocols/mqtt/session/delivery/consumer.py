"""Deliveries from a queue: what persistent sessions and shared subscriptions have in common."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Sequence
from typing import Final

from cluster.interfaces import RepairPending
from node.broker.effects import Slice
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.commands.consuming import await_acks
from node.broker.topics.subscriptions import Subscription
from node.errors import InternalError
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import unpack_records
from node.protocols.mqtt.session.delivery.options import Options
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.delivery.stale_ids import StaleIdRelease
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access.access_control import vhost_error
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.send_limits import UNLIMITED
from node.session.delivery.shared_slices import SharedRecords

CONSUMER_TAG: Final = "mqtt"

QueueRun = tuple[int, Header, list[bytes], Subscription | Options | None, list[str]]
"""The first delivery id, the header, the payloads, the options and the topics."""


class QueueConsumer(ClientConsumer, ABC):
    """It is its own `DeliveryWriter` and `SharedCredit`. It never reads ahead.

    Attributes:
        is_held: it sends nothing, because a SUBACK must go first, or its filters are about to change.
    """

    __slots__ = ("_on_cancel", "_outbound", "_unscheduled_window", "is_held", "queue", "session", "stale_ids")
    needs_each_slice = True
    reads_ahead = False

    def __init__(
        self,
        outbound: Outbound,
        queue: QueueRecord,
        window: int,
        on_cancel: Callable[[QueueConsumer], None],
    ) -> None:
        self.session = session = outbound.session
        consumers = session.context.consumers
        number = session.node.next_consumer_id()
        self._unscheduled_window = window
        if queue.settings.has_keys_or_throttles:
            window = min(window, outbound.window)
        super().__init__(
            consumers, number, queue.group, self, CONSUMER_TAG, b"", no_ack=False, window=window, prefetch=0
        )
        self.uid, self.queue = queue.uid, queue.name
        self.may_be_scheduled = queue.settings.has_keys_or_throttles
        self._outbound = outbound
        self._on_cancel = on_cancel
        self.is_held = True
        self.stale_ids: StaleIdRelease | None = None
        consumers.by_id[number] = self
        session.context.windows.begin(self)
        session.context.windows.add(self)

    # As a consumer

    @property
    def in_flight_max(self) -> int:
        return min(self._unscheduled_window, self._outbound.window)

    @property
    def may_yield(self) -> bool:
        return False

    def deliver(self, slices: list[Slice], *, is_late: bool) -> None:  # noqa: ARG002 - it never reads ahead
        if self.limits.pending_rewinds:
            return  # the group is about to take these messages back, too
        self.read_ahead.add(slices)
        self.flush()
        if self.read_ahead.count:
            self._consumers.waiting[self] = None
        if self.may_be_scheduled:
            self._consumers.blocked.setdefault(self)

    def full_window(self, *, is_scheduled: bool) -> int | None:
        return self.in_flight_max if is_scheduled else self._unscheduled_window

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
    def limit(self) -> QueueConsumer:
        return self

    @property
    def credit(self) -> int:
        """A connection that closes may have lost its deliveries to the next one."""
        return 0 if self.is_held or self.session.mqtt.closing else self._outbound.credit

    @property
    def prefetch(self) -> int:
        """The receive maximum bounds no window: messages at QoS 0 do not count for it."""
        return 0

    @property
    def is_exhausted(self) -> bool:
        return self._outbound.turns is not None and self._outbound.turns.is_exhausted(self._outbound)

    @property
    def credited_ms(self) -> int:
        return 0 if self._outbound.turns is None else self._outbound.turns.credited_ms

    def suspend_window(self, consumer: ClientConsumer) -> None:
        assert self._outbound.turns is not None
        self._outbound.turns.suspend_window(consumer)

    def sent(self, consumer: int, count: int) -> None:
        """`Outbound` has counted them."""

    def write(self, _consumer: ClientConsumer, piece: Slice) -> None:
        session = self.session
        self._check_ids(piece)
        messages, readable = self._read(piece), self._outbound.readable
        if self.stale_ids is not None:
            self._check_stale_ids(self.stale_ids, piece, messages)
        self._check_copies(messages, piece.index)
        forbidden = {header.topic for header, _ in messages if not readable.allows(header.topic)}
        if forbidden and (error := vhost_error(session, session.vhost)):
            # A new token or a restored permission gets these messages.
            session.leave(Refusal(Reason.NOT_AUTHORIZED, error.text))
            raise RepairPending
        now_ms = session.node.cluster_ms()
        session.context.counters.queue(self.uid).deliver += piece.count
        if is_redelivered := piece.redelivery is not None:
            session.traffic.redeliver += piece.count
        for first, header, payloads, options, topics in self._runs_of(messages, piece, forbidden):
            last = first + len(payloads) - 1
            # A delivery that has begun must end, even if the message has expired.
            has_begun = is_redelivered and self._repeats_ids
            if options is None and has_begun and header.qos == 2:
                self._outbound.withdraw(self, first, self._packet_ids(first, len(payloads)))
            elif options is None:
                self.ack(first, last)
            elif header.is_expired(now_ms) and not has_begun:
                self._drop(first, last, is_expired=True)
            elif header.topic in forbidden:
                self._withhold(header, first, last, has_begun=has_begun)
            elif header.qos and options.qos:
                self._write_with_ids(header, payloads, options, topics, first, is_dup=is_redelivered)
            else:
                if not (has_begun or (is_redelivered and not header.qos)):  # at most once
                    self._outbound.write(header, payloads, (), options, topics, queue=self.queue)
                self.ack(first, last)

    def _runs_of(
        self, messages: list[tuple[Header, list[bytes]]], piece: Slice, forbidden: Collection[str]
    ) -> list[QueueRun]:
        """Joins neighbours that differ only in their topics. QoS 2 takes steps of its own for each topic."""
        runs: list[QueueRun] = []
        first, last_way = piece.first_id, None
        for header, payloads in messages:
            options = self._options(header, payloads, piece.index, first)
            way = (options, header[1:]) if header.qos < 2 and header.topic not in forbidden else None
            if way is None or way != last_way:
                runs.append((first, header, payloads, options, []))
            else:
                start, its_header, joined, _, topics = runs[-1]
                if not topics:  # other consumers may share its list
                    topics, joined = [its_header.topic] * len(joined), joined[:]
                    runs[-1] = (start, its_header, joined, options, topics)
                joined += payloads
                topics += [header.topic] * len(payloads)
            first, last_way = first + len(payloads), way
        return runs

    def _drop(self, first: int, last: int, *, is_expired: bool) -> None:
        """Tell the queue why it loses these. The ack frees their credit here."""
        self.session.node.submit(self.group, commands.drop(self.id, [(first, last)], is_expired=is_expired))
        self.ack(first, last)

    def _read(self, piece: Slice) -> list[tuple[Header, list[bytes]]]:
        """The messages of a slice. Those of one item go with the same options."""
        session = self.session
        try:
            data, offset = session.context.locator.locate(self.group, piece)
        except InternalError as error:
            session.leave(session.refusal_for(error))
            raise RepairPending from error
        return session.context.locator.decoded(unpack_records, data, offset, piece.count)

    def _write_with_ids(
        self,
        header: Header,
        payloads: list[bytes],
        options: Subscription | Options,
        topics: Sequence[str],
        first: int,
        *,
        is_dup: bool,
    ) -> None:
        self._await_acks(first, len(payloads))
        packet_ids = self._packet_ids(first, len(payloads))
        held = self._outbound.held
        for delivery_id, packet_id in enumerate(packet_ids, first):
            held[packet_id] = (self, delivery_id)
        self._outbound.write(header, payloads, packet_ids, options, topics, is_dup=is_dup, queue=self.queue)

    def _await_acks(self, first: int, count: int) -> None:
        """The group must assume QoS 0, so it has freed the unique ids of these deliveries. They last until the ack."""
        if self.is_ordered and self.settings.is_unique:
            self.session.node.submit(self.group, await_acks(self.id, [(first, first + count - 1)]))

    def write_shared(self, _consumer: ClientConsumer, _piece: Slice, _records: SharedRecords) -> bool:
        return False

    def write_packed(self, _consumer: ClientConsumer, _count: int, _packed: bytes) -> None:
        raise AssertionError  # only exclusive queues are bypassed

    def cancelled(self, _consumer: ClientConsumer) -> None:
        self.end()
        self._on_cancel(self)

    # What differs between the two kinds

    _repeats_ids = False

    @abstractmethod
    def _options(
        self, header: Header, payloads: list[bytes], index: int, first_id: int
    ) -> Subscription | Options | None:
        """None: drop the messages. `index` is that of their log entry."""

    @abstractmethod
    def _withhold(self, header: Header, first: int, last: int, *, has_begun: bool) -> None:
        """Dispose of deliveries that the client may not read. `has_begun`: an earlier connection may have sent them."""

    def _check_ids(self, piece: Slice) -> None:
        """Raises RepairPending, to be called again after a tick, if a packet id of the slice is in use."""

    def _check_stale_ids(
        self, stale: StaleIdRelease, piece: Slice, messages: list[tuple[Header, list[bytes]]]
    ) -> None:
        """Raises RepairPending, and flushes later, if the client may hold their packet ids for lost messages."""

    def _check_copies(self, messages: list[tuple[Header, list[bytes]]], index: int) -> None:
        """Raises RepairPending, and flushes later, if it must first read the retained values of these topics."""

    def _packet_ids(self, _first: int, count: int) -> list[int]:
        return self._outbound.new_packet_ids(count)
