"""Back-pressure: slows down publishers whose messages the groups have not applied yet.

The bytes that wait are bounded for each connection and for the node. The node stops reading a connection that is over
its bound. TCP then slows down this client and nobody else. While all connections together are over the node's budget,
the node stops reading each one that goes on publishing beyond its share. It reads on when only half of the budget
waits, so that a socket is not switched for every run.

While any node has a disk or memory alarm (a shortage), this one blocks each client that publishes: it notifies
the client, and does not read it until the alarm clears. Consumers that do not publish notice nothing. A vhost at its
storage quota blocks its own publishers in the same way.

A client shows that it publishes only by a message, so what the node has read by then passes. Clients that connect anew
for each message would never be blocked. So those that have connected during a block share a bounded allowance, and
beyond it their messages are refused. A small message can take far more memory than it has bytes. So while some node has
no room left, each counts as what it can take.

A client that publishes by credit gets no more of it. If it also consumes, it is read on while it uses up the rest,
because its acks may end the block. That takes from the first half of the same allowance.

A client of the HTTP API publishes one message, so to block it would only keep its answer back. During an alarm its
message takes from the allowance too.

A message for a queue that holds up its publishers may wait for ever. So its client is blocked after a few more, and
what waits with it is added to the node's budget: otherwise a few such clients would leave nothing for the others.
"""

from collections.abc import Callable, Collection, Container, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from node.errors import ResourceError
from node.session.clients.connection import ClientConnection
from node.session.flow_control.budget import Budget
from node.session.flow_control.read_gate import Hold, ReadGate
from node.session.interfaces import HTTP_API

NEWCOMER_BYTES_MAX: Final = 32 << 20
"""What the clients that connect during one block may publish together: an eighth of the disk's default reserve."""
MESSAGE_COST_BYTES: Final = 2 << 10
"""About the most that a message takes in a node: as a retained one, or in queues that need no admission."""
HELD_UP_BYTES_MAX: Final = 64 << 10
"""A client that is held up is read on until so much waits, so that its other channels and its acks go on."""
HELD_UP_MS: Final = 1_000
"""A message that still waits is routed again within this time."""
HELD_UP_REASON: Final = "a queue that it publishes to has too many messages waiting"


class _HeldUp(NamedTuple):
    """A client with `size_bytes` pending, whose message has met the hold of a queue."""

    uid: int
    size_bytes: int
    until_ms: int


@dataclass(slots=True)
class _PublishBlock:
    """An alarm, or a vhost at its quota. The connections after `last_conn` are late."""

    reason: str
    last_conn: int
    newcomer_bytes: int = 0


