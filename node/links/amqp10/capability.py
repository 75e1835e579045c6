"""Whether an end asks its broker for a queue or a topic, by a capability of its terminus.

Without one, IBM MQ takes an address for a topic, and so does Artemis if the address is new. A topic without subscribers
accepts messages and drops them. So an end whose shovel does not say otherwise asks for a queue. It gives that up only
if the broker says that the address is a topic, and never because the queue is missing.

Artemis tells that only to a receiver. For a sender it would add a queue to the topic, and so starve the subscribers.
"""

from typing import Final

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.errors import Condition

QUEUE: Final = "queue"
TOPIC: Final = "topic"
NONE: Final = "none"
CHOICES: Final = (QUEUE, TOPIC, NONE)
ARTEMIS_PRODUCT: Final = "apache-activemq-artemis"
ARTEMIS_QUEUE_SEPARATOR: Final = "::"
"""An address with it names one queue, which may be a subscription."""


def inquiry(name: str, handle: int, address: str) -> p.Attach:
    """The attach by which a sender asks Artemis. It is a browser without credit, so it takes nothing."""
    source = p.Source(address, distribution_mode="copy", capabilities=(QUEUE,))
    return p.Attach(f"{name}-inquiry", handle, p.RECEIVER, p.SEND_SETTLED, source=source, target=p.Target())


def says_topic(error: p.Error | None) -> bool:
    """Whether a broker has refused to attach to a queue because the address is a topic."""
    if error is None:
        return False
    names_topic = TOPIC in (error.description or "").lower()
    return error.condition == Condition.ILLEGAL_STATE or (
        error.condition == Condition.NOT_ALLOWED and names_topic
    )
