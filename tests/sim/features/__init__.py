"""What queues can do beyond keeping messages: for each feature a queue, clients that use it, and what must hold.

In the workload `queues` a seed has some of them (`chosen`), so that no run has to bear all.
"""

import random
from typing import TYPE_CHECKING

from tests.sim.features.base import Feature
from tests.sim.features.dedup import Dedup
from tests.sim.features.delays import Delays
from tests.sim.features.ending import EndingQueues
from tests.sim.features.lengths import DropHead, RejectPublish
from tests.sim.features.message_ops import MessageOps
from tests.sim.features.online import ArgumentChanges
from tests.sim.features.pausing import Pausing
from tests.sim.features.priorities import Priorities
from tests.sim.features.replies import Replies
from tests.sim.features.retries import Retries
from tests.sim.features.single_active import SingleActive
from tests.sim.features.timeouts import Expiring, Timeouts
from tests.sim.features.transactions import Transactions
from tests.sim.features.ttl import TimeToLive

if TYPE_CHECKING:
    from tests.sim.run import Run

FEATURES: tuple[type[Feature], ...] = (
    TimeToLive,
    DropHead,
    RejectPublish,
    Priorities,
    SingleActive,
    Retries,
    Delays,
    Dedup,
    Timeouts,
    Expiring,
    Transactions,
    Replies,
)
FEATURES_A_RUN = 3
FEATURES_EVERY = 2
"""Every so many seeds have features; the others have the time for more of everything else."""
ONLINE_EVERY = 16
"""Of every so many seeds one has a queue whose arguments change, and no other feature. Another one has a queue of which
messages are deleted or moved."""
PAUSING_EVERY = 32
"""Of every so many seeds one has a queue that is paused, and no other feature. Another one has queues that end."""


def chosen(run: Run) -> list[Feature]:
    """Those that a run has, with what each has drawn for its queue."""
    rng = random.Random(f"features of {run.seed}")
    if run.seed % ONLINE_EVERY == ONLINE_EVERY - 3:
        return [ArgumentChanges(run, rng)]
    if run.seed % ONLINE_EVERY == ONLINE_EVERY - 5:
        return [MessageOps(run, rng)]
    if run.seed % PAUSING_EVERY == PAUSING_EVERY - 9:
        return [Pausing(run, rng)]
    if run.seed % PAUSING_EVERY == PAUSING_EVERY - 11:
        return [EndingQueues(run, rng)]
    if run.seed % FEATURES_EVERY:
        return []
    return [kind(run, rng) for kind in rng.sample(FEATURES, FEATURES_A_RUN)]
