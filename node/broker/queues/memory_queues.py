"""The queue machine of a memory group. Other nodes ask by a command whether it has a queue.

Only the owner of the group hears the replies of this machine. So a question of another node becomes an effect, and the
owner answers by a command into the memory group of the node that asked (see `node.core`).
"""

from cluster.machine import Meta
from node.broker.effects import Probed, QueueState, Refusal, Reply
from node.broker.queues import commands_read
from node.broker.queues.commands import CommandKind
from node.broker.queues.machine import QueueMachine


class MemoryQueueMachine(QueueMachine):
    """See the module."""

    def __init__(self, local_node: int) -> None:
        super().__init__(local_node)
        self._handlers[CommandKind.PROBE] = self._probe
        self._handlers[CommandKind.ANSWER] = self._answer

    def idle_consumer(self, uid: int) -> tuple[int, int] | None:
        """Who would get a plain message of a queue at once and for good; see `NodePort.idle_consumer`."""
        queue = self._queues.get(uid)
        if queue is None or queue.ready_count or not queue.takes_as_is or len(queue.consumers) != 1:
            return None
        (consumer,) = queue.consumers.values()
        return (consumer.key[1], consumer.next_id) if consumer.no_ack and consumer.is_in_service else None

    def _probe(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        ticket, uid = commands_read.decode_pair(data, body, end)
        if meta.origin == self._local_node:
            self._effects.append(Reply(ticket, self.state(uid)))
        else:
            self._effects.append(Probed(meta.origin, ticket, self.has_queue(uid)))

    def _answer(self, _meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        ticket, is_here = commands_read.decode_pair(data, body, end)
        # Other nodes ask only about queues for direct replies. Such a queue has one consumer, and ends with it.
        self._effects.append(Reply(ticket, QueueState(0, 1) if is_here else Refusal.NO_QUEUE))
