"""One client connection, whatever protocol the client speaks.

The frontend knows clients only as `ClientSession`. A protocol needs a `ProtocolConnection` and a subclass: of
`SessionWithChannels` if its clients work with queues by name.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterable
from typing import Any, Final, Literal, NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.connection.lifecycle import ENDING_STATES, LOGGING_IN, Chunks, ProtocolConnection
from node.errors import AccessRefused, AmqpError, InternalError
from node.limits import NEVER_MS, REQUEUE_TIMEOUT_MS
from node.message.field_types import Table, shown
from node.session.access.readers import TOKEN_RENEWAL_GRACE_MS, ReadPermission
from node.session.access.remote_grant import RemoteGrant
from node.session.access.token_scopes import Grant, Identity
from node.session.clients.connection import ClientConnection
from node.session.clients.opening import Opening, Step
from node.session.clients.timers import Timer
from node.session.context import SessionContext
from node.session.delivery.consumer import ClientConsumer
from node.session.flow_control.output_budget import UNREAD_BYTES_MAX
from node.session.flow_control.read_gate import Hold
from node.session.interfaces import NO_SOCKET, LoginRefused, RequestRefused
from node.session.monitoring.counters import Churn
from node.session.pending_requests import Task, Waiter

Row = dict[str, Any]
"""The stats of one entity as JSON values, under the field names of RabbitMQ's management API."""
RowKind = Literal["connections", "channels", "consumers"]
LOGIN_EXPIRED_TEXT: Final = "the token has expired"


class Handshake(NamedTuple):
    """What the client has said or agreed to. `protocol` is an Erlang term, such as `{0,9,1}`."""

    protocol: str
    mechanism: str
    client_properties: Table
    timeout_s: int
    frame_max: int = 0
    channel_max: int = 0


