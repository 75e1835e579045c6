"""When the deliveries of a channel were sent: for people who look for messages that nobody acknowledges.

A consumer may hold a million messages. So the time is noted once a second, together with the next delivery tag.
"""

from bisect import bisect_right
from typing import Final

STEP_MS: Final = 1000
NOTES_MAX: Final = 64
"""When there are more notes, some are forgotten."""


class DeliveryTimes:
    """See the module.

    Attributes:
        next_ms: when the next note is due. `note` costs more than a look at the clock.
    """

    __slots__ = ("_notes", "next_ms")

    def __init__(self) -> None:
        self._notes: list[tuple[int, int]] = []  # (tag, ms)
        self.next_ms = 0

    def note(self, tag: int, now_ms: int, oldest_tag: int) -> None:
        """Note that deliveries from `tag` on are sent now. Args: oldest_tag: the first one that is not acknowledged."""
        self.next_ms = now_ms + STEP_MS
        if len(self._notes) >= NOTES_MAX:
            self._forget(oldest_tag)
        self._notes.append((tag, now_ms))

    def of(self, tag: int) -> int:
        """When a delivery was sent, in ms since 1970.

        This is exact to a second for the oldest unacknowledged delivery of the channel. For others it may be earlier.
        """
        return self._notes[max(self._place(tag), 0)][1]

    def _place(self, tag: int) -> int:
        """The index of the last note that is not behind the tag."""
        return bisect_right(self._notes, tag, key=lambda note: note[0]) - 1

    def _forget(self, oldest_tag: int) -> None:
        """Forget what is acknowledged. If that is little, also every second note, but not that of the oldest tag."""
        del self._notes[: max(self._place(oldest_tag), 0)]
        if len(self._notes) > NOTES_MAX // 2:
            del self._notes[1::2]
