"""The limits on the deliveries of a queue and of each of its keys: rates, and messages in work at once."""

from collections import OrderedDict
from typing import Final

from cluster.token_bucket import UNLIMITED, Rate
from node.broker.queue_arguments import Settings, rate_interval_ns
from node.broker.queues.state import columns
from node.broker.queues.state.sorted_records import ByKey, items_bytes, packed_if_large
from node.sizes import shallow_bytes

NS_PER_MS: Final = 1_000_000
BURST_NS: Final = 250 * NS_PER_MS
"""A burst is one message and the tokens of this time. So a timer that is less late costs nothing of the rate."""
BUCKETS_MAX = 1 << 20
"""While so many keys of a queue have a bucket that is not full, it delivers nothing."""
BLOCK_RECORDS = 256
EVICTED_BLOCKS_MAX: Final = 4
"""For each ms that passes, up to `_EVICTION_MS_MAX` at once."""
_EVICTION_MS_MAX: Final = 16


class KeyBuckets:
    """The token buckets of keys. A full one takes no memory.

    Their changes form a log. Buckets refill in about its order, and a checkpoint writes only its ends.
    """

    __slots__ = ("_blocks", "_tail", "evicted_count", "states")

    def __init__(self) -> None:
        self.states: ByKey = {}  # see `Rate`
        self.evicted_count = (
            0  # records that the last checkpoint may still keep in memory; the owner resets it
        )
        self._blocks: OrderedDict[int, bytes] = OrderedDict()
        self._tail: dict[int, int] = {}

    def set(self, key: int, state: int) -> None:
        self.states[key] = self._tail[key] = state
        if len(self._tail) == BLOCK_RECORDS:
            self._blocks.update(self._packed_tail())
            self._tail, self.states = {}, packed_if_large(self.states)

    @property
    def next_eviction_ns(self) -> int:
        """When `evict` will have work. There must be a bucket."""
        for block in self._blocks.values():
            return columns.bounds(block, 1)[1] + BURST_NS
        return max(self._tail.values()) + BURST_NS

    def evict(self, now_ns: int, blocks_max: int) -> None:
        for _ in range(blocks_max):
            if not self.states or self.next_eviction_ns > now_ns:
                return
            if self._blocks:
                self.evicted_count += BLOCK_RECORDS
                for key, state in _records_of(self._blocks.popitem(last=False)[1]).items():
                    if self.states[key] == state:
                        del self.states[key]
            else:
                self._tail = {}
            if not self._blocks:  # an emptied dict keeps its room
                self.states, self._blocks = dict(self._tail), OrderedDict()

    def pack(self) -> dict[int, bytes]:
        return {**self._blocks, **self._packed_tail()}

    def restore(self, number: int, block: bytes) -> None:
        """Take the next of the blocks that `pack` has returned."""
        self.states.update(records := _records_of(block))
        if len(records) == BLOCK_RECORDS:
            self._blocks[number], self.states = block, packed_if_large(self.states)
        else:
            self._tail = records

    def _packed_tail(self) -> dict[int, bytes]:
        number, tail = next(reversed(self._blocks), -1) + 1, self._tail
        return {number: columns.encode([list(tail), list(tail.values())])} if tail else {}

    def blocks(self) -> list[bytes]:
        return list(self._blocks.values())

    @property
    def unpacked_bytes(self) -> int:
        """Its memory beside `blocks`."""
        return shallow_bytes(self) + items_bytes(self.states) + items_bytes(self._tail)


def _records_of(block: bytes) -> dict[int, int]:
    return dict(zip(*columns.decode(block, 2), strict=True))


class Limits:
    """Its clock moves only when the queue is served, and never back: the next shard may have an earlier time.

    Attributes:
        served_ts: the shard's time at `now_ns`.
        state: of the queue's bucket; see `Rate`.
    """

    __slots__ = (
        "buckets", "has_key_limit", "key_rate", "key_unacked_max", "now_ns", "rate", "served_ts", "state",
        "unacked_max",
    )  # fmt: skip

    def __init__(self, settings: Settings) -> None:
        self.rate: Rate | None = None
        self.key_rate: Rate | None = None
        self.now_ns, self.served_ts, self.state = BURST_NS, 0, 0
        self.buckets = KeyBuckets()
        self.follow(settings, has_same_keys=True)

    def follow(self, settings: Settings, *, has_same_keys: bool) -> None:
        """Only the buckets of unchanged rates stay."""
        rate, key_rate = _rate_of(settings.delivery_rate), _rate_of(settings.key_delivery_rate)
        if rate != self.rate:
            self.rate, self.state = rate, 0
        if key_rate != self.key_rate or not has_same_keys:
            self.key_rate, self.buckets = key_rate, KeyBuckets()
        if not (rate or key_rate):
            self.now_ns, self.served_ts = BURST_NS, 0
        self.unacked_max = settings.unacked_max or UNLIMITED
        self.key_unacked_max = 1 if settings.order_by else settings.key_unacked_max or UNLIMITED
        self.has_key_limit = bool(key_rate) or self.key_unacked_max < UNLIMITED

    def advance(self, ts: int) -> None:
        """Only a queue with a rate needs this."""
        if 0 < self.served_ts < ts:
            self.now_ns += (ts - self.served_ts) * NS_PER_MS
            self.buckets.evict(self.now_ns, EVICTED_BLOCKS_MAX * min(ts - self.served_ts, _EVICTION_MS_MAX))
        self.served_ts = ts

    def now_ns_after(self, ts: int) -> int:
        """What the rate limiter's clock would show after `advance(ts)`."""
        return self.now_ns + (ts - self.served_ts) * NS_PER_MS if 0 < self.served_ts < ts else self.now_ns

    def ts_of(self, at_ns: int) -> int:
        return self.served_ts + max(-((self.now_ns - at_ns) // NS_PER_MS), 1)

    def allowance(self, unacked: int, at_ns: int = 0) -> int:
        """How many messages the whole queue may deliver now, or at `at_ns`. It may be negative."""
        count = min(self.unacked_max - unacked, BUCKETS_MAX - len(self.buckets.states))
        return min(count, self.rate.available(self.state, at_ns or self.now_ns)) if self.rate else count

    def charge(self, count: int) -> None:
        if self.rate:
            self.state = self.rate.after(self.state, count, self.now_ns)

    def refund(self) -> None:
        """Undo the `charge` of one message."""
        if self.rate:
            self.state = max(self.state - self.rate.interval_ns, 0)

    def charge_key(self, key: int) -> None:
        if self.key_rate:
            self.buckets.set(key, self.key_rate.after(self.buckets.states.get(key, 0), 1, self.now_ns))

    def queue_hold_reason(self, unacked: int) -> str:
        """The argument that held all messages back when the queue was last served. Empty: none."""
        if self.allowance(unacked) > 0:
            return ""
        if unacked >= self.unacked_max:
            return "x-max-unacked"
        return "x-delivery-rate" if self.state > self.now_ns else "x-key-delivery-rate"

    def key_hold_reason(self, key: int, unacked: int) -> str:
        """Like `queue_hold_reason`, for the limits of one key. Order counts as a limit of one."""
        if unacked >= self.key_unacked_max:
            return "x-key-max-unacked"
        return "x-key-delivery-rate" if self.buckets.states.get(key, 0) > self.now_ns else ""

    @property
    def unpacked_bytes(self) -> int:
        return shallow_bytes(self) + self.buckets.unpacked_bytes


def _rate_of(text: str) -> Rate | None:
    return Rate(rate_interval_ns(text), BURST_NS) if text else None
