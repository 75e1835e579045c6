"""Back-pressure from fast consumers on the publishers of a lagging queue: one whose backlog they cannot clear.

A node takes a burst of 500 messages as fast as it answers a few acks. So a publisher at full speed would take the
time that the consumers need, and the queue would grow for ever. To prevent that, a lagging queue gets a target
depth. Publishers may fill the queue up to it. Then they wait for acks (ADR 43):

- A publisher with confirms gets them later.
- A publisher that floods the queue without confirms is read later.
- Other messages without confirms are deferred, and share a round between the nodes. They would wait anyway.
- A bulk publisher (`bulk_detector.py`) is read once a tick.

What a consumer without a prefetch has not read yet counts as waiting in its queue (`unread_deliveries.py`).

A queue stays a buffer. With slow consumers it has no target depth, each publisher keeps a free rate, and no
publisher waits for long.

Publishers resume only when acks come or with a tick, so many confirms leave together. A timer for each confirm would
cut the window of a publisher into ever smaller pieces, and each piece costs a round between the nodes.
"""

from collections import deque
from collections.abc import Callable, Collection, Mapping
from functools import partial
from heapq import heappop, heappush
from typing import Final, NamedTuple, Protocol

from cluster.backoff import Backoff
from cluster.cluster_time import TICK_MS
from cluster.token_bucket import TokenBucket
from node.broker.effects import QueueFlow
from node.limits import NEVER_MS
from node.session.clients.connection import ClientConnection
from node.session.delivery.consumer import ClientConsumer
from node.session.flow_control.bulk_detector import BulkDetector
from node.session.flow_control.read_gate import ReadGate
from node.session.flow_control.unread_deliveries import UnreadDeliveries

LAG_MS_MIN: Final = 100
"""A queue begins to lag when its consumers need longer than this for the messages that wait."""
TARGET_DELAY_MS_MIN: Final = 20
TARGET_DELAY_MS_MAX: Final = 200
"""The target delay: how long messages should wait in a lagging queue. The target depth falls until they do."""
TARGET_DELAY_STEP_MS: Final = 5
"""The target delay rises by this when a consumer runs dry while publishers wait. It falls by 1 ms a tick."""
ACKS_PER_DEPTH_DECREMENT: Final = 4
"""The target depth falls by one for so many settled messages. So publishers keep 3/4 of the consumers' rate."""
IDLE_MS: Final = 1_000
"""A queue lags no longer when its consumers have kept up by themselves for this time, or have settled nothing."""
FAST_ACKS_PER_S = 1_000
"""Consumers that settle fewer messages a second take little of a node's time. Publishers do not wait for them."""
TICK_ACKS_CAP_RATIO: Final = 3
"""A tick counts for at most TICK_ACKS_CAP_RATIO times FAST_ACKS_PER_S.

So one large ack does not make slow consumers look fast.
"""
WATCHED_RATIO: Final = 4
"""The node begins to watch a queue when, in one tick, it has fewer settled messages than this per waiting message."""
WATCHED_QUEUES_MAX = 1_000
"""Beyond so many queues, it watches only those with fast consumers. One fanout can give all queues a backlog."""
PROBE_ACKS_PER_S_MIN: Final = 20
"""Consumers that settle so many may be slow only because publishers keep their node busy. A probe finds that out."""
PROBE_MS: Final = 300
PROBE_BACKOFF_MS_MIN: Final = 2_000
PROBE_BACKOFF_MS_MAX: Final = 60_000
FREE_CONFIRMS_PER_S = 4_000
"""Each publisher gets so many confirms a second without delay."""
FREE_UNCONFIRMED_PER_S = 20_000
"""A publisher without confirms is read without delay up to so many messages a second.

While the backlog is in the sockets of consumers, it has FREE_CONFIRMS_PER_S: there it takes memory, and no other
can have it.
"""
BURST_MS: Final = 2 * TICK_MS
"""After a wait, a publisher may catch up on this much time.

So it still reaches FREE_CONFIRMS_PER_S or FREE_UNCONFIRMED_PER_S.
"""
DEFERRAL_MS_MAX: Final = 3 * TICK_MS
"""After this time, a publisher goes on with the next tick. So no confirm and no socket waits for more than 200 ms."""
DEFER_MS: Final = TICK_MS
"""A deferred command waits for a tick at most. That delays no message which would wait longer in its queue."""
DEFERRED_BYTES_MAX: Final = 128 << 10
"""So many bytes of a client are worth a round between the nodes."""
FLOW_STATE_MS: Final = 1_000
"""How long a connection keeps the state `flow` after its last wait."""

_NO_FLOW: Final = QueueFlow(0, 0, is_drained=False)


