"""Deliveries from the queue of a persistent session.

A stored message is the same for all its queues. So the options of a delivery come from the filters that the session has
when it is sent. But a delivery must be repeated at the QoS at which it has begun. So before the filters change, the QoS
of each delivery in flight is pinned in the home shard.
"""

import zlib
from bisect import bisect_left
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any, Final, override

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import PartlyLost, Slice
from node.broker.metadata.records import QueueRecord
from node.broker.queues.mqtt.commands import move_to_member_queue
from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.names import matches, split_share
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import unpack_records
from node.protocols.mqtt.session.delivery.consumer import QueueConsumer, QueueRun
from node.protocols.mqtt.session.delivery.options import Options, identifiers, merged
from node.protocols.mqtt.session.delivery.outbound import WINDOW_MAX, Outbound, derive_packet_ids
from node.protocols.mqtt.session.delivery.stale_ids import StaleIdRelease
from node.protocols.mqtt.session.retained import RetainedScan
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.shared_slices import SharedRecords
from node.session.pending_requests import Script, Task

_EMPTY: Final[Mapping[Any, Any]] = MappingProxyType({})
LINEAR_SCAN_FILTERS_MAX: Final = 4
"""So many filters are compared one by one. A trie takes four times their memory."""
CACHED_TOPIC_SIZE_MAX: Final = 128
"""The options of the latest topic are remembered if it has at most so many characters."""


