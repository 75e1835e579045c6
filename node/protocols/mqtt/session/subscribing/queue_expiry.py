"""Ends the queues that nobody uses: of a shared subscription without members, or of a session that has ended."""

from typing import TYPE_CHECKING

from cluster.types import METADATA_GROUP
from node.broker.queues.commands import mqtt as mqtt_commands
from node.session.pending_requests import Callback

if TYPE_CHECKING:
    from node.session.context import SessionContext


class QueueExpiry:
    """A kept session is a member also without a connection. Only current metadata can tell that there is none."""

    def __init__(self, context: "SessionContext") -> None:
        self._context = context
        self._suspects: dict[int, None] = {}

    def suspect(self, uid: int) -> None:
        """The queue of a shared subscription may have no member. Its shard keeps it if it has a consumer."""
        self._suspects[uid] = None

    def tick(self) -> None:
        if self._suspects:
            uids, self._suspects = list(self._suspects), {}
            waiter = Callback(lambda _: self._expire(uids))
            self._context.node.barrier(
                self._context.requests.issue(waiter, METADATA_GROUP, has_deadline=False)
            )

    def _expire(self, uids: list[int]) -> None:
        node = self._context.node
        for uid in uids:
            record, queue = node.metadata.topology.queue_by_uid(uid), node.metadata.mqtt.queue(uid)
            if record is None or queue is None or self._context.moves.holds(uid):
                continue
            if not any(node.metadata.mqtt.kept_members(record.vhost, share) for share in queue.filters):
                node.submit(record.group, mqtt_commands.expire_queue(uid))
