"""Stamps the deliveries of messages that have an x-dedup-id; see node/message/identity.py.

A stamp names a message in one queue. So each redelivery has the same one, and a consumer that passes a message on, dies
and passes it on again has made a resend. A replay and each read of a stream repeat it on purpose, and get new ones.
"""

from collections.abc import Iterable
from hashlib import blake2s

from node.broker.attempts import REPLAYED
from node.broker.effects import Slice
from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.message.identity import PLACE_BYTES
from node.session.channels.holder import Holder
from node.session.clients.client import ClientSession


def places_of(session: ClientSession, holder: Holder, slices: Iterable[Slice]) -> list[int]:
    """A number for each message, which no other message has in any cluster. Empty: they get no stamps."""
    queue = session.node.metadata.topology.queue(session.vhost, holder.queue)
    if holder.options.link and queue is not None and PURPOSE_ARGUMENT in queue.arguments:
        return []  # a federated exchange carries the publish itself on, perhaps by several paths
    is_stream = queue is None or queue.type == "stream"
    places: list[int] = []
    for piece in slices:
        if is_stream or (piece.redelivery and piece.redelivery.attempts & REPLAYED):
            seed = session.node.random_bytes(PLACE_BYTES)
        else:
            cluster_id = session.context.options.cluster_id.encode(errors="replace")
            name = b"%b %d %d %d %d" % (
                cluster_id,
                holder.group,
                holder.uid,
                piece.index,
                piece.command_offset,
            )
            seed = blake2s(name, digest_size=PLACE_BYTES).digest()
        first = int.from_bytes(seed) + piece.first_record
        places += range(first, first + piece.count)
    return places
