"""An MQTT message without its payload. Consecutive messages usually share one.

On their way to a subscriber, messages that differ only in their topics are a run too. Such a run has `topics` beside
its payloads, which count in place of the topic in its header. In any other run, `topics` is empty.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple


class Header(NamedTuple):
    """All of a PUBLISH but its payload, its packet id and DUP.

    Args:
        properties: the encoded properties that are forwarded unchanged, without their length: all but the topic alias,
            the message expiry and subscription identifiers.
        expiry_s: the message expiry interval; -1: none.
        published_ms: when that interval began, since 1970. 0: there is none, or it has not begun, as for a will.
        scan_id: -1, except for a copy of a retained message for one subscription: then the subscription's
            identifier, or 0.
        share_queue_uid: the queue of the shared subscription that has handed the message to this session; 0: none has.
    """

    topic: str
    qos: int = 0
    retain: bool = False
    properties: bytes = b""
    expiry_s: int = -1
    published_ms: int = 0
    scan_id: int = -1
    share_queue_uid: int = 0

    def is_expired(self, now_ms: int) -> bool:
        """Whether the interval has passed. One of 0 lasts a second, so that connected subscribers get the message."""
        return self.expiry_s >= 0 and self._waited_s(now_ms) >= max(self.expiry_s, 1)

    def expiry_left_s(self, now_ms: int) -> int:
        """The interval to forward; -1: none."""
        return max(self.expiry_s - self._waited_s(now_ms), 0) if self.expiry_s >= 0 else -1

    def _waited_s(self, now_ms: int) -> int:
        return max(now_ms - self.published_ms, 0) // 1000 if self.published_ms else 0


def split_by_topic(header: Header, topics: Sequence[str]) -> Iterator[tuple[Header, slice]]:
    """The parts of a run that have one topic each, with their places in it."""
    start = 0
    for topic, same in groupby(topics):
        end = start + len(list(same))
        yield Header(topic, *header[1:]), slice(start, end)
        start = end
    if not topics:
        yield header, slice(None)
