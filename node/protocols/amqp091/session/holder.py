"""What a group holds for a channel under one id: acks need to know, and people who look at the node."""

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from node.protocols.amqp091.wire.methods import BasicConsume
    from node.session.counters import Traffic
    from node.session.delivery.getter import Getter


class Holder(NamedTuple):
    """Holds messages of a queue for a channel: a consumer, or what takes single messages.

    Args:
        group: where the queue lives.
        queue: its name.
        traffic: of the channel, the queue and the vhost.
        wish: what the client asked for; None: it takes single messages.
        getter: takes these single messages; None: the holder is a consumer.
        is_single_active: the queue serves one consumer at a time.
    """

    group: int
    queue: str
    traffic: "tuple[Traffic, Traffic, Traffic]"
    wish: "BasicConsume | None" = None
    getter: "Getter | None" = None
    is_single_active: bool = False


class ReplyConsumer(NamedTuple):
    """The consumer for direct replies to a channel.

    Args:
        tag: tag of the consumer.
        address: the routing key of the replies.
    """

    tag: str
    address: str
