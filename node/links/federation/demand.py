"""How many messages a federated queue can use, by the state of its consumers in the local replica.

Links consume with a negative priority, and such consumers create no demand. Fast consumers get a read-ahead, which
waits in the queue, where another link may take it. So that two read-aheads do not pass the same messages back and
forth, there is none while both hold: the link brings messages that have moved before, and other links take some.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

from node.broker.queues.consumer_summary import ConsumerSummary

LINK_PRIORITY: Final = -1
READ_AHEAD_MS: Final = 1_000
"""Fast consumers get this much work in advance. Otherwise each of their windows would cost several round trips."""
QUEUE_LIMIT_DIVISOR: Final = 4
"""The read-ahead takes at most one of so many shares of a queue's length limit or time to live."""


class Demand:
    """`consumers` gives None while there is no such queue here. `windows`: their prefetch at the last sample."""

    def __init__(self, consumers: Callable[[], ConsumerSummary | None]) -> None:
        self._consumers = consumers
        self.windows = 0
        self._settled_at_last_sample: dict[tuple[int, int], int] = {}  # at the last sample
        # When; and since the one before, how many were settled, and whether it was contested.
        self._samples: deque[tuple[int, int, bool]] = deque()
        self._excess_ack_rate = 0  # settled in all samples, beyond one window each
        self._has_competing_links = False
        self._seen_attach_count = 0  # a link may come and go between two samples
        self._was_last_federated = True  # the newest message
        self._largest_body_bytes = 1

    def sample(self, now_ms: int) -> None:
        consumers, samples = self._consumers(), self._samples
        if consumers is None:
            self.windows = self._excess_ack_rate = 0
            return
        settled = sum(
            [count - self._settled_at_last_sample.get(key, count) for key, count in consumers.settled.items()]
        )
        samples.append(
            (
                now_ms,
                settled,
                consumers.has_lower_priority or consumers.attached_ever != self._seen_attach_count,
            )
        )
        while samples[0][0] <= now_ms - READ_AHEAD_MS:
            samples.popleft()
        self._settled_at_last_sample, self.windows = consumers.settled, consumers.windows
        self._seen_attach_count = consumers.attached_ever
        self._excess_ack_rate = (
            max(sum([count for _, count, _ in samples]) - self.windows, 0)
            if self._settled_at_last_sample
            else 0
        )
        self._has_competing_links = any(is_contested for _, _, is_contested in samples)

    def note_message(self, body_bytes: int, *, has_moved_before: bool) -> None:
        self._largest_body_bytes, self._was_last_federated = (
            max(self._largest_body_bytes, body_bytes),
            has_moved_before,
        )

    def room(self) -> int:
        consumers = self._consumers()
        return 0 if consumers is None else consumers.room + self._read_ahead(consumers)

    def read_ahead(self) -> int:
        consumers = self._consumers()
        return 0 if consumers is None else self._read_ahead(consumers)

    def _read_ahead(self, consumers: ConsumerSummary) -> int:
        is_contested = self._has_competing_links or consumers.attached_ever != self._seen_attach_count
        if not (self._excess_ack_rate and consumers.settled) or (self._was_last_federated and is_contested):
            return 0
        settings = consumers.settings
        limits = (
            settings.length_max,
            settings.bytes_max // self._largest_body_bytes,
            settings.ttl_ms * self._excess_ack_rate // READ_AHEAD_MS,
        )
        return min([self._excess_ack_rate, *[limit // QUEUE_LIMIT_DIVISOR for limit in limits if limit >= 0]])
