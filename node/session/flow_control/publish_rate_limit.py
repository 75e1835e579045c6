"""The publish rate limit: how many messages a second a user, or all clients of a vhost, may publish on this node.

A faster client is read more slowly, so TCP slows it down, and no message is refused. The node handles its bytes in
small chunks, and buffers the rest while a token bucket is in debt. If the input budget has no room for that, the
bytes are handled at once, and the client waits longer. Clients that do not publish notice nothing, and those without a
limit cost nothing.

A client that outruns the copy of a queue or a shard (copy_limits.py) is slowed in the same way.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from cluster.cluster_time import TICK_MS
from cluster.token_bucket import TokenBucket
from node.broker.metadata.accounts.limits import publish_rate_per_s
from node.broker.metadata.records import Scope
from node.limits import NEVER_MS
from node.session.clients.connection import ClientConnection, Throttle
from node.session.clients.timers import Timers
from node.session.flow_control.consumer_lag import FLOW_STATE_MS
from node.session.flow_control.copy_limits import CopyLimits
from node.session.flow_control.input_budget import InputBudget
from node.session.flow_control.read_gate import Hold, ReadGate
from node.session.interfaces import HTTP_API, NodeInterface
from node.session.publishing.bundle import Bundle

BURST_MS: Final = 1_000
"""A bucket holds the tokens of this time, and at least one, so that a client which keeps a slow rate never waits."""
CHUNK_BYTES: Final = 8 << 10
"""So much is handled at a time: some 200 of the smallest messages."""
POLL_MS: Final = TICK_MS


class Throttles:
    """The token buckets of users and vhosts, and the clients that wait for them."""

    __slots__ = (
        "_buckets", "_gate", "_input_budget", "_node", "_sessions", "_timers", "_waiting", "copies", "timer_due_ms",
    )  # fmt: skip

    def __init__(
        self,
        node: NodeInterface,
        sessions: Mapping[int, ClientConnection],
        gate: ReadGate,
        timers: Timers,
        input_budget: InputBudget,
    ) -> None:
        self._node = node
        self._sessions = sessions
        self._gate = gate
        self._timers = timers
        self._buckets: dict[tuple[Scope, str], TokenBucket] = {}
        self._waiting: dict[int, ClientConnection] = {}  # in the order of their turns
        self._input_budget = input_budget
        self.copies = CopyLimits()
        self.timer_due_ms = NEVER_MS

    def apply_limits(self, session: ClientConnection) -> None:
        """Apply the current limits to a client that has entered its vhost. The HTTP API is exempt."""
        if session.kind is HTTP_API:
            return
        owners = ((Scope.USER, session.user), (Scope.VHOST, session.vhost))
        buckets = tuple([bucket for owner in owners if (bucket := self._bucket(*owner)) is not None])
        if buckets and session.throttle is None:
            session.throttle = Throttle()
        if session.throttle is not None:
            session.throttle.buckets = buckets

    def changed(self, scope: Scope, name: str) -> None:
        """The limits of a user or a vhost have changed, or it is gone."""
        self._buckets.pop((scope, name), None)
        for session in self._sessions.values():
            if session.vhost and name == (session.user if scope is Scope.USER else session.vhost):
                self.apply_limits(session)

    def receive(self, session: ClientConnection, throttle: Throttle, data: bytes) -> None:
        """Handle bytes of a client that has a throttle, as far as its rate allows. The rest is held."""
        for at in range(0, len(data), CHUNK_BYTES):
            if session.conn in self._waiting and self._input_budget.hold(session, memoryview(data)[at:]):
                break
            session.receive(data[at : at + CHUNK_BYTES])
            self.check(session, throttle)
        if not (throttle.buckets or session.conn in self._waiting or self.copies.active):
            session.throttle = None

    def pace(self, session: ClientConnection, bundles: Iterable[Bundle]) -> None:
        """Count what a client submits while there are limits of `copies`."""
        now_ms = self._node.now_ms()
        wait_ms = max([self.copies.take(each.plan, each.packed_bytes, now_ms) for each in bundles], default=0)
        if wait_ms and session.kind is not HTTP_API:
            throttle = session.throttle = session.throttle or Throttle()
            throttle.resume_ms = max(throttle.resume_ms, now_ms + wait_ms)
            session.slowed_until_ms = throttle.resume_ms + FLOW_STATE_MS
            self.check(session, throttle)

    def check(self, session: ClientConnection, throttle: Throttle) -> None:
        """Let a client wait if it has published too fast."""
        if session.conn not in self._waiting and not session.ended and throttle.is_over(self._node.now_ms()):
            self._waiting[session.conn] = session
            self._gate.hold(session, Hold.PUBLISH_RATE)
            self._timers.after(POLL_MS, self)

    def on_timer(self, now_ms: int) -> None:
        """Resume waiting clients in order, as far as the buckets cover what they will probably publish."""
        expected: dict[TokenBucket, int] = {}
        for conn, session in list(self._waiting.items()):
            throttle = session.throttle
            assert throttle is not None, "a client keeps its throttle while it waits"
            if now_ms < throttle.resume_ms and self.copies.active:
                continue
            throttle.resume_ms = 0
            if all(bucket.has_refilled(expected.get(bucket, 0), now_ms) for bucket in throttle.buckets):
                for bucket in throttle.buckets:
                    expected[bucket] = expected.get(bucket, 0) + throttle.count
                del self._waiting[conn]
                throttle.count = 0
                self._gate.release(session, Hold.PUBLISH_RATE)
        if self._waiting:
            self._timers.after(POLL_MS, self)

    def remove(self, session: ClientConnection) -> None:
        """Remove a connection that has ended. What still comes from it is handled at once."""
        self._waiting.pop(session.conn, None)
        if session.throttle is not None:
            session.throttle.buckets = ()

    def _bucket(self, scope: Scope, name: str) -> TokenBucket | None:
        per_s = publish_rate_per_s(self._node.metadata.limits.of(scope, name))
        if per_s <= 0:
            return None
        if (scope, name) not in self._buckets:
            self._buckets[scope, name] = TokenBucket(per_s, max(BURST_MS, -(-1000 // per_s)))
        return self._buckets[scope, name]
