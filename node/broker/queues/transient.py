"""The queue machine of a transient group. Other nodes publish to it, and probe whether it has a queue.

Only the owner of the group gets this machine's replies. Another node learns only that its commands were applied, and
which of its messages were rejected. Its probe becomes an effect, and the owner answers by a command into the transient
group of the probing node.
"""

import struct
from itertools import chain

from cluster.replication.state_machine import ApplyContext, RemoteReply
from node.broker.effects import Overflowed, PeerAnnouncement, QueueProbed, QueueState, Rejection, Reply
from node.broker.queues.commands import CommandKind, merge_ranges
from node.broker.queues.commands.framing import U64, decode_head, decode_u64_pair
from node.broker.queues.effect_buffer import EffectBuffer, ReplyValue
from node.broker.queues.engine import Engine
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.inbox import Inbox

_REFUSAL_LAYOUT = struct.Struct(">IIQ?7x")


def encode_refusals(request_id: int, overflowed: Overflowed) -> RemoteReply:
    """It precedes `encode_rejection`, and the first reply counts. Release 1.0 ignores it for its odd length."""
    return RemoteReply(
        b"".join(
            [b"\0", U64.pack(request_id), *[_REFUSAL_LAYOUT.pack(*each) for each in overflowed.refusals]]
        )
    )


def encode_rejection(request_id: int, overflowed: Overflowed) -> RemoteReply:
    """Make the reply for a publisher on another node."""
    return RemoteReply(b"".join(map(U64.pack, [request_id, *chain.from_iterable(overflowed.ranges)])))


def decode_rejection(reply: RemoteReply) -> Reply:
    """Decode either. Malformed bytes become a reply to request id 0, for which nobody waits."""
    if len(reply.data) % _REFUSAL_LAYOUT.size == 1 + U64.size:
        refusals = tuple(_REFUSAL_LAYOUT.iter_unpack(reply.data[1 + U64.size :]))
        ranges = tuple(merge_ranges([each[:2] for each in refusals]))
        return Reply(U64.unpack_from(reply.data, 1)[0], Overflowed(ranges, refusals))
    if len(reply.data) % (2 * U64.size) != U64.size:
        return Reply(0, None)
    request_id, *numbers = [number for (number,) in U64.iter_unpack(reply.data)]
    return Reply(request_id, Overflowed(tuple(zip(numbers[::2], numbers[1::2], strict=True))))


class TransientEffectBuffer(EffectBuffer):
    """Also reports rejected messages to publishers on other nodes."""

    def __init__(self, local_node: int) -> None:
        super().__init__(local_node)
        self._overflowed_origins: set[int] = set()  # their next reply must report an overflow

    def reply_overflowed(self, meta: ApplyContext, request_id: int, overflowed: Overflowed) -> None:
        if meta.origin == self.local_node:
            super().reply_overflowed(meta, request_id, overflowed)
            return
        if overflowed.ranges:
            self._overflowed_origins.add(meta.origin)
        self.reply(meta, request_id, overflowed)

    def reply(self, meta: ApplyContext, request_id: int, value: ReplyValue = None) -> None:
        if request_id and meta.origin == self.local_node:
            self.items.append(Reply(request_id, value))
        elif request_id and meta.origin in self._overflowed_origins:
            self._overflowed_origins.remove(meta.origin)
            if isinstance(value, Overflowed) and value.refusals:
                self.items.append(encode_refusals(request_id, value))  # type: ignore[arg-type]  # as below
            reply = encode_rejection(request_id, value if isinstance(value, Overflowed) else Overflowed(()))
            self.items.append(reply)  # type: ignore[arg-type]  # the transient group takes it out; no session sees it


class TransientQueueMachine(QueueMachine):
    def __init__(self, local_node: int) -> None:
        super().__init__(local_node)
        self._handlers[CommandKind.PROBE] = (0, self._apply_probe)
        self._handlers[CommandKind.ANSWER] = (0, self._answer)
        self._handlers[CommandKind.ANNOUNCE] = (0, self._apply_announcement)

    def _new_engine(self, local_node: int) -> Engine:
        return Engine(TransientEffectBuffer(local_node), Inbox())

    def idle_consumer(self, uid: int) -> tuple[int, int] | None:
        """Who would get a plain message of a queue at once and for good; see `NodeInterface.idle_consumer`."""
        queue = self._queues.get(uid)
        if (
            queue is None
            or queue.ready_count
            or not queue.skips_admission
            or len(queue.consumers.by_key) != 1
        ):
            return None
        (consumer,) = queue.consumers.by_key.values()
        return (consumer.key[1], consumer.next_id) if consumer.no_ack and consumer.has_credit else None

    def _apply_probe(self, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
        request_id, uid = decode_u64_pair(data, body, end)
        if meta.origin == self._engine.effects.local_node:
            self._engine.effects.items.append(Reply(request_id, self.state(uid)))
        else:
            self._engine.effects.items.append(QueueProbed(meta.origin, request_id, self.has_queue(uid)))

    def _answer(self, _meta: ApplyContext, data: bytes, body: int, end: int) -> None:
        request_id, is_here = decode_u64_pair(data, body, end)
        # Only direct replies use these counts. Their queue has one consumer, and ends with it.
        self._engine.effects.items.append(
            Reply(request_id, QueueState(0, 1) if is_here else Rejection.NO_QUEUE)
        )

    def _apply_announcement(self, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
        request_id, payload = decode_head(U64, data, body, end)
        self._engine.effects.items.append(PeerAnnouncement(meta.origin, payload))
        self._engine.effects.reply(meta, request_id)
