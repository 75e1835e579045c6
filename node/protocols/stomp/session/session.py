"""The session of one STOMP connection: its login, its stats and its end."""

from collections.abc import Iterable
from functools import partial

from node.errors import AmqpError, NotAllowed
from node.limits import LEAVING_TIMEOUT_MS
from node.protocols.stomp.connection.connection import RUNNING, Connection
from node.protocols.stomp.connection.events import Closed, Connect
from node.protocols.stomp.connection.requests import Names
from node.protocols.stomp.options import StompOptions
from node.protocols.stomp.session.channel import StompChannel
from node.protocols.stomp.session.destinations import resolve
from node.protocols.stomp.session.dispatch import start
from node.protocols.stomp.wire.errors import StompError
from node.session.access import login
from node.session.access.access_control import vhost_error
from node.session.channels.channel import ClientChannel
from node.session.channels.session import SessionWithChannels
from node.session.clients.client import Handshake, Kind, Row
from node.session.context import SessionContext
from node.session.flow_control import charges
from node.session.interfaces import LoginRefused, RequestRefused
from node.session.monitoring.stats import connection_row
from node.session.pending_requests import Runner, Script
from node.session.topology.declare import SERVER_NAME_PREFIX
from node.session.topology.lookup import generate_name


class StompSession(SessionWithChannels[StompChannel]):
    """The `ClientSession` of STOMP. A client knows nothing of its one channel, so no limit or statistic counts it."""

    __slots__ = ("_certified_user", "_mechanism", "_options")

    core: Connection

    def __init__(
        self,
        context: SessionContext,
        conn: int,
        *,
        peer: str,
        is_loopback: bool,
        certified_user: str | None = None,
        options: StompOptions,
    ) -> None:
        core = Connection(options, context.node.now_ms())
        super().__init__(context, conn, peer=peer, is_loopback=is_loopback, core=core)
        self._options = options
        self._certified_user = certified_user
        self._mechanism = "PLAIN"

    @property
    def _protocol(self) -> str:
        return "Web STOMP" if self._options.is_websocket else "STOMP"

    @property
    def protocol_label(self) -> str:
        return f"STOMP {self.core.agreement.version}"

    @property
    def handshake(self) -> Handshake:
        version, _, receive_ms = self.core.agreement
        term = f"{{'{self._protocol}',\"{version}\"}}"
        return Handshake(term, self._mechanism, {"product": "STOMP client"}, receive_ms // 1000)

    def rows(self, kind: Kind) -> Iterable[Row]:
        if kind == "connections":
            protocol = f"{self._protocol} {self.core.agreement.version}"
            return [connection_row(self, protocol, 0, is_closing=self.core.state is not RUNNING)]
        return self.consumer_rows() if kind == "consumers" else []

    def notify_blocked(self, _reason: str | None) -> bool:
        return False

    def receive(self, data: bytes) -> None:
        super().receive(data)
        if self.core.session is not None:
            self.core.session.charge_receipts()
        if self.core.is_leaving:
            self._set_timer()

    def _control(self, event: object) -> None:
        match event:
            case Connect():
                self.requests.run(self._log_in, event, session=self)
            case Closed(reason):
                line = (
                    RequestRefused(self.conn, reason)
                    if self.vhost
                    else LoginRefused(self.conn, self.user, reason)
                )
                self.context.outputs.append(line)
                self.lose()

    # The login

    def _log_in(self, runner: Runner, connect: Connect) -> Script:
        vhost = connect.host or self._options.vhost
        charge = charges.LOGIN.plus(charges.CHANNEL.size_bytes + sum([len(each or "") for each in connect]))
        try:
            credentials = self._credentials(connect, vhost)
            self._mechanism = credentials.mechanism
            yield from login.authenticate(runner, self, credentials, charge)
            yield from self.enter(runner, vhost)
        except login.LoginFailed:
            text = (
                f"Access refused for user '{self.user}'"
                if self.user
                else "Missing login or passcode header(s)"
            )
            self.fail(StompError("Bad CONNECT", text))
        except NotAllowed as error:
            error.drop_traceback()
            self.context.outputs.append(LoginRefused(self.conn, self.user, error.text))
            text = f"Virtual host '{vhost}' access denied" if vhost_error(self, vhost) else error.text
            self.fail(StompError("Bad CONNECT", text))
        except AmqpError as error:
            error.drop_traceback()
            self.fail(error)
        else:
            self._open()

    def _credentials(self, connect: Connect, vhost: str) -> login.Credentials:
        """A token needs no login. Raises LoginFailed."""
        if not connect.login and self._options.logs_in_by_certificate and self._certified_user:
            return login.Credentials("EXTERNAL", self._certified_user, "", vhost)
        if connect.login or connect.passcode:
            return login.Credentials("PLAIN", connect.login or "", connect.passcode or "", vhost)
        if self._options.anonymous_login is None:
            raise login.refuse(self, "anonymous clients are not allowed: give a login and a passcode")
        return login.Credentials("PLAIN", *self._options.anonymous_login, vhost)

    def _open(self) -> None:
        names = Names(
            generate_name(self, "session-"), resolve, partial(generate_name, self, SERVER_NAME_PREFIX)
        )
        channel = StompChannel(
            self,
            self.core,
            self.core.accept(names, self.node.now_ms()),
            prefetch=self._options.prefetch,
            start=start,
            leave=self._leave_in_order,
            on_end=self.channel_closed,
        )
        self.core.session = self.channels[channel.id] = channel
        self._set_timer()
        self.receive(b"")

    # The end

    def _leave_in_order(self) -> None:
        self.core.leave(self.node.now_ms() + LEAVING_TIMEOUT_MS)
        self._set_timer()
        self._leave(is_clean=True)

    def _forget_channel(self, channel: ClientChannel) -> None:
        """It was never counted."""
