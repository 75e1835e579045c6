"""The session of one AMQP connection: it translates what concerns the whole connection, and words its errors."""

from collections import deque
from collections.abc import Iterable
from dataclasses import replace
from functools import lru_cache

from node.errors import AmqpError, CommandInvalid, ConnectionForced, NotAllowed, ResourceError
from node.limits import NAME_BYTES_MAX
from node.message.channel_events import ChannelClosed, ChannelClosing
from node.protocols.amqp091.connection.connection import Connection
from node.protocols.amqp091.connection.events import (
    ChannelOpened,
    ConnectionClosed,
    ConnectionClosing,
    Login,
    NewSecret,
    Open,
)
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.protocols.amqp091.connection.states import ConnectionState
from node.protocols.amqp091.session.channel import AmqpChannel
from node.protocols.amqp091.session.dispatch import start
from node.protocols.amqp091.session.stats import channel_rows
from node.protocols.amqp091.wire.methods import (
    ChannelOpen,
    ConnectionBlocked,
    ConnectionOpen,
    ConnectionUnblocked,
    ConnectionUpdateSecret,
    ConnectionUpdateSecretOk,
    Method,
)
from node.session.access import login
from node.session.access.token_scopes import Grant
from node.session.channels.consume import share_prefetch
from node.session.channels.session import SessionWithChannels
from node.session.clients.client import EXPIRED, Handshake, Kind, Row
from node.session.context import SessionContext
from node.session.flow_control import charges
from node.session.interfaces import LoginRefused
from node.session.monitoring.stats import connection_row
from node.session.pending_requests import Runner, Script


class AmqpSession(SessionWithChannels[AmqpChannel]):
    """The `ClientSession` of AMQP 0-9-1. `certified_user` and `options` are passed to its `Connection`."""

    __slots__ = ("_options", "_starting", "keeps_original")

    core: Connection
    renews_tokens = True

    def __init__(
        self,
        context: SessionContext,
        conn: int,
        *,
        peer: str,
        is_loopback: bool,
        certified_user: str | None = None,
        options: AmqpOptions | None = None,
    ) -> None:
        cluster_name = context.node.metadata.parameters.cluster_name()
        self._options = _of_cluster(options or AmqpOptions(), cluster_name, context.options.cluster_id)
        core = Connection(self._options, certified_user)
        super().__init__(context, conn, peer=peer, is_loopback=is_loopback, core=core)
        self._starting: deque[AmqpChannel] = deque()
        self.keeps_original = False  # until it shows itself to be a link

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

    def close_for_expired_token(self) -> None:
        """RabbitMQ's code, after which clients connect again by themselves."""
        self.lock_out(ConnectionForced(EXPIRED))

    def rows(self, kind: Kind) -> Iterable[Row]:
        if kind == "connections":
            is_closing = self.core.state is not ConnectionState.RUNNING
            return [connection_row(self, "AMQP 0-9-1", len(self.channels), is_closing=is_closing)]
        return (
            channel_rows(self, list(self.channels.values())) if kind == "channels" else self.consumer_rows()
        )

    def _control(self, event: object) -> None:
        match event:
            case ChannelOpened():
                self._open_channel(event)
            case ChannelClosing(channel) if channel.session is not None:
                channel.session.handle(event)
            case ChannelClosed(channel) if channel.session is not None:
                channel.session.lose()
            case Login(mechanism, user, password):
                self.requests.run(self._log_in, login.Credentials(mechanism, user, password), session=self)
            case Open(vhost):
                self.requests.run(self._open_vhost, vhost, session=self)
            case NewSecret(secret):
                self.requests.run(self._update_secret, secret.decode("latin-1"), session=self)
            case ConnectionClosing(error):
                self._leave(is_clean=error is None)
            case ConnectionClosed(reason):
                if not self.user:
                    self.context.outputs.append(LoginRefused(self.conn, "", reason))
                self.lose()

    def _log_in(self, runner: Runner, credentials: login.Credentials) -> Script:
        charge = charges.LOGIN.with_table(self.core.client_properties)
        try:
            yield from login.authenticate(runner, self, credentials, charge)
        except login.LoginFailed:
            self.core.login_refused()
            self._set_timer()
        except ResourceError as error:
            self._refuse(error, None)
        else:
            self.core.login_accepted(self.user)
            self.receive(b"")
        self.touch()

    def _open_vhost(self, runner: Runner, vhost: str) -> Script:
        try:
            yield from self.enter(runner, vhost)
        except AmqpError as error:
            self._refuse(error, ConnectionOpen)
        else:
            self.core.open_accepted()
            self.receive(b"")
            self.touch()

    def _update_secret(self, runner: Runner, token: str) -> Script:
        """After a password login it has no effect, as in RabbitMQ."""
        if self.waiting_login is not None:
            self._refuse(
                CommandInvalid("the secret before this one is not checked yet"), ConnectionUpdateSecret
            )
            return
        try:
            if isinstance(self.grant, Grant):
                yield from login.renew_token(runner, self, token)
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
        share_prefetch(opened, self._options.shared_prefetch)
        self.add_channel(opened)
        opened.open(event.before.session if event.before is not None else None)

    def _begin(self, channel: AmqpChannel) -> None:
        """Let a channel begin that has waited until its number was free.

        It may end at once, and so let the next channel begin. The loop keeps such calls from nesting.
        """
        self._starting.append(channel)
        if len(self._starting) == 1:
            while self._starting:
                self._starting[0].answered(None)
                self._starting.popleft()

    def _refuse(self, error: AmqpError, method: type[Method] | None) -> None:
        error.drop_traceback()
        if method is not None:
            error.class_id, error.method_id = method.class_id, method.method_id
        self.fail(error)


@lru_cache(maxsize=8)  # all sessions of a port share the object
def _of_cluster(options: AmqpOptions, cluster_name: str | None, cluster_id: str) -> AmqpOptions:
    """Federation links find loops by these two. A name that might not fit the first frame is not used."""
    if not (cluster_name and cluster_name.isprintable() and len(cluster_name) <= NAME_BYTES_MAX):
        cluster_name = options.cluster_name
    return replace(options, cluster_name=cluster_name, cluster_id=cluster_id)
