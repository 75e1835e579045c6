"""Deliveries from the queue of a kept session.

A stored message is the same for all its queues. So the options of a delivery come from the filters that the session has
when it is sent.
"""

import zlib
from bisect import bisect_left
from typing import TYPE_CHECKING

from cluster.ports import RepairPending
from node.broker.topics.filter_trie import FilterTrie
from node.protocols.mqtt.session.delivery.consumer import UNMATCHED, QueueConsumer
from node.protocols.mqtt.session.delivery.options import Options, merged
from node.protocols.mqtt.session.delivery.outbound import WINDOW_MAX, derived_ids

if TYPE_CHECKING:
    from collections.abc import Callable

    from node.broker.effects import Slice
    from node.broker.metadata.records import QueueRecord
    from node.broker.metadata.subscriptions import Subscription
    from node.protocols.mqtt.message import Header
    from node.protocols.mqtt.session.delivery.outbound import Outbound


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
