"""A client connection as flow control, deliveries and pending requests see it: who it is, and what it has in flight.

Those parts live in the `SessionContext`, on which `ClientSession` depends. They depend only on this base class.
"""

from abc import ABC, abstractmethod
from typing import Any, ClassVar, Protocol

from cluster.token_bucket import TokenBucket
from node.connection.lifecycle import ProtocolConnection
from node.errors import AmqpError, InternalError
from node.session.faults import CONNECTION
from node.session.flow_control.bulk_detector import BulkDetector
from node.session.interfaces import NETWORK, NodeInterface


class Flushable(Protocol):
    """A consumer with deliveries that are not written yet."""

    def flush(self) -> bool: ...


class Throttle:
    """The publish rate limit of one client.

    Attributes:
        buckets: of its user and its vhost, where they have a limit.
        count: messages that it has published since it last waited.
        resume_ms: it waits at least until then, because it outruns a copy.
    """

    __slots__ = ("buckets", "count", "resume_ms")

    def __init__(self) -> None:
        self.buckets: tuple[TokenBucket, ...] = ()
        self.count = self.resume_ms = 0

    def spend(self, count: int, now_ms: int) -> None:
        self.count += count
        for bucket in self.buckets:
            bucket.take(count, now_ms)

    def is_over(self, now_ms: int) -> bool:
        """Whether the client has published, and a bucket is in debt."""
        if now_ms < self.resume_ms:
            return True
        return self.count > 0 and not all(bucket.has_refilled(0, now_ms) for bucket in self.buckets)


class ClientConnection(ABC):
    """Identity and flow-control state of one connection.

    Args:
        conn: the shell's number for the socket.
        peer: address of the client, for the log.
        budget_bytes: how many more bytes of deliveries may be built for the client in this turn.

    Attributes:
        id: the id of this session in the groups. It owns the exclusive queues of the client.
        kind: set before the client has sent anything.
        ended: all further events of the client are ignored.
        has_crashed: a bug has ended it. All its bytes are released, and later charges do not count.
        is_ending: it has had to wait in `ClosePacer`, and is not `writable` any more.
        is_socket_full: the kernel may take no more output for it, so it is not `writable`.
        is_withheld: its output waits in `WithheldOutput`, and until then it is not `writable`.
        submitted_bytes: all bytes that the client has ever submitted.
        pending_bytes: those of them that the groups have not applied yet.
        expanded_bytes: those of them that are reserved for input that grows; see `Expansions`.
        transaction_bytes: bytes in its open transactions.
        partial_bytes: bytes reserved in `InputBudget` for a message that it has begun to send.
        received_bytes: bytes that it has sent since the last check of `InputBudget`.
        unread_bytes: bytes that were sent to it, and that it has not read yet.
        pinned_bytes: the sent part of a write whose rest is unread. It is still in memory.
        read_ms: when it last read some of them.
        writable: it reads fast enough to be sent more.
        stalled: its consumers that wait for the socket, by id.
        holds: why its socket is not read, as bits of `Hold`. Only `ReadGate` changes them.
        held_input: bytes that it has sent, and that wait for its publish rate or the metadata lease.
        throttle: its publish rate limit; None: it has none.
        has_published: ever. Only then does an alarm keep its socket from being read.
        pause_count: number of open `ReadGate.pace` calls.
        slowed_until_ms: until when the API shows the state `flow`.
        bulk_detector: counts its publishes without confirms; None: the client has done something else since.
    """

    __slots__ = (
        "budget_bytes",
        "bulk_detector",
        "conn",
        "core",
        "ended",
        "expanded_bytes",
        "has_crashed",
        "has_published",
        "held_input",
        "holds",
        "id",
        "is_ending",
        "is_socket_full",
        "is_withheld",
        "kind",
        "node",
        "partial_bytes",
        "pause_count",
        "peer",
        "pending_bytes",
        "pinned_bytes",
        "read_ms",
        "received_bytes",
        "slowed_until_ms",
        "stalled",
        "submitted_bytes",
        "throttle",
        "transaction_bytes",
        "unread_bytes",
        "user",
        "vhost",
        "writable",
    )  # fmt: skip

    owner_kind: ClassVar = CONNECTION
    publishes_by_credit = False
    """After `notify_blocked`, the client soon has to stop publishing, even if its socket is read."""

    @property
    def protocol_label(self) -> str:
        """Its label `protocol` in RabbitMQ's metrics, fixed before it enters a vhost. "": it has none of its own."""
        return ""

    def __init__(
        self, node: NodeInterface, conn: int, peer: str, core: ProtocolConnection[Any], budget_bytes: int
    ) -> None:
        self.node = node
        self.conn = conn
        self.peer = peer
        self.kind = NETWORK
        self.core = core
        self.id = node.next_id()
        self.user = self.vhost = ""
        self.ended = self.is_ending = self.is_withheld = self.has_crashed = False
        self.submitted_bytes = self.pending_bytes = self.expanded_bytes = self.transaction_bytes = 0
        self.partial_bytes = self.received_bytes = 0
        self.unread_bytes = self.pinned_bytes = self.read_ms = 0
        self.budget_bytes = budget_bytes
        self.writable, self.is_socket_full = True, False
        self.stalled: dict[int, Flushable] = {}
        self.held_input = b""
        self.has_published = False
        self.throttle: Throttle | None = None
        self.holds = self.pause_count = self.slowed_until_ms = 0
        self.bulk_detector: BulkDetector | None = None

    @property
    def is_internal(self) -> bool:
        return self.kind is not NETWORK

    @abstractmethod
    def receive(self, data: bytes) -> None:
        """Handle bytes from the client. With b"", resume with the bytes that the core has buffered."""

    def notify_blocked(self, reason: str | None) -> bool:  # noqa: ARG002 - for overrides
        """Notify the client why it is blocked, or (None) that it is unblocked. False: it does not support that."""
        return False

    def note_effect(self, task: Any) -> None:  # noqa: B027 - only a session with an opening cares
        """One of its tasks is about to send a command to a group."""

    @abstractmethod
    def fail(self, error: AmqpError) -> None:
        """Close the connection with an error, and abandon all unfinished work."""

    @abstractmethod
    def crash(self, error: InternalError) -> None:
        """See `Owner`."""

    @property
    @abstractmethod
    def consumes(self) -> bool:
        """Whether the client takes messages from queues."""
