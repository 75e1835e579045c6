"""Lets only a few links of a node do costly work at a time, first come, first served."""

from collections.abc import Callable
from typing import Final

SLOTS_MAX: Final = 3
HOLD_MS_MAX: Final = 2_000
"""A link that takes longer probably waits for its broker, and loses its slot."""


class Slots:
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