class SessionConsumer(QueueConsumer):
    """The consumer of a persistent session. It inherits the deliveries that earlier connections have not completed.

    Retained messages come through the queue as copies, so that they survive a failover. A live message may get in
    between the read and its copy, which is then dropped if it has another value. A later connection cannot tell what
    has got in between. It drops a copy whose value is no longer the stored one: the newer one comes live.

    Attributes:
        copies: of retained messages, that this connection has put into the queue.
        first_new_id: the deliveries below this id are inherited; 0: not known yet.
        pinned_qos, removed_qos: see `SessionOpened`.
        qos0_cutoff_index: what is in the queue up to this log index is dropped if it would go at QoS 0.
    """

    __slots__ = (
        "_has_logged_drop",
        "_is_reading_retained",
        "_live_retained_by_topic",
        "_retained_checksums",
        "_retained_read_indexes",
        "_shares",
        "copies",
        "filters",
        "first_new_id",
        "pinned_qos",
        "qos0_cutoff_index",
        "removed_qos",
    )  # fmt: skip
    _repeats_ids = True

    def __init__(
        self, outbound: Outbound, queue: QueueRecord, on_cancel: Callable[[QueueConsumer], None]
    ) -> None:
        super().__init__(outbound, queue, WINDOW_MAX, on_cancel)
        self.first_new_id = self.qos0_cutoff_index = 0
        self.pinned_qos: Mapping[int, int] = _EMPTY
        self.removed_qos = -1
        self.filters = SessionFilters()
        # As `filters`, they change only after the QoS is pinned.
        self._shares: dict[str, Subscription] | None = None
        self.copies = 0
        self._has_logged_drop = False  # a forbidden message that one of its filters matches
        # While there are any: the log indexes after which they were read, and by topic the index and a checksum of the
        # last live retained value.
        self._retained_read_indexes: tuple[int, ...] = ()
        self._live_retained_by_topic: dict[str, tuple[int, int]] | None = None
        # For the next inherited copies: a checksum of each retained value.
        self._retained_checksums: Mapping[str, int | None] = _EMPTY
        self._is_reading_retained = False

    @property
    def first_unsent(self) -> int:
        """The deliveries from this id on were never sent to the client; 0: not known."""
        return self.first_new_id and max(self.first_new_id, self.read_ahead.next_id)

    @property
    @override
    def has_inherited_unsent(self) -> bool:
        return not 0 < self.first_new_id <= self.read_ahead.next_id

    @property
    @override
    def inherited_count_max(self) -> int:
        if not self.first_new_id:
            return super().inherited_count_max
        return self.first_new_id - self.read_ahead.next_id

    def add_share(self, share_filter: str, subscription: Subscription) -> None:
        self._shares = self._shares or {}
        self._shares[share_filter] = subscription

    def subscription_of(self, topic_filter: str) -> Subscription | None:
        return (self._shares or {}).get(topic_filter) or self.filters.get(topic_filter)

    def unsubscribe(self, topic_filter: str) -> None:
        self.filters.remove(topic_filter)
        if self._shares:
            self._shares.pop(topic_filter, None)

    def pin_in_flight_qos(self) -> None:
        """Make `pinned_qos` hold the deliveries that the client may have got and has not acknowledged.

        Raises:
            RepairPending: a message must come from another node. Call this again when it has.
        """
        outbound, next_id = self._outbound, self.read_ahead.next_id
        pinned = self.pinned_qos = {each: qos for each, qos in self.pinned_qos.items() if each >= next_id}
        for packet_id, (consumer, delivery_id) in outbound.held.items():
            if consumer is self:
                pinned[delivery_id] = outbound.stages[packet_id]
        inherited = [
            piece
            for piece in self.read_ahead.peek(self.read_ahead.count)
            if piece.first_id < self.first_new_id and piece.first_id not in pinned
        ]
        for position, piece in enumerate(inherited):
            try:
                headers = [header for header, payloads in self._read(piece) for _ in payloads]
            except LostEntry:
                continue
            except PartlyLost as lost:
                inherited[position + 1 : position + 1] = lost.parts
                continue
            except RepairPending:
                self.session.node.fetch_records(self.group, inherited[position:])
                raise
            for delivery_id, header in enumerate(headers, piece.first_id):
                pinned[delivery_id] = self._current_options(header).qos

    def expect_retained_copies(self, count: int, read_after: int) -> None:
        """What is in the queue up to the log index `read_after` is not newer than these copies."""
        self.copies += count
        if self._retained_read_indexes[-1:] != (read_after,):
            self._retained_read_indexes += (read_after,)

    def full_window(self, *, is_scheduled: bool) -> int | None:
        """Inherited deliveries must keep their packet ids, so they never go back."""
        if self.has_inherited_unsent:
            return None
        return super().full_window(is_scheduled=is_scheduled)

    def takes_shared(self) -> bool:
        return not self.limits.pending_rewinds

    def write_shared(self, _consumer: ClientConsumer, piece: Slice, records: SharedRecords) -> bool:
        """Whatever may hold a message back or drop it is left to `write`."""
        outbound, session, first = self._outbound, self.session, piece.first_id
        messages = records.decoded(_live_messages)
        if not messages or self.credit < records.count or self.copies or self.stale_ids is not None:
            return False
        if piece.index <= self.qos0_cutoff_index or first < self.first_new_id:
            return False
        for header, _ in messages:
            is_expired = header.expiry_s >= 0 and header.is_expired(session.node.cluster_ms())
            if is_expired or not outbound.readable.allows(header.topic):
                return False
        if outbound.stages and not outbound.stages.keys().isdisjoint(self._packet_ids(first, records.count)):
            return False
        session.context.counters.queue(self.uid).deliver += records.count
        if len(messages) == 1:  # as a message to a whole fleet
            runs: list[QueueRun] = [(first, *messages[0], self._current_options(messages[0][0]), [])]
        else:
            runs = self._runs_of(messages, piece, ())
        for first, header, payloads, options, topics in runs:
            assert options is not None, "only copies and messages at the cutoff are dropped"
            if header.qos and options.qos:
                self._write_with_ids(header, payloads, options, topics, first, is_dup=False)
            else:
                outbound.write(header, payloads, (), options, topics, queue=self.queue)
                self.ack(first, first + len(payloads) - 1)
        return True

    def _read(self, piece: Slice) -> list[tuple[Header, list[bytes]]]:
        messages = super()._read(piece)
        if self.pinned_qos and piece.first_id < self.first_new_id:  # each may have a QoS of its own
            return [(header, [payload]) for header, payloads in messages for payload in payloads]
        return messages

    def _check_copies(self, messages: list[tuple[Header, list[bytes]]], index: int) -> None:
        topics = [header.topic for header, _ in messages if header.scan_id >= 0 and header.retain]
        if (
            not topics
            or bisect_left(self._retained_read_indexes, index)
            or all(topic in self._retained_checksums for topic in topics)
        ):
            return
        if not self._is_reading_retained:
            self._is_reading_retained = True
            self.session.requests.run(self._read_retained_checksums, topics, session=self.session)
        raise RepairPending

    def _read_retained_checksums(self, task: Task, topics: list[str]) -> Script:
        session, stored = self.session, dict[str, int | None].fromkeys(topics)
        scan = RetainedScan(session.service, session.vhost, [(topic, Subscription(0)) for topic in stored])
        while not scan.is_done:
            for header, payloads, _ in (yield from scan.read_page(task)):
                stored[header.topic] = zlib.crc32(payloads[-1])
        self._retained_checksums, self._is_reading_retained = stored, False
        self.flush()

    def _options(
        self, header: Header, payloads: list[bytes], index: int, first_id: int
    ) -> Subscription | Options | None:
        if header.scan_id >= 0:
            if self._is_retained_copy_stale(header.topic, payloads, index):
                return None
        elif self.copies and header.retain and not header.share_queue_uid:
            self._live_retained_by_topic = self._live_retained_by_topic or {}
            self._live_retained_by_topic[header.topic] = (index, zlib.crc32(payloads[-1]))
        options, qos = self._current_options(header), self.pinned_qos.get(first_id)
        if qos is not None:
            options = options._replace(qos=qos)
        return None if index <= self.qos0_cutoff_index and not (header.qos and options.qos) else options

    def _current_options(self, header: Header) -> Subscription | Options:
        """An AMQP publisher can write `scan_id` and `share_queue_uid` too. So they only choose among subscriptions."""
        if header.share_queue_uid and (share := self._share_of(header.share_queue_uid)) is not None:
            return share
        options = self.filters.options_for(header.topic)
        if options is None:
            # It has outlasted its filter, or come by a binding. A client may not implement more than it has asked for.
            # Up to release 1.3, only QoS 2 was handed over from a shared subscription, whose removal left no QoS.
            options = Options(
                self.removed_qos if self.removed_qos >= 0 else 2 if header.share_queue_uid else 1
            )
        if header.scan_id < 0:
            return options
        identifier = header.scan_id if header.scan_id in identifiers(options.identifier) else 0
        return Options(min(header.qos, options.qos), retain_as_published=True, identifier=identifier)

    def _share_of(self, uid: int) -> Subscription | None:
        queue = self.session.node.metadata.subscribers.queue(uid)
        shares = self._shares or {}
        return next((shares[name] for name in (queue.filters if queue else ()) if name in shares), None)

    def _is_retained_copy_stale(self, topic: str, payloads: list[bytes], index: int) -> bool:
        """Of copies."""
        position = bisect_left(self._retained_read_indexes, index)
        if not position:
            checksum = zlib.crc32(payloads[-1])
            return self._retained_checksums.get(topic, checksum) != checksum
        live_index, checksum = (self._live_retained_by_topic or {}).get(topic, (0, 0))
        is_overtaken = live_index > self._retained_read_indexes[position - 1] and checksum != zlib.crc32(
            payloads[-1]
        )
        self.copies = max(self.copies - len(payloads), 0)
        if not self.copies:
            self._retained_read_indexes, self._live_retained_by_topic = (), None
            self.session.fire_changed()
        return is_overtaken

    @override
    def _withhold(self, header: Header, first: int, last: int, *, has_begun: bool) -> None:
        """What a shared subscription has handed over goes back there, for another member. The rest is dropped.

        A wildcard may match forbidden topics all the time, so of those that a filter matches only one is logged.
        """
        topic = header.topic
        if not (has_begun and header.qos == 2) and self._is_from_share(header):
            self.session.node.submit(
                self.group, move_to_member_queue(self.id, [(first, last)], header.share_queue_uid)
            )
            self.ack(first, last)  # it frees their credit here
            return
        is_matched = self.filters.options_for(topic) is not None
        if not (is_matched and self._has_logged_drop):
            self._has_logged_drop |= is_matched
            self.session.log(f"its session drops a message of topic {topic[:100]!r}, which it may not read")
        self._drop(first, last, is_expired=False)

    def _is_from_share(self, header: Header) -> bool:
        """Whether the message can stem from the shared subscription that it names, and would be routed there."""
        share = self.session.node.metadata.subscribers.queue(header.share_queue_uid)
        if share is None or share.session or share.vhost != self.session.vhost:
            return False
        return any(matches(split_share(name)[1], header.topic) for name in share.filters)

    def _check_ids(self, piece: Slice) -> None:
        stages = self._outbound.stages
        if stages and not stages.keys().isdisjoint(self._packet_ids(piece.first_id, piece.count)):
            raise RepairPending

    def _check_stale_ids(
        self, stale: StaleIdRelease, piece: Slice, messages: list[tuple[Header, list[bytes]]]
    ) -> None:
        """A client that gets nothing at QoS 2 may not implement PUBREL."""
        end_id = piece.first_id + piece.count
        if stale.has_stale_id_before(end_id) and any(
            header.qos == 2 and 2 in (self._current_options(header).qos, *self.pinned_qos.values())
            for header, _ in messages
        ):
            stale.advance(end_id + self.read_ahead.count, self._packet_ids)
            raise RepairPending

    def _packet_ids(self, first: int, count: int) -> list[int]:
        return derive_packet_ids(first, count, self.session.kind)


