"""What a consumer or getter was sent when, and how it gets on with it. It is measured by the run.

A message waits in its queue from the time of its entry, or from the end of its delay, until it is first written to a
client. It is at the consumer from each such write until the client settles it. A redelivery has no time in the queue:
nothing records when the message came back.
"""

from bisect import bisect_right
from collections.abc import Callable
from operator import itemgetter
from typing import Final

from node.broker.effects import Slice
from node.session.interfaces import NodeInterface
from node.session.monitoring.counters import RATE_MS_MIN, SAMPLE_MS, NodeCounters
from node.session.monitoring.latencies import Latencies, pack_times

IDLE_MS: Final = 10_000
"""A consumer that has held nothing for so long is idle."""
_NEVER_ACTIVE_MS: Final = -IDLE_MS
JOB_RETENTION_RATIO: Final = 10
"""A long job is remembered for so many times its length."""
BATCHES_MAX: Final = 2048
MERGE_AGE_RATIO: Final = 50
"""When there are `BATCHES_MAX` batches, those become one whose ages differ by less than one part in so many."""

FIRST_ID, END_ID, UNSETTLED, SENT_MS = range(4)
"""The positions in a batch, which stands for deliveries that were sent at one time."""
_END_ID: Final = itemgetter(END_ID)


class Stopwatch:
    """What all `AckProgress` objects of a node share.

    Attributes:
        now_ms: the shell replaces it by the clock of the process. The time of the last turn may be a tick behind when
            an ack arrives, and most acks cause no turn.
    """

    __slots__ = ("_counters", "_node", "clock", "now_ms")

    def __init__(self, node: NodeInterface, counters: NodeCounters) -> None:
        self._node = node
        self._counters = counters
        self.clock = node.clock
        self.now_ms: Callable[[], int] = node.now_ms

    def latencies_of(self, uid: int) -> Latencies:
        """Nobody reads those of direct replies, or of a queue that is gone."""
        record = self._node.metadata.topology.queue_by_uid(uid)
        return Latencies() if record is None else self._counters.latencies_of(record)


