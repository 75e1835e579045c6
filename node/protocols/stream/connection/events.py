"""What a connection asks of its session, beside its requests, its publishers and its subscriptions."""

from typing import Final, NamedTuple

from node.connection.lifecycle import Login
from node.errors import AmqpError
from node.protocols.stream.wire.requests import OffsetSpec


class RenewLogin(NamedTuple):
    """SaslAuthenticate on an open connection. Answer with `Connection.answer_renewal`."""

    correlation_id: int
    credentials: Login


class EntryRefused(NamedTuple):
    """The method of a `Request`: an entry of a named publisher is refused. Earlier entries come before this."""

    error: AmqpError


class CreditGranted(NamedTuple):
    """The method of a `Request`: the credit of the subscription has grown."""


CREDIT_GRANTED: Final = CreditGranted()


class ConsumerUpdateAnswered(NamedTuple):
    """The method of a `Request`: the client has answered the latest ConsumerUpdate, which said `is_active`."""

    is_active: bool
    start: OffsetSpec
