"""Outboxes: the recent effects that a replica keeps for the nodes which have no vote in its group.

Every replica computes the same effects, so whichever leads next can go on relaying where the last leader stopped. An
effect refers to messages by their place in the log, and holds no body. Nothing here is stored: a replica that restarts
fills its outboxes again as it replays its log.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Any

ENTRIES_MAX = 50_000
"""Entries with effects that one outbox keeps, however young they are."""

EntryEffects = tuple[int, list[Any]]
"""The index of an entry, and its effects for one origin."""


@dataclass(slots=True)
class RelayBuffer:
    """Invariant: `items` has all effects of the origin's present epoch from entries above `floor`."""

    floor: int
    items: deque[EntryEffects] = field(default_factory=deque)

    def add(self, index: int, effects: list[Any]) -> None:
        self.items.append((index, effects))
        if len(self.items) > ENTRIES_MAX:
            self.floor = self.items.popleft()[0]

    def after(self, index: int) -> list[EntryEffects]:
        found = []
        for item in reversed(self.items):
            if item[0] <= index:
                break
            found.append(item)
        found.reverse()
        return found


class RelayBuffers(dict[int, RelayBuffer]):
    """By origin. They are trimmed by age, so a gateway acknowledges nothing.

    Args:
        ages_kept: an item outlives so many calls of `age`.

    Attributes:
        fresh: origins that have got effects since the relay last cleared this.
    """

    def __init__(self, ages_kept: int) -> None:
        self.fresh: dict[int, None] = {}
        self._applied_by_age: deque[int] = deque(maxlen=ages_kept + 1)

    def set_origins(self, origins: list[int], applied: int) -> None:
        """From the next entry on, have outboxes for just these origins."""
        for origin in [origin for origin in self if origin not in origins]:
            del self[origin]
        for origin in origins:
            self.setdefault(origin, RelayBuffer(applied))

    def age(self, applied: int) -> None:
        """Some time has passed in which the gateways could have got their effects."""
        self._applied_by_age.append(applied)
        if len(self._applied_by_age) == self._applied_by_age.maxlen:
            for outbox in self.values():
                while outbox.items and outbox.items[0][0] <= self._applied_by_age[0]:
                    outbox.floor = outbox.items.popleft()[0]
