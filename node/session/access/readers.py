"""The clients of a node that get messages, as far as revocation.py has to find them again."""

from collections.abc import Callable
from typing import Final, NamedTuple

from node.errors import AmqpError
from node.session.clients.connection import ClientConnection
from node.session.delivery.consumer import ClientConsumer

TOKEN_RENEWAL_GRACE_MS: Final = 5_000
"""So long after its token has expired, a client that can renew it still gets messages."""


class ReadPermission(NamedTuple):
    """The right on which the deliveries of one subscription depend.

    Args:
        check: returns why the user no longer has it. It changes nothing.
        end: tells the client. It may be called after the subscription has ended in another way.
        consumer: is suspended until `end`.
    """

    check: Callable[[], AmqpError | None]
    end: Callable[[AmqpError], None]
    consumer: ClientConsumer | None = None


class Readers:
    """Connections, by their numbers.

    Attributes:
        by_user: those with stored permissions that have had a consumer.
        unconfirmed: those with subscriptions whose server's answers have expired, oldest first.
        on_recheck_due: is called when there is a new one.
    """

    __slots__ = ("by_user", "on_recheck_due", "unconfirmed")

    def __init__(self) -> None:
        self.by_user: dict[str, dict[int, None]] = {}
        self.unconfirmed: dict[int, None] = {}
        self.on_recheck_due: Callable[[], None]

    def schedule_recheck(self, conn: int) -> None:
        self.unconfirmed[conn] = None
        self.on_recheck_due()

    def remove(self, client: ClientConnection) -> None:
        self.unconfirmed.pop(client.conn, None)
        if conns := self.by_user.get(client.user):
            conns.pop(client.conn, None)
            if not conns:
                del self.by_user[client.user]
