"""Measures on a shard's leader through which members the messages of each queue come and go."""

from collections import defaultdict, deque
from typing import NamedTuple

from cluster.roster import Placement
from node.broker.queues.machine import QueueMachine

WINDOW_PASSES = 5
WINDOWS = 4
"""A queue is busy if it was so in each of them. So its clients have stayed for 10 to 20 s."""
BUSY_PER_S = 50
PUBLISHER_WEIGHT = 2
"""A publisher's hop counts double, because each confirm waits for it."""


class Traffic(NamedTuple):
    """The messages a second of one queue in one window, by the member that has the client."""

    published: dict[int, float]
    delivered: dict[int, float]

    def distance(self, placement: Placement) -> float:
        """The share of the traffic, from 0 to 1, that takes a hop beyond its replication in a shard with this place.

        A publish takes one unless it begins at the leader, and a delivery unless it ends at a replica.
        """
        published = sum(self.published.values())
        far = PUBLISHER_WEIGHT * (published - self.published.get(placement.leader, 0))
        far += sum([rate for node, rate in self.delivered.items() if node not in placement.voters])
        return far / (PUBLISHER_WEIGHT * published + sum(self.delivered.values()))


class TrafficMeter:
    """Attributes:
    windows: the last ones, oldest first. Each has the queues that had traffic, by uid.
    busy: the uids of the busy queues. Some may have left the shard since.
    """

    def __init__(self, machine: QueueMachine, now_ms: int) -> None:
        self.windows: deque[dict[int, Traffic]] = deque(maxlen=WINDOWS)
        self.busy: list[int] = []
        self.passes = 0
        self._published, self._delivered = machine.publish_counts(), machine.delivery_counts()
        self._since_ms = now_ms

    def update(self, machine: QueueMachine, now_ms: int) -> None:
        """Call this in each pass."""
        self.passes += 1
        if self.passes % WINDOW_PASSES:
            return
        published, delivered = machine.publish_counts(), machine.delivery_counts()
        seconds = max(now_ms - self._since_ms, 1) / 1000
        window: dict[int, Traffic] = defaultdict(lambda: Traffic({}, {}))
        for (uid, node), count in published.items():
            if (more := count - self._published.get((uid, node), 0)) > 0:
                window[uid].published[node] = more / seconds
        for (uid, node), count in delivered.items():
            # A queue that has arrived brings the counts of its consumers along.
            if (more := count - self._delivered.get((uid, node), count)) > 0:
                window[uid].delivered[node] = more / seconds
        self._published, self._delivered, self._since_ms = published, delivered, now_ms
        self.windows.append(dict(window))
        self.busy = [uid for uid in window if self._is_busy(uid)] if len(self.windows) == WINDOWS else []

    def _is_busy(self, uid: int) -> bool:
        return all(uid in each and sum(each[uid].published.values()) >= BUSY_PER_S for each in self.windows)

    def delivered_per_s(self, uid: int) -> float:
        rates = [sum(window[uid].delivered.values()) for window in self.windows if uid in window]
        return sum(rates) / len(rates) if rates else 0
