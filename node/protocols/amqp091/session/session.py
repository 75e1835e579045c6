"""The session of one AMQP connection, from its login to its end.

It takes the events of the protocol core, and gives the events of a channel to its `AmqpChannel`. It handles itself
what concerns the whole connection: login, vhost, bounds, exclusive queues, and the end.
"""

from collections import deque
from typing import TYPE_CHECKING

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.metadata.accounts.limits import CHANNELS, is_reached, too_many_channels
from node.broker.metadata.records import Scope
from node.broker.queues import commands
from node.errors import AmqpError, CommandInvalid, InternalError, NotAllowed, ResourceError
from node.message.channel_events import ChannelClosed, ChannelClosing, Publish, Request, Settle
from node.protocols.amqp091.connection.connection import Connection
from node.protocols.amqp091.connection.events import (
    ChannelOpened,
    ConnectionClosed,
    ConnectionClosing,
    Event,
    Login,
    NewSecret,
    Open,
)
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.protocols.amqp091.session import stats
from node.protocols.amqp091.session.channel import AmqpChannel
from node.protocols.amqp091.session.dispatch import start
from node.protocols.amqp091.wire.methods import (
    ChannelOpen,
    ConnectionBlocked,
    ConnectionOpen,
    ConnectionUnblocked,
    ConnectionUpdateSecret,
    ConnectionUpdateSecretOk,
)
from node.session import client_events, connection_limits
from node.session.access_control import vhost_error
from node.session.channels import events as channel_events
from node.session.channels.channel import ClientChannel
from node.session.client import ClientSession
from node.session.flow_control import charges
from node.session.flow_control.accounting import charged_bytes
from node.session.interfaces import NOT_LOOPBACK, CheckLogin, Fault, LoginRefused
from node.session.pending_requests import Callback
from node.session.token_scopes import Identity, is_token

if TYPE_CHECKING:
    from collections.abc import Iterable

    from node.session.client import Kind, Row
    from node.session.context import SessionContext

_UPDATE_SECRET_IDS = (ConnectionUpdateSecret.class_id, ConnectionUpdateSecret.method_id)


