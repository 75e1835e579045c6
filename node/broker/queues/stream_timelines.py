"""The traced messages of a node's streams, by their offsets: a merge changes the place of a message, but not that.

Reading does not end such a message. So these have a table of their own, and push out no message that waits in a queue.
"""

from bisect import bisect_left, insort
from collections import deque
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

from node.broker.queues.commands.tracing import TraceFlag

TRACED_MESSAGES_MAX: Final = 4_096
"""Messages of streams that the replicas of a node trace, and as many sampled ones. The oldest makes room."""

_offset_of = attrgetter("offset")


@dataclass(slots=True, eq=False)
class TracedStreamMessage:
    """`name` is that of its arrival, and `step` the number of its last step; see `TraceStep`."""

    group: int
    offset: int
    name: tuple[int, int, int, int]
    trace_flag: TraceFlag
    arrived_ms: int
    step: int


class StreamTimelines:
    """Attributes:
    by_uid: ascending by offset. Callers look here first, so other streams pay no call.
    """

    __slots__ = ("_by_age", "by_uid")

    def __init__(self) -> None:
        self.by_uid: dict[int, list[TracedStreamMessage]] = {}
        self._by_age: tuple[deque[TracedStreamMessage], ...] = (deque(), deque())  # by `TraceFlag.is_sampled`

    def add(self, message: TracedStreamMessage) -> None:
        """It has the highest offset of its stream, unless it comes from a replica that lags behind a move."""
        by_age = self._by_age[message.trace_flag.is_sampled]
        if len(by_age) >= TRACED_MESSAGES_MAX:
            self._remove(by_age.popleft())
        by_age.append(message)
        insort(self.by_uid.setdefault(message.name[0], []), message, key=_offset_of)

    def within(self, group: int, uid: int, start: int = 0, stop: int = 1 << 64) -> list[TracedStreamMessage]:
        """During a move, two groups have the stream."""
        messages = self.by_uid.get(uid, [])
        low, high = bisect_left(messages, start, key=_offset_of), bisect_left(messages, stop, key=_offset_of)
        return [each for each in messages[low:high] if each.group == group]

    def drop_group(self, group: int) -> None:
        self.drop([each for by_age in self._by_age for each in by_age if each.group == group])

    def drop(self, messages: list[TracedStreamMessage]) -> None:
        for message in messages:
            self._remove(message)
        if gone := set(messages):
            self._by_age = tuple([deque([each for each in old if each not in gone]) for old in self._by_age])

    def _remove(self, message: TracedStreamMessage) -> None:
        messages = self.by_uid[message.name[0]]
        del messages[messages.index(message, bisect_left(messages, message.offset, key=_offset_of))]
        if not messages:
            del self.by_uid[message.name[0]]