class ClientSession(ClientConnection):
    """The broker's side of one connection.

    Args:
        is_loopback: the client is on this host.
        certified_user: see `Frontend.connect`.

    Attributes:
        local: the node's end of its socket.
        grant: what its token or a server allows; None: the metadata has its permissions.
        login_tags: see `Identity`.
        client_id: what `{client_id}` stands for in topic permissions; None: the protocol has no such id.
        traffic: the message counters of its vhost.
        connected_ms: when its socket was accepted.
        has_hung_up: the client sends no more, and the session stays only while it `has_input`.
        awaits_reader: the client has stalled, and must yet learn why it is closed; see `Close`.
        held_bytes: the part of `unread_bytes` that the core holds back until the client asks for it.
        has_metadata_state: the client has declared an exclusive queue, or counts for a connection limit.
        placed_queues: how many queues it has had a shard chosen for.
        opening: until it has used a queue, on a node of several processes.
        waiting_login: runs a script of login.py, which waits.
    """

    __slots__ = (
        "_token_timer",
        "_unread_reply_bytes",
        "awaits_reader",
        "certified_user",
        "client_id",
        "connected_ms",
        "context",
        "grant",
        "has_hung_up",
        "has_metadata_state",
        "held_bytes",
        "is_loopback",
        "local",
        "login_tags",
        "opening",
        "placed_queues",
        "plans",
        "requests",
        "timer_due_ms",
        "traffic",
        "waiting_login",
    )  # fmt: skip

    keeps_original = False
    """The protocol itself writes `AMQP10_ORIGINAL_HEADER`, or the client is a link that carries it between Warrens."""
    renews_tokens = False
    """Its clients can send a new token, also after the old one has expired."""
    writes_to_queues = False
    """Its protocol knows no exchanges: a message needs the permission to write to the queue that its key names."""

    def __init__(
        self,
        context: SessionContext,
        conn: int,
        *,
        peer: str,
        is_loopback: bool,
        core: ProtocolConnection[Any],
        certified_user: str | None = None,
    ) -> None:
        super().__init__(context.node, conn, peer, core, context.options.output_bytes_max)
        self.context = context
        self.requests = context.requests
        self.local = NO_SOCKET
        self.is_loopback = is_loopback
        self.certified_user = certified_user
        self.grant: Grant | RemoteGrant | None = None
        self.login_tags: tuple[str, ...] = ()
        self.client_id: str | None = None
        self.plans = context.router.shared_plans("")
        self.traffic = context.counters.vhost("")
        self.connected_ms = context.node.now_ms()
        self.timer_due_ms = NEVER_MS
        self.has_hung_up = self.has_metadata_state = self.awaits_reader = False
        self.waiting_login: Waiter | None = None
        self.opening: Opening | None = None
        self.held_bytes = self.placed_queues = 0
        self._unread_reply_bytes = 0  # bytes of replies that were sent while its socket was full
        self._token_timer: Timer | None = None

    # What the subclass of a protocol does

    @abstractmethod
    def handle(self, received: Iterable[Any]) -> None:
        """Execute events of the core."""

    @property
    @abstractmethod
    def protocol(self) -> str:
        """As the HTTP API names it."""

    @property
    @abstractmethod
    def handshake(self) -> Handshake: ...

    @abstractmethod
    def close(self, error: AmqpError, timeout_ms: int) -> None:
        """Like `fail`, but the client learns of it only when the groups have released what it held, or after a timeout.

        Otherwise it could consume through another node first, and get later messages before those that return.
        """

    @abstractmethod
    def lose(self) -> None:
        """The socket is gone. Finish the requests that were received, send no replies, and free everything."""

    @abstractmethod
    def is_known_to(self, group: int) -> bool:
        """Whether the group holds something for this client."""

    @abstractmethod
    def read_permissions(self) -> Iterable[ReadPermission]:
        """Those of its subscriptions, unless each message is checked; see revocation.py."""

    @property
    def hears_of_cancels(self) -> bool:
        """Whether the client is told when the broker cancels one of its consumers."""
        return True

    def lock_out(self, error: AmqpError) -> None:
        """Close the connection, because its user may do nothing any more."""
        self.close(error, REQUEUE_TIMEOUT_MS)

    def close_for_expired_token(self) -> None:
        self.lock_out(AccessRefused(LOGIN_EXPIRED_TEXT))

    def connection_details(self) -> Row:
        """Stats for the API: what the protocol adds to the row of the connection."""
        return {}

    def channel_rows(self) -> Iterable[Row]:
        return ()

    @abstractmethod
    def consumers(self) -> Iterable[ClientConsumer]:
        """They may come and go between two items."""

    @abstractmethod
    def consumer_row(self, consumer: ClientConsumer) -> Row:
        """Stats for the API, of one of its consumers that has a writer."""

    def session_rows(self) -> Iterable[Row]:
        """Stats for the API: its sessions with their links, in a protocol that has such."""
        return ()

    def unmapped_fields(self, _headers: Table) -> list[bytes]:
        """What a client has set in a message that it has published, and no property or header of the record shows."""
        return []

    def answer_ping(self, _data: bytes) -> bytes:
        """See `Frontend.answer_ping`. Not every protocol has pings that want an answer."""
        return b""

    # What all protocols share

    def on_timer(self, now_ms: int) -> None:
        """Send a heartbeat that is due, and check the timeouts."""
        if self.core.is_client_late(now_ms) and self.context.timers.has_unread(self.conn):
            self.core.restart_timeout(now_ms)
        self.handle(self.core.tick(now_ms))
        self.set_timer()

    def set_timer(self) -> None:
        """Call this after each event that can make the core's next deadline earlier."""
        self.context.timers.at(self.core.due_ms, self, self)

    def note_effect(self, task: Task | None) -> None:
        if self.opening is not None:
            self.opening.note_effect(task)

    def once[T](self, task: Task, name: str, script: Step[T]) -> Step[T]:
        """A script that is not run again if the connection goes to another process; see `Opening.step`."""
        return script if self.opening is None else self.opening.step(task, name, script)

    @property
    def is_shadow(self) -> bool:
        """Whether another process stands for its client; see handovers.py."""
        return self.opening is not None and self.opening.is_shadow

    @property
    def churn(self) -> Churn:
        """Where its begin and its end are counted, and those of its channels."""
        return Churn(0) if self.is_shadow else self.context.counters.churn

    def log(self, reason: str) -> None:
        """Tell the operator why the client is refused or closed. Not every protocol can tell the client."""
        if self.is_shadow:
            return
        line = RequestRefused(self.conn, reason) if self.vhost else LoginRefused(self.conn, self.user, reason)
        self.context.outputs.append(line)

    def rows(self, kind: RowKind) -> Iterable[Row]:
        """Stats for the API: one row for the connection, or one for each of its channels or consumers."""
        if kind == "connections":
            return [self._connection_row() | self.connection_details()]
        if kind == "channels":
            return self.channel_rows()
        return (self.consumer_row(each) for each in self.consumers() if each.writer is not None)

    def _connection_row(self) -> Row:
        handshake = self.handshake
        name = handshake.client_properties.get("connection_name")
        # Bunny sends a null name. API clients that expect a string would reject the whole list.
        properties = {key: value for key, value in handshake.client_properties.items() if value is not None}
        return {
            "user": self.user,
            "vhost": self.vhost,
            "protocol": self.protocol,
            "auth_mechanism": handshake.mechanism,
            "state": "closing" if self.core.state in ENDING_STATES else self.context.gate.state_of(self),
            "channels": 0,
            "channel_max": handshake.channel_max,
            "frame_max": handshake.frame_max,
            "timeout": handshake.timeout_s,
            "connected_at": self.connected_ms,
            "client_properties": shown(properties),
            **({"user_provided_name": name} if isinstance(name, str) else {}),
        }

    @property
    def has_input(self) -> bool:
        """Whether bytes of the client wait for its login, its publish rate, the metadata lease or a later turn."""
        is_held = bool(self.held_input or self.core.has_backlog)
        return not self.ended and (is_held or (self.core.state is LOGGING_IN and self.core.partial_bytes > 0))

    def login_result(self, answer: Identity | str) -> None:
        """Resume the login, if the client is still there; see `Frontend.login_result`."""
        if self.waiting_login is not None:
            self.waiting_login.answered(answer)

    def crash(self, error: InternalError) -> None:
        """The script that has died releases nothing. If even the farewell fails, the connection ends without one."""
        self.release(self.pending_bytes)
        self.has_crashed = True
        try:
            self.fail(error)
        except Exception:
            self.core.lose()
            self.fail(error)
            raise

    def report_fault(self, error: InternalError) -> None:
        error.add_note(f"client {self.peer}, user '{self.user}', vhost '{self.vhost}'")
        self.context.faults.report(self.owner_kind, error)

    def close_in_metadata(self, request_id: int = 0) -> None:
        """Delete the exclusive queues of a client that `has_metadata_state` some, and count it no longer."""
        self.has_metadata_state = False
        self.node.submit(METADATA_GROUP, changes.close_session(request_id, self.id))

    def reset_plans(self) -> None:
        """Call this when the vhost, the user or the token has changed."""
        router, vhost, label = self.context.router, self.vhost, self.protocol_label
        if self.grant is None:
            self.plans = router.shared_plans(vhost, self.user, label)
        else:
            self.plans = router.token_plans(self.conn, vhost, label, self.grant.ends_s * 1000)

    def forget_permissions(self) -> None:
        """Drop what was cached because it was allowed: the answers of a `RemoteGrant` have expired."""
        self.plans.clear()

    def on_remote_grant_expired(self) -> None:
        self.forget_permissions()
        if any(self.read_permissions()):
            self.context.readers.schedule_recheck(self.conn)

    def watch_token(self) -> None:
        """Set the timer for the expiry of its token, if it has one. Call this again for a new token."""
        if isinstance(self.grant, Grant) and not self.ended:
            timer = self._token_timer = self._token_timer or Timer(self._on_token_expired)
            self.context.timers.drop(timer)
            self.context.timers.at(
                self.grant.ends_s * 1000 + self.renews_tokens * TOKEN_RENEWAL_GRACE_MS, timer, self
            )

    def _on_token_expired(self) -> None:
        """A client without subscriptions can do nothing but renew its token. If it can do that, it may stay."""
        if self.ended:
            return
        if not self.renews_tokens:
            self.close_for_expired_token()
        elif any(self.read_permissions()):
            self.log(f"deliveries end: the token of user '{self.user}' has expired, and was not renewed")
            self.close_for_expired_token()

    # Flow control

    def charge(self, size_bytes: int) -> None:
        """Count bytes that are no messages. An alarm blocks only a client that publishes: a consumer must go on."""
        self.context.pressure.charge(self, size_bytes)

    def release(self, size_bytes: int) -> None:
        self.context.pressure.release(self, size_bytes)

    def may_expand(self, size_bytes: int) -> bool:
        """For `ProtocolConnection.may_expand`. Call `Expansions.settle` after a read that has asked."""
        return self.context.expansions.admit(self, size_bytes)

    def touch(self) -> None:
        """Mark the connection dirty: it may have output."""
        self.context.dirty[self.conn] = self

    def charge_unread_replies(self, chunks: Chunks) -> None:
        """Charge output that goes to a client which is not `writable`.

        It consists of replies and returned messages. So the node stops reading a client that keeps sending requests
        and reads nothing. Only a full socket is a reason for that: held bytes wait for a request of the client, which
        must be read. Replies are no submitted bytes, because other publishers wait for those to drain.
        """
        if not self.ended and self.unread_bytes - self.held_bytes > UNREAD_BYTES_MAX:
            self._unread_reply_bytes += sum([len(chunk) for chunk in chunks])
            budget, bytes_max = self.context.output_budget.budget, self.context.options.connection_bytes_max
            if budget.size_bytes > budget.bytes_max:
                bytes_max = min(bytes_max, budget.connection_share_bytes)
            if self._unread_reply_bytes > bytes_max:
                self.context.gate.hold(self, Hold.UNREAD_REPLIES)

    def set_unread_output(self, size_bytes: int, pinned_bytes: int = 0) -> None:
        """Record how many bytes of output wait in the socket, and how many sent ones they keep in memory."""
        self.context.output_budget.set(self, size_bytes + self.held_bytes, self.node.now_ms(), pinned_bytes)
        is_stopped = self.is_socket_full or self.is_ending or self.is_withheld
        self.writable = self.unread_bytes <= UNREAD_BYTES_MAX and not is_stopped
        if self.writable and self.stalled:
            self.context.stalled[self.conn] = self
        if size_bytes <= UNREAD_BYTES_MAX and self._unread_reply_bytes:
            self._unread_reply_bytes = 0
            self.context.gate.release(self, Hold.UNREAD_REPLIES)

    def set_withheld(self, *, is_withheld: bool) -> None:
        """While its output waits (withheld_output.py), no socket would stop further deliveries."""
        self.is_withheld = is_withheld
        if not self.ended:
            self.set_unread_output(self.unread_bytes - self.held_bytes, self.pinned_bytes)

    def set_held_output(self, size_bytes: int) -> None:
        """Output that the core holds back takes memory like that which waits for the socket."""
        if size_bytes != self.held_bytes and not self.ended:
            socket_bytes, self.held_bytes = self.unread_bytes - self.held_bytes, size_bytes
            self.set_unread_output(socket_bytes, self.pinned_bytes)

    def end(self) -> None:
        """End the session: ignore further events, and free its share of all budgets."""
        if not self.ended and self.vhost:
            self.churn.connection_closed += 1
        self.ended = True
        if self.opening is not None and not (self.opening.is_waiting or self.opening.is_shadow):
            self.opening = None  # otherwise both objects keep each other in memory for a while
        self.context.closes.work += 1
        self.context.router.evict_plans(self.conn)
        self.stalled.clear()
        self.held_bytes = 0
        self.set_unread_output(0)
        self.context.gate.remove(self)
        self.context.expansions.remove(self)
        self.context.memory.remove(self)
        self.context.throttles.remove(self)
        self.context.input_budget.remove(self)
        self.context.output_budget.remove(self)
        self.context.metadata_sync.linger()
        self.context.readers.remove(self)
        if self._token_timer is not None:
            self.context.timers.drop(self._token_timer)
            self._token_timer = None
        if isinstance(self.grant, RemoteGrant):
            self.context.timers.drop(self.grant)
            self.grant.on_expiry = None
        self.requests.abandon_waits(self)
        login, self.waiting_login = self.waiting_login, None
        if login is not None:
            login.abandoned()


SessionFactory = Callable[..., ClientSession]
