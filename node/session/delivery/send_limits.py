"""The limits on what one consumer is assigned and sent. They are numbers only: `ClientConsumer` acts on them.

A message passes two gates. The group assigns it while the consumer holds less than its `open_window`, and its node
sends it while the client has `credit` and its socket has room (flow_control/output_budget.py).

| limit | gate | who sets it |
|---|---|---|
| `unacked_max` | sending | the client, as the prefetch of this consumer |
| shared credit, and a share of it | sending | the client, for all consumers of a channel; see `SharedCredit` |
| `window` | assigning | it follows the prefetch and the shared credit |
| `state` | assigning | the window is closed while the client has no shared credit |
| `cap` | assigning | the node, when memory is short; see flow_control/windows.py |
| `slow_start` | assigning | the node, when the client has not taken its messages; see slow_start.py |
| `depth` | assigning | the node, which lets a fast client read ahead of its window; see read_ahead.py |
| `pending_rewinds` | both | assignments do not count until the group has applied all rewinds |
"""

from enum import Enum, auto
from typing import Final, Literal

from node.broker.queues.commands import UNLIMITED_WINDOW
from node.session.delivery.slow_start import SlowStart

UNLIMITED: Final = UNLIMITED_WINDOW
"""The credit, the window or the cap where there is no limit."""


class State(Enum):
    """The state of a consumer. A rewind may be in flight in any of them."""

    ACTIVE = auto()
    NO_CREDIT = auto()  # its window in the group is closed: it lacks `SharedCredit`, or is a `LocalReader`
    ENDED = auto()  # it gets nothing more, but the group still knows which messages its client holds


Event = Literal["run_out", "resize", "end"]

ACTIVE, NO_CREDIT, ENDED = State
TRANSITIONS: Final[dict[State, dict[Event, State]]] = {
    ACTIVE: {"run_out": NO_CREDIT, "end": ENDED},
    NO_CREDIT: {"resize": ACTIVE, "end": ENDED},
    ENDED: {},
}
"""An event that a state does not list leaves it as it is."""


def window_of(prefetch: int, limit: int) -> int:
    """How many messages a client may hold of one consumer, by its prefetch and the shared `limit`. 0 means no limit."""
    return min(prefetch, limit) if prefetch and limit else prefetch or limit


