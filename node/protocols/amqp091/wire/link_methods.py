"""Warren's extension for links: numbered messages (docs/internals/links.md). A server offers it as a capability.

Clusters of different releases must understand each other, so these methods never change.
"""

from typing import Final

from node.protocols.amqp091.wire.fields import Bit, Longlong, Longstr, Method, Shortstr, amqp_method

CAPABILITY: Final = "warren.links"
ORIGINALS_CAPABILITY: Final = "warren.originals"
"""Of a client: it is offered larger frames, with room for the original of an AMQP 1.0 message beside its headers."""
LINK_ARGUMENT: Final = "x-warren-link"
"""Of basic.consume: the key of the link. Its deliveries are numbered, and stay reserved for it when it fails."""
INCARNATIONS_ARGUMENT: Final = "x-warren-incarnations"
"""Of basic.consume from a stream: send `LinkIncarnations`, and cancel the consumer before another one begins."""
SUBSCRIBERS_QUEUE: Final = "amq.warren.subscribers"
"""Of `LinkPublishes`, and no queue: each message is routed by its own address, but reaches only subscribers. Those are
exclusive and auto-delete queues, and MQTT's clients. Before release 1.3, it is a queue that is missing."""
DELAYED_ARGUMENT: Final = "x-warren-due-times"
"""Of a passive queue.declare: in place of its two counts, the reply says when the first and the last delayed message
are due, in seconds since the epoch, or has 0. It then names `DUE_TIMES_QUEUE`. A cluster of release 1.2 ignores it."""
DUE_TIMES_QUEUE: Final = "amq.warren.due-times"
DUE_S_MAX: Final = (1 << 32) - 1
"""It stands for any later time too."""
_CLASS: Final = 22_354


@amqp_method("link.deliveries", _CLASS, 10)
class LinkDeliveries(Method):
    """From the server: the numbers of the next deliveries. `inherited`: an earlier consumer has had them."""

    sequence: Longlong = 0
    first: Longlong = 0
    inherited: Bit = False


@amqp_method("link.incarnations", _CLASS, 11)
class LinkIncarnations(Method):
    """From the server, before basic.consume-ok: pairs of a first offset and an id, 8 bytes each, in ascending order.

    Without `known`, the server's cluster has not finished its upgrade to release 1.0, and the stream has none yet.
    """

    incarnations: Longstr = b""
    known: Bit = False


@amqp_method("link.publishes", _CLASS, 20)
class LinkPublishes(Method):
    """From the client: the numbers of the next publishes. With a `queue`, they are stored there, and not routed."""

    sequence: Longlong = 0
    first: Longlong = 0
    low: Longlong = 0
    queue: Shortstr = ""


@amqp_method("link.dead-letters", _CLASS, 21)
class LinkDeadLetters(Method):
    """Behind `LinkDeliveries` or `LinkPublishes`: the messages with those numbers are dead letters of this vhost.

    It passes only between a node and the local ends of its own links. Nobody else's word for it is taken.
    """


@amqp_method("link.unroutable", _CLASS, 30)
class LinkUnroutable(Method):
    """From the server, instead of basic.return: why the mandatory message with this confirm number gets a nack."""

    delivery_tag: Longlong = 0


@amqp_method("link.release", _CLASS, 40)
class LinkRelease(Method):
    """From the client: the link is deleted, so all that a queue has reserved for it is ready again."""

    queue: Shortstr = ""
    link: Longlong = 0
