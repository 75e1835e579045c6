"""A model of one queue's delivery limits and fairness, which judges each assignment and the state after each entry.

It knows the arguments and the messages' real keys, but none of the product's buckets, hashes or indexes.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from tests.sim.checks.history import Message, Violation

BURST_MS = 250
"""A burst is one message, and what the rate allows in this time."""
CLOCK_PACE_MAX = 1.02
"""A clock that was set forward is followed so fast."""
READING_AGE_MS_MAX = 50
"""A leader stamps entries with a time that it read up to a tick ago."""
ROUNDING_MS = 2
UNITS_MS = {"s": 1_000, "m": 60_000, "h": 3_600_000}
WHOLE_QUEUE = -1
"""It stands for a key in the bucket of the queue."""


class Rules(NamedTuple):
    """What the arguments of a queue demand. An interval is the inverse of a rate, and 0 is no limit."""

    interval_ms: float = 0
    unacked_max: int = 0
    key_by: str = ""
    key_interval_ms: float = 0
    key_unacked_max: int = 0
    is_ordered: bool = False
    is_fair: bool = False

    @classmethod
    def of(cls, arguments: Mapping[str, Any]) -> Rules:
        is_ordered = "x-order-by" in arguments
        return cls(
            _interval_ms(arguments.get("x-delivery-rate")),
            arguments.get("x-max-unacked", 0),
            arguments.get("x-order-by") or arguments.get("x-fair-by", ""),
            _interval_ms(arguments.get("x-key-delivery-rate")),
            1 if is_ordered else arguments.get("x-key-max-unacked", 0),
            is_ordered,
            "x-fair-by" in arguments or "x-key-delivery-rate" in arguments,
        )

    def intervals_ms(self, key: int) -> dict[int, float]:
        """Of the buckets that a message of this key needs."""
        both = {WHOLE_QUEUE: self.interval_ms, key: self.key_interval_ms}
        return {bucket: interval_ms for bucket, interval_ms in both.items() if interval_ms}


def _interval_ms(rate: str | None) -> float:
    return UNITS_MS[rate[-1]] / int(rate[:-2]) if rate else 0


class Stamp(NamedTuple):
    """When an entry was made, by its log and in truth.

    Args:
        clock: equal for two entries if one process stamped both by its own clock, which did not step in between.
            None: the leader distrusted its clock, or had stood still.
    """

    group: int
    ts: int
    true_ms: int
    clock: object


class Contents(NamedTuple):
    """The messages of the queue.

    Args:
        is_rekeying: the broker has yet to read some of their keys.
        is_indexing: the budget of the entry did not suffice to look at all new ones.
    """

    ready: list[Message]
    unacked: list[Message]
    retried: list[Message]
    credit: int  # of all consumers
    is_rekeying: bool
    is_indexing: bool


class Buckets:
    """Token buckets on one time line, each kept as the time at which it is full again."""

    def __init__(self) -> None:
        self.now_ms = 0.0
        self.full_ms: dict[int, float] = {}

    def wait_ms(self, bucket: int) -> float:
        """How long it is until the next message may go."""
        return self.full_ms.get(bucket, 0) - BURST_MS - self.now_ms

    def take(self, bucket: int, interval_ms: float) -> None:
        self.full_ms[bucket] = max(self.full_ms.get(bucket, 0), self.now_ms) + interval_ms


@dataclass
class LimitChecks:
    """Call `advance` for each entry, and then the other methods for what has happened in it."""

    keys: Mapping[Message, int]
    counts: Counter[str]

    def __post_init__(self) -> None:
        self.rules = Rules()
        self.stamp: Stamp | None = None
        self._by_log, self._in_truth = Buckets(), Buckets()
        self._owed = Buckets()  # never fuller than those of a correct broker
        self._passed_by: dict[int, set[int]] = {}  # by a key that may go: those that were served meanwhile

    def advance(self, stamp: Stamp) -> None:
        """Between two clocks, no broker can tell a leap from time that has passed. A leap is worth one burst."""
        before, self.stamp = self.stamp or stamp, stamp
        log_ms, true_ms = (
            max(stamp.ts - before.ts, 0),
            max(stamp.true_ms - before.true_ms, 0) * CLOCK_PACE_MAX,
        )
        is_one_clock = stamp.clock is not None and stamp.clock == before.clock
        self._by_log.now_ms += log_ms
        self._in_truth.now_ms += true_ms if is_one_clock else max(true_ms, log_ms)
        if stamp.group == before.group:
            self._owed.now_ms += log_ms
        else:
            self._passed_by.clear()
            for key in self._owed.full_ms:
                self._owed.full_ms[key] = self._empty_until_ms(key)

    def _empty_until_ms(self, bucket: int) -> float:
        interval_ms = self.rules.interval_ms if bucket == WHOLE_QUEUE else self.rules.key_interval_ms
        return self._owed.now_ms + BURST_MS + interval_ms

    def follow(self, rules: Rules) -> None:
        """A changed rate or key begins with full buckets."""
        before, self.rules = self.rules, rules
        if rules == before:
            return
        self.counts["limited: changes"] += 1
        self._passed_by.clear()
        keeps_own = rules.interval_ms == before.interval_ms
        keeps_keys = (rules.key_by, rules.key_interval_ms) == (before.key_by, before.key_interval_ms)
        for each in (self._by_log, self._in_truth, self._owed):
            each.full_ms = {
                bucket: full_ms
                for bucket, full_ms in each.full_ms.items()
                if (keeps_own if bucket == WHOLE_QUEUE else keeps_keys)
            }

    def check_assignment(self, messages: list[Message], contents: Contents) -> None:
        """One consumer gets these at once, so none of their keys waits. `contents` are all other messages."""
        for message in messages:
            self._passed_by.pop(self.keys[message], None)
        for number, message in enumerate(messages):
            ready, unacked = messages[number + 1 :] + contents.ready, contents.unacked + messages[:number]
            self._check_message(
                message, contents._replace(ready=ready, unacked=unacked, credit=contents.credit - number - 1)
            )

    def _check_message(self, message: Message, contents: Contents) -> None:
        rules, key, in_work = self.rules, self.keys[message], self._in_work(contents)
        self.counts["limited: assignments"] += 1
        self.counts["limited: assignments during a backfill"] += contents.is_rekeying
        if 0 < rules.unacked_max <= len(contents.unacked):
            raise self._violation("too many unacked", f"{message} joins {contents.unacked}")
        if 0 < rules.key_unacked_max <= in_work[key]:
            raise self._violation("too many of a key", f"{message} joins {in_work[key]}")
        for other in contents.ready if rules.is_ordered else ():
            if other[0] == message[0] and other < message and self.keys[other] == key:
                raise self._violation("key out of order", f"{message} goes before {other}")
        if contents.is_rekeying or contents.is_indexing or self._can_all_go(contents):
            self._passed_by.clear()
        elif rules.is_fair:
            self._check_turn(key, in_work, self._free_keys(contents))
        for bucket, interval_ms in rules.intervals_ms(key).items():
            self._take(bucket, interval_ms)

    def _can_all_go(self, contents: Contents) -> bool:
        """Then nobody waits, in whatever order they go."""
        rules, count = self.rules, len(contents.ready)
        return not (
            rules.key_interval_ms
            or rules.key_unacked_max
            or contents.credit < count
            or 0 < rules.unacked_max <= len(contents.unacked) + count
            or count * rules.interval_ms > BURST_MS
        )

    def _check_turn(self, key: int, in_work: Counter[int], free: list[int]) -> None:
        """The key with the fewest in work goes first, and one with none waits for each other key at most once."""
        others = [each for each in free if each != key]
        self.counts["limited: choices among keys"] += bool(others)
        if fewer := [each for each in others if in_work[each] < in_work[key]]:
            raise self._violation("unfair", f"key {key} goes before {fewer}, and in work are {dict(in_work)}")
        self._passed_by = {each: self._passed_by.get(each, set()) for each in others if not in_work[each]}
        for waiting, served in self._passed_by.items():
            if key in served:
                raise self._violation("key is passed over", f"{key} goes twice while {waiting} waits")
            served.add(key)

    def _take(self, bucket: int, interval_ms: float) -> None:
        name = "rate exceeded" if bucket == WHOLE_QUEUE else "key rate exceeded"
        if (early_ms := self._by_log.wait_ms(bucket)) > 0.001:
            raise self._violation(name, f"bucket {bucket} is {early_ms:.0f} ms early")
        if (early_ms := self._in_truth.wait_ms(bucket)) > READING_AGE_MS_MAX:
            raise self._violation("too fast in true time", f"bucket {bucket} is {early_ms:.0f} ms early")
        for each in (self._by_log, self._in_truth, self._owed):
            each.take(bucket, interval_ms)
        self._owed.full_ms[bucket] = min(self._owed.full_ms[bucket], self._empty_until_ms(bucket))

    def refund(self) -> None:
        """A message has come back unsent from a busy client, and keeps its turn."""
        for each in (self._by_log, self._in_truth):
            each.full_ms[WHOLE_QUEUE] = each.full_ms.get(WHOLE_QUEUE, 0) - self.rules.interval_ms

    def check_idle(self, contents: Contents) -> None:
        """An entry has left a consumer with credit. So a limit must hold back each ready message."""
        rules = self.rules
        self.counts["limited: held back"] += 1
        if 0 < rules.unacked_max <= len(contents.unacked) or self._owed.wait_ms(WHOLE_QUEUE) > -ROUNDING_MS:
            return
        may_hold_one_key = (
            rules.key_interval_ms or 0 < rules.key_unacked_max <= self._in_work(contents).total()
        )
        if not (contents.is_rekeying and may_hold_one_key) and (free := self._free_keys(contents)):
            raise self._violation("consumer idles", f"keys {free} may go")

    def _in_work(self, contents: Contents) -> Counter[int]:
        messages = contents.unacked + (contents.retried if self.rules.is_ordered else [])
        return Counter([self.keys[each] for each in messages])

    def _free_keys(self, contents: Contents) -> list[int]:
        """Those with a ready message that no limit of the key can hold back."""
        in_work = self._in_work(contents)
        return [
            key
            for key in sorted({self.keys[each] for each in contents.ready})
            if not 0 < self.rules.key_unacked_max <= in_work[key] and self._owed.wait_ms(key) <= -ROUNDING_MS
        ]

    def _violation(self, name: str, text: str) -> Violation:
        return Violation(name, f"{text}, at {self.stamp} under {self.rules}")
