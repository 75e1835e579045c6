"""Direct reply-to: basic.consume from `amq.rabbitmq.reply-to`, and queue.declare of a reply address.

`node.session.direct_reply` describes how replies are routed.
"""

from collections.abc import Generator
from typing import TYPE_CHECKING, Any

from cluster.types import transient_group_of
from node.broker.metadata.accounts.permissions import resource_name
from node.broker.metadata.records import OUTSIDE_METADATA
from node.broker.queues import commands
from node.errors import AccessRefused, NotFound, PreconditionFailed
from node.protocols.amqp091.session.holder import ReplyConsumer
from node.protocols.amqp091.session.lookup import query_state
from node.protocols.amqp091.wire import methods
from node.session.direct_reply import QUEUE, UID_BYTES, address, target
from node.session.sequencer import Script

if TYPE_CHECKING:
    from node.protocols.amqp091.session.channel import ChannelSession


def open_queue(channel: "ChannelSession", method: methods.BasicConsume, tag: str) -> tuple[int, int]:
    """Create the queue for direct replies to a channel. Returns its group and uid. Attach the consumer next.

    Raises 406 if the consumer does not use no-ack, or the channel has such a consumer already.
    """
    if not method.no_ack:
        raise PreconditionFailed("reply consumer cannot acknowledge")
    if channel.reply_consumer is not None:
        raise PreconditionFailed("reply consumer already set")
    node = channel.session.node
    group = transient_group_of(node.node_id)
    uid = OUTSIDE_METADATA | int.from_bytes(node.random_bytes(UID_BYTES), "big")
    # With auto-delete, the queue ends with its consumer, however the consumer ends.
    config = commands.QueueConfig(durable=False, exclusive=True, auto_delete=True).encode()
    node.submit(group, commands.create_queue(0, uid, config))
    channel.reply_consumer = ReplyConsumer(tag, address(node.node_id, uid))
    return group, uid


def declare(channel: "ChannelSession", method: methods.QueueDeclare, name: str) -> Script:
    """queue.declare for an address of direct replies. It creates nothing, and raises 404 if the requester has gone."""
    if name != QUEUE and not (yield from _is_alive(channel, name)):
        raise NotFound(f"no {resource_name('queue', name, channel.session.vhost)}")
    channel.last_queue = name
    if not method.no_wait:
        channel.send(methods.QueueDeclareOk(queue=name, message_count=0, consumer_count=1))


def check_bindable(name: str) -> None:
    """Raise 403 if the queue is one for direct replies, because such a queue can have no bindings."""
    if name.startswith(QUEUE):
        raise AccessRefused("cannot bind or unbind to a volatile (direct reply-to) queue")


def _is_alive(channel: "ChannelSession", name: str) -> Generator[None, Any, bool]:
    queue = target(channel.session.node, name)
    if queue is None:
        return False
    return (yield from query_state(channel, *queue)) is not None
