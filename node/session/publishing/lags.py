"""Publishers make way for the consumers of a queue that lags: one in which messages wait although consumers work.

A node takes a burst of 500 messages as fast as it answers a few acks. So a publisher at full speed would take the time
that the consumers need, and the queue would grow for ever. Four things prevent that (ADR 43):

- Confirms come a little later, so that a publisher with a window goes at the pace of the consumers.
- A publisher that floods the queue without confirms is read at that pace.
- Other messages without confirms get no round between the nodes of their own. They would wait in the queue anyway.
- If a client only publishes to one queue, without confirms, the node reads its messages in batches.

A queue stays a buffer. Slow consumers set no pace, each publisher keeps a rate of its own, and none waits for long.
"""

from collections.abc import Callable, Mapping
from heapq import heappop, heappush
from typing import TYPE_CHECKING, Final

from node.broker.effects import QueueFlow

if TYPE_CHECKING:
    from node.session.client import ClientSession
    from node.session.publishing.publisher import Publisher

LONG_MS: Final = 100
"""A queue begins to lag when its consumers need longer than this for the messages that wait."""
AIM_MS: Final = 40
"""Publishers go as fast as the consumers when messages wait so long, and faster when they wait less."""
CORRECTION_MS: Final = 200
"""The pace of publishers is set so that the wait in the queue comes back to AIM_MS in about this time."""
PERCENT_MIN: Final = 75
"""However long the queue is, its publishers together may go at this percentage of the consumers' pace."""
CALM_MS: Final = 1_000
"""A queue lags no longer when hardly any message has waited for this time, or when its consumers have settled none."""
FAST_PER_S = 1_000
"""Consumers that settle fewer messages a second take little of a node's time. They set no publisher's pace."""
TICK_CAP: Final = 3
"""A tick counts for at most TICK_CAP times FAST_PER_S. So one large ack does not make slow consumers look fast."""
WATCHED_RATIO: Final = 4
"""The node begins to watch a queue when, in one tick, it has fewer settled messages than this per waiting message."""
STARVED_PER_S: Final = 20
"""Consumers that settle so many may be slow only because publishers keep their node busy. A trial finds that out."""
TRIAL_MS: Final = 300
GAP_MS_MIN: Final = 2_000
GAP_MS_MAX: Final = 60_000
FREE_PER_S = 4_000
"""Each publisher gets so many confirms a second without delay."""
FLOOD_PER_S = 20_000
"""A publisher without confirms is read without delay up to so many messages a second."""
HOLD_MS_MAX: Final = 200
"""No confirm and no socket waits for longer."""
BURST_MS: Final = 20
"""After a pause, the publishers of a queue may send the messages of BURST_MS at once."""
PATIENT_MS: Final = 50
"""A patient command waits for a tick at most. That delays no message which would wait longer in its queue."""
PATIENT_BYTES_MAX: Final = 128 << 10
"""So many bytes of a client are worth a round between the nodes."""
STREAK_MS: Final = 200
STREAK_COUNT: Final = 100
"""A streak is steady if the client has sent at least STREAK_COUNT messages in STREAK_MS."""
REST_MS_MAX: Final = 50
"""The longest time between two reads of a client that sends a steady streak."""
SHOWN_MS: Final = 1_000
"""How long a connection keeps the state `flow` after its last wait."""

_NO_FLOW: Final = QueueFlow(0, 0)


