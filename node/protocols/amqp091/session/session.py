"""The session of one AMQP connection: it translates what concerns the whole connection, and words its errors."""

from collections import deque
from collections.abc import Iterable
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any, assert_never, override

from node.connection.lifecycle import Login
from node.errors import AmqpError, CommandInvalid, ConnectionForced, NotAllowed
from node.limits import NAME_BYTES_MAX
from node.message.field_types import Table
from node.protocols.amqp091.connection.connection import Connection
from node.protocols.amqp091.connection.events import ChannelOpened, ControlEvent, NewSecret, Open
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.protocols.amqp091.connection.states import HandshakeState
from node.protocols.amqp091.session.channel import AmqpChannel
from node.protocols.amqp091.session.dispatch import start
from node.protocols.amqp091.wire.methods import (
    ChannelOpen,
    ConnectionBlocked,
    ConnectionOpen,
    ConnectionUnblocked,
    ConnectionUpdateSecret,
    ConnectionUpdateSecretOk,
    Method,
)
from node.protocols.amqp10.wire.unmapped import unmapped_fields
from node.session.access import login
from node.session.access.token_scopes import Grant
from node.session.channels.consume import set_shared_prefetch
from node.session.channels.session import SessionWithChannels
from node.session.clients.client import LOGIN_EXPIRED_TEXT, Handshake, Row
from node.session.context import SessionContext
from node.session.flow_control import charges
from node.session.pending_requests import Script, Task


