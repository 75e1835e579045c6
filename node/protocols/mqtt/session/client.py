"""An MQTT client as the parts of its session see it. They depend on this base class, and `MqttSession` on them."""

from abc import abstractmethod
from collections.abc import Callable, Generator, Mapping
from typing import Any, Final

from node.broker.effects import Rejection, TakeoverRequested
from node.broker.topics.subscriptions import Subscription
from node.errors import AmqpError, InternalError, ResourceError
from node.protocols.mqtt.connection.connection import Connection
from node.protocols.mqtt.session.delivery.fan_out import Subscriber
from node.protocols.mqtt.session.refusal import Refusal, taken_over
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access.remote_checks import decided
from node.session.clients.client import ClientSession, Handshake
from node.session.clients.connection import Flushable
from node.session.clients.sequencer import Sequencer
from node.session.context import SessionContext
from node.session.flow_control import charges
from node.session.pending_requests import Script, Signal

PROTOCOLS: Final = {3: "MQTT 3-1", 4: "MQTT 3-1-1", 5: "MQTT 5-0"}
_ERLANG_VERSION_TEXTS: Final = {3: "{3,1,0}", 4: "{3,1,1}", 5: "{5,0}"}


class MqttClient(ClientSession):
    """Who the client is, where its session is stored, and how a part asks a group or ends the connection.

    Attributes:
        home: the shard that has the session, and the queue of a persistent one.
        uid: of the session there; 0: not opened yet, or closed.
        generation: of this connection; see `SessionOpened`.
        is_persistent: its messages go through a queue, and its QoS 2 state is in the home shard.
        subscriber, last_run: see `Sender`.
        has_will: the end of the connection makes the will due.
        lacks_id_permission: its user is external, and has no permission for its client id.
        read_count: how often bytes have come from the client.
        changed: for a script that waits for the end of the connection, of its session, of an alarm, or of the copies
            of retained messages. The first such script makes it.
    """

    __slots__ = (
        "changed", "expiry_s", "generation", "has_will", "home", "is_persistent", "is_websocket",
        "lacks_id_permission", "last_run", "mqtt", "read_count", "script", "service", "subscriber", "uid",
    )  # fmt: skip

    client_id: str
    script: Sequencer[Any]

    def __init__(
        self,
        context: SessionContext,
        conn: int,
        *,
        service: MqttService,
        is_websocket: bool = False,
        core: Connection | None = None,
        **client: Any,
    ) -> None:
        self.mqtt = core or Connection(service.options, context.node.now_ms())
        super().__init__(context, conn, core=self.mqtt, **client)
        self.service = service
        self.is_websocket = is_websocket
        self.client_id = ""
        self.home = self.uid = self.generation = self.expiry_s = self.read_count = self.last_run = 0
        self.is_persistent = self.has_will = self.lacks_id_permission = False
        self.subscriber: Subscriber | None = None
        self.changed: Signal | None = None

    @property
    def protocol(self) -> str:
        return "Web " * self.is_websocket + PROTOCOLS[self.mqtt.version]

    @property
    def handshake(self) -> Handshake:
        family = "Web MQTT" if self.is_websocket else "MQTT"
        return Handshake(
            f"{{'{family}',{_ERLANG_VERSION_TEXTS[self.mqtt.version]}}}",
            "EXTERNAL" if self.service.options.logs_in_by_certificate and self.certified_user else "PLAIN",
            {"client_id": self.client_id},
            self.mqtt.keep_alive_s,
        )

    @property
    @abstractmethod
    def filters(self) -> Mapping[str, Subscription]:
        """All of the session, the shared ones too."""

    @property
    @abstractmethod
    def queue_uid(self) -> int:
        """Of the queue in which the messages of a persistent session wait; 0: it has none."""

    @property
    @abstractmethod
    def backlog_counts(self) -> tuple[int, int]:
        """The messages that wait in this node's memory, and the deliveries that the client has not acknowledged."""

    @abstractmethod
    def flush(self) -> None:
        """Send what waits: the client may have credit again."""

    @abstractmethod
    def on_takeover_requested(self, asked: TakeoverRequested) -> None:
        """Another connection waits for its session; see takeover.py."""

    def decided[T](self, check: Callable[[], T]) -> Generator[None, Any, T]:
        """The result of a check of permissions. The running script waits if a server decides them."""
        return decided(self.script, self, check)

    def admit(self, charge: charges.Charge) -> Script:
        """Charge the running script for memory. A refusal ends the connection, so that the client tries again."""
        if refusal := (yield from self.context.memory.admit(self.script, charge)):
            raise Refusal(Reason.SERVER_BUSY, refusal)

    def is_still_owner(self, reply: object) -> bool:
        """Whether the connection goes on after this reply of the home shard. It leaves if another has its session."""
        if reply is Rejection.TAKEN_OVER:
            self.leave(taken_over())
            return False
        return not self.ended

    def fire_changed(self) -> None:
        if self.changed is not None:
            self.changed.fire()

    def notify_blocked(self, reason: str | None) -> bool:
        if reason is None:
            self.fire_changed()
        return self.changed is not None

    def stall(self, waiting: Flushable) -> None:
        """Flush again when the client has read its output, or in the next turn if only this one's budget is spent."""
        self.stalled[self.id] = waiting
        if self.writable and self.budget_bytes <= 0:
            self.context.stalled[self.conn] = self

    def log(self, reason: str) -> None:
        super().log(f"MQTT client {self.client_id[:100]!r}: {reason}" if self.vhost else reason)

    def leave(self, refusal: Refusal) -> None:
        """Close the connection. What the client has sent so far still takes effect."""
        if self.mqtt.closing or self.ended:
            return
        if refusal.should_log:
            self.log(refusal.text)
        if self.mqtt.is_open or refusal.is_temporary:
            self.mqtt.disconnect(refusal.reason, refusal.text)
        else:
            self.has_will = False
            self.mqtt.refuse(refusal.reason, refusal.public_text)
        self.touch()

    def refusal_for(self, error: AmqpError) -> Refusal:
        if isinstance(error, InternalError):
            self.report_fault(error)
            return Refusal(Reason.UNSPECIFIED_ERROR, error.text)
        if isinstance(error, ResourceError):
            return Refusal(Reason.QUOTA_EXCEEDED, error.text)
        return error if isinstance(error, Refusal) else Refusal(Reason.ADMINISTRATIVE_ACTION, error.text)
