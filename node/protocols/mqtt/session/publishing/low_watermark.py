"""The numbers of a kept session's messages at QoS 2 that some queue may still lack.

Each message tells its queues the lowest such number, and they drop repeats below it. So a subscriber that has got a
message gets no older one that had gone out before it subscribed. For that, a message that goes by new routes waits
until those that went by the old ones are stored.
"""

from collections import OrderedDict
from operator import itemgetter
from typing import Final

from node.protocols.mqtt.session.publishing.batch import Run

_NONE: Final = 1 << 63

Routes = tuple[int, int]
"""The versions of the bindings and of the subscriptions."""


class LowWatermark:
    """Of one connection.

    Attributes:
        inherited: by packet id, ascending, the numbers of earlier connections that are neither repeated nor released.
    """

    __slots__ = ("_refused_low", "_routes", "_sent_low", "inherited")

    def __init__(self, inherited: dict[int, int]) -> None:
        self.inherited = OrderedDict(sorted(inherited.items(), key=itemgetter(1)))
        self._sent_low = _NONE  # since nothing was last in flight
        self._refused_low = _NONE
        self._routes: Routes = (0, 0)

    def must_wait(self, routes: Routes) -> bool:
        return self._sent_low != _NONE and routes != self._routes

    def route(self, run: Run, routes: Routes, *, is_sent: bool) -> int:
        """Returns the lowest open number. `is_sent`: the run goes to some group."""
        self._routes = routes
        if is_sent:
            self._sent_low = min(self._sent_low, run.number)
        if not self.inherited:
            return min(self._sent_low, self._refused_low)
        low = min(self._sent_low, self._refused_low, next(iter(self.inherited.values())))
        if is_sent:  # a run without a route may be routed again, after a barrier
            self.settle(run.packet_ids)
        return low

    def settle(self, packet_ids: list[int]) -> None:
        for packet_id in packet_ids:
            self.inherited.pop(packet_id, None)

    def refused(self) -> None:
        """Some message in flight must come again, on the next connection."""
        self._refused_low = min(self._refused_low, self._sent_low)

    def all_answered(self) -> None:
        self._sent_low = _NONE
