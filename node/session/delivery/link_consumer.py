"""The consumer of a link, on the node of its client; see node/broker/queues/handlers/link_consumers.py."""

from typing import override

from node.broker.effects import Slice
from node.broker.exchanges.federation_upstream import ORIGIN_HEADER, origin_hash
from node.broker.queues import commands
from node.broker.queues.commands.links import FIRST_DELIVERY_ID_MAX, Sequences
from node.message import codec
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.send_limits import UNLIMITED

ID_GAP = 1 << 24
"""Far more ids than a group can have assigned to a consumer with a prefetch without its node seeing them."""


class ForeignLinkConsumer(ClientConsumer):
    """Of a federated exchange of RabbitMQ. See node/broker/exchanges/federation_upstream.py for what it is told."""

    __slots__ = ()
    needs_each_slice = True


def with_origin_header(
    data: bytes, offset: int, piece: Slice, cluster_id: str, header_bytes_max: int
) -> bytes:
    name, value = ORIGIN_HEADER.encode(), origin_hash(cluster_id)
    return codec.with_header(data, offset, piece.count, name, value, header_bytes_max=header_bytes_max)


class LinkConsumer(ClientConsumer):
    """`sequences` are set from the group's reply. Until then it has no deliveries."""

    __slots__ = ("sequences",)
    needs_each_slice = True

    sequences: Sequences

    def sequence_of(self, piece: Slice) -> int:
        return next(sequence for first_id, sequence in reversed(self.sequences) if first_id <= piece.first_id)

    def is_inherited(self, piece: Slice) -> bool:
        return piece.first_id < self.sequences[-1][0]

    @property
    @override
    def has_inherited_unsent(self) -> bool:
        return self.read_ahead.next_id < self.sequences[-1][0]

    def continuation(self) -> tuple[int, int] | None:
        """The sequence and first id for its successor on the same channel, so that a destination remembers only one."""
        own_id, sequence = self.sequences[-1]
        first_id = max(own_id, self.read_ahead.next_id) + ID_GAP
        return (sequence, first_id) if self.limits.prefetch and first_id <= FIRST_DELIVERY_ID_MAX else None

    def _rewind(self, kept: int) -> commands.Parts:
        """An earlier consumer may have sent the inherited messages, so the group does not take them back."""
        inherited = sum(
            [piece.count for piece in self.read_ahead.peek(UNLIMITED) if self.is_inherited(piece)]
        )
        return super()._rewind(max(kept, inherited))

    def _set_depth(self, count: int) -> None:
        """It reads nothing ahead: its prefetch bounds what stays reserved for it."""