class BackPressure:
    """Counts the bytes that clients have submitted and that are not applied yet, and pauses their sockets.

    Args:
        connected: the connections whose sockets are open. Later ones have higher numbers.

    Attributes:
        submitted: the node's budget, and who holds it. A client is recorded only while more than half of it is taken,
            so that this costs nothing as long as the groups keep up. `pending_bytes` has all bytes.
        blocks: the alarm and the full vhosts. Without any, `charge` of no bytes only counts for the publish rate.
        held_up: the clients that wait for a queue which holds up its publishers.
        on_room: if it is set, it is called whenever the budget has more room.
    """

    __slots__ = (
        "_connected",
        "_connection_bytes_max",
        "_gate",
        "_held_up_bytes",
        "_is_full",
        "_message_cost_bytes",
        "_node_bytes_max",
        "blocks",
        "full_vhosts",
        "held_up",
        "on_room",
        "pending_bytes",
        "shortage",
        "submitted",
    )  # fmt: skip

    def __init__(
        self, connection_bytes_max: int, node_bytes_max: int, connected: Collection[int], gate: ReadGate
    ) -> None:
        self._connection_bytes_max = connection_bytes_max
        self.submitted: Budget[object] = Budget(node_bytes_max, connected)
        self._node_bytes_max = node_bytes_max
        self.held_up: dict[ClientConnection, _HeldUp] = {}
        self._held_up_bytes = 0
        self._connected = connected
        self._gate = gate
        self.on_room: Callable[[], None] | None = None
        self._is_full = False
        self._message_cost_bytes = 0  # for the allowance, beside its size
        self.shortage: str | None = None
        self.full_vhosts: Mapping[str, int] = {}  # storage quotas of the vhosts that have reached them
        self.blocks: dict[str | None, _PublishBlock] = {}  # by vhost; None: the alarm
        self.pending_bytes = 0
        gate.keep_while(Hold.PENDING_BYTES, lambda each: 2 * each.pending_bytes >= self._connection_bytes_max)
        gate.keep_while(Hold.ALARM, self._is_blocked_publisher)
        gate.on_still_held.append(self._notify_if_blocked)

    def charge(self, session: ClientConnection, size_bytes: int, *, published: int = 0) -> bool:
        """Count bytes as they arrive. If they are `published` messages, alarms, quotas and the publish rate apply.

        False: the messages are refused, nothing is charged, and the session has ended.
        """
        if session.has_crashed:
            return False
        block = self._block_of(session) if published and self.blocks else None
        is_spared = session.kind is HTTP_API
        if block is not None and session.publishes_by_credit:
            is_spared = 2 * (block.newcomer_bytes + size_bytes) <= NEWCOMER_BYTES_MAX and session.consumes
        if block is not None and (is_spared or session.conn > block.last_conn):
            if size_bytes and block.newcomer_bytes >= NEWCOMER_BYTES_MAX:
                session.fail(
                    ResourceError(f"{block.reason}: new connections may publish nothing until that ends")
                )
                return False
            block.newcomer_bytes += size_bytes and size_bytes + published * self._message_cost_bytes
        if published:
            session.has_published = True
            if session.throttle is not None:
                session.throttle.spend(published, session.node.now_ms())
        session.submitted_bytes += size_bytes
        session.pending_bytes += size_bytes
        self.pending_bytes += size_bytes
        if 2 * self.pending_bytes > self.submitted.bytes_max:
            self._check_share(session)
        if block is not None:
            self._gate.notify_blocked(session, block.reason)
            if not is_spared:
                self._gate.hold(session, Hold.ALARM)
        if session.pending_bytes > self._connection_bytes_max:
            self._gate.hold(session, Hold.PENDING_BYTES)
        return True

    def _check_share(self, session: ClientConnection) -> None:
        submitted = self.submitted
        submitted.set(session, session, session.pending_bytes)
        self._is_full = self._is_full or self.pending_bytes > submitted.bytes_max
        self.stop_if_over_share(session, session.pending_bytes)
        if session in self.held_up:
            self._block_held_up(session)

    def hold_up(self, session: ClientConnection, uid: int) -> None:
        """Call this whenever a message of the client meets the hold of a queue."""
        before = self.held_up.get(session)
        self.held_up[session] = _HeldUp(uid, session.pending_bytes, session.node.now_ms() + HELD_UP_MS)
        self._held_up_bytes += session.pending_bytes - (before.size_bytes if before else 0)
        self._block_held_up(session)
        self._follow_budget()

    def _block_held_up(self, session: ClientConnection) -> None:
        if session.pending_bytes > HELD_UP_BYTES_MAX and not session.ended:
            self._gate.notify_blocked(session, HELD_UP_REASON)
            self._gate.hold(session, Hold.HELD_QUEUE)

    def end_holds(self, held: Container[int], now_ms: int) -> bool:
        """Read the clients again that no longer wait for one of these queues. Returns whether there were any."""
        free = [
            each for each, wait in self.held_up.items() if wait.uid not in held or wait.until_ms <= now_ms
        ]
        for session in free:
            self._held_up_bytes -= self.held_up.pop(session).size_bytes
            self._gate.release(session, Hold.HELD_QUEUE)
        if free:
            self._follow_budget()
        return bool(free)

    def is_over_share(self, session: ClientConnection, size_bytes: int) -> bool:
        return self._is_full and not self.submitted.is_small(session, size_bytes)

    def stop_if_over_share(self, session: ClientConnection, size_bytes: int) -> None:
        """While the budget is full, stop a client that holds too much with `size_bytes`, or is about to."""
        if self.is_over_share(session, size_bytes):
            self._gate.hold(session, Hold.NODE_SHARE)

    def has_room(self, size_bytes: int) -> bool:
        """Whether the node's budget can take so much more. Up to half of it, it takes any size."""
        bytes_max = self.submitted.bytes_max
        return 2 * self.pending_bytes <= bytes_max or (
            not self._is_full and self.pending_bytes + size_bytes <= bytes_max
        )

    def reserve(self, session: ClientConnection, size_bytes: int) -> None:
        """Count bytes that are about to be made, and that there is room for. `release` them like any others."""
        session.pending_bytes += size_bytes
        self.pending_bytes += size_bytes
        if 2 * self.pending_bytes > self.submitted.bytes_max:
            self.submitted.set(session, session, session.pending_bytes)

    def release(self, session: ClientConnection, size_bytes: int) -> None:
        """Release bytes of a client that are applied or abandoned."""
        if session.has_crashed:
            return
        session.pending_bytes -= size_bytes
        self.pending_bytes -= size_bytes
        if session in self.submitted.holders:
            self.submitted.set(session, session, session.pending_bytes)
        if self._is_full and 2 * self.pending_bytes <= self.submitted.bytes_max:
            self._resume_all()
        elif session.holds and 2 * session.pending_bytes < self._connection_bytes_max:
            self._gate.release(session, Hold.PENDING_BYTES)
        if self.on_room is not None:
            self.on_room()

    def resize(self, node_bytes_max: int) -> None:
        self._node_bytes_max = node_bytes_max
        self._follow_budget()

    def _follow_budget(self) -> None:
        """What is held up counts twice, because clients go on only when half of the budget is free."""
        self.submitted.bytes_max = self._node_bytes_max + 2 * self._held_up_bytes
        if self._is_full and 2 * self.pending_bytes <= self.submitted.bytes_max:
            self._resume_all()
        if self.on_room is not None:
            self.on_room()

    def follow_rooms(self, free_bytes_by_node: Collection[int]) -> None:
        """Each node has an allowance, and any node may have to keep the messages of all."""
        is_exhausted = min(free_bytes_by_node) <= 0
        self._message_cost_bytes = MESSAGE_COST_BYTES * len(free_bytes_by_node) * is_exhausted

    def _resume_all(self) -> None:
        self._is_full = False
        self._gate.release_all(Hold.NODE_SHARE)

    def set_shortage(self, reason: str | None) -> None:
        """Set the reason of a disk or memory alarm. None: there is no alarm."""
        if reason == self.shortage:
            return
        self.shortage = reason
        self._update_blocks()

    def set_full_vhosts(self, vhosts: Mapping[str, int]) -> None:
        """Set the vhosts that are at their storage quota, with their quotas in bytes."""
        if vhosts != self.full_vhosts:
            self.full_vhosts = vhosts
            self._update_blocks()

    def _update_blocks(self) -> None:
        """Begin and end blocks, and unblock the clients that no longer have a reason to be blocked."""
        reasons: dict[str | None, str] = {
            vhost: f"the virtual host stores the {limit} bytes that it may"
            for vhost, limit in self.full_vhosts.items()
        }
        if self.shortage is not None:
            reasons[None] = self.shortage
        before, self.blocks = self.blocks, {}
        for key, reason in reasons.items():
            block = self.blocks[key] = before.get(key) or _PublishBlock(
                reason, max(self._connected, default=0)
            )
            block.reason = reason
        for session in list(self._gate.notified.values()):
            if not (self.has_alarm(session) or session.holds & Hold.HELD_QUEUE):
                self._gate.notify_unblocked(session)
        self._gate.release_all(Hold.ALARM)

    def _notify_if_blocked(self, session: ClientConnection) -> None:
        """A publisher that was paused already is not read, so no message of its own brings it to `charge`."""
        if session.holds & Hold.ALARM and (block := self._block_of(session)) is not None:
            self._gate.notify_blocked(session, block.reason)

    def _is_blocked_publisher(self, session: ClientConnection) -> bool:
        return (session.has_published or session.core.has_backlog) and self.has_alarm(session)

    def block_reason(self, vhost: str) -> str | None:
        """Why the publishers of a vhost are blocked, if they are."""
        block = self.blocks.get(None) or self.blocks.get(vhost)
        return None if block is None else block.reason

    def has_alarm(self, session: ClientConnection) -> bool:
        """Whether this client must wait before it publishes more."""
        return bool(self.blocks) and session.kind is not HTTP_API and self._block_of(session) is not None

    def _block_of(self, session: ClientConnection) -> _PublishBlock | None:
        return self.blocks.get(None) or (None if session.kind is HTTP_API else self.blocks.get(session.vhost))
