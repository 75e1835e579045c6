"""A client that controls transactions of AMQP 1.0."""

from typing import Any

from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message
from tests.protocols.amqp10.client import Link, control_message
from tests.protocols.amqp10.session.simulated import Q, Site, numbers

JMS_SOURCE = p.Source(Q, default_outcome=p.Modified(delivery_failed=True))


class Controller:
    """A client with a coordinator link, on a site where the queue q has `count` messages."""

    def __init__(self, count: int = 0, site: Site | None = None, **of_open: Any) -> None:
        self.site = site or Site()
        if site is None:
            self.site.declare({"x-queue-type": "quorum"}, count=count)
        self.session = self.site.session(**of_open)
        self.link = self.site.sender(p.Coordinator(), self.session)

    def answer(self, delivery_id: int) -> Any:
        self.site.until(lambda: delivery_id in self.link.outcomes or self.link.error)
        return self.link.outcomes.get(delivery_id)

    def declare(self) -> bytes:
        return self.answer(self.link.send(control_message(p.Declare()))).txn_id

    def discharge(self, txn: bytes, *, fail: bool = False) -> str:
        return name_of(self.answer(self.link.discharge(txn, fail=fail)))

    def sender(self, target: Any = Q) -> Link:
        return self.site.sender(target, self.session)

    def receiver(self, credit: int, source: Any = JMS_SOURCE) -> Link:
        return self.site.receiver(credit, source, self.session)

    def post(self, link: Link, txn: bytes, *messages: Message | bytes) -> list[str]:
        ids = [link.send(each, txn=txn) for each in messages]
        self.site.until(lambda: set(ids) <= link.outcomes.keys())
        assert {link.outcomes[each].txn_id for each in ids} == {txn}
        return [name_of(link.outcomes[each].outcome) for each in ids]

    def left(self, name: str = "q") -> list[int]:
        """What another connection gets."""
        link = self.site.receiver(source=f"/queues/{name}")
        self.site.drain(link, 1000)
        return numbers(link)

    @property
    def row(self) -> Any:
        (session,) = [each for each in self.site.core.frontend.sessions() if each.transaction_bytes]
        return next(iter(session.session_rows()))


def name_of(state: Any) -> str:
    return state.error.condition if isinstance(state, p.Rejected) else type(state).__name__.lower()