def _live_messages(data: bytes, count: int) -> list[tuple[Header, list[bytes]]]:
    """Empty if one of them poses as a copy of a retained message."""
    messages = unpack_records(data, 0, count)
    return [] if any(header.scan_id >= 0 for header, _ in messages) else messages


class SessionFilters:
    """The filters of one persistent session, which give a delivery its options. All are valid, without `$share`."""

    __slots__ = ("_cached_topic", "_filters", "_options", "_subscriptions", "_trie")

    def __init__(self) -> None:
        self._filters: tuple[str, ...] = ()
        self._subscriptions: tuple[Subscription, ...] = ()
        self._trie: FilterTrie[int, Subscription] | None = None  # has them all instead, each under the key 0
        self._cached_topic = ""
        self._options: Subscription | Options | None = None

    def options_for(self, topic: str) -> Subscription | Options | None:
        """None: no filter matches."""
        if topic == self._cached_topic:
            return self._options
        if self._trie is not None:
            found = [each[0] for each in self._trie.matching(topic)]
        else:
            found = [
                self._subscriptions[at]
                for at, each in enumerate(self._filters)
                if each == topic or (("+" in each or topic.startswith(each[:-2])) and matches(each, topic))
            ]
        options: Subscription | Options | None = None
        for subscription in found:
            options = subscription if options is None else merged(options, subscription)
        if len(topic) <= CACHED_TOPIC_SIZE_MAX:
            self._cached_topic, self._options = topic, options
        return options

    def get(self, topic_filter: str) -> Subscription | None:
        if topic_filter in self._filters:
            return self._subscriptions[self._filters.index(topic_filter)]
        found = None if self._trie is None else self._trie.get(topic_filter)
        return None if found is None else found[0]

    def add(self, topic_filter: str, subscription: Subscription) -> None:
        self.remove(topic_filter)
        self._filters += (topic_filter,)
        self._subscriptions += (subscription,)
        if len(self._filters) > LINEAR_SCAN_FILTERS_MAX:
            self._trie = FilterTrie()
        if self._trie is not None:
            for each, options in zip(self._filters, self._subscriptions, strict=True):
                self._trie.add(each, 0, options)
            self._filters = self._subscriptions = ()

    def remove(self, topic_filter: str) -> None:
        """An unknown one is ignored."""
        self._cached_topic, self._options = "", None
        if self._trie is not None:
            self._trie.remove(topic_filter, 0)
        elif topic_filter in self._filters:
            at = self._filters.index(topic_filter)
            self._filters = self._filters[:at] + self._filters[at + 1 :]
            self._subscriptions = self._subscriptions[:at] + self._subscriptions[at + 1 :]
