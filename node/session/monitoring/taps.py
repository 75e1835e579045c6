"""Taps copy some of the messages that are published at this node, for somebody who watches an exchange or a topic.

A tap is no binding. A binding would keep messages from an alternate exchange and from `basic.return`, take a share of a
hashing exchange, and end an auto-delete one; and confirms would wait for its queue. A tap is in no replicated state,
and ends when nobody reads it.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from node.errors import ResourceError
from node.message.records import Record, destination_of, read_truncated
from node.session.clients.timers import Timer, Timers
from node.session.interfaces import NodeInterface

TAPS_MAX: Final = 16
TAPS_PER_USER_MAX: Final = 8
LEASE_MS: Final = 10_000
"""A tap ends so long after its last read."""
BUFFERED_COPIES_MAX: Final = 50
"""Between two reads. Further messages are only counted."""
COPIED_BYTES_MAX: Final = 256 << 10
"""The same in bytes."""
BODY_BYTES_MAX: Final = 4096
"""Of each copy."""

TruncatedMessage = tuple[Record, int]
"""A message with the beginning of its body, and the size of the whole body."""


class Copy(NamedTuple):
    at_ms: int
    record: Record
    body_bytes: int


class Target(NamedTuple):
    """What a tap watches.

    Args:
        selector: equal only for targets whose `matches` do the same.
        matches: gets a routing key, and a topic if the publisher has named one.
    """

    vhost: str
    exchange: str
    selector: object
    matches: Callable[[str, str], bool]


class TapReadResult(NamedTuple):
    """What has come since the last read. `is_new`: there was none, or the tap has ended since."""

    copies: list[Copy]
    skipped: int
    is_new: bool


class _Tap(Timer):
    __slots__ = ("copies", "size_bytes", "skipped", "target")

    def __init__(self, target: Target, end: Callable[[], object]) -> None:
        super().__init__(end)
        self.target = target
        self.copies: list[Copy] = []
        self.size_bytes = self.skipped = 0

    def add(self, at_ms: int, count: int, read: Callable[[], Iterable[TruncatedMessage]]) -> None:
        self.skipped += count
        if len(self.copies) == BUFFERED_COPIES_MAX or self.size_bytes >= COPIED_BYTES_MAX:
            return
        for record, body_bytes in islice(read(), BUFFERED_COPIES_MAX - len(self.copies)):
            self.copies.append(Copy(at_ms, record, body_bytes))
            self.skipped -= 1
            self.size_bytes += len(record.header) + len(record.body)
            if self.size_bytes >= COPIED_BYTES_MAX:
                return


class Taps:
    """Those of one node.

    Attributes:
        open: by user and id. Publishers call the methods `observe...` only if there are any.
    """

    __slots__ = ("_node", "_timers", "open")

    def __init__(self, node: NodeInterface, timers: Timers) -> None:
        self._node = node
        self._timers = timers
        self.open: dict[tuple[str, str], _Tap] = {}

    def read(self, user: str, tap_id: str, target: Target) -> TapReadResult:
        """Empty a tap, and renew its lease. If it does not exist or has another target, it begins now.

        Raises:
            ResourceError: there are too many.
        """
        key = (user, tap_id)
        old = self.open.get(key)
        if old is None:
            self._check_limits(user)
        else:
            self._timers.drop(old)
        tap = self.open[key] = _Tap(target, partial(self.open.pop, key))
        self._timers.after(LEASE_MS, tap)
        if old is None or old.target[:3] != target[:3]:
            return TapReadResult([], 0, is_new=True)
        return TapReadResult(old.copies, old.skipped, is_new=False)

    def _check_limits(self, user: str) -> None:
        advice = f"close one, and try again in {LEASE_MS // 1000} s"
        if sum([owner == user for owner, _ in self.open]) >= TAPS_PER_USER_MAX:
            raise ResourceError(f"a user may have {TAPS_PER_USER_MAX} live views: {advice}")
        if len(self.open) >= TAPS_MAX:
            raise ResourceError(f"all users together may have {TAPS_MAX} live views: {advice}")

    def observe_records(self, vhost: str, runs: Iterable[tuple[int, bytes]]) -> None:
        """Each run is a number of records that have one exchange and routing key."""
        for count, packed in runs:
            self.observe(vhost, destination_of(packed), "", count, partial(_read_records, packed, count))

    def observe(
        self,
        vhost: str,
        destination: Sequence[str],
        topic: str,
        count: int,
        read: Callable[[], Iterable[TruncatedMessage]],
    ) -> None:
        """`destination` is an exchange and a routing key. `read` is called only for a tap that has room."""
        exchange, routing_key = destination
        for tap in self.open.values():
            target = tap.target
            if target.exchange == exchange and target.vhost == vhost and target.matches(routing_key, topic):
                tap.add(self._node.cluster_ms(), count, read)


def _read_records(packed: bytes, count: int) -> Iterator[TruncatedMessage]:
    offset = 0
    for _ in range(count):
        record, body_bytes, offset = read_truncated(packed, offset, BODY_BYTES_MAX)
        yield record, body_bytes
