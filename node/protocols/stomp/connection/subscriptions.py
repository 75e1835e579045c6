"""The messages that a client holds, by subscription.

Each subscription numbers its messages by itself, so a cumulative ACK cannot reach those of another. The prefix of its
message ids is new even if the client uses the id of a subscription again.

A message id is TAG@@SESSION-K@@N, where K counts the subscriptions of a connection, and N the messages of one.
"""

from dataclasses import dataclass, field
from enum import Enum

from node.errors import PreconditionFailed
from node.message.channel_events import Deliveries
from node.protocols.stomp.wire.acks import ID_SEPARATOR
from node.protocols.stomp.wire.errors import quoted
from node.protocols.stomp.wire.messages import Template, template_of
from node.protocols.unacked import UnackedWindow


class AckMode(Enum):
    AUTO = b"auto"
    CUMULATIVE = b"client"
    INDIVIDUAL = b"client-individual"


@dataclass(slots=True)
class Subscription:
    """`id` is None if the client has named it by its destination alone."""

    id: bytes | None
    mode: AckMode
    template: Template
    unacked: UnackedWindow = field(default_factory=UnackedWindow)
    has_ended: bool = False


class Subscriptions:
    """One that has ended stays in `by_prefix` until its messages are settled. `new_gaps` are those of all."""

    __slots__ = ("_opened_count", "_session_id", "_version", "by_prefix", "new_gaps")

    def __init__(self, session_id: str, version: str) -> None:
        self._session_id = session_id.encode()
        self._version = version
        self._opened_count = self.new_gaps = 0
        self.by_prefix: dict[bytes, Subscription] = {}

    def open(self, tag: str, subscription_id: bytes | None, mode: AckMode) -> bytes:
        """Returns its prefix."""
        self._opened_count += 1
        unique = b"%b-%d" % (self._session_id, self._opened_count)
        prefix = ID_SEPARATOR.join((tag.encode(), unique, b""))
        template = template_of(self._version, subscription_id, prefix, needs_ack=mode is not AckMode.AUTO)
        self.by_prefix[prefix] = Subscription(subscription_id, mode, template)
        return prefix

    def end(self, prefix: bytes) -> None:
        self.by_prefix[prefix].has_ended = True
        self._drop_if_settled(prefix)

    def holds(self, prefix: bytes, number: int) -> bool:
        return prefix in self.by_prefix and number in self.by_prefix[prefix].unacked

    def take(self, prefix: bytes, first: int, last: int, taken: Deliveries) -> None:
        """Add to `taken` what the acks of these numbers settle. Raises 406 at the first that awaits none."""
        if not self.holds(prefix, first):
            raise unknown_ack_error(prefix, first)
        subscription = self.by_prefix[prefix]
        if subscription.mode is AckMode.CUMULATIVE:
            first = subscription.unacked.oldest_tag
        deliveries, unknown = subscription.unacked.take(first, last)
        taken += deliveries
        if subscription.unacked.new_gaps:
            self.new_gaps += subscription.unacked.take_new_gaps()
        self._drop_if_settled(prefix)
        if unknown is not None:
            raise unknown_ack_error(prefix, unknown)

    def _drop_if_settled(self, prefix: bytes) -> None:
        subscription = self.by_prefix[prefix]
        if subscription.has_ended and not subscription.unacked.count:
            del self.by_prefix[prefix]


def unknown_ack_error(prefix: bytes, number: int) -> PreconditionFailed:
    return PreconditionFailed(
        f"message '{quoted(prefix)}{number}' awaits no ack: it has had one, needs none, or came on another connection"
    )
