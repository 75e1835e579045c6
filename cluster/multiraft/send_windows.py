"""Bounds what all groups of a node together have in flight, by the free memory of the nodes.

Each group bounds its own appends and batches, but it sends at least one, however large. With many shards that is more
than a node can hold: one message for all shards is as many entries. So each group may have `GUARANTEED_INFLIGHT_BYTES`
in flight whatever the others do, and for more it takes its turn in a window that all share. There is one window for the
appends to each peer, and one for this node's batches. What waits for its turn stays in the log, or in the one copy that
its publisher has sent.

No window can deadlock. One that is empty admits any size. An append leaves its window when the peer's disk has it,
which waits for no window. A batch leaves when it is applied, which waits only for appends, or when its group has no
leader.

A window asks the groups what they have in flight. It keeps no count of its own, so none can leak.
"""

from collections.abc import Mapping

from cluster.replication.group import Group, Handle
from cluster.replication.transient_group import TransientProxy
from cluster.types import GUARANTEED_INFLIGHT_BYTES

WINDOW_BYTES_MAX = 32 << 20
"""Half of what the lane to a peer takes."""
BATCH_WINDOW_ID = 0
"""Names the window of the batches. That of a peer has the peer's id."""


class SendWindows:
    """First come, first served.

    Attributes:
        bytes_max: of each window. The last append or batch may exceed it.
        waiting: by window, the groups in the order of their turns.
    """

    def __init__(
        self,
        groups: Mapping[int, Group],
        handles: Mapping[int, Handle],
        proxies: Mapping[int, TransientProxy],
    ) -> None:
        self.bytes_max = WINDOW_BYTES_MAX
        self.waiting: dict[int, dict[int, None]] = {}
        self._groups = groups
        self._handles = handles
        self._proxies = proxies
        self._woken_groups: dict[int, int] = {}  # by window: the group that has been woken for its turn

    def resize(self, bytes_max: int) -> None:
        self.bytes_max = min(max(bytes_max, 1), WINDOW_BYTES_MAX)

    def admits_batch(self, gid: int) -> bool:
        """Whether this node may form a batch beyond `GUARANTEED_INFLIGHT_BYTES`.

        Without a leader, that would only be a copy.
        """
        return bool(self._handle_of(gid).leader) and self.admits(gid, BATCH_WINDOW_ID)

    def admits(self, gid: int, window: int) -> bool:
        """Whether a group may send beyond `GUARANTEED_INFLIGHT_BYTES` now.

        If not, it is woken when its turn has come.
        """
        line = self.waiting.get(window, {})
        if next(iter(line), gid) != gid or not self._has_room(window):
            self.waiting.setdefault(window, {})[gid] = None
            return False
        if line:
            self._stop_waiting(gid, window)
        return True

    def wake_next(self) -> None:
        """Wake the first group of each window that has room."""
        for window, line in self.waiting.items():
            if window not in self._woken_groups and self._has_room(window):
                gid = self._woken_groups[window] = next(iter(line))
                self._wake(gid, window)

    def after_turn(self) -> None:
        """The woken groups have had their share of a turn. One that has not sent needs its place no more."""
        for window, gid in list(self._woken_groups.items()):
            if self._has_room(window):
                self._stop_waiting(gid, window)
        self._woken_groups.clear()
        self.wake_next()

    def _stop_waiting(self, gid: int, window: int) -> None:
        self._woken_groups.pop(window, None)
        del self.waiting[window][gid]
        if not self.waiting[window]:
            del self.waiting[window]

    def _has_room(self, window: int) -> bool:
        if window == BATCH_WINDOW_ID:
            senders: list[Handle | TransientProxy] = [*self._handles.values(), *self._proxies.values()]
            sizes = [each.pipeline.unapplied_bytes for each in senders if each.leader]
        else:
            leads = [group.raft.leadership for group in self._groups.values()]
            sizes = [
                lead.progress[window].inflight_bytes for lead in leads if lead and window in lead.progress
            ]
        return sum([size for size in sizes if size > GUARANTEED_INFLIGHT_BYTES]) < self.bytes_max

    def _wake(self, gid: int, window: int) -> None:
        if window == BATCH_WINDOW_ID:
            self._handle_of(gid).touch()
        elif (group := self._groups.get(gid)) is not None and group.raft.leadership is not None:
            group.raft.leadership.wants_broadcast = True
            group.touch()

    def _handle_of(self, gid: int) -> Handle | TransientProxy:
        return self._handles.get(gid) or self._proxies[gid]
