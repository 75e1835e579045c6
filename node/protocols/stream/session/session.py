"""The session of one connection of the stream protocol: its login, its channels and its stats."""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any, Final

from node.config.addresses import Address
from node.connection.lifecycle import Login
from node.errors import AmqpError, NotAllowed, ResourceError
from node.protocols.stream.connection.connection import Connection, ConnectionEvent
from node.protocols.stream.connection.events import RenewLogin
from node.protocols.stream.connection.publisher import Publisher
from node.protocols.stream.connection.subscription import Subscription
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.session.channel import StreamChannel
from node.protocols.stream.session.publishing import PublisherChannel
from node.protocols.stream.session.requests import RequestChannel
from node.protocols.stream.session.subscribing import SubscriptionChannel
from node.protocols.stream.wire.codes import Code, StreamError
from node.protocols.stream.wire.requests import Open, StoreOffset
from node.session.access import login
from node.session.access.token_scopes import Grant
from node.session.channels.channel import ClientChannel
from node.session.channels.publish_order import PublishOrder
from node.session.channels.session import SessionWithChannels
from node.session.channels.streams import store_last_offset
from node.session.clients.client import Handshake, Row
from node.session.context import SessionContext
from node.session.delivery.consumer import ClientConsumer
from node.session.flow_control import charges
from node.session.pending_requests import Script, Task

_IPV4_MAPPED_PREFIX: Final = "::ffff:"
"""A socket for both families shows an IPv4 address with this prefix."""