class PacedPublisher(Protocol):
    """`free_rate` is what it may publish to lagging queues without delay. It is created on demand."""

    free_rate: TokenBucket | None

    @property
    def session(self) -> ClientConnection: ...


class Deferral(NamedTuple):
    """A publisher that waits for a queue to fall below its target depth.

    Args:
        due_ms: from this time on, the next tick ends the wait, whatever the depth.
        number: rises with each deferral, so that deferrals with the same time keep their order.
        message_count: the publisher has sent so many messages, and will probably send as many again.
        resume: sends the confirms, or reads the socket again.
    """

    due_ms: int
    number: int
    message_count: int
    resume: Callable[[], None]


class Lag:
    """How the consumers of one queue keep up, and which publishers of this node wait for them.

    Attributes:
        wait_ms: how long the consumers need for the messages that wait.
        seen_ms: when the consumers last settled messages while many messages waited, or while publishers did.
        target_depth: publishers wait while the queue has more waiting messages than this. 0: there is none.
        unreported: this node's new messages less the settled ones, since another node has last reported unread ones.
    """

    __slots__ = (
        "_capped_settled_sum",
        "_deferral_count",
        "_deferrals",
        "_deferred_confirms",
        "_elapsed_sum_ms",
        "_has_throttling_helped",
        "_is_lagging",
        "_probe_backoff",
        "_published_sum",
        "_settled_remainder",
        "_settled_sum",
        "_target_delay_ms",
        "_waiting_messages",
        "seen_ms",
        "target_depth",
        "unreported",
        "wait_ms",
    )  # fmt: skip

    def __init__(self, waiting: int, now_ms: int) -> None:
        self.wait_ms = self.target_depth = self.unreported = 0
        self.seen_ms = now_ms
        # As in the last flow, plus what the publishers of this node have sent since.
        self._waiting_messages = waiting
        self._is_lagging = False
        # Since the last tick, publishers have waited while the consumers had work.
        self._has_throttling_helped = False
        self._target_delay_ms = TARGET_DELAY_MS_MIN
        self._settled_remainder = 0  # settled messages that were too few to lower the target depth
        # Sums over the last ticks: time, settled messages, and new messages of this node's publishers.
        self._elapsed_sum_ms = self._settled_sum = self._published_sum = 0
        # The sum of settled messages times 1,000; TICK_ACKS_CAP_RATIO limits what each tick adds.
        self._capped_settled_sum = 0
        # A probe begins with each delay.
        self._probe_backoff = Backoff(PROBE_BACKOFF_MS_MIN, PROBE_BACKOFF_MS_MAX)
        self._deferrals: list[Deferral] = []  # a heap
        self._deferral_count = 0
        self._deferred_confirms: dict[PacedPublisher, deque[Callable[[], None]]] = {}  # each has a deferral

    def observe(self, flow: QueueFlow) -> None:
        """Lower the target depth, because consumers have settled messages. Resume publishers while there is credit."""
        self._waiting_messages = flow.waiting
        if not self.target_depth:
            return
        if self._deferrals and flow.is_drained:
            self._target_delay_ms = min(self._target_delay_ms + TARGET_DELAY_STEP_MS, TARGET_DELAY_MS_MAX)
        elif self._deferrals:
            self._has_throttling_helped = True
        depth_min = self._settled_within(self._target_delay_ms)
        # The target stays near the real depth. So publishers cannot save up credit for a burst, and they do not wait
        # long for a burst of others.
        highest = flow.waiting + flow.settled + depth_min
        lowest = flow.waiting - self._settled_within(DEFERRAL_MS_MAX)
        fall, self._settled_remainder = divmod(
            self._settled_remainder + flow.settled, ACKS_PER_DEPTH_DECREMENT
        )
        self.target_depth = max(min(self.target_depth - fall, highest), lowest, depth_min)
        credit = self.target_depth - flow.waiting
        while self._deferrals and credit > 0:
            deferral = heappop(self._deferrals)
            credit -= deferral.message_count
            deferral.resume()

    def tick(self, flow: QueueFlow, passed_ms: int, now_ms: int) -> None:
        """Measure the rate of the consumers, and decide whether the queue has a target depth until the next tick."""
        settled, waiting = flow.settled, flow.waiting if flow.settled else self._waiting_messages
        self._elapsed_sum_ms = _decayed(self._elapsed_sum_ms) + passed_ms
        self._settled_sum = _decayed(self._settled_sum) + settled
        self._capped_settled_sum = _decayed(self._capped_settled_sum) + min(
            settled * 1000, TICK_ACKS_CAP_RATIO * FAST_ACKS_PER_S * passed_ms
        )
        self.wait_ms = waiting * self._elapsed_sum_ms // self._settled_sum if self._settled_sum else 0
        if self._has_throttling_helped or (settled and self.wait_ms * 2 > TARGET_DELAY_MS_MIN):
            self.seen_ms, self._has_throttling_helped = now_ms, False
            self._is_lagging = self._is_lagging or self.wait_ms > LAG_MS_MIN
        if self._is_lagging and self._published_sum and self._should_throttle(now_ms):
            self.target_depth = self.target_depth or self._waiting_messages
        else:
            self.target_depth = 0
        self._published_sum = _decayed(self._published_sum)
        self._target_delay_ms = max(self._target_delay_ms - 1, TARGET_DELAY_MS_MIN)

    def due_ms(self, publisher: PacedPublisher, count: int, free_per_s: int) -> int:
        """Count new messages. Returns until when their publisher waits if no acks come; 0: not at all.

        Args:
            free_per_s: the publisher may send so many messages a second, however slow the consumers are.
        """
        self._waiting_messages += count
        self._published_sum += count
        self.unreported += count
        if not 0 < self.target_depth < self._waiting_messages:
            return 0
        now_ms = publisher.session.node.now_ms()
        bucket = publisher.free_rate = publisher.free_rate or TokenBucket(free_per_s, BURST_MS)
        bucket.per_s = free_per_s  # it changes when the publisher turns confirms on
        wait_ms = bucket.take(count, now_ms, DEFERRAL_MS_MAX)
        return now_ms + wait_ms if wait_ms else 0

    def confirm_or_defer(self, publisher: PacedPublisher, count: int, confirm: Callable[[], None]) -> None:
        """A later wait may end first, so the end of each sends the publisher's oldest confirms."""
        self._deferred_confirms.setdefault(publisher, deque()).append(confirm)
        if due_ms := self.due_ms(publisher, count, FREE_CONFIRMS_PER_S):
            publisher.session.slowed_until_ms = due_ms + FLOW_STATE_MS
            self.defer(due_ms, count, partial(self._confirm_oldest, publisher))
        else:
            self._confirm_oldest(publisher)

    def _confirm_oldest(self, publisher: PacedPublisher) -> None:
        confirm = self._deferred_confirms[publisher].popleft()
        if not self._deferred_confirms[publisher]:
            del self._deferred_confirms[publisher]
        confirm()

    def defer(self, due_ms: int, count: int, resume: Callable[[], None]) -> None:
        self._deferral_count += 1
        heappush(self._deferrals, Deferral(due_ms, self._deferral_count, count, resume))

    def release(self, until_ms: int) -> None:
        """End each deferral that is due at `until_ms` or earlier."""
        while self._deferrals and self._deferrals[0].due_ms <= until_ms:
            heappop(self._deferrals).resume()

    def _settled_within(self, time_ms: int) -> int:
        """How many messages the consumers settle in this time; at least one."""
        return max(self._settled_sum * time_ms // self._elapsed_sum_ms, 1)

    def _should_throttle(self, now_ms: int) -> bool:
        """Whether the consumers are fast, or are being probed."""
        if self._capped_settled_sum < FAST_ACKS_PER_S * self._elapsed_sum_ms:
            return (
                self._settled_sum * 1000 >= PROBE_ACKS_PER_S_MIN * self._elapsed_sum_ms
                and self._is_probing(now_ms)
            )
        self._probe_backoff.reset()
        return True

    def _is_probing(self, now_ms: int) -> bool:
        """Whether publishers wait for slow consumers now, to measure how fast these can be."""
        if self._probe_backoff.is_due(now_ms):
            self._probe_backoff.start(now_ms)
        return now_ms < self._probe_backoff.due_ms - self._probe_backoff.delay_ms + PROBE_MS


class LagControl:
    """The lagging queues of a node.

    Attributes:
        throttled_uids: uids of the queues with a target depth. Call `observe` in each turn while there are any.
    """

    __slots__ = ("_by_uid", "_flows", "_gate", "_last_tick_ms", "throttled_uids", "unread")

    def __init__(self, gate: ReadGate, now_ms: int) -> None:
        self._gate = gate
        self.throttled_uids: list[int] = []
        self._by_uid: dict[int, Lag] = {}
        self._flows: dict[int, QueueFlow] = {}  # by uid, since the last tick
        self._last_tick_ms = now_ms
        self.unread = UnreadDeliveries()

    def watch(self, fed: Collection[ClientConsumer], now_ms: int) -> None:
        """Call this with each tick in which consumers were assigned messages, or `unread` has any."""
        self.unread.watch(fed, FAST_ACKS_PER_S, now_ms)

    def note_unread(self, node: int, counts: Mapping[int, int], now_ms: int) -> None:
        """Take what the consumers of another node have not read, by uid."""
        self.unread.note_report(node, counts, now_ms)
        for uid in counts:
            if lag := self._by_uid.get(uid):
                lag.unreported = 0

    def has_unread(self, uid: int) -> bool:
        """Whether messages of a queue may wait in the socket of a consumer, on any node."""
        return uid in self.unread.by_uid or uid in self.unread.elsewhere

    def observe(self, flows: Mapping[int, QueueFlow]) -> None:
        """Take the stats of queues whose consumers have settled messages since the last call, by uid."""
        if not (
            self._by_uid or self.unread.by_uid or self.unread.elsewhere
        ) and self._flows.keys().isdisjoint(flows.keys()):
            self._flows.update(flows)
            return
        for uid, reported in flows.items():
            flow = reported
            if self.has_unread(uid) and (unread := self._count_unread(uid, flow.settled)):
                flow = QueueFlow(flow.settled, flow.waiting + unread, is_drained=False)
            if lag := self._by_uid.get(uid):
                lag.observe(flow)
            if uid in self._flows:
                flow = QueueFlow(self._flows[uid].settled + flow.settled, flow.waiting, flow.is_drained)
            self._flows[uid] = flow

    def _count_unread(self, uid: int, settled: int) -> int:
        """A report is up to a tick old, so this corrects it by what has been published and settled since."""
        elsewhere = self.unread.elsewhere[uid]
        if elsewhere and (lag := self._by_uid.get(uid)):
            lag.unreported -= settled
            elsewhere = max(elsewhere + lag.unreported, 0)
        return self.unread.count(uid) + elsewhere

    def tick(self, now_ms: int) -> None:
        """Decide which queues have a target depth, and resume publishers that are due. Call `observe` first."""
        passed_ms, self._last_tick_ms = max(now_ms - self._last_tick_ms, 1), now_ms
        flows, self._flows = self._flows, {}
        for uid, lag in list(self._by_uid.items()):
            lag.tick(flows.get(uid, _NO_FLOW), passed_ms, now_ms)
            if now_ms - lag.seen_ms < IDLE_MS:
                lag.release(now_ms)
            else:
                self._by_uid.pop(uid).release(NEVER_MS)
        for uid, flow in flows.items():
            if flow.waiting * WATCHED_RATIO > flow.settled and uid not in self._by_uid:
                is_wanted = (
                    len(self._by_uid) < WATCHED_QUEUES_MAX
                    or flow.settled * 1000 >= FAST_ACKS_PER_S * passed_ms
                )
                if is_wanted:
                    self._by_uid[uid] = Lag(flow.waiting, now_ms)
        if self._by_uid or self.throttled_uids:
            self.throttled_uids = [uid for uid, lag in self._by_uid.items() if lag.target_depth]

    def confirm_or_defer(
        self, publisher: PacedPublisher, uid: int, count: int, confirm: Callable[[], None]
    ) -> None:
        """Call `confirm` for messages that a queue has taken: now, or when the queue is below its target depth."""
        lag = self._by_uid.get(uid)
        if lag is not None:
            lag.confirm_or_defer(publisher, count, confirm)
        else:
            confirm()

    def apply_backpressure(self, publisher: PacedPublisher, uid: int, count: int, size_bytes: int) -> bool:
        """Read a publisher without confirms later if its queue is long. Returns whether to defer its messages."""
        session = publisher.session
        detector = session.bulk_detector = session.bulk_detector or BulkDetector()
        is_bulk = detector.add(uid, count, size_bytes, session.submitted_bytes, session.node.now_ms())
        lag = self._by_uid.get(uid)
        if lag is None:
            return False
        due_ms = lag.due_ms(
            publisher, count, FREE_CONFIRMS_PER_S if self.has_unread(uid) else FREE_UNCONFIRMED_PER_S
        )
        if due_ms and not session.consumes:  # acks on the same socket would have to wait, too
            session.slowed_until_ms = due_ms + FLOW_STATE_MS
            lag.defer(due_ms, count, self._gate.pace(session))
            return False
        if session.pending_bytes > DEFERRED_BYTES_MAX:
            return False
        # The consumers must not run out of messages before the next tick.
        if is_bulk and lag.wait_ms > LAG_MS_MIN and not session.consumes:
            lag.defer(session.node.now_ms(), count, self._gate.pace(session))
        return lag.wait_ms > DEFER_MS

    def release_all(self) -> None:
        for lag in self._by_uid.values():
            lag.release(NEVER_MS)


def _decayed(total: int) -> int:
    """Exponential decay for one tick. So a sum covers about the last four ticks."""
    return total * 3 // 4
