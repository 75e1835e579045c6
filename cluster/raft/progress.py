"""What a leader knows of one peer, and how much it may send to the peer (Raft 5.3; the flow control is our own).

- PROBE: the leader does not know where the logs match. It sends one message, and waits for an answer to this message or
  to a heartbeat.
- REPLICATE: the leader sends entries without waiting for answers, up to a window of messages and of bytes.
- SNAPSHOT: the next entry for the peer is compacted. The leader sends no entries until the peer was sent a snapshot.

Invariant: match_index < next_index.
"""

from collections import deque
from enum import Enum

NEVER_CAUGHT_UP = -1 << 62


class ProgressState(Enum):
    PROBE = 0
    REPLICATE = 1
    SNAPSHOT = 2


REPLICATE = ProgressState.REPLICATE
"""Every round asks for it, and a member of an enum is slow to look up."""


class Progress:
    """One peer, as the leader of one term sees it. `is_active`: it has answered since the last quorum check."""

    __slots__ = (
        "awaited_index",
        "caught_up_at_bytes",
        "commit_sent",
        "flow",
        "id",
        "inflight_bytes",
        "inflights",
        "is_active",
        "is_held_back",
        "is_lazy",
        "is_paused",
        "match_index",
        "needs_empty_append",
        "next_append_bytes",
        "next_index",
        "recovering",
        "snapshot_index",
    )

    def __init__(self, peer: int, next_index: int, *, is_active: bool = False) -> None:
        self.id = peer
        self.flow = ProgressState.PROBE
        self.match_index = 0
        self.next_index = next_index
        # Of an append that was read and had to wait, so that it is not read at each try.
        self.next_append_bytes = 0
        self.is_active = is_active
        self.recovering = False  # the entries of the peer do not count (see recovering.py)
        self.is_lazy = False  # no client waits at the peer for commits, except up to `awaited_index`
        self.is_paused = False  # PROBE: the one message is sent and not answered
        self.is_held_back = False  # REPLICATE: the window was full before all entries were sent
        self.needs_empty_append = False  # send an append even without entries: its answer shows what was lost
        self.awaited_index = 0  # the newest entry for which a client of the peer waits
        self.commit_sent = 0  # or offered
        # `Leadership.appended_bytes` when the peer had last been sent all entries.
        self.caught_up_at_bytes = NEVER_CAUGHT_UP
        self.snapshot_index = 0
        self.inflights: deque[tuple[int, int]] = deque()  # (last index, bytes) of each append not answered
        self.inflight_bytes = 0

    @property
    def is_awaited(self) -> bool:
        """Whether a client of the peer waits for entries or a commit that were not sent yet."""
        index = self.awaited_index
        return not self.is_lazy or self.commit_sent < index or self.next_index <= index

    def reset(self, index: int) -> None:
        """The peer has lost entries that it acknowledged. Its first answer since then names `index`."""
        self.match_index, self.next_index = 0, index + 1
        self._enter(ProgressState.PROBE)

    def become_probe(self, *, paused: bool = False, shipped: bool = False) -> None:
        """Find out again where the logs match. `shipped`: the peer was sent a snapshot, so try after that one."""
        self.next_index = (max(self.match_index, self.snapshot_index) if shipped else self.match_index) + 1
        self._enter(ProgressState.PROBE)
        self.is_paused = paused

    def become_replicate(self) -> None:
        self.next_index = self.match_index + 1
        self._enter(ProgressState.REPLICATE)

    def become_snapshot(self, index: int) -> None:
        """Wait until the peer was sent the snapshot of `index` or a newer one."""
        self._enter(ProgressState.SNAPSHOT)
        self.snapshot_index = index

    def _enter(self, flow: ProgressState) -> None:
        self.flow = flow
        self.is_paused = self.is_held_back = self.needs_empty_append = False
        self.commit_sent = self.snapshot_index = self.next_append_bytes = 0
        self.caught_up_at_bytes = NEVER_CAUGHT_UP
        self.inflights.clear()
        self.inflight_bytes = 0  # otherwise the window would look full for ever

    def sent(self, last_index: int, size_bytes: int) -> None:
        """Entries up to last_index were sent in REPLICATE."""
        self.next_index, self.next_append_bytes = last_index + 1, 0
        self.inflights.append((last_index, size_bytes))
        self.inflight_bytes += size_bytes

    def accepted(self, index: int) -> bool:
        """The peer has all entries up to `index`, durably. Returns whether `match_index` rose."""
        inflights = self.inflights
        while inflights and inflights[0][0] <= index:
            self.inflight_bytes -= inflights.popleft()[1]
        if index >= self.next_index:
            self.next_index = index + 1
        if index <= self.match_index:
            return False
        self.match_index = index
        return True

    def rejected(self, index: int, next_index: int) -> bool:
        """The peer's log does not match at `index`: try `next_index`. Returns False if this rejection is an old one."""
        if self.flow is ProgressState.REPLICATE:
            if index <= self.match_index:
                return False
            self.become_probe()
            return True
        if self.flow is ProgressState.SNAPSHOT or index != self.next_index - 1:
            return False
        self.next_index = max(min(index, next_index), self.match_index + 1)
        self.is_paused = False
        return True
