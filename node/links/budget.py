"""The memory for the messages that all links of a node hold, or have begun to receive, and their slots for work.

A large message gets its room when its size is known, first come, first served. Until then its socket is not read, so
the message waits at its source. A link that holds nothing may read small messages a little beyond the limit. After
that no source is read.

The limit is what links may hold in any case, also during a memory alarm, which their work may end. Beyond it they
borrow what the memory guard has to spare. So links whose destinations take nothing do not hold up the others.
"""

from collections.abc import Callable
from typing import Final

LARGE_BYTES: Final = 64 << 10
FIRST_READ_BYTES: Final = 256 << 10
"""So much of a message may have come with its size: one read of a socket."""

SLOTS_MAX: Final = 3
HOLD_MS_MAX: Final = 2_000
"""A link that takes longer probably waits for its broker, and loses its slot."""


class Slots:
    """Lets only a few links of a node do costly work at a time, first come, first served."""

    def __init__(self) -> None:
        self._held_since_ms: dict[object, int] = {}  # since when
        self._waiting: dict[object, Callable[[], None]] = {}

    def request(self, owner: object, begin: Callable[[], None], now_ms: int) -> None:
        """`begin` is called now, or from another owner's call. An owner that waits calls `serve` at its ticks."""
        self._waiting[owner] = begin
        self.serve(now_ms)

    def release(self, owner: object) -> None:
        """Give up a slot, or the wait for one."""
        self._held_since_ms.pop(owner, None)
        self._waiting.pop(owner, None)

    def serve(self, now_ms: int) -> None:
        self._held_since_ms = {
            owner: since_ms
            for owner, since_ms in self._held_since_ms.items()
            if now_ms < since_ms + HOLD_MS_MAX
        }
        while self._waiting and len(self._held_since_ms) < SLOTS_MAX:
            owner = next(iter(self._waiting))
            self._held_since_ms[owner] = now_ms
            self._waiting.pop(owner)()


class LinkMemory:
    """`borrow` says whether so many bytes more may be held.

    Attributes:
        held_bytes: whoever keeps a message adds its size, and takes it off again.
        is_full: sources are not read.
        slots: for links that read their messages twice.
    """

    def __init__(self, bytes_max: int = 64 << 20, borrow: Callable[[int], bool] = lambda _: True) -> None:
        self.bytes_max = bytes_max
        self.held_bytes = 0
        self.is_full = False
        self.intakes: dict[Intake, None] = {}
        self.waiting: dict[Intake, None] = {}  # for the room of a large message
        self.slots = Slots()
        self._borrow = borrow
        self._borrowed_bytes = 0

    @property
    def is_short(self) -> bool:
        """Whether links wait for it."""
        return self.is_full or bool(self.waiting)

    def tick(self) -> None:
        self._borrowed_bytes = min(self._borrowed_bytes, max(self._taken_bytes - self.bytes_max, 0))
        self.serve()

    def serve(self) -> None:
        """Call this when messages have come or gone."""
        while self.waiting:
            intake = next(iter(self.waiting))
            if self.held_bytes and not self._fits_or_borrows(
                self.held_bytes + intake.expected_bytes, self.bytes_max
            ):
                break
            del self.waiting[intake]
            self.held_bytes += intake.expected_bytes
            intake.has_room = True
            intake.follow()
        is_full = not self._fits_or_borrows(self._taken_bytes, self.bytes_max + self.bytes_max // 2)
        if is_full != self.is_full:
            self.is_full = is_full
            for intake in list(self.intakes):
                intake.follow()

    @property
    def _taken_bytes(self) -> int:
        return self.held_bytes + len(self.waiting) * FIRST_READ_BYTES

    def _fits_or_borrows(self, size_bytes: int, bytes_max: int) -> bool:
        lacking_bytes = size_bytes - bytes_max - self._borrowed_bytes
        if lacking_bytes > 0 and not self._borrow(lacking_bytes):
            return False
        self._borrowed_bytes += max(lacking_bytes, 0)
        return True


class Intake:
    """Decides when one socket of a link is read, and tells each change to `on_change`."""

    __slots__ = (
        "_budget",
        "_needs_answers",
        "_on_change",
        "_wants_to_read",
        "expected_bytes",
        "has_room",
        "is_reading",
    )

    def __init__(self, budget: LinkMemory, on_change: Callable[[], None]) -> None:
        self._budget = budget
        self._on_change = on_change
        self._wants_to_read = self._needs_answers = self.is_reading = True
        self.expected_bytes = 0  # of the large message that is under way
        self.has_room = False  # for that
        budget.intakes[self] = None

    def request_reading(self, *, is_reading: bool, needs_answers: bool) -> None:
        """With `needs_answers`, it is read although the budget `is_full`. The caller then keeps hardly any message."""
        if is_reading != self._wants_to_read or needs_answers != self._needs_answers:
            self._wants_to_read, self._needs_answers = is_reading, needs_answers
            self.after_read()

    def expect(self, size_bytes: int) -> None:
        """A message of this size begins. 0: the last one is complete, and its holder counts it from now on."""
        if self.has_room:
            self._budget.held_bytes -= self.expected_bytes
        self._budget.waiting.pop(self, None)
        self.expected_bytes, self.has_room = size_bytes if size_bytes > LARGE_BYTES else 0, False

    def after_read(self) -> None:
        if self.expected_bytes and self._wants_to_read and not self.has_room:
            self._budget.waiting[self] = None
        else:
            self._budget.waiting.pop(self, None)
        self._budget.serve()
        self.follow()

    def follow(self) -> None:
        """A message that has its room is read to its end: others may wait for that room."""
        may_read = self._wants_to_read and (self._needs_answers or not self._budget.is_full)
        is_reading = self.has_room if self.expected_bytes else may_read
        if is_reading != self.is_reading and self in self._budget.intakes:
            self.is_reading = is_reading
            self._on_change()

    def close(self) -> None:
        self.expect(0)
        self._budget.intakes.pop(self, None)
        self._on_change = lambda: None  # otherwise it would keep its connection in a cycle