class StreamSession(SessionWithChannels[StreamChannel, ConnectionEvent]):
    """The `ClientSession` of the stream protocol."""

    __slots__ = ("_options", "_publish_order", "_request_channel")

    core: Connection
    protocol = protocol_label = "stream"
    renews_tokens = writes_to_queues = True

    def __init__(self, context: SessionContext, conn: int, *, options: StreamOptions, **client: Any) -> None:
        super().__init__(context, conn, core=Connection(options, context.node.now_ms()), **client)
        self.core.certified_user = self.certified_user
        self.core.may_expand = self.may_expand
        self.core.set_error_counter(context.counters.stream_errors)
        self._options = options
        self._publish_order = PublishOrder()
        self._request_channel: RequestChannel | None = None

    @property
    def handshake(self) -> Handshake:
        core = self.core
        return Handshake(
            "stream", core.mechanism, dict(core.client_properties), core.heartbeat_s, core.frame_max
        )

    @property
    def _advertised(self) -> Address:
        """Where the client is told that all streams are. By default, that is what it has dialled.

        No request says that. Only TLS and the PROXY protocol tell it through a load balancer.
        """
        host, port = self.local.address
        return Address(
            self._options.advertised_host
            or self.local.tls_server_name
            or (host.removeprefix(_IPV4_MAPPED_PREFIX) if "." in host else host),
            self._options.advertised_port or port,
        )

    def handle(self, received: Iterable[Any]) -> None:
        self.set_held_output(self.core.held_bytes)
        super().handle(received)

    def _control(self, event: ConnectionEvent) -> None:
        match event:
            case Login():
                self.log_in(partial(self._authenticate, credentials=event), self.core.accept_login)
            case Open():
                self.log_in(partial(self.enter, vhost=event.vhost), self._open)
            case RenewLogin():
                self.requests.run(self._renew_login, event, session=self)
            case Publisher():
                self._add_channel(PublisherChannel(self, event, self.channel_closed, self._publish_order))
            case Subscription():
                self._add_channel(SubscriptionChannel(self, event, self.channel_closed))
            case StoreOffset():
                self._store(event)
            case request:  # the type checker knows which requests are left
                assert self._request_channel is not None
                self._request_channel.add(request)

    # The login

    def _authenticate(self, task: Task, credentials: Login) -> Script:
        charge = charges.LOGIN.plus(charges.CHANNEL.size_bytes).with_arguments(self.core.client_properties)
        yield from login.authenticate(task, self, credentials, charge)
        self.core.user = self.user

    def _open(self) -> None:
        channel = self._request_channel = RequestChannel(self, self._advertised, self.channel_closed)
        channel.wire.session = self.channels[channel.id] = channel
        self.core.accept_open(*self._advertised)

    def _renew_login(self, task: Task, event: RenewLogin) -> Script:
        """A token takes the place of the last one. A password is only checked."""
        credentials = event.credentials
        refusal: AmqpError | None = None
        try:
            if self.waiting_login is not None:
                refusal = NotAllowed("a new secret has come before the last one was checked")
            elif isinstance(self.grant, Grant):
                yield from login.renew_token(task, self, credentials.password)
            elif credentials.user != self.user:
                refusal = StreamError(Code.SASL_CANNOT_CHANGE_USER, "a connection cannot change its user")
            else:
                yield from login.reverify_password(task, self, credentials)
            if refusal is not None:
                self.log(refusal.text)
        except login.LoginFailed:
            refusal = NotAllowed("the new secret is refused")
        self.core.answer_renewal(event, refusal)
        self.touch()
        if refusal is not None:
            self.fail(refusal)

    def fail(self, error: AmqpError) -> None:
        """The client gets no Close for such an error, so only the log has its reason."""
        if self.vhost and not self.ended and isinstance(error, ResourceError):
            self.log(error.text)
        super().fail(error)

    # Publishers and subscriptions

    def _add_channel(self, channel: PublisherChannel | SubscriptionChannel) -> None:
        channel.wire.session = self.channels[channel.id] = channel
        channel.run(self._start_channel(channel))

    def _start_channel(self, channel: PublisherChannel | SubscriptionChannel) -> Script:
        """An earlier request may create the stream, or store the offset that the client goes on from."""
        requests, charge = self._request_channel, channel.charge
        assert requests is not None
        self.charge(charge.size_bytes)  # a client can open and close any number of them while they wait
        try:
            yield from requests.add_barrier().await_passed(channel)
            if refusal := (yield from self.context.memory.admit(channel, charge)):
                raise ResourceError(refusal)
            channel.is_charged = True
            yield from channel.begin()
        finally:
            self.release(charge.size_bytes)

    def _store(self, request: StoreOffset) -> None:
        """Offsets keep their order among the requests. A subscriber's must also precede the handover of its turn."""
        requests = self._request_channel
        assert requests is not None
        self._publish_order.hold_back(requests)
        readers = [each for each in self._subscriptions() if each.wire.stream == request.stream]
        is_free = not requests.is_busy and self.context.stream_names.has_room_for_lookup(self.conn)
        if is_free and readers and (record := readers[0].readable) is not None:
            store_last_offset(self, record, request.reference.encode(), request.offset)
            return
        requests.add(request)
        for reader in readers if requests.is_busy else ():
            reader.follow(requests)

    def _subscriptions(self) -> Iterator[SubscriptionChannel]:
        return (each for each in self.channels.values() if isinstance(each, SubscriptionChannel))

    def _forget_channel(self, channel: ClientChannel) -> None:
        self._publish_order.remove(channel)
        if channel is self._request_channel:
            self._request_channel = None
        elif isinstance(channel, PublisherChannel | SubscriptionChannel) and channel.is_charged:
            self.context.memory.release(self, channel.charge)

    # Stats

    def consumer_row(self, consumer: ClientConsumer) -> Row:
        assert isinstance(consumer.writer, SubscriptionChannel)
        return super().consumer_row(consumer) | consumer.writer.activity()

    def publisher_rows(self) -> list[Row]:
        return [
            each.row() for each in self.channels.values() if isinstance(each, PublisherChannel) and each.uid
        ]

    def subscription_rows(self) -> list[Row]:
        return [each.row() for each in self._subscriptions() if each.reader is not None]
