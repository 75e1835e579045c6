"""Direct reply-to: a request names `amq.rabbitmq.reply-to`, and the reply finds its way without a declared queue.

A client that consumes from that name gets a transient queue on its node. The metadata does not know this queue, and
the queue ends with its consumer. The `reply-to` of a request becomes the address of the queue: its node and its number.
The number is random, so only those who were sent a request can reply to it.

A message that is published to the default exchange with such an address as its routing key goes to that queue, on
whichever node it is. Once the requester has gone, the message goes nowhere.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Final

from cluster.types import transient_group_of
from node.broker.metadata.records import DIRECT_REPLY_UID_BIT
from node.session.interfaces import NodeInterface

QUEUE: Final = "amq.rabbitmq.reply-to"
"""The name that clients use for their queue of replies. There is no queue with this name."""
_PREFIX: Final = f"{QUEUE}."
_NODE_ID_BYTES: Final = 2
UID_BYTES: Final = 8
_ADDRESS_CHARACTERS: Final = 14  # of base64, without its padding
_PADDING: Final = "=="


def address(node_id: int, uid: int) -> str:
    """Return the routing key by which replies reach a transient queue of a node."""
    data = node_id.to_bytes(_NODE_ID_BYTES, "big") + uid.to_bytes(UID_BYTES, "big")
    return _PREFIX + urlsafe_b64encode(data).decode("ascii").removesuffix(_PADDING)


def target(node: NodeInterface, routing_key: str) -> tuple[int, int] | None:
    """Return the group and uid of the queue that an address names. None: it is no address in this cluster."""
    text = routing_key.removeprefix(_PREFIX)
    if text == routing_key or len(text) != _ADDRESS_CHARACTERS:
        return None
    try:
        data = urlsafe_b64decode(text + _PADDING)
    except ValueError:
        return None
    group = transient_group_of(int.from_bytes(data[:_NODE_ID_BYTES], "big"))
    uid = int.from_bytes(data[_NODE_ID_BYTES:], "big")
    # A client may forge an address. It must not lead to any other kind of queue, nor to a node that does not exist.
    if len(data) != _NODE_ID_BYTES + UID_BYTES or not uid & DIRECT_REPLY_UID_BIT or not node.has_group(group):
        return None
    return group, uid
