"""The queue machine of a memory group. Other nodes publish to it, and ask by a command whether it has a queue.

Only the owner of the group hears the replies of this machine. Another node learns that its commands were carried out,
and which of its messages were refused. Its question becomes an effect, and the owner answers by a command into the
memory group of the node that asked (see `node.core`).
"""

import struct
from itertools import chain

from cluster.replication.state_machine import Meta, RemoteReply
from node.broker.effects import GetResult, Overflowed, Probed, QueueState, Rejection, Reply
from node.broker.queues.commands import CommandKind
from node.broker.queues.commands.framing import decode_pair
from node.broker.queues.handlers.admission import merged
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.dead_letter_sources import Range

_NUMBER = struct.Struct(">Q")


def encode_rejection(request_id: int, refused: Overflowed) -> RemoteReply:
    """Make the reply for a publisher on another node."""
    return RemoteReply(b"".join(map(_NUMBER.pack, [request_id, *chain.from_iterable(refused.ranges)])))


def decode_rejection(reply: RemoteReply) -> Reply:
    """Read what `encode_rejection` has made. Bytes that make no sense are a reply to nothing."""
    if len(reply.data) % (2 * _NUMBER.size) != _NUMBER.size:
        return Reply(0, None)
    request_id, *numbers = [number for (number,) in _NUMBER.iter_unpack(reply.data)]
    return Reply(request_id, Overflowed(tuple(zip(numbers[::2], numbers[1::2], strict=True))))


class TransientQueueMachine(QueueMachine):
    """See the module."""

    def __init__(self, local_node: int) -> None:
        super().__init__(local_node)
        self._handlers[CommandKind.PROBE] = self._probe
        self._handlers[CommandKind.ANSWER] = self._answer
        self._unheard_origins: set[int] = (
            set()
        )  # messages of a command of theirs without a ticket were refused

    def idle_consumer(self, uid: int) -> tuple[int, int] | None:
        """Who would get a plain message of a queue at once and for good; see `NodePort.idle_consumer`."""
        queue = self._queues.get(uid)
        if queue is None or queue.ready_count or not queue.takes_as_is or len(queue.consumers.by_key) != 1:
            return None
        (consumer,) = queue.consumers.by_key.values()
        return (consumer.key[1], consumer.next_id) if consumer.no_ack and consumer.has_credit else None

    def _reply_refused(self, meta: Meta, request_id: int, refused: list[Range]) -> None:
        if meta.origin == self._local_node:
            super()._reply_refused(meta, request_id, refused)
            return
        if refused:
            self._unheard_origins.add(meta.origin)
        self._reply(meta, request_id, Overflowed(merged(refused)))

    def _reply(
        self, meta: Meta, request_id: int, value: int | Rejection | Overflowed | GetResult | None = None
    ) -> None:
        if request_id and meta.origin == self._local_node:
            self._effects.append(Reply(request_id, value))
        elif request_id and meta.origin in self._unheard_origins:
            self._unheard_origins.remove(meta.origin)
            reply = encode_rejection(request_id, value if isinstance(value, Overflowed) else Overflowed(()))
            self._effects.append(reply)  # type: ignore[arg-type]  # the memory group takes it out; no session sees it

    def _probe(self, meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, uid = decode_pair(data, body, end)
        if meta.origin == self._local_node:
            self._effects.append(Reply(request_id, self.state(uid)))
        else:
            self._effects.append(Probed(meta.origin, request_id, self.has_queue(uid)))

    def _answer(self, _meta: Meta, data: bytes, _offset: int, body: int, end: int) -> None:
        request_id, is_here = decode_pair(data, body, end)
        # Other nodes ask only about queues for direct replies. Such a queue has one consumer, and ends with it.
        self._effects.append(Reply(request_id, QueueState(0, 1) if is_here else Rejection.NO_QUEUE))
