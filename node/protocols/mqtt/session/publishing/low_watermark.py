"""The numbers of a persistent session's messages at QoS 2 that some queue may still lack.

Each message tells its queues the lowest such number, and they drop repeats below it. So a subscriber that has got a
message gets no older one that had gone out before it subscribed. For that, a message that goes by new routes waits
until those that went by the old ones are stored.

A new subscriber also reads the retained store, which knows no numbers. So a retained message is stored only when no
earlier message of its topic can be routed again.
"""

from collections import OrderedDict
from collections.abc import Iterator
from operator import itemgetter
from typing import Final

from node.protocols.mqtt.session.publishing.batch import ALREADY_ROUTED, EXACTLY_ONCE, Run

_NO_NUMBER: Final = 1 << 63

RouteVersions = tuple[int, int]
"""The versions of the bindings and of the subscriptions."""


class LowWatermark:
    """Of one connection.

    Attributes:
        inherited: by packet id, ascending, the numbers of earlier connections that are neither repeated nor released.
        repeatable: by packet id, the hash of the topic of each message of this connection that a repeat would route.
    """

    __slots__ = ("_lowest_refused", "_lowest_sent", "_route_versions", "inherited", "repeatable")

    def __init__(self, inherited: dict[int, int]) -> None:
        self.inherited = OrderedDict(
            sorted([each for each in inherited.items() if each[1] != ALREADY_ROUTED], key=itemgetter(1))
        )
        self.repeatable: dict[int, int] = {}
        self._lowest_sent = _NO_NUMBER  # since nothing was last in flight
        self._lowest_refused = _NO_NUMBER
        self._route_versions: RouteVersions = (0, 0)

    @property
    def has_refusal(self) -> bool:
        return self._lowest_refused != _NO_NUMBER

    def stages(self, runs: list[Run]) -> Iterator[list[Run]]:
        """Cut before each retained message whose topic has a repeatable one. The first stage may be empty."""
        topics, stage = set(self.repeatable.values()), list[Run]()
        for run in runs:
            if run.header.qos != EXACTLY_ONCE or run.reason is not None:
                stage.append(run)
                continue
            topic = hash(run.header.topic)
            is_stored = run.header.retain and not run.is_repeated
            for part in [run.part(at, at + 1) for at in range(len(run.payloads))] if is_stored else [run]:
                if is_stored and topic in topics:
                    yield stage
                    topics, stage = set(), []
                topics.add(topic)
                stage.append(part)
        yield stage

    def must_wait(self, routes: RouteVersions) -> bool:
        return self._lowest_sent != _NO_NUMBER and routes != self._route_versions

    def route(self, run: Run, routes: RouteVersions, *, is_sent: bool) -> int:
        """Returns the lowest open number. `is_sent`: the run goes to some group."""
        self._route_versions = routes
        self.repeatable.update(dict.fromkeys(run.packet_ids, hash(run.header.topic)))
        if is_sent:
            self._lowest_sent = min(self._lowest_sent, run.number)
        if not self.inherited:
            return min(self._lowest_sent, self._lowest_refused)
        low = min(self._lowest_sent, self._lowest_refused, next(iter(self.inherited.values())))
        if is_sent:  # a run without a route may be routed again, after a barrier
            for packet_id in run.packet_ids:
                self.inherited.pop(packet_id, None)
        return low

    def release(self, packet_ids: list[int]) -> None:
        for packet_id in packet_ids:
            self.inherited.pop(packet_id, None)
            self.repeatable.pop(packet_id, None)

    def refused(self) -> None:
        """Some message in flight must come again, on the next connection."""
        self._lowest_refused = min(self._lowest_refused, self._lowest_sent)

    def all_answered(self) -> None:
        self._lowest_sent = _NO_NUMBER