class SendLimits:
    """The limits of one consumer, and the counts that they apply to.

    A method that changes the window returns whether the caller must submit `open_window` to the group.

    Args:
        prefetch: how many messages the client may hold; 0: any number.
        window: how many the group may assign, but for the other limits; 0: any number.
        no_ack: messages are settled when they are sent, so no prefetch counts them.

    Attributes:
        unacked: messages that the client was sent and has not settled. The sender adds to it, which saves a call.
        settled: messages that the client was sent and no longer holds.
        depth: of the read-ahead, as last submitted to the group.
        low_water: when the unsent messages have fallen to so many, the group must refill them.
        slow_start: None: the client keeps up.
    """

    __slots__ = (
        "_batched_acks",
        "_no_ack",
        "cap",
        "depth",
        "low_water",
        "pending_rewinds",
        "prefetch",
        "settled",
        "slow_start",
        "state",
        "unacked",
        "unacked_max",
        "window",
    )

    def __init__(self, *, prefetch: int, window: int, no_ack: bool) -> None:
        self.state = ACTIVE
        self.prefetch, self.window, self._no_ack = prefetch, window, no_ack
        self.unacked_max = prefetch if prefetch and not no_ack else UNLIMITED
        self.cap = UNLIMITED
        self.slow_start: SlowStart | None = None
        self.unacked = self.settled = self.depth = self.low_water = self.pending_rewinds = 0
        self._batched_acks = 0  # so many may not have been submitted yet

    # Sending

    def credit(self, shared_credit: int, share: int) -> int:
        """How many messages it may send of a client's `shared_credit`, of which it is its turn to use `share`.

        Without shared credit, that is `unacked_max - unacked`. Messages that need no ack use up no shared credit, but
        as in RabbitMQ they wait while there is none.
        """
        credit = self.unacked_max - self.unacked
        is_exempt = self._no_ack and shared_credit > 0
        if is_exempt:
            return credit
        allowed = shared_credit if shared_credit < share else share
        return allowed if allowed < credit else credit

    def settle(self, count: int, unsent: int) -> bool:
        """Count acks that are batched. True: they must be submitted at once, or the client would run dry.

        There is time as long as half of the `unsent` messages are still here. There is also time as long as the group
        could assign as many messages again without these acks.
        """
        self.unacked -= count
        self.settled += count
        self._batched_acks += count
        left = unsent - count
        window = self.window if 0 < self.window < self.cap else self.cap
        if self.slow_start is not None and self.slow_start.window < window:
            window = self.slow_start.window or UNLIMITED  # acks do not reopen it, so they are not urgent
        if left > self.low_water or window == UNLIMITED:
            return False
        held = unsent + self.unacked + self._batched_acks  # as the group counts them
        # A client that has run dry has a right to the read-ahead of others, so its window alone counts.
        is_half_full = 2 * held >= window + (self.depth if left >= 0 else 0)
        if is_half_full or self.state is NO_CREDIT:
            self._batched_acks, self.low_water = 0, left // 2 if left > 0 else 0
            return True
        return False

    def take_blocking_acks(self) -> bool:
        """Whether the batched acks take so much of the window that they must be submitted. They then count as that."""
        is_blocking = self._batched_acks > 0 and 2 * (self.unacked + self._batched_acks) >= self.window
        if is_blocking:
            self._batched_acks = 0
        return is_blocking

    def release(self, count: int) -> None:
        """Count messages that the client no longer holds, and whose settlement is not batched."""
        self.unacked -= count
        self.settled += count

    # Assigning

    @property
    def open_window(self) -> int:
        """Its window in the group, by all limits; 0: it is closed."""
        if self.state is NO_CREDIT:
            return 0
        window = self.window if 0 < self.window < self.cap else self.cap
        return window if self.slow_start is None else min(window, self.slow_start.window)

    @property
    def capped_window(self) -> int:
        """The window with which it attaches; 0: any number."""
        return self.window if self.cap == UNLIMITED else window_of(self.window, self.cap)

    @property
    def window_room(self) -> int:
        """How many unsent messages are within its window. Any others are read-ahead."""
        return 0 if self.state is NO_CREDIT else max((self.window or UNLIMITED) - self.unacked, 0)

    def resize(self, window: int) -> bool:
        """Set the window, and open it if it was closed for lack of credit."""
        is_changed = self.state is NO_CREDIT or (self.state is ACTIVE and window != self.window)
        if is_changed:
            self._transition("resize")
            self.window = window
        return is_changed

    def narrow(self, window: int) -> bool:
        """Set a smaller window, unless it reads ahead: the group would lose track of those messages."""
        is_narrowed = self.state is ACTIVE and 0 < window < self.window and not self.depth
        if is_narrowed:
            self.window = window
        return is_narrowed

    def close(self) -> bool:
        """Close the window until `resize`, for lack of credit."""
        was_open = self.state is ACTIVE
        self._transition("run_out")
        return was_open

    def set_cap(self, cap: int) -> bool:
        before, self.cap = self.open_window, cap
        return self.state is ACTIVE and self.open_window != before

    def allowed_depth(self, wanted: int) -> int:
        """How much of a read-ahead the other limits allow."""
        if self.state is NO_CREDIT or self.slow_start is not None:
            return 0
        return wanted if self.window + wanted <= self.cap else max(self.cap - self.window, 0)

    def end(self) -> None:
        self._transition("end")

    def _transition(self, event: Event) -> None:
        self.state = TRANSITIONS[self.state].get(event, self.state)

    # Returning

    def begin_rewind(self) -> None:
        """Count a rewind that is about to be submitted. It ends the read-ahead."""
        self.depth = self.low_water = 0
        self.pending_rewinds += 1

    def forget_pending_commands(self) -> None:
        """No rewind will be answered, and the group knows of no read-ahead."""
        self.depth = self.low_water = self._batched_acks = self.pending_rewinds = 0

    def fall_behind(self) -> None:
        """Close the window until `widen`, because the client has not taken its messages in time."""
        self.slow_start = self.slow_start or SlowStart()
        self.slow_start.close()

    def widen(self, *, now_ms: int, round_ms: int) -> bool:
        """Go on with the slow start, or end it. Call this when the client could take more messages than it has."""
        slow_start, before = self.slow_start, self.open_window
        assert slow_start is not None
        sent = self.settled + self.unacked
        slow_start.advance(sent=sent, unacked=self.unacked, now_ms=now_ms, round_ms=round_ms)
        if self.pending_rewinds:  # its queue may only seem to be empty
            slow_start.note_busy()
        is_wide_open = 0 < self.window <= slow_start.window
        if is_wide_open or slow_start.has_caught_up(now_ms=now_ms, round_ms=round_ms):
            self.slow_start = None
        return self.open_window != before
