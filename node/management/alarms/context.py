"""Dates the conditions behind alarms, which are polled."""

from collections.abc import Hashable

from cluster.cluster_time import Clock
from node.management.interfaces import AlarmStatus


class ConditionStartTimes:
    """A condition dates from the first round that notes it, and ends with the first round that does not."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._previous_round: dict[Hashable, int] = {}
        self._current_round: dict[Hashable, int] = {}

    def begin_round(self) -> None:
        self._previous_round, self._current_round = self._current_round, {}

    def note(self, *condition: Hashable) -> int:
        """Note that a condition holds. Returns since when, in milliseconds since the epoch."""
        return self._current_round.setdefault(
            condition, self._previous_round.get(condition, self._clock.now_ms)
        )

    def alarm(self, name: str, text: str) -> AlarmStatus:
        """For an alarm that is on as long as its one condition holds."""
        return AlarmStatus(name, text, self.note(name))
