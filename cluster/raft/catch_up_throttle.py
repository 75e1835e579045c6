"""A member with a full disk stops catching up, and keeps its last space for the entries that make space (ADR 47).

Entries that are committed already are stored on a majority without this member, so it can decline them. Entries that
are not committed yet may wait for this very member, and a purge may stand behind them, so it takes those. They are few,
because publishers wait long before a disk is full. A member that has declined something cannot take what follows, so
it counts for no majority until it has caught up.

To Raft, a declined message is a lost one. A leader sends it again after each answer to a heartbeat, so the member backs
off by not answering for a while. Once the others have deleted the messages, a small snapshot replaces what it declined.
"""

from cluster.raft.core import Raft
from cluster.raft.log import size_bytes
from cluster.raft.rpc import AppendEntries, HeartbeatReply, RaftMessage
from cluster.types import GUARANTEED_INFLIGHT_BYTES

FULL_DISK_APPEND_BYTES_MAX = 64 << 10
"""Committed data that a full member takes from one message: a member that keeps up gets acks and purges that way."""
FULL_DISK_SNAPSHOT_BYTES_MAX = 4 << 20
"""Data of entries that a full member takes with a snapshot. It holds them in memory until it has seen them all."""
BACKOFF_TICKS = 40


class CatchUpThrottle:
    """`awaits_room`: the replica acts as on a full disk, because its copy would fill it (repair/store_repair.py)."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self.awaits_room = False
        self._backoff_until = 0  # in ticks
        self._has_declined_large = False

    @property
    def is_backing_off(self) -> bool:
        return self._raft.ticks < self._backoff_until

    def step(self, message: RaftMessage) -> list[RaftMessage]:
        """Let Raft take a message, unless it is one to decline. Returns the messages to send."""
        raft = self._raft
        if isinstance(message, AppendEntries) and self.declines(message):
            self.back_off()
            self._has_declined_large = size_bytes(message.entries) > GUARANTEED_INFLIGHT_BYTES
            return []
        is_probe = isinstance(message, AppendEntries) and not (message.entries or message.quiet)
        if is_probe and self._has_declined_large and self.is_backing_off:
            return []  # an answer to this probe would bring back the large entry behind it
        raft.step(message)
        messages = raft.take_messages()
        if self.is_backing_off:
            return [each for each in messages if not isinstance(each, HeartbeatReply)]
        return messages

    def declines(self, message: AppendEntries) -> bool:
        """Whether a message brings much data that the group has committed without this member."""
        last = self._raft.log.last_index
        missed = (entry for entry in message.entries if last < entry.index <= message.leader_commit)
        return sum(len(entry.data) for entry in missed) > FULL_DISK_APPEND_BYTES_MAX

    def back_off(self) -> None:
        """Something was declined: keep the leader from sending it again at once."""
        self._backoff_until = self._raft.ticks + BACKOFF_TICKS
