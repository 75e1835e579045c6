"""What a channel records about its consumers, for acks and for stats."""

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from node.protocols.amqp091.wire.methods import BasicConsume
    from node.session.counters import Traffic
    from node.session.delivery.getter import Getter


class Holder(NamedTuple):
    """A consumer (`consume_method`), or basic.get on one queue (`getter`): unacked messages are held under its id.

    `traffic` has the counters of the channel, the queue and the vhost.
    """

    group: int
    queue: str
    traffic: "tuple[Traffic, Traffic, Traffic]"
    consume_method: "BasicConsume | None" = None
    getter: "Getter | None" = None
    is_single_active: bool = False


class ReplyConsumer(NamedTuple):
    """A channel's consumer of direct replies. `address` is their routing key."""

    tag: str
    address: str
