"""Ends the queues that nobody uses: of a shared subscription without members, or of a session that has ended."""

from node.broker.queues.mqtt import commands as mqtt_commands
from node.session.context import SessionContext
from node.session.pending_requests import Runner, Script


class QueueExpiry:
    """A kept session is a member also without a connection. Only current metadata can tell that there is none."""

    def __init__(self, context: SessionContext) -> None:
        self._context = context
        self._suspects: dict[int, None] = {}

    def suspect(self, uid: int) -> None:
        """The queue of a shared subscription may have no member. Its shard keeps it if it has a consumer."""
        self._suspects[uid] = None

    def tick(self) -> None:
        if self._suspects:
            uids, self._suspects = list(self._suspects), {}
            self._context.requests.run(self._expire, uids)

    def _expire(self, runner: Runner, uids: list[int]) -> Script:
        node = self._context.node
        yield from runner.barrier()
        for uid in uids:
            record, queue = node.metadata.topology.queue_by_uid(uid), node.metadata.subscribers.queue(uid)
            if record is None or queue is None or self._context.moves.is_moving(uid):
                continue
            if not any(
                node.metadata.subscribers.kept_members(record.vhost, share) for share in queue.filters
            ):
                node.submit(record.group, mqtt_commands.expire_queue(uid))
