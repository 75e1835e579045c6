"""What the checks of alarms read, and what they remember from one poll to the next."""

from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, NamedTuple

from node.management.interfaces import MoveStatus
from node.management.standbys import StandbyStatus
from node.management.view.health import ClusterHealth
from node.management.view.node import NodeView


class ConditionStartTimes:
    """A condition dates from the first round that notes it, and ends with the first round that does not."""

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self._previous_round: dict[Hashable, Any] = {}
        self._current_round: dict[Hashable, Any] = {}

    def begin_round(self) -> None:
        self._previous_round, self._current_round = self._current_round, {}

    def note(self, *condition: Hashable) -> int:
        """Note that a condition holds. Returns since when, in milliseconds since the epoch."""
        return int(self.keep(condition, self._now_ms))

    def keep(self, condition: Hashable, measure: Callable[[], Any]) -> Any:
        """Like `note`, but returns what was measured when the condition began."""
        known = self._current_round if condition in self._current_round else self._previous_round
        return self._current_round.setdefault(
            condition, known[condition] if condition in known else measure()
        )


class AlarmContext(NamedTuple):
    """The node, as one poll sees it."""

    view: NodeView
    health: ClusterHealth
    standbys: StandbyStatus
    onsets: ConditionStartTimes
    moves: Sequence[MoveStatus]
    now_ms: int

    def list_nodes(self, nodes: Iterable[int], separator: str = ", ") -> str:
        return separator.join([self.view.names[node] for node in nodes])