class Lag:
    """How the consumers of one queue keep up.

    Attributes:
        wait_ms: how long they need for the messages that wait.
        seen_ms: when they last settled messages while many others waited.
    """

    __slots__ = (
        "_came", "_capped", "_gap_ms", "_is_lagging", "_own", "_paid_us", "_passed_ms", "_per_s", "_published",
        "_settled", "_trial_ms", "_waiting", "seen_ms", "wait_ms",
    )  # fmt: skip

    def __init__(self, waiting: int, now_ms: int) -> None:
        self.wait_ms = 0
        self.seen_ms = now_ms
        self._waiting = waiting
        self._is_lagging = False
        self._published = 0  # messages of this node's publishers since the last tick
        # Sums over the last ticks: time, settled messages, new messages, and new messages of this node's publishers.
        self._passed_ms = self._settled = self._came = self._own = 0
        self._capped = 0  # the sum of settled messages times 1,000; TICK_CAP limits what each tick adds
        self._trial_ms = self._gap_ms = 0  # when the last trial began, and the time from then to the next
        self._per_s = 0  # how many messages a second this node's publishers may send; 0: any number
        self._paid_us = 0  # until then, they have sent all that they may

    def tick(self, flow: QueueFlow, passed_ms: int, now_ms: int) -> None:
        """Work out how fast this node's publishers may go until the next tick."""
        waiting = flow.waiting if flow.settled else self._waiting + self._published
        self._passed_ms = _faded(self._passed_ms) + passed_ms
        self._settled = _faded(self._settled) + flow.settled
        self._capped = _faded(self._capped) + min(flow.settled * 1000, TICK_CAP * FAST_PER_S * passed_ms)
        self._came = _faded(self._came) + max(waiting - self._waiting + flow.settled, 0)
        self._own = _faded(self._own) + self._published
        self._waiting, self._published = waiting, 0
        self.wait_ms = waiting * self._passed_ms // self._settled if self._settled else 0
        if flow.settled and self.wait_ms * 2 > AIM_MS:
            self.seen_ms = now_ms
            self._is_lagging = self._is_lagging or self.wait_ms > LONG_MS
        self._per_s = self._allowed_per_s(now_ms) if self._is_lagging and self._own else 0

    def due_ms(self, publisher: "Publisher", count: int, free_per_s: int) -> int:
        """Count new messages. Returns until when their publisher must wait; 0: not at all.

        Args:
            free_per_s: the publisher may send so many messages a second, however slow the consumers are.
        """
        self._published += count
        if not self._per_s:
            return 0
        now_ms = publisher.session.node.now_ms()
        self._paid_us = min(
            _paid(self._paid_us, count, self._per_s, now_ms - BURST_MS), (now_ms + HOLD_MS_MAX) * 1000
        )
        publisher.paid_us = min(
            _paid(publisher.paid_us, count, free_per_s, now_ms - REST_MS_MAX), self._paid_us
        )
        due_ms = publisher.paid_us // 1000
        return due_ms if due_ms > now_ms else 0

    def _allowed_per_s(self, now_ms: int) -> int:
        settled_per_s = self._settled * 1000 // self._passed_ms
        if self._capped < FAST_PER_S * self._passed_ms:
            return FAST_PER_S if settled_per_s >= STARVED_PER_S and self._is_trial(now_ms) else 0
        self._trial_ms = self._gap_ms = 0
        percent = max(100 + (AIM_MS - self.wait_ms) * 100 // CORRECTION_MS, PERCENT_MIN)
        # Publishers on other nodes send the rest, and their nodes come to the same percent.
        return max(settled_per_s * percent * self._own // (100 * max(self._came, self._own)), 1)

    def _is_trial(self, now_ms: int) -> bool:
        """Whether slow consumers get room now, to show how fast they are. The gap between two trials doubles."""
        if now_ms >= self._trial_ms + self._gap_ms:
            self._trial_ms, self._gap_ms = now_ms, min(max(2 * self._gap_ms, GAP_MS_MIN), GAP_MS_MAX)
        return now_ms < self._trial_ms + TRIAL_MS


class Streak:
    """Messages without confirms that a client sends to one queue, with nothing else between them."""

    __slots__ = ("_count", "_handed_bytes", "_is_steady", "_since_ms", "_uid")

    def __init__(self) -> None:
        self._uid = self._handed_bytes = self._since_ms = self._count = 0
        self._is_steady = False

    def add(self, session: "ClientSession", uid: int, count: int, size_bytes: int) -> bool:
        """Add new messages to the streak. Returns whether the streak is steady."""
        now_ms = session.node.now_ms()
        goes_on = uid == self._uid and self._handed_bytes + size_bytes == session.handed_bytes
        passed_ms = now_ms - self._since_ms
        if passed_ms >= STREAK_MS or not goes_on:
            self._is_steady = goes_on and self._count * STREAK_MS >= STREAK_COUNT * passed_ms
            self._since_ms, self._count = now_ms, 0
        self._uid, self._handed_bytes = uid, session.handed_bytes
        self._count += count
        return self._is_steady


class Lags:
    """See the module. A node has one object of this class."""

    __slots__ = ("_by_uid", "_held", "_held_count", "_tick_ms")

    def __init__(self, now_ms: int) -> None:
        self._by_uid: dict[int, Lag] = {}
        self._held: list[tuple[int, int, Callable[[], None]]] = []  # a heap of (due in ms, number, deed)
        self._held_count = 0
        self._tick_ms = now_ms

    @property
    def due_ms(self) -> int:
        """When to call `release` next. 0: no publisher waits."""
        return self._held[0][0] if self._held else 0

    def tick(self, flows: Mapping[int, QueueFlow], now_ms: int) -> None:
        """Take the news of all queues whose consumers have settled messages since the last tick, by uid."""
        passed_ms, self._tick_ms = max(now_ms - self._tick_ms, 1), now_ms
        for uid, lag in list(self._by_uid.items()):
            lag.tick(flows.get(uid, _NO_FLOW), passed_ms, now_ms)
            if now_ms - lag.seen_ms >= CALM_MS:
                del self._by_uid[uid]
        for uid, flow in flows.items():
            if flow.waiting * WATCHED_RATIO > flow.settled and uid not in self._by_uid:
                self._by_uid[uid] = Lag(flow.waiting, now_ms)
        self.release(now_ms)

    def confirm_in_time(
        self, publisher: "Publisher", uid: int, count: int, confirm: Callable[[], None]
    ) -> None:
        """Call `confirm` for messages that a queue has taken: now, or when the pace of its consumers allows it."""
        lag = self._by_uid.get(uid)
        if lag is not None and (due_ms := lag.due_ms(publisher, count, FREE_PER_S)):
            publisher.session.slowed_until_ms = due_ms + SHOWN_MS
            self._at(due_ms, confirm)
        else:
            confirm()

    def make_way(self, publisher: "Publisher", uid: int, count: int, size_bytes: int) -> bool:
        """Read a publisher without confirms later if its queue is long. Returns whether its messages are patient."""
        session = publisher.session
        streak = session.streak = session.streak or Streak()
        is_steady = streak.add(session, uid, count, size_bytes)
        lag = self._by_uid.get(uid)
        if lag is None:
            return False
        due_ms = lag.due_ms(publisher, count, FLOOD_PER_S)
        if due_ms and not session.consumes:  # acks on the same socket would have to wait, too
            session.slowed_until_ms = due_ms + SHOWN_MS
            self._at(due_ms, session.shared.pressure.rest(session))
            return False
        if session.pending_bytes > PATIENT_BYTES_MAX:
            return False
        # The consumers must not run out of messages during the rest.
        rest_ms = min(lag.wait_ms // 2, REST_MS_MAX)
        if is_steady and rest_ms and not session.consumes:
            self._at(session.node.now_ms() + rest_ms, session.shared.pressure.rest(session))
        return lag.wait_ms > PATIENT_MS

    def release(self, now_ms: int) -> None:
        """Let the publishers go on whose time has come."""
        while self._held and self._held[0][0] <= now_ms:
            heappop(self._held)[2]()

    def release_all(self) -> None:
        """Let all publishers go on."""
        while self._held:
            self.release(self.due_ms)

    def _at(self, due_ms: int, go_on: Callable[[], None]) -> None:
        self._held_count += 1
        heappush(self._held, (due_ms, self._held_count, go_on))


def _faded(total: int) -> int:
    """What is left of a sum after a tick. So a sum is about the last four ticks."""
    return total * 3 // 4


def _paid(paid_us: int, count: int, per_s: int, since_ms: int) -> int:
    """When `count` more messages are paid for by time. Time before `paid_us` or before `since_ms` does not count."""
    return max(paid_us, since_ms * 1000) + count * 1_000_000 // per_s