class AmqpSession(ClientSession):
    """The `ClientSession` of AMQP 0-9-1. `certified_user` and `options` are passed to its `Connection`."""

    __slots__ = ("_closing", "_releases", "_starting", "amqp", "channels", "is_updating_secret")

    def __init__(
        self,
        context: "SessionContext",
        conn: int,
        *,
        peer: str,
        is_loopback: bool,
        certified_user: str | None = None,
        options: AmqpOptions | None = None,
    ) -> None:
        self.amqp = Connection(options or AmqpOptions(), certified_user)
        super().__init__(context, conn, peer=peer, is_loopback=is_loopback, core=self.amqp)
        self.channels: dict[int, AmqpChannel] = {}
        self._closing: ConnectionClosing | None = None
        self._releases = 0  # replies of groups that `close` waits for
        self._starting: deque[AmqpChannel] = deque()
        self.is_updating_secret = False  # a new token is being checked

    @property
    def host(self) -> str:
        """Address of the client, without its port."""
        return self.peer.rpartition(":")[0]

    @property
    def handshake(self) -> client_events.Handshake:
        amqp = self.amqp
        return client_events.Handshake(
            "{0,9,1}",
            amqp.mechanism,
            amqp.client_properties,
            amqp.heartbeat_s,
            amqp.frame_max,
            amqp.channel_max,
        )

    # Events

    def receive(self, data: bytes) -> None:
        """Handle bytes from the client. With b"", go on with bytes that came while the core waited for an answer."""
        self.received_bytes += len(data)
        events = self.amqp.receive_data(data, self.node.now_ms())
        partial_bytes = self.amqp.partial_bytes
        if partial_bytes != self.partial_bytes and not self.ended:
            self.context.input_budget.reserve(self, partial_bytes)
        self.handle(events)

    def handle(self, events: list[Event]) -> None:
        for event in events:
            if self.ended:
                break
            kind = type(event)
            if kind is Publish or kind is Settle or kind is Request:
                channel: AmqpChannel | None = event.channel.session  # type: ignore[union-attr]  # narrowed by `kind`
                if channel is None:
                    continue
                if kind is Publish:
                    runs, published = event.runs, 0  # type: ignore[union-attr]
                    for _, count, _ in runs:
                        published += count
                    if not self.context.pressure.charge(self, charged_bytes(runs), published=published):
                        break
                else:
                    self.bulk_detector = None
                channel.handle(event)  # type: ignore[arg-type]
            else:
                self.bulk_detector = None
                self._control(event)
        if self.conn not in self.context.dirty and self.amqp.has_output:
            self.touch()

    def on_timer(self, now_ms: int) -> None:
        self.handle(self.amqp.tick(now_ms))
        self._set_timer()

    def login_result(self, answer: Identity | str) -> None:
        """Go on after the shell has checked the password. Args: answer: see `Frontend.login_result`."""
        if self.ended:
            return
        if self.is_updating_secret:
            self._secret_checked(answer)
        elif isinstance(answer, str):
            self._refuse(answer)
        else:
            self.user, self.grant = answer
            if self._violates_loopback():  # a token names its user only now
                self._refuse(NOT_LOOPBACK)
                return
            client_events.login_checked(self, self.handshake)
            self.amqp.login_accepted(self.user)
            self.receive(b"")
        self.touch()

    def fail(self, error: AmqpError) -> None:
        """Close the connection with an error, and give up all that is unfinished."""
        if not self.ended:
            if isinstance(error, InternalError):
                error.add_note(f"client {self.peer}, user '{self.user}', vhost '{self.vhost}'")
                self.context.outputs.append(Fault(self.conn, error))
            self.amqp.fail(error)
            self.touch()
            self._set_timer()
        elif self._releases:
            self._send_close()
        self._abandon()

    def close(self, error: AmqpError, timeout_ms: int) -> None:
        was_leaving = self.amqp.is_leaving
        self.amqp.close_later(error, self.node.now_ms() + timeout_ms)
        self.touch()
        self._set_timer()
        if was_leaving:  # it waits for the groups already
            return
        groups = {group: None for channel in self.channels.values() for group in channel.groups}
        may_own = self.may_own
        self._abandon()
        # A group applies the commands of a node in order, so these replies follow all that was just released.
        for group in groups:
            self.node.submit(group, commands.sync_point(self._await_release(group)))
        if may_own:
            request_id = self._await_release(METADATA_GROUP)
            self.node.submit(METADATA_GROUP, changes.close_session(request_id, self.id))
        if not self._releases:
            self._send_close()

    def _await_release(self, group: int) -> int:
        self._releases += 1
        return self.requests.issue(Callback(lambda _: self._released(), self), group, has_deadline=False)

    def _released(self) -> None:
        self._releases -= 1
        if not self._releases:
            self._send_close()

    def _send_close(self) -> None:
        if self.amqp.is_leaving:
            self.amqp.finish()
            self.touch()
            self._set_timer()

    def _abandon(self) -> None:
        """End the session and its channels, without finishing their requests."""
        self.end()
        channels = list(self.channels.values())
        for channel in channels:
            channel.silence()
        for channel in channels:
            channel.end()
        self._finish_when_done()

    def lose(self) -> None:
        """The client is gone: execute its earlier requests without replies, and then free everything."""
        self.context.timers.drop(self)
        if self.ended:
            self.amqp.lose()  # `close` may still wait
            return
        self.end()
        self.amqp.lose()
        for channel in list(self.channels.values()):
            channel.lose()
        self._finish_when_done()

    def end(self) -> None:
        if not self.ended and self.vhost:
            client_events.connection_closed(self, self.handshake)
        super().end()

    def channel_closed(self, channel: ClientChannel) -> None:
        """Remove a channel that has ended, and free what the groups hold for it."""
        if self.channels.pop(channel.id, None) is None:
            return
        self.context.count_channel(self.user, -1)
        self.context.memory.release(self, charges.CHANNEL)
        self.context.counters.churn.channel_closed += 1
        self.context.counters.publishers -= channel.traffic.publish > 0
        channel.free(is_awaited=False)
        channel_events.channel_closed(self, channel.id, channel.wire.number)
        self._finish_when_done()

    def begin(self, channel: AmqpChannel) -> None:
        """Let a channel begin that has waited until its number was free.

        It may end at once, and so let the next channel begin. The loop keeps such calls from nesting.
        """
        self._starting.append(channel)
        if len(self._starting) == 1:
            while self._starting:
                self._starting[0].answered(None)
                self._starting.popleft()

    @property
    def consumes(self) -> bool:
        return any(channel.consumers or channel.getters for channel in self.channels.values())

    def is_known_to(self, group: int) -> bool:
        return any(group in channel.groups for channel in self.channels.values())

    def rows(self, kind: "Kind") -> "Iterable[Row]":
        if kind == "connections":
            return stats.connection_rows(self, self.amqp, self.channels)
        return (
            stats.channel_rows(self, self.channels)
            if kind == "channels"
            else stats.consumer_rows(self.channels)
        )

    def notify_blocked(self, reason: str | None) -> bool:
        """Send connection.blocked or connection.unblocked, if the client knows these methods."""
        if self.amqp.capabilities.get("connection.blocked") is not True:
            return False
        self.amqp.send(0, ConnectionUnblocked() if reason is None else ConnectionBlocked(reason=reason))
        self.touch()
        return True

    def _control(self, event: Event) -> None:
        match event:
            case ChannelOpened():
                self._open_channel(event)
            case ChannelClosing(channel):
                if channel.session is not None:
                    channel.session.handle(event)
            case ChannelClosed(channel):
                if channel.session is not None:
                    channel.session.lose()
            case Login(mechanism, user, password):
                self._login(mechanism, user, password)
            case Open(vhost):
                self._open_vhost(vhost)
            case NewSecret(new):
                self._update_secret(new)
            case ConnectionClosing():
                self._leave(event)
            case ConnectionClosed(reason):
                if not self.user:
                    self.context.outputs.append(LoginRefused(self.conn, "", reason))
                self.lose()
            case _:
                msg = f"unexpected event {event!r}"
                raise AssertionError(msg)
        self._set_timer()

    def _open_channel(self, event: ChannelOpened) -> None:
        limits = self.node.metadata.limits.of(Scope.USER, self.user)
        error: AmqpError | None = None
        if is_reached(limits, CHANNELS, self.context.channel_counts.get(self.user, 0)):
            error = too_many_channels(self.user, limits[CHANNELS])
        elif refusal := self.context.memory.take(self, charges.CHANNEL):
            error = ResourceError(refusal)
        if error is not None:
            error.class_id, error.method_id = ChannelOpen.class_id, ChannelOpen.method_id
            self.fail(error)
            return
        opened = AmqpChannel(
            self, self.amqp, event.channel, start=start, begin=self.begin, on_end=self.channel_closed
        )
        event.channel.session = opened
        self.channels[opened.id] = opened
        self.context.count_channel(self.user, 1)
        self.context.counters.churn.channel_created += 1
        channel_events.channel_created(self, opened.id, opened.wire.number)
        opened.open(event.before.session if event.before is not None else None)

    def _set_timer(self) -> None:
        """Call this after each event that can make the next deadline earlier."""
        self.context.timers.at(self.amqp.due_ms, self)

    def _login(self, mechanism: str, user: str, password: str) -> None:
        self.user = user
        if self._violates_loopback() and not (self.context.options.takes_tokens and is_token(password)):
            self._refuse(NOT_LOOPBACK)
            return
        if refusal := self.context.memory.take(self, charges.LOGIN.with_table(self.amqp.client_properties)):
            self.fail(ResourceError(refusal))
            return
        check = CheckLogin(self.conn, mechanism, user, password, self.host)
        self.context.metadata_sync.wait(self, lambda: self.context.outputs.append(check))

    def _update_secret(self, secret: bytes) -> None:
        """connection.update-secret: verify a new token. After a password login it has no effect, as in RabbitMQ."""
        if self.grant is None:
            self.amqp.send(0, ConnectionUpdateSecretOk())
            return
        if self.is_updating_secret:
            self.fail(CommandInvalid("the secret before this one is not checked yet", *_UPDATE_SECRET_IDS))
            return
        token = secret.decode("latin-1")
        if not is_token(token):
            self._secret_checked("the new secret is no token")
            return
        self.is_updating_secret = True
        self.context.outputs.append(CheckLogin(self.conn, self.amqp.mechanism, self.user, token, self.host))

    def _secret_checked(self, answer: Identity | str) -> None:
        """Adopt the scopes of the new token, or close the connection if `answer` is the reason for its rejection."""
        self.is_updating_secret = False
        if isinstance(answer, Identity) and _principal(answer) != _principal(Identity(self.user, self.grant)):
            answer = "the new token is another user's"
        if isinstance(answer, str):
            self.context.outputs.append(LoginRefused(self.conn, self.user, answer))
            self.fail(NotAllowed("New secret was refused by one of the backends", *_UPDATE_SECRET_IDS))
            return
        self.grant = answer.grant
        self.reset_plans()
        self.amqp.send(0, ConnectionUpdateSecretOk())
        self.touch()

    def _violates_loopback(self) -> bool:
        return self.user in self.context.options.loopback_users and not self.is_loopback

    def _refuse(self, reason: str) -> None:
        self.context.outputs.append(LoginRefused(self.conn, self.user, reason))
        client_events.login_checked(self, self.handshake, reason)
        self.amqp.login_refused()
        self.touch()
        self._set_timer()

    def _open_vhost(self, vhost: str) -> None:
        self.context.metadata_sync.wait(self, lambda: self.enter(vhost))

    def enter(self, vhost: str) -> None:
        """Let the client into a vhost, or close the connection."""
        metadata = self.node.metadata
        error = vhost_error(self, vhost)
        if error is None and not self.is_internal and metadata.limits.counts_connections(self.user, vhost):
            connection_limits.count(self, vhost)
        else:
            self.counted(vhost, error)

    def counted(self, vhost: str, rejection: object) -> None:
        """Finish connection.open after the connection limit was checked. Access may have been revoked meanwhile."""
        if self.ended:
            return
        if rejection is None:
            rejection = vhost_error(self, vhost)
        if isinstance(rejection, AmqpError):
            rejection.class_id, rejection.method_id = ConnectionOpen.class_id, ConnectionOpen.method_id
            self.fail(rejection)
            return
        self.vhost = vhost
        self.reset_plans()
        self.traffic = self.context.counters.vhost(vhost)
        self.context.counters.churn.connection_created += 1
        client_events.connection_created(self, self.handshake)
        self.context.throttles.apply_limits(self)
        self.amqp.open_accepted()
        self.receive(b"")
        self.touch()

    def _leave(self, closing: ConnectionClosing) -> None:
        """Close the connection when all channels have executed their earlier requests."""
        self._closing = closing
        is_clean = closing.error is None
        channels = list(self.channels.values())
        for channel in channels:
            channel.handle(ChannelClosing(channel.wire, None) if is_clean else ChannelClosed(channel.wire))
        if not channels:
            self._finish_when_done()

    def _finish_when_done(self) -> None:
        """If the connection is to end and no channel is left: delete its exclusive queues, then finish."""
        if self.channels or not (self.ended or self._closing):
            return
        if self.may_own:
            self.may_own = False
            request_id = 0
            if not self.ended and self._closing is not None and self._closing.error is None:
                release = Callback(lambda _: self._finish(), self)
                request_id = self.requests.issue(release, METADATA_GROUP, has_deadline=False)
            self.node.submit(METADATA_GROUP, changes.close_session(request_id, self.id))
            if request_id:
                return
        self._finish()

    def _finish(self) -> None:
        if self.may_own:  # it was counted for a new limit while it was closing
            self.may_own = False
            self.node.submit(METADATA_GROUP, changes.close_session(0, self.id))
        if not self.ended:
            self.end()
            self.amqp.finish()
            self.touch()
            self._set_timer()


def _principal(identity: Identity) -> tuple[str, str]:
    """The name alone is not enough: it may be an application's, or the one that the client gave."""
    return identity.user, identity.grant.subject if identity.grant else ""
