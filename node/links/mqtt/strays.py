"""Finds the filters that a session has from an unknown predecessor, so that they can be removed.

MQTT cannot list them, and Clean Start would discard the messages that wait for the bridge. But a message that no known
filter matches shows that there is one, and only few filters match a topic: each level is the topic's or `+`, and `#`
may stand for the rest. Unsubscribing from a filter that the session lacks does nothing.
"""

from collections.abc import Iterator
from itertools import combinations
from typing import Final

ROUND_MS: Final = 10_000
ROUND_BYTES_MAX: Final = 96 << 10
"""Of the guesses in that time. They cover all filters of a topic with eight levels."""
TOTAL_BYTES_MAX: Final = 512 << 10
"""Until the bridge starts again. A broker may have filters that no client can remove."""
GUESS_OVERHEAD_BYTES: Final = 64
TOPIC_SIZE_MAX: Final = 4_096
"""In characters. The filters of a longer one might not fit into a packet."""


class FilterGuesser:
    """It names no filter twice."""

    def __init__(self) -> None:
        self._guessed: set[str] = set()
        self._spent_bytes = self._bytes_max = self._round_end_ms = 0

    def guess(self, topic: str, now_ms: int) -> Iterator[str]:
        if now_ms >= self._round_end_ms:
            self._round_end_ms = now_ms + ROUND_MS
            self._bytes_max = min(self._spent_bytes + ROUND_BYTES_MAX, TOTAL_BYTES_MAX)
        if topic in self._guessed or len(topic) > TOPIC_SIZE_MAX:
            return
        for topic_filter in _filters_matching(topic):
            if self._spent_bytes >= self._bytes_max:
                return
            if topic_filter not in self._guessed:
                self._guessed.add(topic_filter)
                self._spent_bytes += len(topic_filter) + GUESS_OVERHEAD_BYTES
                yield topic_filter


def _filters_matching(topic: str) -> Iterator[str]:
    """Those with the fewest `+` come first, and the topic itself behind the others that have none."""
    levels = topic.split("/")
    shapes = [(count, ["#"]) for count in range(len(levels) + 1)] + [(len(levels), [])]
    for plus_count in range(len(levels) + 1):
        for count, end in shapes:
            for places in combinations(range(count), plus_count):
                yield "/".join([*["+" if at in places else levels[at] for at in range(count)], *end])
