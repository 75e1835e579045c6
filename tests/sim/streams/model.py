"""What a stream must hold, as it follows from the committed log and from what its clients have asked for."""

import random
from bisect import bisect_left, bisect_right
from typing import TYPE_CHECKING

from node.broker.queues.retention import SIZE_LIMIT_DIVISOR
from node.broker.queues.streams.stream import Stream
from node.message.field_types import Table
from node.message.properties import BasicProperties
from tests.sim.checks.history import Message, Violation

if TYPE_CHECKING:
    from tests.sim.run import Run

KINDS = ("whole", "sized", "aged", "truncated", "delayed")
AGE_MS = 1_000
VALUES = ("red", "redder", "blue", None)
"""Of the header by which readers filter."""

Filter = tuple[str | None, ...]
"""The values that a reader wants. Empty: all."""


def value_of(message: Message) -> str | None:
    return VALUES[(message[0] + message[1] ** 2 // 3) % len(VALUES)]


class StreamModel:
    """One stream. Offsets follow the log; with delays, the first reader of each says which message has it.

    Attributes:
        entries, times: the group and the index of the entry of each message, and its time, in the order of arrival.
        truncated: no truncation that was asked for goes beyond this offset.
        filters: of the named readers.
        done: by name, the offsets that a reader has acked, or rejected for good.
    """

    def __init__(self, run: Run, rng: random.Random, name: str, kind: str) -> None:
        self.run, self.name, self.kind = run, name, kind
        self.uid = self.truncated = 0
        self.is_purged = False
        self.delays_ms: tuple[int, ...] = (0, 0, 20, 300)
        self.bytes_max = rng.choice((500, 6_000, 30_000))
        self.messages: dict[int, Message] = {}
        self.entries: list[tuple[int, int]] = []
        self.times: list[int] = []
        self.filters = {"ann": self.draw_filter(rng), "bob": ()}
        self.done: dict[str, set[int]] = {name: set() for name in self.filters}
        self._offsets: dict[Message, int] = {}
        self._bytes_before = [0]
        self._clocks: dict[int, int] = {}  # of the groups that have had it
        self._checked = dict.fromkeys(self.filters, 0)

    @property
    def group(self) -> int:
        return self.run.groups[self.name]

    @property
    def end(self) -> int:
        return len(self.entries)

    def arguments(self) -> Table:
        limits: dict[str, Table] = {
            "sized": {"x-max-length-bytes": self.bytes_max},
            "aged": {"x-max-age": f"{AGE_MS // 1000}s"},
        }
        return {"x-queue-type": "stream"} | limits.get(self.kind, {})

    def properties(self, message: Message) -> BasicProperties:
        headers: Table = {"x-stream-filter-value": value} if (value := value_of(message)) else {}
        if self.kind == "delayed":
            headers["x-delay"] = self.run.rng.choice(self.delays_ms)
        return BasicProperties(headers=headers or None)

    def draw_filter(self, rng: random.Random) -> Filter:
        return () if self.kind == "delayed" else rng.choice(((), (), ("red",), ("blue", "redder", None)))

    def learn(self) -> None:
        """Its group has committed another entry."""
        log, history = self.run.model.groups[self.group], self.run.history
        now = self._clocks[self.group] = max(self._clocks.get(self.group, 0), log.ts)
        for message in log.enqueued.get(self.uid, [])[self.end :]:
            if self.kind != "delayed":
                self.messages[self.end] = message
            self.entries.append((self.group, log.commit))
            self.times.append(max([now, *self.times[-1:]]))
            self._bytes_before.append(self._bytes_before[-1] + history.sizes[message])

    def start_max(self) -> int:
        """Retention and truncation may have dropped the messages before this offset, and no others."""
        if self.is_purged:
            return self.end
        if self.kind == "sized":
            rounded_bytes = self.bytes_max // SIZE_LIMIT_DIVISOR if self.run.is_upgraded else 0  # up to 1.1
            kept_bytes = self.bytes_max - rounded_bytes
            return bisect_left(self._bytes_before, self._bytes_before[-1] - kept_bytes)
        now = max(
            [*self._clocks.values(), self.run.model.groups[self.group].ts]
        )  # it may just have moved there
        return bisect_right(self.times, now - AGE_MS) if self.kind == "aged" else self.truncated

    def wanted(self, start: int, stop: int, values: Filter) -> list[int]:
        """The offsets of a range that a reader must not skip."""
        offsets = range(max(start, self.start_max()), stop)
        return [each for each in offsets if not values or value_of(self.messages[each]) in values]

    def check_message(self, offset: int, body: bytes) -> Message:
        channel, number = body.rstrip(b".")[1:-1].split(b":")
        message = (int(channel), int(number))
        if (
            offset >= self.end
            or self.messages.setdefault(offset, message) != message
            or self._offsets.setdefault(message, offset) != offset
            or len(body) != self.run.history.sizes[message]
        ):
            raise Violation(
                "wrong message", f"{self.name} has {message} at {offset}, not {self.messages.get(offset)}"
            )
        return message

    def check_progress(self, name: str, offset: int) -> None:
        """A named reader goes on at this offset, or would."""
        wanted = self.wanted(self._checked[name], min(offset, self.end), self.filters[name])
        if offset > self.end or not self.done[name].issuperset(wanted):
            raise Violation("stored offset passes a message", f"{name} of {self.name} is at {offset}")
        self._checked[name] = max(self._checked[name], offset)

    def check_replica(self, stream: Stream) -> None:
        history = stream.history
        if history.start > self.start_max() or history.count != history.end - history.start:
            raise Violation("dropped early", f"{self.name} has {history.count} from {history.start}")
        if self.kind == "sized":
            size_bytes = self._bytes_before[history.end] - self._bytes_before[history.start]
            if not history.size_bytes == size_bytes <= self.bytes_max + self.bytes_max // SIZE_LIMIT_DIVISOR:
                raise Violation("limit exceeded", f"{self.name} has {size_bytes}, says {history.size_bytes}")
        for name, stored in stream.offsets.items():
            self.check_progress(name.decode(), stored.offset)

    def check_times(self, stream: Stream, start: int) -> None:
        """Each message keeps its second."""
        for extent in stream.history.extents(start) if self.kind != "delayed" else ():
            if (
                not self.times[extent.start] // 1000
                == self.times[extent.end - 1] // 1000
                == extent.ts // 1000
            ):
                raise Violation("wrong time", f"{self.name} has {extent}")

    def check_confirmed(self) -> None:
        """All has been read."""
        history = self.run.history
        confirmed = {each for each in history.confirmed if self.name in history.targets[each]}
        if lost := confirmed.difference(self.messages.values()):
            raise Violation("lost", f"{min(lost)} has no offset in {self.name}")
