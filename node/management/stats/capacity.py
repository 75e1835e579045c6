"""`consumer_capacity`: the share of the time in which a queue could deliver a message at once, as in RabbitMQ.

Each node looks at its replicas at random moments, and keeps a moving average. So it costs a message nothing.
"""

import asyncio
import random
from typing import Final

from node.broker.queues.machine import QueueMachine
from node.management.stats.time_series import Samples
from node.management.stats.totals import queues_in
from node.management.view.node import NodeView
from node.system.cooperative import map_cooperatively

HALF_LIFE_S: Final = 5.0
SAMPLE_INTERVAL_S_MIN: Final = 0.25
INTERVAL_S_PER_QUEUE: Final = 0.001
"""The mean time between two looks grows with the number of queues, so that their share of the processor does not."""
IDLE_PAUSE_S: Final = 2.0
"""While a node is idle, its queues do not change."""


def read_capacity(samples: Samples, machine: QueueMachine, uid: int) -> float | None:
    """None: the queue has no consumer, or is paused."""
    can_deliver = machine.can_deliver(uid)
    return None if can_deliver is None else round(samples.capacities.get(uid, float(can_deliver)), 3)


async def sample_capacity_forever(view: NodeView, samples: Samples) -> None:
    queue_count = 0
    while True:
        pause_s = max(SAMPLE_INTERVAL_S_MIN, queue_count * INTERVAL_S_PER_QUEUE) * random.uniform(0.5, 1.5)  # noqa: S311 - no secret
        idle_s = IDLE_PAUSE_S if view.is_idle() else 0
        await asyncio.sleep(pause_s + idle_s)
        queue_count = await sample_queues(view, samples, pause_s + idle_s if view.is_idle() else pause_s)


async def sample_queues(view: NodeView, samples: Samples, passed_s: float) -> int:
    """Returns the number of queues."""
    kept, before, averages = 0.5 ** (passed_s / HALF_LIFE_S), samples.capacities, {}

    def note(queue: tuple[QueueMachine, int]) -> None:
        machine, uid = queue
        if (can_deliver := machine.can_deliver(uid)) is not None:
            averages[uid] = kept * before.get(uid, can_deliver) + (1 - kept) * can_deliver

    queues = await map_cooperatively(note, queues_in(view, list(view.queues)))
    samples.capacities = averages
    return len(queues)
