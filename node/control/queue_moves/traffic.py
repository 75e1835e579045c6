"""Measures on a shard's leader through which members the messages of each queue come and go."""

from typing import NamedTuple

from cluster.roster import Placement
from node.broker.effects import MessageCounts
from node.broker.queues.machine import QueueMachine

WINDOW_PASSES = 2
BUSY_WINDOWS_MIN = 3
"""A queue is busy if it was so in each of them. So its clients have stayed for about 5 s."""
BUSY_PER_S = 50
PUBLISHER_WEIGHT = 2
"""A publisher's hop counts double, because each confirm waits for it."""


class Traffic(NamedTuple):
    """The messages a second of one queue in one window, by the member that has the client."""

    published: dict[int, float]
    delivered: dict[int, float]

    def extra_hop_share(self, placement: Placement) -> float:
        """The share of the traffic, from 0 to 1, that takes a hop beyond its replication in a shard with this place.

        A publish takes one unless it begins at the leader, and a delivery unless it ends at a replica.
        """
        published = sum(self.published.values())
        far = PUBLISHER_WEIGHT * (published - self.published.get(placement.leader, 0))
        far += sum([rate for node, rate in self.delivered.items() if node not in placement.voters])
        return far / (PUBLISHER_WEIGHT * published + sum(self.delivered.values()))


class _Window(NamedTuple):
    published: MessageCounts
    delivered: MessageCounts
    seconds: float

    def traffic(self, uid: int) -> Traffic:
        return Traffic(self._rates(self.published, uid), self._rates(self.delivered, uid))

    def _rates(self, counts: MessageCounts, uid: int) -> dict[int, float]:
        return {node: count / self.seconds for node, count in counts.get(uid, {}).items()}


class TrafficMeter:
    """The machine counts the messages. So an idle queue costs nothing here, and any other one sum unless it is busy.

    Attributes:
        busy: the last windows of each busy queue, oldest first, by uid. Some may have left the shard since.
        published_per_s: into all queues, in the last window.
    """

    def __init__(self, machine: QueueMachine, now_ms: int) -> None:
        self.busy: dict[int, list[Traffic]] = {}
        self.published_per_s = 0.0
        self.passes = 0
        # Like `busy`, also of those with fewer windows so far.
        self._busy_windows_by_uid: dict[int, list[Traffic]] = {}
        self._since_ms = now_ms
        machine.take_traffic()

    @property
    def has_traffic(self) -> bool:
        """Whether some queue was busy in the last window."""
        return bool(self._busy_windows_by_uid)

    def update(self, machine: QueueMachine, now_ms: int) -> None:
        """Call this in each pass."""
        self.passes += 1
        if self.passes % WINDOW_PASSES:
            return
        window = _Window(*machine.take_traffic(), max(now_ms - self._since_ms, 1) / 1000)
        self._since_ms = now_ms
        totals = {uid: sum(by_node.values()) for uid, by_node in window.published.items()}
        self.published_per_s = sum(totals.values()) / window.seconds
        self._busy_windows_by_uid = {
            uid: [*self._busy_windows_by_uid.get(uid, ()), window.traffic(uid)][-BUSY_WINDOWS_MIN:]
            for uid, total in totals.items()
            if total >= BUSY_PER_S * window.seconds
        }
        self.busy = {
            uid: streak
            for uid, streak in self._busy_windows_by_uid.items()
            if len(streak) == BUSY_WINDOWS_MIN
        }
