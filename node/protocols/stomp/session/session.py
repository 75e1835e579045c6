"""The session of one STOMP connection: its login, its stats and its end."""

from functools import partial
from typing import Any, assert_never

from node.broker.queues import commands
from node.connection.lifecycle import Login
from node.errors import AmqpError, NotAllowed
from node.protocols.stomp.connection.connection import Connection
from node.protocols.stomp.connection.events import (
    Abort,
    AwaitSettled,
    ChargeTransaction,
    Commit,
    Connect,
    Disconnect,
    FrameAction,
    OpenTempQueue,
    Subscribe,
    Unsubscribe,
)
from node.protocols.stomp.connection.requests import SessionNaming
from node.protocols.stomp.options import StompOptions
from node.protocols.stomp.session.channel import StompChannel
from node.protocols.stomp.session.destinations import resolve
from node.protocols.stomp.session.subscribing import open_temp_queue, subscribe, unsubscribe
from node.protocols.stomp.wire.errors import StompError
from node.session.access import login
from node.session.access.access_control import vhost_error
from node.session.channels.channel import ClientChannel
from node.session.channels.commit import commit
from node.session.channels.session import SessionWithChannels
from node.session.channels.transaction import Transaction
from node.session.clients.client import Handshake
from node.session.context import SessionContext
from node.session.flow_control import charges
from node.session.pending_requests import Script, Task
from node.session.topology.declare import SERVER_NAME_PREFIX
from node.session.topology.lookup import generate_name


class StompSession(SessionWithChannels[StompChannel, Connect]):
    """The `ClientSession` of STOMP. A client knows nothing of its one channel, so no limit or statistic counts it."""

    __slots__ = ("_mechanism", "_options", "_wanted_vhost")

    core: Connection

    def __init__(self, context: SessionContext, conn: int, *, options: StompOptions, **client: Any) -> None:
        core = Connection(options, context.node.now_ms())
        super().__init__(context, conn, core=core, **client)
        self._options = options
        self._mechanism, self._wanted_vhost = "PLAIN", options.vhost

    @property
    def _protocol_family(self) -> str:
        return "Web STOMP" if self._options.is_websocket else "STOMP"

    @property
    def protocol_label(self) -> str:
        return f"STOMP {self.core.negotiated.version}"

    @property
    def handshake(self) -> Handshake:
        version, _, receive_ms = self.core.negotiated
        term = f"{{'{self._protocol_family}',\"{version}\"}}"
        return Handshake(term, self._mechanism, {"product": "STOMP client"}, receive_ms // 1000)

    @property
    def protocol(self) -> str:
        return f"{self._protocol_family} {self.core.negotiated.version}"

    def receive(self, data: bytes) -> None:
        super().receive(data)
        if self.core.session is not None:
            self.core.session.charge_receipts()
        if self.core.is_leaving:
            self.set_timer()

    # The login

    def _control(self, event: Connect) -> None:
        self.log_in(partial(self._authenticate, connect=event), self._open)

    def _authenticate(self, task: Task, connect: Connect) -> Script:
        vhost = self._wanted_vhost = connect.host or self._options.vhost
        charge = charges.LOGIN.plus(charges.CHANNEL.size_bytes + sum([len(each or "") for each in connect]))
        credentials = self._credentials(connect, vhost)
        self._mechanism = credentials.mechanism
        yield from login.authenticate(task, self, credentials, charge)
        yield from self.enter(task, vhost)

    def _word_refusal(self, error: AmqpError) -> AmqpError:
        if isinstance(error, login.LoginFailed):
            text = (
                f"Access refused for user '{self.user}'"
                if self.user
                else "Missing login or passcode header(s)"
            )
        elif isinstance(error, NotAllowed):
            vhost = self._wanted_vhost
            text = f"Virtual host '{vhost}' access denied" if vhost_error(self, vhost) else error.text
        else:
            return error
        return StompError("Bad CONNECT", text)

    def _credentials(self, connect: Connect, vhost: str) -> Login:
        """A token needs no login. Raises LoginFailed."""
        if not connect.login and self._options.logs_in_by_certificate and self.certified_user:
            return Login("EXTERNAL", self.certified_user, "", vhost)
        if connect.login or connect.passcode:
            return Login("PLAIN", connect.login or "", connect.passcode or "", vhost)
        if self._options.anonymous_login is None:
            raise login.refuse(self, "anonymous clients are not allowed: give a login and a passcode")
        return Login("PLAIN", *self._options.anonymous_login, vhost)

    def _open(self) -> None:
        names = SessionNaming(
            generate_name(self, "session-"), resolve, partial(generate_name, self, SERVER_NAME_PREFIX)
        )
        channel = StompChannel(
            self,
            self.core,
            self.core.accept(names),
            prefetch=self._options.prefetch,
            start=_start_step,
            leave=self._leave_in_order,
            on_end=self.channel_closed,
        )
        self.core.session = self.channels[channel.id] = channel

    # The end

    def _leave_in_order(self) -> None:
        self.core.now_ms = self.node.now_ms()
        self.core.leave()
        self.set_timer()
        self._leave(is_clean=True)

    def _forget_channel(self, channel: ClientChannel) -> None:
        """STOMP's one channel counts for no limit."""


def _start_step(channel: StompChannel, step: FrameAction) -> None:
    """Executes the steps of a connection, each when all before it have taken effect."""
    match step.action:
        case AmqpError() as error:
            channel.fail(error)
        case Disconnect():
            channel.leave()
        case AwaitSettled(deliveries):
            group = channel.holders[deliveries[0][0]].group  # one frame concerns one subscription
            channel.session.requests.run(_await_settled, channel, step, group, session=channel.session)
        case action:
            channel.run(_execute(channel, step, action))


def _execute(
    channel: StompChannel,
    step: FrameAction,
    action: Subscribe | Unsubscribe | OpenTempQueue | ChargeTransaction | Commit | Abort,
) -> Script:
    transactions = channel.transactions
    match action:
        case Subscribe(frame):
            yield from subscribe(channel, frame)
        case Unsubscribe(frame):
            yield from unsubscribe(channel, frame)
        case OpenTempQueue(destination, queue):
            yield from open_temp_queue(channel, destination, queue)
        case ChargeTransaction(name, size_bytes):
            if name not in transactions:
                transactions[name] = Transaction(channel.session, channel.session.fail)
            transactions[name].keep([], size_bytes)
            transactions[name].check()
        case Commit(name, settled):
            transactions[name].settled[channel] = settled  # `ChargeTransaction` has charged them
            yield from commit(channel, transactions[name])
            del transactions[name]
        case Abort(name):
            transactions.pop(name).clear()
        case _:
            assert_never(action)
    channel.done(step)


def _await_settled(task: Task, channel: StompChannel, step: FrameAction, group: int) -> Script:
    """It runs beside the later frames, so a receipt on each ACK does not cost a round each."""
    channel.in_flight += 1
    channel.session.context.consumers.submit_settlements(group)
    channel.session.node.submit(group, commands.sync_point(task.request(group)))
    yield
    channel.done(step)
    channel.answer_received()
