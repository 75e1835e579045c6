"""The freeze: for a moment, the leaders on this node propose no batches, so that all logs come to rest.

It only helps a cut to succeed (cut.py). No cut is wrong because a `Freeze` was lost, late or ignored, or because a
leader changed. Each freeze ends by itself, so a node that asks for one and dies blocks nobody.
"""

from collections.abc import Callable, Mapping

from cluster.cluster_time import Clock
from cluster.replication.envelope import Freeze
from cluster.replication.group import Group
from cluster.replication.turn import GroupOutput


class Freezer:
    def __init__(
        self, groups: Mapping[int, Group], clock: Clock, dispatch: Callable[[Group, GroupOutput], None]
    ) -> None:
        self._groups = groups
        self._clock = clock
        self._dispatch = dispatch
        self._requesters: dict[int, None] = {}  # the nodes that wait for this freeze
        self._until_ms = 0

    def receive(self, node: int, freeze: Freeze) -> None:
        """Begin or end the freeze for a node. A second request joins the first one, and does not prolong it."""
        if freeze.duration_ms:
            if not self._requesters:
                self._until_ms = self._clock.now_ms + freeze.duration_ms
                for group in self._groups.values():
                    group.intake.freeze()
            self._requesters[node] = None
        elif node in self._requesters:
            del self._requesters[node]
            if not self._requesters:
                self._thaw()

    def tick(self) -> None:
        if self._requesters and self._clock.now_ms >= self._until_ms:
            self._requesters.clear()
            self._thaw()

    def _thaw(self) -> None:
        for group in self._groups.values():
            output = GroupOutput()
            if group.intake.thaw(output):
                group.touch()
            self._dispatch(group, output)
