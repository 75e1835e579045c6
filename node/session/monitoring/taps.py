"""Taps copy some of the messages that are published at this node, for somebody who watches an exchange or a topic.

A tap is no binding. A binding would keep messages from an alternate exchange and from `basic.return`, take a share of a
hashing exchange, and end an auto-delete one; and confirms would wait for its queue. A tap is in no replicated state,
and ends when nobody reads it.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from node.broker.exchanges.routable import DecodedMessage
from node.broker.queues.death_headers import routing_keys_in
from node.errors import ResourceError
from node.limits import COPY_KEYS_MAX
from node.message.records import Record, destination_of, read_truncated
from node.session.clients.timers import Timer, Timers
from node.session.interfaces import NodeInterface
from node.session.publishing.router import Router

TAPS_MAX: Final = 16
TAPS_PER_USER_MAX: Final = 8
LEASE_MS: Final = 10_000
"""A tap ends so long after its last read."""
COPIES_DEFAULT: Final = 50
COPIES_MAX: Final = 1000
BODY_BYTES_DEFAULT: Final = 4096
BODY_BYTES_MAX: Final = 256 << 10
COPIED_BYTES_DEFAULT: Final = 256 << 10
COPIED_BYTES_MAX: Final = 1 << 20
"""The copy that reaches the size of its tap is the last."""
SHARED_BYTES: Final = 3 << 20
"""A tap gets more than the default size only while all together stay below this."""
COPY_OVERHEAD_BYTES: Final = 350

TruncatedMessage = tuple[Record, int]
"""A message with the beginning of its body, and the size of the whole body."""
MessageReader = Callable[[int], Iterable[TruncatedMessage]]
"""It gets how many bytes of each body are wanted."""


class TapRoom(NamedTuple):
    """Between two reads, a tap keeps so many copies with so much of each body. It only counts further messages."""

    copies: int = COPIES_DEFAULT
    body_bytes: int = BODY_BYTES_DEFAULT


class Copy(NamedTuple):
    at_ms: int
    record: Record
    body_bytes: int
    is_routed: bool
    """Whether a queue or a subscriber has matched."""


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
    __slots__ = ("copies", "free_bytes", "room", "size_bytes", "skipped", "target")

    def __init__(self, target: Target, room: TapRoom, size_bytes: int, end: Callable[[], object]) -> None:
        super().__init__(end)
        self.target = target
        self.copies: list[Copy] = []
        self.room = room._replace(
            body_bytes=min(room.body_bytes, size_bytes * BODY_BYTES_MAX // COPIED_BYTES_MAX)
        )
        self.free_bytes = self.size_bytes = size_bytes
        self.skipped = 0

    def add(self, at_ms: int, count: int, read: MessageReader, is_routed: Callable[[Record], bool]) -> None:
        self.skipped += count
        if len(self.copies) == self.room.copies or self.free_bytes <= 0:
            return
        for record, body_bytes in islice(read(self.room.body_bytes), self.room.copies - len(self.copies)):
            self.copies.append(Copy(at_ms, record, body_bytes, is_routed(record)))
            self.skipped -= 1
            self.free_bytes -= COPY_OVERHEAD_BYTES + len(record.header) + len(record.body)
            if self.free_bytes <= 0:
                return


class Taps:
    """Those of one node.

    Attributes:
        open: by user and id. Publishers call the methods `observe...` only if there are any.
    """

    __slots__ = ("_ended", "_node", "_router", "_timers", "open")

    def __init__(self, node: NodeInterface, timers: Timers, router: Router) -> None:
        self._node = node
        self._router = router
        self._timers = timers
        self._ended = deque[tuple[tuple[str, str], int]](maxlen=TAPS_MAX)  # key and time
        self.open: dict[tuple[str, str], _Tap] = {}

    def read(self, user: str, tap_id: str, target: Target, room: TapRoom | None) -> TapReadResult:
        """Empty a tap, and renew its lease. If it does not exist or has another target, it begins now.

        Without `room` for further copies, it ends, and a read that this one has overtaken does not begin it again.

        Raises:
            ResourceError: there are too many.
        """
        key, now_ms = (user, tap_id), self._node.cluster_ms()
        old = self.open.pop(key, None)
        if old is not None:
            self._timers.drop(old)
        if room is None:
            self._ended.append((key, now_ms))
        elif not any(each == key and now_ms - at_ms < LEASE_MS for each, at_ms in self._ended):
            self._check_limits(user)
            tap = self.open[key] = _Tap(target, room, self._grant_bytes(room), partial(self.open.pop, key))
            self._timers.after(LEASE_MS, tap)
        if old is None or old.target[:3] != target[:3]:
            return TapReadResult([], 0, is_new=True)
        return TapReadResult(old.copies, old.skipped, is_new=False)

    def _grant_bytes(self, room: TapRoom) -> int:
        left_bytes = SHARED_BYTES - sum([tap.size_bytes for tap in self.open.values()])
        return max(min(room.copies * room.body_bytes, COPIED_BYTES_MAX, left_bytes), COPIED_BYTES_DEFAULT)

    def _check_limits(self, user: str) -> None:
        advice = f"close one, and try again in {LEASE_MS // 1000} s"
        if sum([owner == user for owner, _ in self.open]) >= TAPS_PER_USER_MAX:
            raise ResourceError(f"a user may have {TAPS_PER_USER_MAX} live views: {advice}")
        if len(self.open) >= TAPS_MAX:
            raise ResourceError(f"all users together may have {TAPS_MAX} live views: {advice}")

    def observe_records(
        self, vhost: str, runs: Iterable[tuple[int, bytes]], *, is_routed: bool | None = None
    ) -> None:
        """Each run is a number of records that have one exchange and routing key."""
        for count, packed in runs:
            self.observe(
                vhost,
                destination_of(packed),
                "",
                count,
                partial(_read_records, packed, count),
                is_routed=is_routed,
            )

    def observe(
        self,
        vhost: str,
        destination: Sequence[str],
        topic: str,
        count: int,
        read: MessageReader,
        *,
        is_routed: bool | None = None,
    ) -> None:
        """`destination` is an exchange and a routing key. `read` is called only for a tap that has room.

        Unless the caller says whether the messages are routed, the router is asked for those that are copied.
        """
        exchange, routing_key = destination

        def has_route(record: Record) -> bool:
            return self._has_receivers(vhost, record, topic) if is_routed is None else is_routed

        for tap in self.open.values():
            target = tap.target
            if target.exchange == exchange and target.vhost == vhost and target.matches(routing_key, topic):
                tap.add(self._node.cluster_ms(), count, read, has_route)

    def _has_receivers(self, vhost: str, record: Record, topic: str) -> bool:
        properties = record.properties
        keys = [record.routing_key]
        for name in ("CC", "BCC"):
            if isinstance(copied := (properties.headers or {}).get(name), list):
                keys += routing_keys_in(copied[:COPY_KEYS_MAX])
        # A fixed draw: watching must not use up the node's random numbers.
        message = DecodedMessage(properties, bytes)
        return not self._router.receivers(vhost, record.exchange, keys, message, topic).is_empty


def _read_records(packed: bytes, count: int, body_bytes_max: int) -> Iterator[TruncatedMessage]:
    offset = 0
    for _ in range(count):
        record, body_bytes, offset = read_truncated(packed, offset, body_bytes_max)
        yield record, body_bytes