class AckProgress:
    """Of one holder of messages, whose delivery ids rise as long as it holds any.

    Attributes:
        batches: of the unsettled deliveries, the oldest first.
        active_ms: when the client last settled a message, or was sent one while it held none.
        requeuing_since_ms: since when it has only returned messages; 0: it has not.
        held_ms: for how long it held the message that it settled last, unless it has been idle since.
    """

    __slots__ = (
        "_latencies",
        "_longest_job_expiry_ms",
        "_longest_job_ms",
        "_newer_sample",
        "_older_sample",
        "_settled_count",
        "_stopwatch",
        "active_ms",
        "batches",
        "held_ms",
        "requeuing_since_ms",
    )  # fmt: skip

    def __init__(self, stopwatch: Stopwatch) -> None:
        self._stopwatch = stopwatch
        self._latencies: Latencies | None = None  # a queue gets them with its first delivery
        self.batches: list[list[int]] = []
        self.active_ms = _NEVER_ACTIVE_MS
        self.requeuing_since_ms = self.held_ms = self._longest_job_ms = self._longest_job_expiry_ms = 0
        self._settled_count = 0  # messages that were settled for good
        self._older_sample = self._newer_sample = (0, 0)  # samples of the time and of `_settled_count`

    def sent(  # noqa: PLR0917 - a keyword would slow each call down
        self, uid: int, piece: Slice, unsettled: int, due_ms: int, now_ms: int, waits: int = 0
    ) -> None:
        """A slice of the queue `uid` is written, and the client is to settle so many of its messages.

        `due_ms` is when they began to wait, by the cluster's time; 0: that is not known, or `waits` has their times.
        """
        _, _, _, count, first_id, redelivery = piece
        latencies, batches = self._latencies, self.batches
        if latencies is None:
            latencies = self._latencies = self._stopwatch.latencies_of(uid)
        if waits:
            latencies.add_waits(waits, now_ms)
        elif due_ms and not redelivery:
            latencies.add_waits(pack_times(now_ms - self._stopwatch.clock.ahead_ms - due_ms, count), now_ms)
        if not batches:
            if now_ms - self.active_ms >= IDLE_MS:
                self.requeuing_since_ms = self.held_ms = 0
                self._older_sample = self._newer_sample = (now_ms, self._settled_count)
            self.active_ms = now_ms
            if unsettled:
                self.batches = [[first_id, first_id + count, unsettled, now_ms]]
        elif unsettled and (last := batches[-1])[SENT_MS] == now_ms:
            last[END_ID] = first_id + count
            last[UNSETTLED] += unsettled
        elif unsettled:
            batches.append([first_id, first_id + count, unsettled, now_ms])
            if len(batches) >= BATCHES_MAX:
                self._merge_old_batches(now_ms)
        if unsettled < count:
            self._settled_count += count - unsettled
            if now_ms - self._newer_sample[0] >= SAMPLE_MS:
                self._older_sample, self._newer_sample = self._newer_sample, (now_ms, self._settled_count)

    def settled(self, first_id: int, last_id: int, *, is_returned: bool = False) -> None:
        """Ids above all that `sent` has named are ignored: their messages did not wait for the client."""
        batches, latencies = self.batches, self._latencies
        if not batches or first_id >= batches[-1][END_ID]:
            return
        assert latencies is not None
        now_ms = self._stopwatch.now_ms()
        start, end, count, sent_ms = batches[0]
        if first_id == start and last_id + 1 == end == start + count:
            del batches[0]
            self.held_ms = now_ms - sent_ms
            latencies.add_holds(pack_times(self.held_ms, count), now_ms)
            at, is_last = 0, True
        else:
            at = 0 if first_id < end else bisect_right(batches, first_id, key=_END_ID)
            count, is_last = 0, False
        while not is_last:
            batch = batches[at]
            start, end, unsettled, sent_ms = batch
            is_last = last_id < end or batch is batches[-1]
            part = (last_id + 1 if last_id < end else end) - (first_id if first_id > start else start)
            if part <= 0:
                break
            count += part
            self.held_ms = now_ms - sent_ms
            latencies.add_holds(pack_times(now_ms - sent_ms, part), now_ms)
            if part >= unsettled:
                del batches[at]
            else:
                batch[UNSETTLED] = unsettled - part
                at += 1
        job_ms = now_ms - self.active_ms
        if job_ms > self._longest_job_ms or now_ms >= self._longest_job_expiry_ms:
            self._longest_job_ms = latencies.job_ms = job_ms
            self._longest_job_expiry_ms = now_ms + JOB_RETENTION_RATIO * job_ms
        if is_returned:
            self.requeuing_since_ms = self.requeuing_since_ms or self.active_ms
        else:
            self.requeuing_since_ms = 0
            self._settled_count += count
        self.active_ms = now_ms
        if now_ms - self._newer_sample[0] >= SAMPLE_MS:
            self._older_sample, self._newer_sample = self._newer_sample, (now_ms, self._settled_count)

    @property
    def unsettled_count(self) -> int:
        return sum([batch[UNSETTLED] for batch in self.batches])

    @property
    def held_since_ms(self) -> int | None:
        """When its oldest unsettled message was sent. With many unsettled runs, it may be a little later."""
        return self.batches[0][SENT_MS] if self.batches else None

    @property
    def job_ms(self) -> int:
        """The longest recent time that it has held messages without settling one. A newcomer has its queue's."""
        return (
            self._longest_job_ms
            if self._longest_job_expiry_ms or self._latencies is None
            else self._latencies.job_ms
        )

    def rate(self, now_ms: int) -> float:
        """Messages that it settles for good in a second. Those that need no ack count when they are sent."""
        if now_ms - self.active_ms >= max(IDLE_MS, 2 * self._longest_job_ms):
            return 0.0
        since_ms, before = self._older_sample
        return (self._settled_count - before) * 1000 / max(now_ms - since_ms, RATE_MS_MIN)

    def _merge_old_batches(self, now_ms: int) -> None:
        """A merged batch has the time of its newest part, so that no message counts as held for longer than it was.

        All its parts were sent after the batch before it. The age of every second batch that stays falls by a fixed
        factor at least, so those of a month are fewer than `BATCHES_MAX`.
        """
        kept = self.batches[:2]
        for batch in self.batches[2:]:
            before, last = kept[-2:]
            if (batch[SENT_MS] - before[SENT_MS]) * MERGE_AGE_RATIO > now_ms - batch[SENT_MS]:
                kept.append(batch)
            else:
                last[END_ID], last[SENT_MS] = batch[END_ID], batch[SENT_MS]
                last[UNSETTLED] += batch[UNSETTLED]
        self.batches = kept
