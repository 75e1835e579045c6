"""Ends the queues that nobody uses: of a shared subscription without members, or of a session that has ended."""

from node.broker.queues.mqtt import commands as mqtt_commands
from node.session.context import SessionContext
from node.session.pending_requests import Runner, Script
from node.session.worker import Worker


class QueueExpiry:
    """A kept session is a member also without a connection. Only current metadata can tell that there is none."""

    def __init__(self, context: SessionContext) -> None:
        self._context = context
        self._suspects: dict[int, None] = {}
        self._worker = Worker(context.requests)

    def suspect(self, uid: int) -> None:
        """The queue of a shared subscription may have no member. Its shard keeps it if it has a consumer."""
        self._suspects[uid] = None
        self._worker.run(self._expire_all)

    def _expire_all(self, runner: Runner) -> Script:
        while uids := list(self._suspects):
            yield from runner.barrier()
            for uid in uids:
                del self._suspects[uid]
                self._expire(uid)

    def _expire(self, uid: int) -> None:
        node = self._context.node
        record, queue = node.metadata.topology.queue_by_uid(uid), node.metadata.subscribers.queue(uid)
        if record is None or queue is None or self._context.moves.is_moving(uid):
            return
        if not any(node.metadata.subscribers.kept_members(record.vhost, share) for share in queue.filters):
            node.submit(record.group, mqtt_commands.expire_queue(uid))