class AmqpSession(SessionWithChannels[AmqpChannel, ControlEvent]):
    """The `ClientSession` of AMQP 0-9-1. `options` are passed to its `Connection`."""

    __slots__ = ("_options", "_starting_channels", "keeps_original")

    core: Connection
    renews_tokens = True
    protocol = "AMQP 0-9-1"

    def __init__(
        self, context: SessionContext, conn: int, *, options: AmqpOptions | None = None, **client: Any
    ) -> None:
        cluster_name = context.node.metadata.parameters.cluster_name()
        self._options = _with_cluster_identity(
            options or AmqpOptions(), cluster_name, context.options.cluster_id
        )
        core = Connection(self._options, context.node.now_ms(), client.get("certified_user"))
        super().__init__(context, conn, core=core, **client)
        self._starting_channels: deque[AmqpChannel] = deque()
        self.keeps_original = False  # until it shows itself to be a link

    def unmapped_fields(self, headers: Table) -> list[bytes]:
        """A link passes on the messages of AMQP 1.0 with their originals."""
        return unmapped_fields(headers) if self.keeps_original else []

    @property
    def handshake(self) -> Handshake:
        amqp = self.core
        return Handshake(
            "{0,9,1}",
            amqp.mechanism,
            amqp.client_properties,
            amqp.heartbeat_s,
            amqp.frame_max,
            amqp.channel_max,
        )

    def notify_blocked(self, reason: str | None) -> bool:
        """Send connection.blocked or connection.unblocked, if the client knows these methods."""
        if self.core.capabilities.get("connection.blocked") is not True:
            return False
        self.core.send(0, ConnectionUnblocked() if reason is None else ConnectionBlocked(reason=reason))
        self.touch()
        return True

    @property
    @override
    def hears_of_cancels(self) -> bool:
        return bool(self.core.capabilities.get("consumer_cancel_notify"))

    def close_for_expired_token(self) -> None:
        """RabbitMQ's code, after which clients connect again by themselves."""
        self.lock_out(ConnectionForced(LOGIN_EXPIRED_TEXT))

    def connection_details(self) -> Row:
        return {"channels": len(self.channels)}

    def channel_rows(self) -> Iterable[Row]:
        now_ms = self.node.now_ms()
        for channel in list(self.channels.values()):
            amqp, confirms = channel.wire, channel.wire.confirms
            channel.traffic.sample_if_due(now_ms)
            limit = channel.limit.prefetch if channel.limit is not None else 0
            held_since_ms = channel.held_since_ms if amqp.unacked.count else None
            yield {
                "number": amqp.number,
                "user": self.user,
                "vhost": self.vhost,
                "state": "closing" if channel.is_silenced else "running",
                "consumer_count": len(channel.consumers),
                "prefetch_count": channel.prefetch,
                "global_prefetch_count": limit,
                "messages_unacknowledged": amqp.unacked.count,
                **({} if held_since_ms is None else {"held_since_ms": held_since_ms}),
                "messages_unconfirmed": confirms.open_count if confirms is not None else 0,
                "messages_uncommitted": channel.transaction.message_count if channel.transaction else 0,
                "acks_uncommitted": channel.transaction.ack_count if channel.transaction else 0,
                "confirm": confirms is not None,
                "transactional": channel.transaction is not None,
                "traffic": channel.traffic.counted(now_ms),
            }

    def _control(self, event: ControlEvent) -> None:
        match event:
            case ChannelOpened():
                self._open_channel(event)
            case Login():
                charge = charges.LOGIN.with_arguments(self.core.client_properties)
                self.log_in(
                    lambda task: login.authenticate(task, self, event, charge), self.core.login_accepted
                )
            case Open(vhost):
                self.log_in(partial(self.enter, vhost=vhost), self.core.open_accepted)
            case NewSecret(secret):
                self.requests.run(self._update_secret, secret.decode("latin-1"), session=self)
            case _:
                assert_never(event)

    def _word_refusal(self, error: AmqpError) -> AmqpError:
        if self.core.step is HandshakeState.OPENED:
            error.class_id, error.method_id = ConnectionOpen.class_id, ConnectionOpen.method_id
        return error

    def _update_secret(self, task: Task, token: str) -> Script:
        """After a password login it has no effect, as in RabbitMQ."""
        if self.waiting_login is not None:
            self._refuse(
                CommandInvalid("the secret before this one is not checked yet"), ConnectionUpdateSecret
            )
            return
        try:
            if isinstance(self.grant, Grant):
                yield from login.renew_token(task, self, token)
        except login.LoginFailed:
            self._refuse(NotAllowed("New secret was refused by one of the backends"), ConnectionUpdateSecret)
        else:
            self.core.send(0, ConnectionUpdateSecretOk())
            self.touch()

    def _open_channel(self, event: ChannelOpened) -> None:
        if error := self.admit_channel():
            self._refuse(error, ChannelOpen)
            return
        opened = AmqpChannel(
            self, self.core, event.channel, start=start, begin=self._begin, on_end=self.channel_closed
        )
        opened.prefetch = self._options.prefetch
        set_shared_prefetch(opened, self._options.shared_prefetch)
        self.add_channel(opened)
        opened.open(event.before.session if event.before is not None else None)

    def _begin(self, channel: AmqpChannel) -> None:
        """Let a channel begin that has waited until its number was free.

        It may end at once, and so let the next channel begin. The loop keeps such calls from nesting.
        """
        self._starting_channels.append(channel)
        if len(self._starting_channels) == 1:
            while self._starting_channels:
                self._starting_channels[0].answered(None)
                self._starting_channels.popleft()

    def _refuse(self, error: AmqpError, method: type[Method]) -> None:
        error.drop_traceback()
        error.class_id, error.method_id = method.class_id, method.method_id
        self.fail(error)


@lru_cache(maxsize=8)  # all sessions of a port share the object
def _with_cluster_identity(options: AmqpOptions, cluster_name: str | None, cluster_id: str) -> AmqpOptions:
    """Federation links find loops by these two. A name that might not fit the first frame is not used."""
    if not (cluster_name and cluster_name.isprintable() and len(cluster_name) <= NAME_BYTES_MAX):
        cluster_name = options.cluster_name
    return replace(options, cluster_name=cluster_name, cluster_id=cluster_id)
