"""The effects of the metadata group: replies to sessions, and changes on which every node must act.

Only the node that submitted a command gets its `Reply` and its `RowsChanged`. The value of a reply is a result
below, None, or an AmqpError that is returned instead of raised. Every node gets the other effects, in log order.
"""

from enum import Enum
from typing import NamedTuple

from node.broker.metadata.policies.policy import Policy
from node.broker.metadata.records import ExchangeRecord, QueueRecord, Scope
from node.broker.metadata.rows import RowChange


class QueueDeclared(NamedTuple):
    record: QueueRecord
    created: bool


class ExchangeDeclared(NamedTuple):
    record: ExchangeRecord
    created: bool


class PolicyChanged(NamedTuple):
    """Reply to set_policy and clear_policy.

    `policies` are the old and the new one. Only queues that one of them matches can have other effective arguments.
    """

    created: bool
    policies: tuple[Policy, ...]


class QueueEndReason(Enum):
    DELETED = "deleted"  # by delete_queue; the shard has deleted the queue before
    SESSION_CLOSED = "session closed"  # the queue was exclusive, and its session has ended
    ORIGIN_GONE = "origin gone"  # the queue was exclusive, and the node of its session has ended
    VHOST_DELETED = "vhost deleted"
    REPLACED = "replaced"  # a new persistent session has taken its name


class QueueDeleted(NamedTuple):
    """A queue is gone from the topology, with its bindings.

    Unless the reason is DELETED, the group of the queue must drop it too. For an exclusive queue its owner's node does
    that, for any other queue the leader of the shard. The group then cancels the consumers of the queue.
    """

    record: QueueRecord
    reason: QueueEndReason


class VhostDeleted(NamedTuple):
    """A vhost is gone. Its connections must be closed. A QueueDeleted for each of its queues comes before."""

    name: str


class LimitsChanged(NamedTuple):
    """A user or a vhost has new limits: count the connections that are open already."""

    scope: Scope
    name: str


class UserChanged(NamedTuple):
    """The password, tags or permissions of a user have changed, or the user is gone."""

    name: str
    deleted: bool


class RowsChanged(NamedTuple):
    """What a command has changed, while something is bound to the event exchange. It comes before the reply.

    Args:
        request_id: of the command; 0: it has none.
        time_ms: of its log entry.
        is_everywhere: a node's origin has ended and caused the changes, so every node gets this effect.
    """

    rows: list[RowChange]
    request_id: int
    time_ms: int
    is_everywhere: bool = False
