"""Work that can pause, and the budget that all groups of a node share for it in one turn.

Such work is a generator, and each `yield` says that it may pause there. Where it does pause is a local choice, which
changes neither the state nor the effects. So the budget can go by a real clock, and needs no estimates of costs.
"""

from collections.abc import Callable, Generator
from typing import Any

type Steps[T] = Generator[None, None, T]
"""A step should take well under a millisecond."""

TURN_NS = 10_000_000
"""The budget of a turn. The last step may exceed it."""
BUDGET_SHARES_MAX = 8
"""So many groups share the budget at most. Smaller shares would not be worth the cost of a turn."""
EFFECT_NS = 20_000
"""Charged for each effect, because the sessions carry it out in the same turn."""
STEP_EFFECTS_MAX = 64
CHECKPOINT_BUDGET_NS = TURN_NS // 2
"""The budget of a turn for checkpoints. It comes on top, so that no backlog of entries can starve them."""
LIVE_COUNT_STEPS_MAX = 8
"""So many groups may call `count_more` in a turn. After a start, all want to."""


def finish[T](steps: Steps[T]) -> T:
    """Run all remaining steps at once, and return their result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: T = end.value
        return result


class TurnBudget:
    """Only the time within `run` counts. With the default clock, only effects do.

    Attributes:
        left_ns: of this turn.
        is_behind: the last turn has left work for this one.
        waiting: the groups that leave work for the next turn.
    """

    def __init__(self, clock_ns: Callable[[], int] = int) -> None:
        self.left_ns = self.share_ns = TURN_NS
        self.is_behind = False
        self.waiting: set[int] = set()
        self._checkpoint_left_ns = CHECKPOINT_BUDGET_NS
        self._live_count_steps_left = LIVE_COUNT_STEPS_MAX
        self._checkpointing_group: int | None = None  # the group whose checkpoint has paused in the last turn
        self._next_checkpointing_group: int | None = None
        self._clock_ns = clock_ns
        self._until_ns = 0

    def run(self, group: int, steps: Steps[Any], allowed_ns: int) -> bool:
        """Take at least one step, and go on for the allowed time. Returns whether the work has ended."""
        clock_ns, has_ended = self._clock_ns, True
        self._until_ns = clock_ns() + allowed_ns
        for _ in steps:
            if clock_ns() >= self._until_ns:
                self.waiting.add(group)
                has_ended = False
                break
        self.left_ns -= allowed_ns + clock_ns() - self._until_ns
        return has_ended

    def may_checkpoint(self, group: int) -> bool:
        """A group applies nothing while its checkpoint pauses. So only one group at a time makes a long one."""
        return self._checkpoint_left_ns > 0 and self._checkpointing_group in (None, group)

    def save(self, group: int, steps: Steps[None]) -> bool:
        """Like `run`, for a checkpoint."""
        left_ns = self.left_ns
        has_ended = self.run(group, steps, self._checkpoint_left_ns)
        self._checkpoint_left_ns -= left_ns - self.left_ns
        self.left_ns, self._next_checkpointing_group = left_ns, None if has_ended else group
        return has_ended

    def try_live_count_step(self) -> bool:
        self._live_count_steps_left -= 1
        return self._live_count_steps_left >= 0

    def publish_in_steps[T](self, effects: list[T], publish: Callable[[list[T]], None]) -> Steps[list[T]]:
        """Within `run`: publish many effects a few at a time. Returns the last few, which go with the entry's end."""
        start = 0
        while len(effects) - start > STEP_EFFECTS_MAX:
            publish(effects[start : start + STEP_EFFECTS_MAX])
            start += STEP_EFFECTS_MAX
            self._until_ns -= STEP_EFFECTS_MAX * EFFECT_NS
            yield
        return effects[start:]

    def renew(self) -> None:
        """The next turn begins."""
        self.left_ns = self.share_ns = TURN_NS
        self._checkpoint_left_ns, self._checkpointing_group, self._next_checkpointing_group = (
            CHECKPOINT_BUDGET_NS,
            self._next_checkpointing_group,
            None,
        )
        self._live_count_steps_left = LIVE_COUNT_STEPS_MAX
        self.is_behind = bool(self.waiting)
        if self.waiting:
            self.share_ns //= min(len(self.waiting), BUDGET_SHARES_MAX)
            self.waiting.clear()
