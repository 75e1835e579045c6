"""When the deliveries of a channel were sent, for the age of unacked messages.

A consumer may hold a million messages. So the time is sampled once a second, together with the next delivery tag.
"""

from bisect import bisect_right
from typing import Final

STEP_MS: Final = 1000
SAMPLES_MAX: Final = 64
"""When there are more samples, they are thinned out."""


class DeliveryTimes:
    """Samples of (delivery tag, time). Check `next_ms`, when the next is due, before `note`: that is cheaper."""

    __slots__ = ("_samples", "next_ms")

    def __init__(self) -> None:
        self._samples: list[tuple[int, int]] = []  # (tag, ms)
        self.next_ms = 0

    def note(self, tag: int, now_ms: int, oldest_tag: int) -> None:
        """Record that deliveries from `tag` on are sent now. `oldest_tag` is the oldest unacked one."""
        self.next_ms = now_ms + STEP_MS
        if len(self._samples) >= SAMPLES_MAX:
            self._thin_out(oldest_tag)
        self._samples.append((tag, now_ms))

    def of(self, tag: int) -> int:
        """When a delivery was sent, in ms since 1970.

        This is exact to a second for the oldest unacknowledged delivery of the channel. For others it may be earlier.
        """
        return self._samples[max(self._index_of(tag), 0)][1]

    def _index_of(self, tag: int) -> int:
        """The index of the last sample that is not after the tag."""
        return bisect_right(self._samples, tag, key=lambda sample: sample[0]) - 1

    def _thin_out(self, oldest_tag: int) -> None:
        """Drop acked samples. If they are few, also every second one, but not that of the oldest tag."""
        del self._samples[: max(self._index_of(oldest_tag), 0)]
        if len(self._samples) > SAMPLES_MAX // 2:
            del self._samples[1::2]
