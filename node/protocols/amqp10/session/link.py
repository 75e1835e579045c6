"""What all kinds of link share. A link is a channel: its events keep their order, and an error ends only the link."""

from abc import abstractmethod
from collections.abc import Callable
from typing import Any, Protocol

from node.broker.effects import Slice
from node.protocols.amqp10.connection.link import Link
from node.protocols.amqp10.session.termini import Terminus
from node.session.channels.channel import ClientChannel
from node.session.clients.client import ClientSession
from node.session.pending_requests import Script

OnEnd = Callable[[ClientChannel], None]


class OpenTransaction(Protocol):
    """What a link tells a transaction in which it has a part; see `Work`."""

    def lose_deliveries(self, link: LinkChannel) -> None: ...

    def remove(self, link: LinkChannel) -> None: ...


class LinkChannel(ClientChannel):
    """`address` and `queue` are those in effect, for the API. It has a part in `transactions`."""

    __slots__ = ("_terminus", "address", "queue", "transactions")

    wire: Link

    def __init__(self, session: ClientSession, wire: Link, on_end: OnEnd) -> None:
        super().__init__(session, wire, type(self).execute, on_end)
        self._terminus: Terminus | None = None
        self.address: str | None = None
        self.queue = ""
        self.transactions: dict[OpenTransaction, None] = {}

    def open(self) -> None:
        self._terminus = Terminus(self)
        self.run(self._attach(self._terminus))

    @abstractmethod
    def _attach(self, terminus: Terminus, /) -> Script:
        """Accept the link, or refuse it by raising."""

    @abstractmethod
    def execute(self, method: Any, /) -> None:
        """Execute a `Request`. A link sends itself one for what must follow all earlier events."""

    def free(self, *, is_awaited: bool) -> None:
        super().free(is_awaited=is_awaited)
        terminus, self._terminus = self._terminus, None
        if terminus is not None:
            terminus.close()
        transactions, self.transactions = self.transactions, {}
        for work in transactions:  # first for all, since `remove` may let any of them commit
            work.lose_deliveries(self)
        for work in transactions:
            work.remove(self)

    def _subject(self) -> str:
        return f"link '{self.wire.attach.name}' in vhost '{self.session.vhost}'"

    def write_records(self, data: bytes, offset: int, piece: Slice, head: bytes, holder: int) -> None:
        """Only a link with a consumer needs it."""
        raise NotImplementedError
