"""Makes work pause at random steps (cluster/replication/steps.py), differently in each process."""

import random
from collections.abc import Sequence

from cluster.repair import snapshot
from cluster.replication import checkpoint, group, origin, steps, transient_group
from node.broker.queues.checkpoint import machine_rows
from node.broker.queues.commands import costs
from node.broker.queues.mqtt import rows
from node.control import held_answers
from tests.sim.limits import Limits


def draw(limits: Limits, rng: random.Random) -> None:
    """Give a run pauses, and steps that are small enough for its few queues."""
    limits.pause_chances = (0.02, 0.1, 0.3, 1)
    effects_max = rng.choice((1, 2, 64))
    limits.constants += [(each, "STEP_EFFECTS_MAX", effects_max) for each in (steps, group, transient_group)]
    limits.constants += [
        (machine_rows, "STEP_QUEUES_MAX", rng.choice((1, 2))),
        (costs, "WIDE_TARGETS_MIN", rng.choice((2, 2, 32))),
        (origin, "COST_IN_FLIGHT_MAX", rng.choice((1, 6))),
        (origin, "COSTLY_IN_FLIGHT_MIN", 1),
        (transient_group, "DIRTY_ENTRIES_MAX", rng.choice((5, 4_096))),
        (held_answers, "RELEASE_BATCH_MAX", rng.choice((1, 256))),
        (rows, "STEP_ROWS_MAX", 1),
        (snapshot, "READ_ROWS_MAX", rows_max := rng.choice((5, 2_048))),
        (checkpoint, "SMALL_STATE_BYTES_MAX", 16 * rows_max),
    ]


class Pace:
    """The clock by which one process spends its budgets. `chance`: that a step takes a whole one."""

    def __init__(self, rng: random.Random, chances: Sequence[float]) -> None:
        self.chance = rng.choice(chances)
        self._rng = rng
        self._now_ns = 0

    def work_clock_ns(self) -> int:
        if self._rng.random() < self.chance:
            self._now_ns += steps.TURN_NS
        return self._now_ns

    def turn_ms(self) -> int:
        """Some pauses take time, so that input comes meanwhile. If all did, the node could not keep up."""
        return (
            self._rng.choice((1, 1, 2, 8))
            if self._rng.random() * self.chance < 0.03 * bool(self.chance)
            else 0
        )
