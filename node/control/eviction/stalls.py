"""Tells a subscriber that has stalled from one that is only slow."""

from typing import Final, NamedTuple

from node.broker.queues.backlogs import QueueBacklogs
from node.session.context import SessionContext
from node.session.flow_control.unread_deliveries import UnreadDeliveries

STALL_MS: Final = 20_000
"""A subscriber has stalled if its messages wait, and it has made no progress for so long."""


class _Progress(NamedTuple):
    """How far the subscribers of a queue had come at `since_ms`.

    Args:
        read_bytes: what they have taken from those of this node's sockets that have more for them. A socket is filled
            again only after megabytes, so the messages of a slow reader leave their queue in bursts, minutes apart.
    """

    consumed_count: int
    has_consumers: bool
    read_bytes: int
    since_ms: int

    def is_beyond(self, earlier: _Progress) -> bool:
        return self[:2] != earlier[:2] or self.read_bytes > earlier.read_bytes


class StallWatch:
    """It knows only what it is shown, in rounds over all queues with a backlog. So it costs nothing between them."""

    def __init__(self, context: SessionContext, unread: UnreadDeliveries) -> None:
        self._node = context.node
        self._consumers = context.consumers
        self._unread = unread
        self._by_uid: dict[int, _Progress] = {}
        self._last_round: dict[int, _Progress] = {}
        self._round_ms = 0

    def begin_round(self) -> None:
        self._last_round, self._by_uid, self._round_ms = self._by_uid, {}, self._node.now_ms()

    def forget_if_idle(self) -> None:
        if self._node.now_ms() - self._round_ms > STALL_MS:
            self._last_round, self._by_uid = {}, {}

    def has_stalled(self, uid: int, backlogs: QueueBacklogs) -> bool:
        """Note the progress of a queue. One without a consumer makes none."""
        if not backlogs.awaits_consumers:
            return False
        now_ms = self._node.now_ms()
        now = _Progress(backlogs.consumed_count, bool(backlogs.consumers), self._read_bytes(backlogs), now_ms)
        before = self._by_uid.get(uid) or self._last_round.get(uid, now)
        progress = self._by_uid[uid] = (
            now if now.is_beyond(before) else now._replace(since_ms=before.since_ms)
        )
        return now_ms - progress.since_ms >= STALL_MS

    def _read_bytes(self, backlogs: QueueBacklogs) -> int:
        by_id, own = self._consumers.by_id, self._node.node_id
        writers = [by_id[key].writer for node, key in backlogs.consumers if node == own and key in by_id]
        sockets = [self._unread.backlog_of(writer.session.conn) for writer in writers if writer is not None]
        return sum([each.total_bytes - each.waiting_bytes for each in sockets if each.waiting_bytes])
